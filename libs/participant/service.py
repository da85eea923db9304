"""Builds a participant: what every one of them has, around what is a service's own."""

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Generic, Protocol, TypeVar

from sqlalchemy import TextClause

from libs.choreography.reactor import Announcer, Effects, Reactor
from libs.choreography.rules import Part
from libs.edge.certificates import certificates_in
from libs.edge.grpc import COMMANDS_BYTES_MAX, create_server
from libs.edge.http import Router, create_admin_app, create_app
from libs.edge.messages_grpc import MESSAGE_SERVICE, add_messages
from libs.edge.messages_http import message_router
from libs.edge.serve import Entrances, Loop, Process
from libs.kernel.errors import DockyardError
from libs.messaging.consumer import Consumer
from libs.messaging.event import Delivery
from libs.messaging.operators import PostgresWaitingMessages
from libs.messaging.redis_streams import RedisStreamsBroker
from libs.messaging.relay import Relay
from libs.messaging.stragglers import AfterCommit
from libs.participant.commands import Claimable, batch_key, transaction_of
from libs.participant.coordinator import RemoteCoordinator
from libs.participant.forgetting import old_effects, old_keys
from libs.participant.handlers import Handlers
from libs.participant.inquiry import Inquiry
from libs.participant.preparations import Preparations
from libs.participant.prepared import Prepared
from libs.participant.role import Ending, Role
from libs.participant.safeguards import ALL_SAFEGUARDS, Safeguards
from libs.participant.terms import Terms
from libs.participant.unit_of_work import Begin, PostgresUnitOfWork, UnitsOfWork, commit_failpoints
from libs.resilience.peer import Peer
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock, Ids, SystemClock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.failpoints import declare
from libs.runtime.lookout import PREPARED, Lookout
from libs.runtime.migrate import check_schema
from libs.runtime.purge import Purge
from libs.runtime.request_context import Priority
from libs.runtime.settings import ParticipantSettings

S = TypeVar("S", bound=ParticipantSettings)
U = TypeVar("U", bound=PostgresUnitOfWork)
C = TypeVar("C", bound=Claimable)
R = TypeVar("R")

Drain = Callable[[], Awaitable[None]]
# Has a command's effect: its answer, and whether there is now something to prepare.
Vote = Callable[[U, C], Awaitable[tuple[R | DockyardError, bool]]]


@dataclass(frozen=True, slots=True)
class Resources(Generic[S]):
    """What a participant's own parts stand on.

    `publish` is called when something was committed that is to be published. What is put on `closing` is closed with
    the process, and before that everything in `drain` finishes what it has begun; `loops` run until then.
    """

    name: str
    settings: S
    database: Database
    prompt: Database
    prepared: Prepared
    clock: Clock
    ids: Ids
    publish: Callable[[], None] = lambda: None
    closing: AsyncExitStack = field(default_factory=AsyncExitStack)
    safeguards: Safeguards = ALL_SAFEGUARDS
    drain: list[Drain] = field(default_factory=list)
    loops: list[Loop] = field(default_factory=list)

    @property
    def lease_ms(self) -> int:
        """How long something is held before we ask, unless a command says otherwise."""
        return int(self.settings.hold_lease_seconds * 1000)

    def units(self, begin: Begin[U]) -> UnitsOfWork[U]:
        return UnitsOfWork(self.name, self.database, self.prompt, begin, self.publish, self.safeguards.barrier)

    def preparations(self, units: UnitsOfWork[U], vote: Vote[U, C, R], again: Callable[[C], R]) -> Preparations[C, R]:
        """Of the database's connections a quarter may wait for rows in prepares. `again` answers for a command that an
        earlier try has prepared.
        """

        async def work(connection: Connection, command: C, waits: bool) -> tuple[R | DockyardError, bool]:
            return await vote(units.joining(connection, waits=waits), command)

        in_flight_max = max(1, self.settings.database_pool_size // 2)
        preparations = Preparations(self.prepared, self.name, work, again, transaction_of, in_flight_max)
        self.drain.append(preparations.drain)
        return preparations

    def role(self, handlers: Handlers[Any, C, R], ending: Ending[C], again: Callable[[C], R]) -> Role[C, R]:
        """The role of a service whose effects are a transaction each. Every command goes through one batcher: no two
        batches of ours want one row. Another quarter of the connections may wait for rows that others keep.
        """
        preparations = self.preparations(handlers.units, handlers.vote, again)
        commands: Batcher[C, R] = Batcher(
            self.name,
            handlers.execute_promptly,
            key=batch_key,
            aside=handlers.execute,
            aside_in_flight_max=max(1, self.settings.database_pool_size // 4),
        )
        self.drain.append(commands.drain)

        def have(command: C, terms: Terms) -> Coroutine[Any, Any, R]:
            return commands.submit(command, until=terms.until, waits=terms.waits)

        return Role(have, preparations, ending)

    def reactor(
        self,
        part: Part,
        effects: Effects[C],
        execute: Callable[[Connection, Sequence[C]], Awaitable[Sequence[R | DockyardError]]],
        fields: Callable[[R], Mapping[str, Any]] = lambda _: {},
    ) -> Reactor[C, R]:
        """The service's part in choreographed checkouts."""
        return Reactor(part, effects, execute, Announcer(part, self.clock, self.ids), self.publish, fields)


class EventHandler(Protocol):
    """What a service does about the events of others, under the name of its consumer group."""

    @property
    def group(self) -> str: ...

    def concerns(self, delivery: Delivery) -> bool:
        """Whether this event calls for anything."""
        ...

    async def apply(self, connection: Connection, deliveries: Sequence[Delivery]) -> AfterCommit | None:
        """Has their effects in the caller's transaction; answers what is to be done once that is committed."""
        ...


class Queries(Protocol):
    @property
    def nothing_came(self) -> str:
        """In SQL, of a row of the barrier: whether it stands for nothing in the books."""
        ...

    async def held_too_long(self, limit: int) -> Sequence[str]:
        """Transactions whose hold's lease has ended, longest ago first."""
        ...


class Service(Protocol):
    """What is a service's own, behind its entrances."""

    @property
    def application(self) -> Any: ...
    @property
    def role(self) -> Role[Any, Any]: ...
    @property
    def queries(self) -> Queries: ...
    @property
    def events(self) -> Sequence[EventHandler]: ...


P = TypeVar("P", bound=Service)


@dataclass(frozen=True, slots=True)
class Participant(Generic[S, P]):
    """A service that takes part in others' transactions, as its `main` describes it.

    `router` makes its routes and `servicer` its gRPC service, which `add_servicer` adds to a server under the name
    `grpc_service`; `backlog` is for the `Lookout`.
    """

    name: str
    description: str
    settings: type[S]
    migrations: Path
    assemble: Callable[[Resources[S]], P]
    router: Callable[[Any], Router]
    servicer: Callable[[P, Clock], Any]
    add_servicer: Callable[[Any, Any], None]
    grpc_service: str
    backlog: Sequence[TextClause]

    def __post_init__(self) -> None:
        declare(*commit_failpoints(self.name))

    @property
    def process(self) -> Process[S]:
        return Process(self.name, self.settings, self.migrations, self.build)

    @asynccontextmanager
    async def build(self, settings: S, safeguards: Safeguards = ALL_SAFEGUARDS) -> AsyncIterator[Entrances]:
        """Opens what the service needs, wires it, and closes it again."""
        async with AsyncExitStack() as closing:
            database, prompt = await self._databases(settings, closing)
            clock = SystemClock()
            prepared = Prepared(database, self.name, prompt)
            broker = await _broker(settings, closing)
            relay = Relay(database, broker, self.name, clock) if broker else None
            publish = relay.nudge if relay else lambda: None
            resources = Resources(
                self.name, settings, database, prompt, prepared, clock, Ids(clock), publish, closing, safeguards
            )
            service = self.assemble(resources)
            # A request that named no transaction gave its key to what was done, which can be taken back under it.
            keys = old_keys(
                database, settings.idempotency_key_retention_days, service.queries.nothing_came, kept_for_good=True
            )
            loops = [
                *resources.loops,
                Lookout(database, (*self.backlog, PREPARED), clock).run,
                Purge("idempotency keys", keys, clock, settings.purge_interval_seconds).run,
            ]
            if relay and broker:
                loops += [relay.run, *_consumers(resources, broker, service.events)]
            if settings.coordinator_address:
                certificates = certificates_in(settings.tls_directory)
                order = Peer.open(
                    "order", settings.coordinator_address, certificates, safeguards.call_policy("order", clock)
                )
                loops += _inquiries(resources, service, await closing.enter_async_context(order))
            yield self._entrances(resources, service, loops)

    async def _databases(self, settings: S, closing: AsyncExitStack) -> tuple[Database, Database]:
        application_name = f"dockyard-{self.name}"
        database = Database.open(settings.database_url, settings.database_pool_size, application_name)
        closing.push_async_callback(database.close)
        prompt = Database.open_prompt(settings.database_url, application_name)
        closing.push_async_callback(prompt.close)
        await check_schema(database, self.migrations)
        return database, prompt

    def _entrances(self, resources: Resources[S], service: P, loops: Sequence[Loop]) -> Entrances:
        messages = PostgresWaitingMessages(resources.database)
        ready, connections = [resources.database.ping], resources.settings.connections
        servicer = self.servicer(service, resources.clock)
        return Entrances(
            app=create_app(self.name, self.description, self.router(service.application), ready),
            admin_app=create_admin_app(self.name, ready, [message_router(messages)]),
            grpc=create_server(
                [self.grpc_service],
                partial(self.add_servicer, servicer),
                connections,
                request_bytes_max=COMMANDS_BYTES_MAX,
            ),
            admin_grpc=create_server(
                [MESSAGE_SERVICE], partial(add_messages, desk=messages), connections, Priority.CRITICAL
            ),
            loops=loops,
            drain=resources.drain,
        )


async def _broker(settings: ParticipantSettings, closing: AsyncExitStack) -> RedisStreamsBroker | None:
    if not settings.redis_url:
        return None
    broker = RedisStreamsBroker.open(settings.redis_url, settings.redis_namespace)
    closing.push_async_callback(broker.close)
    await broker.check()
    return broker


def _consumers(resources: Resources[S], broker: RedisStreamsBroker, handlers: Sequence[EventHandler]) -> list[Loop]:
    """Hear what happened elsewhere."""
    database, clock, inbox = resources.database, resources.clock, resources.safeguards.inbox
    return [
        Consumer(database, broker, one.group, one.apply, clock, concerns=one.concerns, inbox=inbox).run
        for one in handlers
    ]


def _inquiries(resources: Resources[S], service: Service, order: Peer) -> list[Loop]:
    """Ask the coordinator about what was kept for too long, and about what may be forgotten."""
    settings, coordinator = resources.settings, RemoteCoordinator(order)
    effects = old_effects(resources.database, coordinator, settings.transaction_history_retention_days, resources.clock)
    prepared_too_long = partial(resources.prepared.overdue, settings.prepared_tx_resolve_after_seconds)
    return [
        *(
            Inquiry(
                overdue, service.role.settle, coordinator, resources.clock, settings.hold_resolve_interval_seconds
            ).run
            for overdue in (prepared_too_long, service.queries.held_too_long)
        ),
        Purge("barrier records", effects, resources.clock, settings.purge_interval_seconds).run,
    ]
