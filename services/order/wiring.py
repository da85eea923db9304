"""Wiring of the order service's internals: storage, coordinators, commit listeners and event consumers."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from dockyard.cluster.lease_store import LeaseStore
from dockyard.cluster.membership import ClusterMembership
from dockyard.db.database import Database
from dockyard.errors import DockyardError
from dockyard.eventsourcing.projector import Projector
from dockyard.messaging.consumer import Consumer
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.relay import OutboxRelay
from dockyard.participant.safeguard_factories import ALL_SAFEGUARDS, SafeguardFactories
from dockyard.resilience.admission import AdmissionController
from dockyard.resilience.backpressure import Backpressure
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.runtime import lag_registry
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import IdGenerator, SystemClock
from dockyard.runtime.cohort_scheduler import CohortScheduler
from dockyard.saga.executor import SagaExecutor
from dockyard.saga.postgres_log import PostgresSagaLog
from dockyard.saga.remote_participant import RemoteParticipant, create_remote_participant
from dockyard.saga.step_invoker import SagaParticipant
from dockyard.service.serve import BackgroundTask
from dockyard.telemetry.tracing import restore_context, use_context
from order.adapters import order_projection
from order.adapters.backlog_queries import LAG_SECONDS_MAX
from order.adapters.order_metrics import record_order_metrics
from order.adapters.order_subscriptions import CrossReplicaOrderNotifier, OrderSubscriptionRegistry
from order.adapters.queries import PostgresOrderQueries
from order.adapters.unit_of_work import CommittedChanges, PostgresUnitOfWorkFactory
from order.config import OrderSettings
from order.coordination.local_commit import SagaFinalStepCommitter
from order.coordination.local_participant import LocalOrderParticipant
from order.coordination.naive_checkout import NaiveCheckoutRunner
from order.domain import CHOREOGRAPHED, NAIVE, Order, OrderStatus
from order.entrypoints.event_handlers import (
    CHECKOUT_EVENT_TYPES,
    CheckoutEventHandler,
    ProductEventHandler,
    ShipmentEventHandler,
)
from order.handlers import OrderCommand, OrderCommandHandlers, OrderWriteResult, PlaceOrderRequest
from order.saga import CHECKOUT_SAGAS, INPUT_TYPES, SAGAS
from shop.topics import CATALOGUE, CHECKOUTS, SHIPMENTS

CommitListener = Callable[[CommittedChanges], None]


@dataclass(frozen=True, slots=True)
class OrderCoreComponents:
    """The order service's write-side and read-side components, without its APIs and gRPC clients."""

    database: Database
    clock: SystemClock
    ids: IdGenerator
    uow_factory: PostgresUnitOfWorkFactory
    place_batcher: Batcher[PlaceOrderRequest, OrderWriteResult]
    command_batcher: Batcher[OrderCommand, OrderWriteResult]
    projector: Projector
    queries: PostgresOrderQueries
    saga_log: PostgresSagaLog
    membership: ClusterMembership
    cohorts: CohortScheduler
    safeguards: SafeguardFactories

    @classmethod
    def create(
        cls,
        database: Database,
        leases: LeaseStore,
        settings: OrderSettings,
        safeguards: SafeguardFactories = ALL_SAFEGUARDS,
    ) -> "OrderCoreComponents":
        clock = SystemClock()
        membership = ClusterMembership(leases, clock)
        ids = IdGenerator(clock)
        uow_factory = PostgresUnitOfWorkFactory(
            database,
            clock,
            ids,
            choreography_deadline_seconds=settings.choreography_deadline_seconds,
            get_fencing_token=lambda: membership.token,
            barrier_factory=safeguards.barrier,
        )
        handlers = OrderCommandHandlers(uow_factory)
        projector = Projector(
            database,
            order_projection.PROJECTION_NAME,
            ["Order"],
            order_projection.apply_events,
            clock,
            lambda: membership.is_leader(order_projection.PROJECTION_NAME),
        )
        cohorts = CohortScheduler(clock.monotonic, lambda: membership.size)

        async def place_batch(batch: Sequence[PlaceOrderRequest]) -> Sequence[OrderWriteResult | DockyardError]:
            started_at = clock.monotonic()
            results = await handlers.place(batch)
            cohorts.record_batch_duration(clock.monotonic() - started_at)
            return results

        return cls(
            database,
            clock,
            ids,
            uow_factory,
            Batcher("place orders", place_batch, key=lambda item: item.key, linger=cohorts.linger_seconds),
            Batcher("change orders", handlers.execute, key=lambda item: item.order_id),
            projector,
            PostgresOrderQueries(
                database, projector, catch_up_timeout_seconds=settings.read_your_writes_timeout_seconds
            ),
            PostgresSagaLog(database, INPUT_TYPES),
            membership,
            cohorts,
            safeguards,
        )

    def on_commit(self, committed: CommittedChanges) -> None:
        """Wake the read model's projector after a commit, and report started and finished orders to the scheduler.

        The scheduler uses them to release new orders in groups, called cohorts (ADR 30).
        """
        self.projector.wake()
        self.cohorts.record_started(order.order_id for order in committed.orders if _is_new(order, CHECKOUT_SAGAS))
        self.cohorts.record_finished(order.order_id for order in committed.orders if order.is_decided)
        self.place_batcher.recheck_linger()


@dataclass(frozen=True, slots=True)
class CheckoutCoordinators:
    """The components that run checkouts: the saga executor, its remote participants and the naive runner."""

    remote_participants: Sequence[RemoteParticipant]
    executor: SagaExecutor
    naive: NaiveCheckoutRunner

    @classmethod
    def create(
        cls, core: OrderCoreComponents, clients: Mapping[str, GrpcServiceClient], settings: OrderSettings
    ) -> "CheckoutCoordinators":
        clock = core.clock
        remote_participants = [
            create_remote_participant(client, "order", clock, settings.participant_batches_in_flight_max)
            for client in clients.values()
        ]
        local_participant = LocalOrderParticipant(core.command_batcher, clock)
        participants: dict[str, SagaParticipant] = {
            "order": local_participant,
            **{participant.name: participant for participant in remote_participants},
        }
        in_flight_max = settings.sagas_in_flight_max
        executor = SagaExecutor(
            SAGAS,
            participants,
            core.saga_log,
            core.membership,
            clock,
            in_flight_max=in_flight_max,
            committer=SagaFinalStepCommitter(core.uow_factory, local_participant),
        )
        return cls(
            remote_participants,
            executor,
            NaiveCheckoutRunner(participants, core.command_batcher, clock, in_flight_max),
        )

    def on_commit(self, committed: CommittedChanges) -> None:
        """Start newly committed sagas and naive checkouts, and cancel the sagas of aborted orders."""
        self.executor.start(committed.sagas)
        for change in committed.changes:
            if _is_new(change.after, [NAIVE]):
                with use_context(restore_context(change.traceparent)):
                    self.naive.start([change.after])
        self.cancel_aborted(committed.orders)

    def cancel_aborted(self, orders: Iterable[Order]) -> None:
        """Request compensation of the sagas on this replica whose pending orders were aborted or cancelled."""
        for order in orders:
            if not order.is_decided and order.cancel_requested:
                self.executor.request_cancel(order.order_id, order.cancel_requested)
            elif not order.is_decided and order.abort_code:
                self.executor.request_cancel(order.order_id, "the checkout was aborted", order.abort_code)


def _is_new(order: Order, coordinations: Collection[str]) -> bool:
    return order.coordination in coordinations and order.version == 1


@dataclass(frozen=True, slots=True)
class OrderProgressListeners:
    """The components that react when an order changes: the requests that wait for it, and admission control."""

    subscriptions: OrderSubscriptionRegistry
    admission: AdmissionController

    @classmethod
    def create(
        cls, settings: OrderSettings, clock: SystemClock, safeguards: SafeguardFactories = ALL_SAFEGUARDS
    ) -> "OrderProgressListeners":
        admission = safeguards.admission(
            "orders",
            capacity=settings.orders_in_flight_max,
            latency_seconds_max=settings.order_latency_target_seconds,
            clock=clock,
            backpressure=Backpressure("orders", LAG_SECONDS_MAX, lag_registry.reported_lags()),
        )
        return cls(OrderSubscriptionRegistry(), admission)

    def on_commit(self, orders: Iterable[Order]) -> None:
        """Wake the requests that wait for changed orders, and free the admission slots of finished checkouts."""
        for order in orders:
            self.subscriptions.publish(order)
            if order.is_decided:
                # A rejected order may have skipped most of the checkout, so its latency is not typical.
                self.admission.release(order.order_id, sample=order.status is OrderStatus.CONFIRMED)

    def create_replica_notifier(
        self, core: OrderCoreComponents, coordinators: CheckoutCoordinators, database: Database
    ) -> CrossReplicaOrderNotifier:
        """Create the notifier that exchanges order decisions and cancellations with the other replicas."""

        def is_tracked(order_id: str) -> bool:
            return any(
                order_id in tracked_ids
                for tracked_ids in (
                    self.subscriptions.order_ids,
                    self.admission.in_flight,
                    coordinators.executor.saga_ids,
                )
            )

        def has_other_replicas() -> bool:
            return bool(core.membership.peer_tokens)

        def get_tracked_ids() -> Collection[str]:
            return {
                *self.subscriptions.order_ids,
                *map(str, self.admission.in_flight),
                *coordinators.executor.cancellable_saga_ids,
            }

        def on_remote_update(order: Order) -> None:
            self.subscriptions.publish(order)
            coordinators.cancel_aborted([order])
            if order.is_decided:
                # Another replica decided it, so its latency is not known here.
                self.admission.release(order.order_id)

        notifier = CrossReplicaOrderNotifier(
            core.queries, database, has_other_replicas, is_tracked, get_tracked_ids, on_remote_update, core.clock
        )
        self.subscriptions.on_subscribe = notifier.request_updates
        return notifier


def build_relay_listener(relay: OutboxRelay) -> CommitListener:
    """Build the commit listener that wakes the outbox relay.

    Choreographed checkouts advance through events, so theirs are published immediately. Other events wait for the
    leader's next batch.
    """

    def on_commit(committed: CommittedChanges) -> None:
        if any(order.coordination == CHOREOGRAPHED for order in committed.orders):
            relay.wake()
        elif committed.orders:
            relay.wake_lazily()

    return on_commit


def build_commit_listener(
    listeners: OrderProgressListeners,
    coordinators: CheckoutCoordinators,
    notifier: CrossReplicaOrderNotifier,
    extra_listeners: Sequence[CommitListener],
) -> CommitListener:
    """Build the callback that passes committed changes to all listeners on this replica."""

    def on_commit(committed: CommittedChanges) -> None:
        # Must run first: the listeners below stop tracking decided orders.
        notifier.notify(committed.orders)
        listeners.on_commit(committed.orders)
        record_order_metrics(committed.changes)
        coordinators.on_commit(committed)
        for listener in extra_listeners:
            listener(committed)

    return on_commit


def build_consumers(core: OrderCoreComponents, broker: RedisStreamsBroker) -> list[BackgroundTask]:
    """Build the background tasks that consume catalogue, shipment and checkout events."""
    database, clock, uow_factory, inbox = core.database, core.clock, core.uow_factory, core.safeguards.inbox
    catalogue = Consumer(
        database, broker, CATALOGUE, "order", ProductEventHandler(uow_factory).apply, clock, inbox_factory=inbox
    )
    shipments = Consumer(
        database, broker, SHIPMENTS, "order", ShipmentEventHandler(uow_factory).apply, clock, inbox_factory=inbox
    )
    handler = CheckoutEventHandler(uow_factory, clock)
    checkouts = Consumer(
        database,
        broker,
        CHECKOUTS,
        "order",
        handler.apply,
        clock,
        accepts=lambda delivery: delivery.type in CHECKOUT_EVENT_TYPES,
        inbox_factory=inbox,
    )
    return [catalogue.run, shipments.run, checkouts.run]
