"""The stops of `dockyard tour`, in their order. `make transcripts` generates docs/shop/tour.md from them."""

from collections.abc import Mapping

from lab.drill.cassandra_cluster import check_installed as check_cassandra_installed
from lab.servers.patroni import check_patroni_installed
from lab.tour import (
    clusters,
    failures,
    order_scenarios,
    overload_scenarios,
    tracing_scenario,
    transaction_scenarios,
    transactions,
)
from lab.tour.lab import CONTROL, NO_PROPAGATION
from lab.tour.stop import Scenario, Stop

# The scenarios come first, in the order of the chapters in docs/patterns/README.md. The stops that
# share a temporary platform follow, because a drill stops that platform.
_STOPS = (
    Stop(
        "saga",
        "Orchestrated saga",
        """A checkout changes four databases, and no transaction spans them.
        A saga runs it as a sequence of local transactions, and records its progress in a log.
        If a step is rejected, it compensates the earlier steps in reverse order, such as with a refund.
        After a crash it continues from the log, so a step can be sent twice and must be idempotent.
        A saga is not isolated: other clients can see a charge that is refunded a moment later.""",
        demonstration="Shipping rejects an order after its stock was deducted and its card was charged.",
        control="The same calls without a log or compensations.",
        experiment=Scenario(
            transaction_scenarios.saga,
            "A saga cannot roll back, so it compensates each completed step, in reverse order.",
            control_platform=CONTROL,
        ),
        code=["services/order/checkout/orchestrated.py", "libs/dockyard/saga/driver.py"],
        page="patterns/saga.md",
    ),
    Stop(
        "choreography",
        "Choreographed saga",
        """An orchestrated saga moves only while its coordinator runs, and one team owns the whole flow.
        In a choreographed saga, no service gives commands. Each one reacts to another one's event.
        A service commits its step together with the event that reports it.
        A rejection is an event too, and the earlier services react to it by compensating.
        The flow is written down nowhere, so the order service still follows the events to enforce a deadline.""",
        demonstration="The services pass an order on, and compensate it, through events alone.",
        control="A coordinator calls each service.",
        experiment=Scenario(
            transaction_scenarios.choreography,
            "Each service reacts to an event, so the flow needs no coordinator.",
        ),
        code=["services/inventory/choreography.py", "libs/dockyard/choreography/reactions.py"],
        page="patterns/choreography.md",
    ),
    Stop(
        "tcc",
        "Try-confirm-cancel (TCC)",
        """A saga's steps take effect at once, so a failed order shows as a charge and a refund.
        In TCC, each service first only tries: it places a hold, which it promises to honour.
        If all holds are placed, the coordinator confirms them. Otherwise it cancels them.
        The customer's card is charged only after that decision.
        A service whose hold is too old asks the coordinator for the outcome, and never decides alone.""",
        demonstration="Shipping rejects an order whose stock and money are only held.",
        control="The same order as a saga.",
        experiment=Scenario(
            transaction_scenarios.tcc,
            "TCC holds first and takes later, so a failed order is never charged.",
        ),
        code=["services/inventory/checkout_step.py", "libs/dockyard/saga/tcc.py"],
        page="patterns/tcc.md",
    ),
    Stop(
        "idempotency",
        "Idempotency",
        """After a timeout, a client does not know whether its request took effect, so it retries.
        An operation is idempotent if repeating it has no further effect.
        The client gives each request a key, and sends the same key with every retry.
        The service stores the key and the result in the same transaction as the change.
        A duplicate gets the stored result. It is delivered again, but takes effect only once.""",
        demonstration="A client sends an order again, with the same key.",
        control="The retry has a new key.",
        experiment=Scenario(
            transaction_scenarios.idempotency,
            "With the same key, a retry gets the stored result and has no second effect.",
        ),
        code=["libs/dockyard/idempotency/barrier.py", "services/order/write/idempotency.py"],
        page="patterns/idempotency.md",
    ),
    Stop(
        "outbox",
        "Transactional outbox",
        """A service must change its database and publish an event, and no transaction spans both.
        If it commits and then fails to publish, the event is lost.
        So it inserts the event into an outbox table, in the same transaction as the change.
        A relay publishes the table's events, and deletes each one when all subscribers have read it.
        An event can be delivered twice, so each subscriber commits its offset together with its changes.""",
        demonstration="Redis is down while an order is confirmed. Shipping still gets the event.",
        control="An event that cannot be published after its commit is dropped.",
        experiment=Scenario(
            transaction_scenarios.outbox,
            "The event commits with the change, so an outage of the broker only delays it.",
            control_platform=CONTROL,
        ),
        code=[
            "services/order/write/publishing.py",
            "libs/dockyard/messaging/outbox.py",
            "libs/dockyard/messaging/relay.py",
        ],
        page="patterns/outbox.md",
    ),
    Stop(
        "event-sourcing",
        "Event sourcing",
        """A row that is updated in place shows the current state, but not how it came about.
        With event sourcing, the stored state of an order is an append-only stream of events.
        The service computes the current state, or any earlier one, by applying the events in order.
        Each append names the version that it expects, so only one of two concurrent writers succeeds.
        Events are kept forever, so the code must be able to read every old version of them.""",
        demonstration="Two orders are cancelled. Their events show which one was paid.",
        control="The same shop, but only each order's row in the read model is read, which is updated in place.",
        experiment=Scenario(
            order_scenarios.event_sourcing,
            "A row keeps only the last state. Events keep how it came about, and every earlier state.",
        ),
        code=["libs/dockyard/eventsourcing/aggregate.py", "services/order/domain.py"],
        page="patterns/event-sourcing.md",
    ),
    Stop(
        "cqrs",
        "CQRS",
        """Command query responsibility segregation uses separate models for writes and for reads.
        Here commands append events, which cannot serve a query such as a customer's latest orders.
        A projection applies the events to a read model, a table that is shaped for such queries.
        The read model lags, so a client that must see its own write sends that write's position.
        It holds only derived data, so it can be rebuilt from the events at any time.""",
        demonstration="The read model lists a customer's orders, follows their events, and is rebuilt.",
        control="The same shop, but the list is queried from the events.",
        experiment=Scenario(
            order_scenarios.cqrs,
            "The read model is a copy that is shaped for queries. It lags, and it can be rebuilt.",
        ),
        code=["services/order/read/projection.py", "libs/dockyard/eventsourcing/checkpoint.py"],
        page="patterns/cqrs.md",
    ),
    Stop(
        "retry",
        "Retry with backoff",
        """Many failures are brief, so a failed call is worth repeating if it is idempotent.
        Retrying at once would add load to a dependency just when it has too much.
        With exponential backoff, each delay is twice as long as the one before, up to a limit.
        A brief failure then costs little time, and a long one costs few calls.
        The HTTP client does this for a few attempts, with jitter. Around it, a saga repeats the whole step.""",
        demonstration="The HTTP client retries a dropped connection, and the saga outlasts a busy provider.",
        control="A loop in this command, not the shop, repeats a charge without a delay.",
        experiment=Scenario(
            overload_scenarios.retry, "Growing delays outlast a failure with few requests."
        ),
        code=[
            "services/payment/provider_client.py",
            "libs/dockyard/resilience/retry.py",
            "libs/dockyard/jobs/retry_rule.py",
        ],
        page="patterns/retry.md",
    ),
    Stop(
        "circuit-breaker",
        "Circuit breaker",
        """Calls to a dependency that hangs use up the caller's connections, and slow the dependency's recovery.
        A circuit breaker counts the failed calls, and opens when there are too many.
        While it is open, calls fail at once and do not reach the dependency.
        After a pause it is half-open and admits one trial call, whose outcome closes or reopens it.
        Each process has its own breaker, and a rejection such as a declined card is not a failure.""",
        demonstration="The payment provider hangs until the breaker opens. Then it recovers.",
        control="The payment service has no breaker.",
        experiment=Scenario(
            overload_scenarios.circuit_breaker,
            "An open breaker turns slow failures into fast ones, and one trial call ends that.",
            control_platform=CONTROL,
        ),
        code=[
            "services/payment/provider_client.py",
            "libs/dockyard/resilience/circuit_breaker.py",
            "libs/dockyard/resilience/call_policy.py",
        ],
        page="patterns/circuit-breaker.md",
    ),
    Stop(
        "rate-limiting",
        "Rate limiting",
        """One client that sends too much can use up the capacity that all clients share.
        A rate limit gives each client a quota, here 5 orders in 30 seconds for a guest.
        A request over the quota gets 429, and Retry-After says when the client may try again.
        The quota refills steadily, by one order every 6 seconds.
        Redis keeps each client's state, so the limit holds across all replicas.""",
        demonstration="A bot orders in a loop until it gets 429. Another customer is still served.",
        control="There is no rate limit.",
        experiment=Scenario(
            overload_scenarios.rate_limiting,
            "Each client has its own quota, so one client cannot take what all share.",
            control_platform=CONTROL,
        ),
        code=["libs/dockyard/resilience/rate_limiter.py", "services/order/limits/rate_limit.py"],
        page="patterns/rate-limiting.md",
    ),
    Stop(
        "backpressure",
        "Backpressure",
        """Accepting an order is fast, but finishing it depends on other services.
        If one of them stalls, the backlog of accepted orders grows without limit.
        Backpressure passes the slowness on to the producer, instead of hiding it in a queue.
        The order service measures the age of its backlog, and responds with 429 and Retry-After while it is too old.
        Accepted orders continue, and new ones are admitted again when the backlog has drained.""",
        demonstration="The provider is down. The concurrency limit slows the backlog, and backpressure stops it.",
        control="Every order is accepted.",
        experiment=Scenario(
            overload_scenarios.backpressure,
            "Refusing new work while old work is late keeps the backlog bounded.",
            control_platform=CONTROL,
        ),
        code=["libs/dockyard/resilience/backpressure.py", "services/order/limits/backpressure.py"],
        page="patterns/backpressure.md",
    ),
    Stop(
        "tracing",
        "Distributed tracing",
        """One order is work in five services, and each sees only its own part.
        A span records one operation, and a trace is the tree of spans that one request causes.
        Every call carries the ids of the trace and of the calling span, over HTTP and gRPC.
        A saga's row and an event in the outbox store them, so the trace continues later, even after a crash.
        Log lines have the trace id too, so a slow or failed span leads to its logs.""",
        demonstration="One order's trace crosses HTTP, gRPC, a crash and the outbox.",
        control="The services ignore the trace context in calls and rows.",
        experiment=Scenario(
            tracing_scenario.tracing,
            "The trace context travels with every call and row, so one trace shows the whole order.",
            control_platform=NO_PROPAGATION,
        ),
        code=[
            "services/payment/tracing.py",
            "libs/dockyard/telemetry/tracing.py",
            "libs/dockyard/saga/steps/tracing.py",
        ],
        page="patterns/tracing.md",
    ),
    Stop(
        "coordination",
        "Coordination modes",
        """A checkout changes stock, payment and shipping, which have separate databases. Any step can be rejected.
        An orchestrated saga makes each change at once, and a coordinator compensates them if a later one fails.
        A choreographed saga does the same without a coordinator: each service reacts to the previous one's event.
        Try-confirm-cancel (TCC) first places holds, and confirms or cancels them, so a failed order is never charged.
        Two-phase commit keeps each database's transaction open and locked, and then commits or rolls back all.""",
        demonstration="Shipping rejects one order in each of the four modes. They are shown side by side.",
        experiment=Scenario(
            order_scenarios.coordination,
            "The sagas took the money and refunded it. The other modes only held it.",
        ),
        code=["services/order/checkout/orchestrated.py", "libs/dockyard/saga/tcc.py"],
        page="explanation/coordination.md",
    ),
    Stop(
        "crash-recovery",
        "Crash recovery",
        """A coordinator can die between any two steps, and leave a customer charged for an unfinished order.
        So a saga is stored in the same transaction as its order, and its progress goes into a log.
        A new process, or another replica, takes the saga over and continues from that log.
        Each result is logged before the next step begins, so only the step in flight is sent again.
        Each participant recognises a duplicate and returns the stored result, so every step takes effect once.""",
        demonstration="The order service dies after it has charged a card. The order is completed once.",
        experiment=Scenario(
            order_scenarios.crash_recovery,
            "The saga's log survives its process, so another one finishes the order.",
        ),
        code=["libs/dockyard/saga/driver.py", "libs/dockyard/idempotency/barrier.py"],
        page="patterns/saga.md",
    ),
    Stop(
        "3-d-secure",
        "Waiting for 3-D Secure",
        """Some steps take minutes or days, such as a payment that the customer must confirm with their bank.
        The step answers that it is pending, and its saga becomes a row with a deadline. It holds no task or slot.
        A signed webhook tells the payment service to ask the provider again. Polling covers a lost webhook.
        At the deadline the charge is cancelled at the provider, and the earlier steps are compensated.
        If the customer confirmed just before the cancellation, the charge is refunded. The order stays rejected.""",
        demonstration="Three orders wait for the customer. One is confirmed, one abandoned and one confirmed too late.",
        experiment=Scenario(
            order_scenarios.wait_for_confirmation,
            "A waiting saga is only a row, and its deadline compensates an abandoned order.",
        ),
        code=[
            "services/payment/three_d_secure.py",
            "services/payment/webhooks.py",
            "services/order/checkout/three_d_secure.py",
        ],
        page="explanation/coordination.md#3-d-secure",
    ),
    Stop(
        "repair",
        "Repair",
        """After its pivot, the point of no return, a saga can only go forward.
        If a later step is rejected, neither a retry nor a compensation can be trusted to finish it.
        The saga is then parked: it keeps its state, raises an alert and waits for an operator.
        The operator fixes the cause and retries the step, or does it by hand and skips it with evidence.
        Each such action is recorded with the operator's name and reason.""",
        demonstration="The refund of a cancelled order is rejected. The order is parked until you repair it.",
        experiment=Scenario(
            order_scenarios.repair,
            "A saga that cannot finish is parked for an operator, and never forgotten.",
        ),
        code=["libs/dockyard/saga/state_machine.py", "libs/dockyard/admin/transactions.py"],
        page="explanation/coordination.md#resolve-a-stuck-order",
    ),
    Stop(
        "two-phase-commit",
        "Two-phase commit",
        """Two-phase commit makes several databases commit a change together, or not at all.
        First each one prepares: it stores the change, keeps its locks, and promises that it can commit.
        If all have promised, the coordinator records the decision and tells them to commit.
        No change is visible before the decision, although the commits then arrive one by one.
        The protocol blocks: while the coordinator is down, prepared transactions keep their locks.""",
        demonstration="Shipping is frozen, so an order stays undecided after inventory has done its part.",
        control="The same order as a saga, which shows the deduction before the decision.",
        experiment=transactions.two_phase_commit,
        code=[
            "libs/dockyard/participant/two_phase.py",
            "libs/dockyard/saga/declaration/compiler.py",
        ],
        page="explanation/coordination.md#two-phase-commit-2pc",
    ),
    Stop(
        "two-generals",
        "Two generals",
        """Each of two generals will attack only if sure that the other will, and any messenger can be lost.
        No finite exchange makes both sure, because the sender of the last message cannot know that it arrived.
        Likewise, a caller without a response cannot tell a lost request from a lost response.
        Dockyard does not solve this. The payment service records the charge as in doubt, and retries with its key.
        The two sides can disagree for a while, and agree once a request and its response get through.""",
        demonstration="The payment provider charges a card and drops its response. The caller retries with its key.",
        control="The caller assumes that the charge failed, and sends a new one.",
        experiment=transactions.two_generals,
        code=["libs/dockyard/participant/external/action.py", "services/psp/simulation.py"],
        page="how-to/call-an-outside-api.md",
    ),
    Stop(
        "flp",
        "FLP impossibility",
        """Fischer, Lynch and Paterson (1985) studied consensus when delays have no bound and messages are never lost.
        If even one process may crash, every deterministic protocol that is safe has a run that never decides.
        The cause is that no process can tell a crashed peer from a slow one. Raft and Paxos have such runs too.
        Practical systems stay safe under any timing, and use timeouts to make progress when the timing is good.
        A checkout does so too. A timeout starts its compensation, but it ends only when the refund is certain.""",
        demonstration="Payment is frozen during a choreographed checkout. The order times out and is parked.",
        experiment=transactions.flp,
        code=["libs/dockyard/choreography/tracker.py", "libs/dockyard/saga/state_machine.py"],
        page="explanation/coordination.md#resolve-a-stuck-order",
    ),
    Stop(
        "vector-clocks",
        "Vector clocks",
        """Timestamps cannot tell whether one edit knew of another, or whether the two were concurrent.
        A vector clock can: it has one counter per writer. If it counts only updates, it is a version vector.
        Edit B follows edit A if no counter of B is lower than A's. If each has a higher counter, they are concurrent.
        Each cart edit carries the vector that its device last saw, and replaces only what that vector covers.
        Vectors only detect concurrency. An observed-remove CRDT resolves it, and keeps concurrent additions.""",
        demonstration="A phone and a laptop each add an item to one cart, without having seen the other's edit.",
        control="The last write wins.",
        experiment=transactions.vector_clocks,
        code=["services/cart/domain.py"],
        page="shop/carts.md#how-the-merge-works",
    ),
    Stop(
        "leases",
        "Leases",
        """A lock that a crashed process holds is never released. A lease is a lock that expires unless it is renewed.
        A replica of the order service runs sagas only under a lease, and the others take over when it expires.
        But the replica may only have been frozen, and may resume in the middle of a write.
        So each lease has a fencing token, a number that is higher than all earlier ones.
        Every write to the saga log checks the token, and the database rejects those of a former owner.""",
        demonstration="One of three replicas is frozen for longer than its lease, with sagas in flight.",
        control="There is one replica, so nothing takes over when its lease expires.",
        experiment=failures.leases,
        code=["libs/dockyard/cluster/membership.py", "libs/dockyard/saga/log/postgres.py"],
        page="patterns/README.md#leases-and-fencing",
    ),
    Stop(
        "consistent-hashing",
        "Consistent hashing",
        """If a key belongs to member number hash(key) mod N, most keys move when N changes.
        Consistent hashing puts members and keys on a ring, and a key belongs to the next member on it.
        When a member leaves, only its own keys move, about 1/N of all. Many points per member even out the shares.
        Every process with the same list of members computes the same owners, without communicating.
        Replicas choose the leaders of background tasks in this way, and Cassandra places carts on its token ring.""",
        demonstration="One of three replicas is frozen. The owners of sample keys are compared before and after.",
        control="The sample keys are assigned by hash mod N. This is computed, because no service does it.",
        experiment=failures.consistent_hashing,
        code=["libs/dockyard/cluster/hash_ring.py"],
        page="patterns/README.md#leases-and-fencing",
    ),
    Stop(
        "chaos-engineering",
        "Chaos engineering",
        """Recovery code runs rarely, so its bugs stay hidden until a real failure.
        Chaos engineering states a hypothesis about a system's steady state, and injects faults to disprove it.
        Here the hypothesis is that no order fails, and that no money or stock is lost.
        A drill applies load and faults, and then an audit checks the databases of all services.
        Drills use a temporary platform. An experiment in production must also limit the users that it affects.""",
        demonstration="The drill `kill` kills each replica of the checkout's four services in turn, under load.",
        experiment=clusters.chaos_engineering,
        code=["lab/drill/process_failures.py", "libs/shop_cli/audit/rules.py"],
        page="explanation/guarantees.md#how-the-guarantees-are-checked",
    ),
    Stop(
        "consensus",
        "Consensus",
        """Consensus makes processes agree on one value, or on one log, although some of them crash.
        In Raft, a majority elects a leader for a term, and the leader commits an entry by storing it on a majority.
        Any two majorities overlap, and no member votes for a log that is behind its own, so committed entries survive.
        Three members tolerate one failure. Without a majority, the cluster commits nothing.
        Dockyard implements no consensus. Patroni uses Raft in etcd to agree on the PostgreSQL primary.""",
        demonstration="The leader of etcd is frozen, and then a second member. The drill `failover` elects primaries.",
        experiment=clusters.consensus,
        code=["lab/servers/patroni.py"],
        page="operate/failover.md#run-a-cluster-locally",
        engines=[check_patroni_installed],
    ),
    Stop(
        "split-brain",
        "Split brain",
        """In a split brain, both sides of a partition act as the primary, and their histories diverge.
        When the partition heals, one history is discarded, together with writes that clients saw acknowledged.
        Patroni's primary holds a lease in etcd, and demotes itself if it cannot renew that lease.
        It accepts writes until it is demoted. If Patroni freezes, that takes a watchdog, which the lab does not run.
        Synchronous replication closes that gap: a primary without a standby cannot acknowledge any commit.""",
        demonstration="The drill `failover` cuts the primary off from etcd and its standbys, but not from clients.",
        control="Replication is asynchronous, so the old primary acknowledges orders until it is demoted.",
        experiment=clusters.split_brain,
        code=["lab/servers/patroni.py", "lab/drill/postgres_failover.py"],
        page="operate/failover.md#the-drill",
        engines=[check_patroni_installed],
    ),
    Stop(
        "quorum",
        "Quorum",
        """With N replicas, a write waits for W of them and a read asks R of them.
        If R + W > N, the two sets overlap, so every read reaches a replica that has each acknowledged write.
        With N = 3 and R = W = 2, one replica can fail. With R = W = 1, requests are faster, but reads can be stale.
        Overlap alone is not linearizability: a write that failed may still appear later.
        PostgreSQL's quorum commit is similar: a commit waits for one of two standbys, and a failover compares both.""",
        demonstration="The drills `failover` and `cassandra` take replicas away while clients write and read.",
        control="PostgreSQL commits without a standby, and Cassandra reads and writes at consistency `one`.",
        experiment=clusters.quorum,
        code=["lab/servers/patroni.py", "services/cart/cassandra.py"],
        page="operate/failover.md#what-the-services-need",
        engines=[check_patroni_installed, check_cassandra_installed],
    ),
    Stop(
        "gossip",
        "Gossip",
        """Gossip spreads information through a cluster without a leader or a central registry.
        Once a second, each Cassandra node exchanges what it knows about all nodes with a random peer.
        News reaches all N nodes in a number of rounds that grows like log N, with high probability.
        Each node judges for itself that a peer is down, when that peer's heartbeat stops advancing for too long.
        Nodes can disagree for a while, so gossip is not consensus. Here it carries membership, and not the carts.""",
        demonstration="The drill `cassandra` freezes a node until the others mark it down, and later replaces it.",
        experiment=clusters.gossip,
        code=["lab/drill/cassandra_cluster.py", "lab/drill/cassandra_failures.py"],
        page="shop/carts.md#store-carts-in-cassandra",
        engines=[check_cassandra_installed],
    ),
    Stop(
        "cap",
        "CAP theorem",
        """In CAP, consistency means linearizability: every operation appears to act on a single, current copy.
        Availability means that every request to a node that has not failed gets a result, and not an error.
        If the network can partition, no system can guarantee both (Gilbert and Lynch, 2002).
        It is not a free choice of two out of three: the conflict arises in a partition, and each operation can choose.
        Here carts and products stay available and are marked stale, while a checkout without a quorum is refused.""",
        demonstration="The drill `cap` partitions the shop while both sides serve clients, and then heals it.",
        control="Cart requests insist on a quorum, so the minority side gives up availability.",
        experiment=clusters.cap,
        code=[
            "services/cart/handlers.py",
            "services/order/products/availability.py",
            "lab/drill/cap_partition.py",
        ],
        page="shop/carts.md#during-a-partition",
        engines=[check_cassandra_installed],
    ),
)
STOPS: Mapping[str, Stop] = {stop.name: stop for stop in _STOPS}
SCENARIOS: Mapping[str, Scenario] = {
    stop.name: stop.experiment for stop in _STOPS if isinstance(stop.experiment, Scenario)
}
