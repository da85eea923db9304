"""The order service's parts without entrances: what keeps orders, who takes them to their end, and who follows them."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from libs.coordination.leases import Leases
from libs.coordination.membership import Membership
from libs.edge.serve import Loop
from libs.eventsourcing.projection import Projector
from libs.kernel.errors import DockyardError
from libs.messaging.consumer import Consumer
from libs.messaging.redis_streams import RedisStreamsBroker
from libs.messaging.relay import Relay
from libs.participant.safeguards import ALL_SAFEGUARDS, Safeguards
from libs.resilience.admission import AdmissionController
from libs.resilience.backpressure import Backpressure
from libs.resilience.peer import Peer
from libs.runtime import behind
from libs.runtime.batching import Batcher
from libs.runtime.clock import Ids, SystemClock
from libs.runtime.database import Database
from libs.runtime.waves import Waves
from libs.saga.calls import Participant
from libs.saga.executor import Executor
from libs.saga.postgres_log import PostgresSagaLog
from libs.saga.remote import RemoteParticipant, remote_participant
from libs.telemetry.tracing import restore_context, use_context
from services.order.adapters import view
from services.order.adapters.lookout import BEHIND_MAX
from services.order.adapters.pace import measure
from services.order.adapters.participants import CONTRACTS
from services.order.adapters.queries import OrderQueries
from services.order.adapters.unit_of_work import Committed, PostgresUnitsOfWork
from services.order.adapters.watch import OrderWatch, OtherProcesses
from services.order.config import OrderSettings
from services.order.coordination.closing import OrderCloser
from services.order.coordination.naive import NaiveRunner
from services.order.coordination.own_steps import OrderParticipant
from services.order.domain import CHOREOGRAPHED, NAIVE, Order, Status
from services.order.entrypoints.events import TYPES, CatalogueCopy, CheckoutReactor, ShippedOrders
from services.order.handlers import OrderCommand, OrderHandlers, Placing, Written
from services.order.saga import CHECKOUTS, INPUTS, SAGAS

Told = Callable[[Committed], None]


@dataclass(frozen=True, slots=True)
class Ordering:
    """The write side and the read side, without peers, entrances and loops."""

    database: Database
    clock: SystemClock
    ids: Ids
    units: PostgresUnitsOfWork
    placing: Batcher[Placing, Written]
    changing: Batcher[OrderCommand, Written]
    projector: Projector
    queries: OrderQueries
    saga_log: PostgresSagaLog
    membership: Membership
    waves: Waves
    safeguards: Safeguards

    @classmethod
    def of(
        cls, database: Database, leases: Leases, settings: OrderSettings, safeguards: Safeguards = ALL_SAFEGUARDS
    ) -> "Ordering":
        clock = SystemClock()
        membership = Membership(leases, clock)
        ids = Ids(clock)
        units = PostgresUnitsOfWork(
            database,
            clock,
            ids,
            choreography_seconds=settings.choreography_deadline_seconds,
            runner=lambda: membership.token,
            barrier=safeguards.barrier,
        )
        handlers = OrderHandlers(units)
        projector = Projector(database, view.VIEW_NAME, view.apply, clock, lambda: membership.leads(view.VIEW_NAME))
        waves = Waves(clock.monotonic, lambda: membership.size)

        async def place(wave: Sequence[Placing]) -> Sequence[Written | DockyardError]:
            began = clock.monotonic()
            placed = await handlers.place(wave)
            waves.took(clock.monotonic() - began)
            return placed

        return cls(
            database,
            clock,
            ids,
            units,
            Batcher("place orders", place, key=lambda one: one.key, gather=waves.gather),
            Batcher("change orders", handlers.change, key=lambda one: one.order_id),
            projector,
            OrderQueries(database, projector, patience_seconds=settings.read_your_writes_timeout_seconds),
            PostgresSagaLog(database, INPUTS),
            membership,
            waves,
            safeguards,
        )

    def committed(self, done: Committed) -> None:
        """Has the view fed, and lets the next wave of orders set out when it is time (ADR 30)."""
        self.projector.nudge()
        self.waves.began(order.order_id for order in done.orders if _is_new(order, CHECKOUTS))
        self.waves.ended(order.order_id for order in done.orders if order.decided)
        self.placing.gather_anew()


@dataclass(frozen=True, slots=True)
class Runners:
    """Who takes orders to their end: the coordinator of most styles, and the one that must fail."""

    remote: Sequence[RemoteParticipant]
    executor: Executor
    naive: NaiveRunner

    @classmethod
    def of(cls, ordering: Ordering, peers: Mapping[str, Peer], settings: OrderSettings) -> "Runners":
        clock = ordering.clock
        remote = [
            remote_participant(peer, CONTRACTS[name], clock, settings.participant_batches_in_flight_max)
            for name, peer in peers.items()
        ]
        own = OrderParticipant(ordering.changing, clock)
        everybody: dict[str, Participant] = {
            "order": own,
            **{one.name: one for one in remote},
        }
        in_flight_max = settings.sagas_in_flight_max
        executor = Executor(
            SAGAS,
            everybody,
            ordering.saga_log,
            ordering.membership,
            clock,
            in_flight_max=in_flight_max,
            closer=OrderCloser(ordering.units, own),
        )
        return cls(
            remote,
            executor,
            NaiveRunner(everybody, ordering.changing, clock, in_flight_max),
        )

    def committed(self, done: Committed) -> None:
        """Begins what was placed, and stops what is not wanted any more."""
        self.executor.start(done.sagas)
        for change in done.changes:
            if _is_new(change.after, [NAIVE]):
                with use_context(restore_context(change.traceparent)):
                    self.naive.start([change.after])
        self.heard(done.orders)

    def heard(self, orders: Iterable[Order]) -> None:
        """Stops what is not wanted any more, whichever process was told so."""
        for order in orders:
            if not order.decided and order.cancel_requested:
                self.executor.request_cancel(order.order_id, order.cancel_requested)
            elif not order.decided and order.withdrawn:
                self.executor.request_cancel(order.order_id, "the checkout was given up", order.withdrawn)


def _is_new(order: Order, styles: Collection[str]) -> bool:
    return order.coordination in styles and order.version == 1


@dataclass(frozen=True, slots=True)
class Followers:
    """The listeners to each order's progress: requests that wait for the order, and admission control."""

    watch: OrderWatch
    admission: AdmissionController

    @classmethod
    def of(cls, settings: OrderSettings, clock: SystemClock, safeguards: Safeguards = ALL_SAFEGUARDS) -> "Followers":
        admission = safeguards.admission(
            "orders",
            capacity=settings.orders_in_flight_max,
            latency_seconds_max=settings.order_latency_target_seconds,
            clock=clock,
            backpressure=Backpressure("orders", BEHIND_MAX, behind.told()),
        )
        return cls(OrderWatch(), admission)

    def committed(self, orders: Iterable[Order]) -> None:
        for order in orders:
            self.watch.committed(order)
            if order.decided:
                # A rejected order may have skipped most of the checkout, so its latency is not typical.
                self.admission.release(order.order_id, sample=order.status is Status.CONFIRMED)

    def others(self, ordering: Ordering, runners: Runners, database: Database) -> OtherProcesses:
        """Those that decide on orders that were taken here, or run those that are cancelled here, and the other way."""

        def matters(order_id: str) -> bool:
            return any(
                order_id in ours for ours in (self.watch.order_ids, self.admission.in_flight, runners.executor.saga_ids)
            )

        def are_any() -> bool:
            return bool(ordering.membership.others)

        def order_ids() -> Collection[str]:
            return {*self.watch.order_ids, *map(str, self.admission.in_flight), *runners.executor.wanted}

        def heard(order: Order) -> None:
            self.watch.committed(order)
            runners.heard([order])
            if order.decided:
                # Another replica decided it, so its latency is not known here.
                self.admission.release(order.order_id)

        others = OtherProcesses(ordering.queries, database, are_any, matters, order_ids, heard, ordering.clock)
        self.watch.on_follow = others.follow
        return others


def publishing(relay: Relay) -> Told:
    """Who has a step of a choreographed checkout to do hears of it at once; of all else, when the process that leads
    publishes next.
    """

    def committed(done: Committed) -> None:
        if any(order.coordination == CHOREOGRAPHED for order in done.orders):
            relay.nudge()
        elif done.orders:
            relay.nudge_lazily()

    return committed


def teller(followers: Followers, runners: Runners, processes: OtherProcesses, others: Sequence[Told]) -> Told:
    """Tells everybody in this process who acts on what was committed."""

    def committed(done: Committed) -> None:
        # First: what is decided does not matter here any more.
        processes.tell(done.orders)
        followers.committed(done.orders)
        measure(done.changes)
        runners.committed(done)
        for tell in others:
            tell(done)

    return committed


def consumers(ordering: Ordering, broker: RedisStreamsBroker) -> list[Loop]:
    """Hear what happened elsewhere."""
    database, clock, units, inbox = ordering.database, ordering.clock, ordering.units, ordering.safeguards.inbox
    catalogue = Consumer(database, broker, "order-catalogue", CatalogueCopy(units).apply, clock, inbox=inbox)
    shipments = Consumer(database, broker, "order-shipments", ShippedOrders(units).apply, clock, inbox=inbox)
    heard = CheckoutReactor(units, clock)
    checkouts = Consumer(
        database,
        broker,
        "order-checkouts",
        heard.apply,
        clock,
        concerns=lambda delivery: delivery.type in TYPES,
        inbox=inbox,
    )
    return [catalogue.run, shipments.run, checkouts.run]
