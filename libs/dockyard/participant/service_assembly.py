"""Assembly of a participant service from its own components and the infrastructure that all share.

The shared part consists of database pools, the outbox relay, consumers, hold resolvers, purge tasks and the HTTP and
gRPC servers. See docs/add-a-participant.md and ADR 23.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Generic, Protocol, TypeVar

from sqlalchemy import TextClause

from dockyard.choreography.event_handler import ChoreographyHandler, CommandBuilders, ResultEventFactory
from dockyard.choreography.rules import ServiceRules
from dockyard.db.backlog_monitor import PREPARED_TRANSACTIONS_BACKLOG, BacklogMonitor
from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.db.purge import PurgeTask
from dockyard.db.schema import check_schema
from dockyard.errors import DockyardError
from dockyard.grpc.server import BATCH_REQUEST_BYTES_MAX, create_server
from dockyard.http.app import Router, create_admin_app, create_app
from dockyard.messaging.consumer import Consumer
from dockyard.messaging.dead_letter_admin import DeadLetterAdmin
from dockyard.messaging.dead_letters_grpc import MESSAGE_SERVICE, add_dead_letter_servicer
from dockyard.messaging.dead_letters_http import dead_letter_router
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.redelivery import AfterCommit
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.relay import OutboxRelay
from dockyard.participant.command_dispatcher import CommandDispatcher, CompletionFactory
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.commands import IdempotentCommand, batch_key, get_transaction_id
from dockyard.participant.coordinator_client import CoordinatorClient
from dockyard.participant.hold_resolver import ExpiredHoldResolver
from dockyard.participant.idempotent_batch_handler import IdempotentBatchHandler
from dockyard.participant.prepare_manager import TwoPhasePrepareManager
from dockyard.participant.prepared_transactions import PreparedTransactionStore
from dockyard.participant.retention import barrier_purge, idempotency_key_purge
from dockyard.participant.safeguard_factories import ALL_SAFEGUARDS, SafeguardFactories
from dockyard.participant.servicer import PARTICIPANT_SERVICE
from dockyard.participant.unit_of_work import (
    PostgresUnitOfWork,
    UnitOfWorkBuilder,
    UnitOfWorkFactory,
    commit_failpoints,
)
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.runtime.batching import Batcher
from dockyard.runtime.certificates import get_certificate_store
from dockyard.runtime.clock import Clock, IdGenerator, SystemClock
from dockyard.runtime.failpoints import declare
from dockyard.runtime.request_context import Priority
from dockyard.runtime.settings import ServiceSettings
from dockyard.service.serve import BackgroundTask, ServiceComponents, ServiceDefinition
from shop.topics import TOPICS

S = TypeVar("S", bound=ServiceSettings)
U = TypeVar("U", bound=PostgresUnitOfWork)
C = TypeVar("C", bound=IdempotentCommand)
R = TypeVar("R")

DrainHook = Callable[[], Awaitable[None]]
# Applies a command in a unit of work, and returns its outcome and whether the transaction must be prepared.
VoteFunction = Callable[[U, C], Awaitable[tuple[R | DockyardError, bool]]]


@dataclass(frozen=True, slots=True)
class ParticipantResources(Generic[S]):
    """The shared infrastructure from which a participant service builds its own components.

    Attributes:
        name: The service's name.
        settings: The service's settings.
        database: The main connection pool.
        short_lock_database: A separate pool with a short lock timeout, for work that must not wait for locks.
        prepared: The service's prepared transactions.
        clock: The source of time.
        ids: The generator of ids.
        wake_relay: Call this after committing events to the outbox, so that the relay publishes them at once.
        exit_stack: Closes resources at shutdown.
        safeguards: The implementations of the barrier, the inbox and the other safeguards.
        drain_hooks: Awaited at shutdown to finish work in flight, before `exit_stack` closes.
        background_tasks: Run until shutdown.
    """

    name: str
    settings: S
    database: Database
    short_lock_database: Database
    prepared: PreparedTransactionStore
    clock: Clock
    ids: IdGenerator
    wake_relay: Callable[[], None] = lambda: None
    exit_stack: AsyncExitStack = field(default_factory=AsyncExitStack)
    safeguards: SafeguardFactories = ALL_SAFEGUARDS
    drain_hooks: list[DrainHook] = field(default_factory=list)
    background_tasks: list[BackgroundTask] = field(default_factory=list)

    @property
    def lease_ms(self) -> int:
        """The default milliseconds that a reservation lasts before the service asks the coordinator for its outcome."""
        return int(self.settings.hold_lease_seconds * 1000)

    def create_unit_factory(self, build_unit: UnitOfWorkBuilder[U]) -> UnitOfWorkFactory[U]:
        """Create a factory for units of work that use the service's pools, idempotency records and outbox relay."""
        return UnitOfWorkFactory(
            self.name, self.database, self.short_lock_database, build_unit, self.wake_relay, self.safeguards.barrier
        )

    def create_prepare_manager(
        self, units: UnitOfWorkFactory[U], vote: VoteFunction[U, C, R], replay_result: Callable[[C], R]
    ) -> TwoPhasePrepareManager[C, R]:
        """Create the service's scheduler of two-phase commit prepares, and register it to drain at shutdown.

        At most a quarter of the pool's connections wait for row locks in prepares. `replay_result` builds the result of
        a command that an earlier attempt has already prepared.
        """

        async def work(connection: Connection, command: C, wait_for_locks: bool) -> tuple[R | DockyardError, bool]:
            return await vote(units.from_connection(connection, wait_for_locks=wait_for_locks), command)

        in_flight_max = max(1, self.settings.database_pool_size // 2)
        prepare_manager = TwoPhasePrepareManager(
            self.prepared, self.name, work, replay_result, get_transaction_id, in_flight_max
        )
        self.drain_hooks.append(prepare_manager.drain)
        return prepare_manager

    def create_dispatcher(
        self,
        handler: IdempotentBatchHandler[Any, C, R],
        make_completion: CompletionFactory[C],
        replay_result: Callable[[C], R],
    ) -> CommandDispatcher[C, R]:
        """Create the dispatcher that executes a service's saga commands in batched database transactions.

        Its queues are registered to drain at shutdown. Commands other than two-phase commit prepares go through one
        batcher, so that this process's ordinary batches never compete for a row. A quarter of the pool's connections
        may wait for locked rows, in addition to those used by prepares.
        """
        prepare_manager = self.create_prepare_manager(handler.units, handler.vote, replay_result)
        batcher: Batcher[C, R] = Batcher(
            self.name,
            handler.execute_no_wait,
            key=batch_key,
            blocked_handler=handler.execute,
            blocked_in_flight_max=max(1, self.settings.database_pool_size // 4),
        )
        self.drain_hooks.append(batcher.drain)

        def submit(command: C, options: CommandOptions) -> Coroutine[Any, Any, R]:
            return batcher.submit(command, deadline=options.deadline_at, wait_for_locks=options.wait_for_locks)

        return CommandDispatcher(submit, prepare_manager, make_completion)

    def create_choreography_handler(
        self,
        service_rules: ServiceRules,
        command_builders: CommandBuilders[C],
        execute: Callable[[Connection, Sequence[C]], Awaitable[Sequence[R | DockyardError]]],
        event_fields: Callable[[R], Mapping[str, Any]] = lambda _: {},
    ) -> ChoreographyHandler[C, R]:
        """Create the event handler that executes the service's steps of a choreographed checkout."""
        return ChoreographyHandler(
            service_rules,
            command_builders,
            execute,
            ResultEventFactory(service_rules, self.clock, self.ids),
            self.wake_relay,
            event_fields,
        )


class EventHandler(Protocol):
    """The interface of a participant's handler for the events that other services publish."""

    def should_handle(self, delivery: DeliveredEvent) -> bool:
        """Return whether the event handler should process a delivered event, or else let the consumer skip it."""
        ...

    async def apply(self, connection: Connection, deliveries: Sequence[DeliveredEvent]) -> AfterCommit | None:
        """Apply a batch of events in the caller's transaction, and return any callback to run after the commit."""
        ...


class MaintenanceQueries(Protocol):
    """The interface of the queries that a service needs to purge idempotency keys and find expired reservations."""

    @property
    def no_effect_condition(self) -> str:
        """An SQL condition that is true for an idempotency record whose transaction left no business record.

        Only such records of clients' idempotency keys are purged. The condition refers to the `barrier` table.
        """
        ...

    async def list_expired_holds(self, limit: int) -> Sequence[str]:
        """Return the ids of up to `limit` transactions whose reservation has expired, longest expired first."""
        ...


class ParticipantComponents(Protocol):
    """The service-specific components of a participant, which the shared servers and background tasks call."""

    @property
    def application(self) -> Any:
        """The service's application layer (its use cases), which its HTTP routes call."""
        ...

    @property
    def dispatcher(self) -> CommandDispatcher[Any, Any]:
        """The dispatcher that executes the participant's actions, confirms and compensations."""
        ...

    @property
    def queries(self) -> MaintenanceQueries:
        """The service's database queries for purging idempotency keys and finding expired reservations."""
        ...

    @property
    def event_handlers(self) -> Sequence[EventHandler]:
        """The participant's event handlers."""
        ...


P = TypeVar("P", bound=ParticipantComponents)


@dataclass(frozen=True, slots=True)
class ParticipantDefinition(Generic[S, P]):
    """The declaration of a service that takes part in distributed transactions, from which its process is built.

    Attributes:
        name: The service's name.
        description: The description in the OpenAPI document.
        settings: The settings class.
        migrations: The directory of the database migrations.
        assemble: Builds the service's own components from the shared resources.
        router: Builds the HTTP routes from the application service.
        servicer: Builds the gRPC servicer. Its attribute `participant` is the service's `ParticipantServicer`.
        add_servicer: The generated function that adds the servicer to a gRPC server.
        grpc_service: The full name of the gRPC service.
        backlog: The queries for the `BacklogMonitor`.
    """

    name: str
    description: str
    settings: type[S]
    migrations: Path
    assemble: Callable[[ParticipantResources[S]], P]
    router: Callable[[Any], Router]
    servicer: Callable[[P, Clock], Any]
    add_servicer: Callable[[Any, Any], None]
    grpc_service: str
    backlog: Sequence[TextClause]

    def __post_init__(self) -> None:
        declare(*commit_failpoints(self.name))

    @property
    def process(self) -> ServiceDefinition[S]:
        """The definition (name, settings, migrations and builder) from which the service's process is started."""
        return ServiceDefinition(self.name, self.settings, self.migrations, self.build)

    @asynccontextmanager
    async def build(
        self, settings: S, safeguards: SafeguardFactories = ALL_SAFEGUARDS
    ) -> AsyncIterator[ServiceComponents]:
        """Open the participant's connections, yield its servers and background tasks, and close them on exit."""
        async with AsyncExitStack() as exit_stack:
            database, short_lock_database = await self._open_databases(settings, exit_stack)
            clock = SystemClock()
            prepared = PreparedTransactionStore(database, self.name, short_lock_database)
            broker = await _open_broker(settings, exit_stack)
            relay = OutboxRelay(database, broker, self.name, TOPICS, clock) if broker else None
            wake_relay = relay.wake if relay else lambda: None
            resources = ParticipantResources(
                self.name,
                settings,
                database,
                short_lock_database,
                prepared,
                clock,
                IdGenerator(clock),
                wake_relay,
                exit_stack,
                safeguards,
            )
            service = self.assemble(resources)
            # A request without a transaction id uses its idempotency key as one. If it left a business record, the key
            # is retained, because the action can still be compensated under that id.
            key_purge = idempotency_key_purge(
                database, settings.idempotency_key_retention_days, service.queries.no_effect_condition, scan_once=True
            )
            background_tasks = [
                *resources.background_tasks,
                BacklogMonitor(database, (*self.backlog, PREPARED_TRANSACTIONS_BACKLOG), clock).run,
                PurgeTask("idempotency keys", key_purge, clock, settings.purge_interval_seconds).run,
            ]
            if relay and broker:
                background_tasks += [relay.run, *_consumer_tasks(resources, broker, service.event_handlers)]
            if "order" in settings.peers:
                certificates = get_certificate_store(settings.tls_directory)
                order_client = GrpcServiceClient.open(
                    "order", settings.peers["order"], certificates, safeguards.call_policy("order", clock)
                )
                background_tasks += _coordinator_tasks(
                    resources, service, await exit_stack.enter_async_context(order_client)
                )
            yield self._build_components(resources, service, background_tasks)

    async def _open_databases(self, settings: S, exit_stack: AsyncExitStack) -> tuple[Database, Database]:
        application_name = f"dockyard-{self.name}"
        database = Database.open(settings.database_url, settings.database_pool_size, application_name)
        exit_stack.push_async_callback(database.close)
        short_lock_database = Database.open_short_lock_pool(settings.database_url, application_name)
        exit_stack.push_async_callback(short_lock_database.close)
        await check_schema(database, self.migrations)
        return database, short_lock_database

    def _build_components(
        self, resources: ParticipantResources[S], service: P, background_tasks: Sequence[BackgroundTask]
    ) -> ServiceComponents:
        dead_letters = DeadLetterAdmin(resources.database)
        readiness_checks, connections = [resources.database.ping], resources.settings.grpc_connection_options
        servicer = self.servicer(service, resources.clock)

        def add_servicers(server: Any) -> None:
            self.add_servicer(servicer, server)
            servicer.participant.add_to(server)

        return ServiceComponents(
            app=create_app(self.name, self.description, self.router(service.application), readiness_checks),
            admin_app=create_admin_app(self.name, readiness_checks, [dead_letter_router(lambda: dead_letters)]),
            grpc=create_server(
                [self.grpc_service, PARTICIPANT_SERVICE],
                add_servicers,
                connections,
                request_bytes_max=BATCH_REQUEST_BYTES_MAX,
            ),
            admin_grpc=create_server(
                [MESSAGE_SERVICE], partial(add_dead_letter_servicer, admin=dead_letters), connections, Priority.CRITICAL
            ),
            background_tasks=background_tasks,
            drain=resources.drain_hooks,
        )


async def _open_broker(settings: ServiceSettings, exit_stack: AsyncExitStack) -> RedisStreamsBroker | None:
    if not settings.redis_url:
        return None
    broker = RedisStreamsBroker.open(settings.redis_url, settings.redis_namespace)
    exit_stack.push_async_callback(broker.close)
    await broker.check()
    return broker


def _consumer_tasks(
    resources: ParticipantResources[S], broker: RedisStreamsBroker, handlers: Sequence[EventHandler]
) -> list[BackgroundTask]:
    """Create one consumer task for each topic that the participant subscribes to."""

    def accepts(delivery: DeliveredEvent) -> bool:
        return any(handler.should_handle(delivery) for handler in handlers)

    async def apply(connection: Connection, deliveries: Sequence[DeliveredEvent]) -> AfterCommit | None:
        # No topic has events for two of a participant's handlers.
        handler = next((handler for handler in handlers if any(map(handler.should_handle, deliveries))), None)
        return await handler.apply(connection, deliveries) if handler else None

    database, clock, inbox = resources.database, resources.clock, resources.safeguards.inbox
    return [
        Consumer(database, broker, topic, resources.name, apply, clock, accepts=accepts, inbox_factory=inbox).run
        for topic in TOPICS
        if resources.name in topic.subscribers
    ]


def _coordinator_tasks(
    resources: ParticipantResources[S], service: ParticipantComponents, order_client: GrpcServiceClient
) -> list[BackgroundTask]:
    """Create the background tasks of a service that depend on the transaction coordinator.

    They resolve overdue prepared transactions and expired reservations, and purge the idempotency records of finished
    orders.
    """
    settings, coordinator = resources.settings, CoordinatorClient(order_client)
    purge_steps = barrier_purge(
        resources.database, coordinator, settings.transaction_history_retention_days, resources.clock
    )
    list_overdue_prepared = partial(resources.prepared.list_overdue, settings.prepared_tx_resolve_after_seconds)
    return [
        *(
            ExpiredHoldResolver(
                find_expired,
                service.dispatcher.apply_outcome,
                coordinator,
                resources.clock,
                settings.hold_resolve_interval_seconds,
            ).run
            for find_expired in (list_overdue_prepared, service.queries.list_expired_holds)
        ),
        PurgeTask("barrier records", purge_steps, resources.clock, settings.purge_interval_seconds).run,
    ]
