"""The declaration of a projection, and what queries on its read model need for read-your-writes consistency."""

import re
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

from sqlalchemy import BigInteger, ColumnElement, Table, column, exists, func, select, table, text
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard.context.framework_context import FrameworkContext
from dockyard.db.batch_sql import text_arrays
from dockyard.db.connection import Connection
from dockyard.db.transaction_guard import forbid_inside_transaction
from dockyard.errors import StartupError, UnavailableError, check_timeout
from dockyard.eventsourcing.aggregate import Aggregate, definition_of
from dockyard.eventsourcing.automatic_rebuild import AutomaticRebuild
from dockyard.eventsourcing.events import RecordedEvent
from dockyard.eventsourcing.history_reader import (
    HistoryClient,
    HistoryReader,
    HistoryUnavailableError,
)
from dockyard.eventsourcing.loading import to_recorded
from dockyard.eventsourcing.position import LAST_POSITION_SQL
from dockyard.eventsourcing.projection_updater import work_prefix
from dockyard.eventsourcing.projector import Projector
from dockyard.eventsourcing.rebuild import ProjectionRebuilder, RebuildProgress
from dockyard.eventsourcing.recorded_message import RecordedMessage
from dockyard.eventsourcing.sources import EventSource, OwnEvents
from dockyard.eventsourcing.store import StoredEvent
from dockyard.eventsourcing.table_uses import count_other_uses, describe_other_write
from dockyard.eventsourcing.tracking import Listeners
from dockyard.handlers.signatures import check_handler, name_of
from dockyard.handlers.watchdog import Invocation, Watchdog
from dockyard.jobs.suspects import Suspects
from dockyard.messaging.topics import Topic
from dockyard.redaction import list_parts, note_payloads

EventHandler = Callable[[AsyncSession, RecordedEvent], Awaitable[None]]
BatchHandler = Callable[[Connection, Sequence[RecordedEvent]], Awaitable[None]]
ProjectedEvents = type[Aggregate] | Sequence[type[Aggregate]] | Topic
# Calls an application's handler for some events, under a watchdog.
Applier = Callable[[Watchdog, Connection, Sequence[RecordedEvent]], Awaitable[None]]

# The name becomes part of a PostgreSQL schema name, which has at most 63 characters.
MAX_NAME_LENGTH = 50
NAME_PATTERN = re.compile(rf"[a-z_][a-z0-9_]{{0,{MAX_NAME_LENGTH - 1}}}")
CATCH_UP_TIMEOUT_SECONDS = 5.0
# Even a query that will not wait must learn the publisher's newest position.
MIN_CALL_TIMEOUT_SECONDS = 1.0

CHECKPOINTS = table(
    "projections", column("name"), column("sequence", BigInteger), schema="dockyard"
).alias()
QUARANTINE = table(
    "quarantined_streams", column("projection"), column("stream_id"), schema="dockyard"
).alias()
# A table never changes its owner, which may still run in another replica.
CLAIM_TABLES = text(
    f"""
    INSERT INTO dockyard.projected_tables SELECT unnest(:tables), CAST(:name AS text), {LAST_POSITION_SQL}
    ON CONFLICT (name) DO NOTHING
    """
).bindparams(*text_arrays("tables"))
SELECT_OWNERS = text(
    "SELECT * FROM dockyard.projected_tables WHERE name = ANY(:tables)"
).bindparams(*text_arrays("tables"))
# The audit finds the publisher here, even if it has never responded. Positions in two event stores cannot be compared.
CLAIM_CHECKPOINT = text(
    """
    INSERT INTO dockyard.projections (name, sequence, publisher) VALUES (:name, 0, :publisher)
    ON CONFLICT (name) DO NOTHING
    """
)
SELECT_PUBLISHER = text(
    "SELECT coalesce(publisher, '') FROM dockyard.projections WHERE name = :name"
)


class Projection:
    """A read model (CQRS) that a background task derives from events. Get one from `Service.projection`.

    The read model lags behind the writes, usually by less than a second. To read a write, call `catch_up` first.

    Attributes:
        name: The name in metrics, in the admin API and in `dockyard rebuild-projection`.
        function: The decorated function, which a unit test can call.
        quarantine: True if a failed event holds back only its own aggregate, and false if it stops the projection.
    """

    def __init__(
        self,
        name: str,
        of: ProjectedEvents,
        tables: Sequence[Any],
        function: Callable[..., Awaitable[None]],
        applier: Applier,
        get_context: Callable[[], FrameworkContext],
        *,
        quarantine: bool = False,
    ) -> None:
        if not NAME_PATTERN.fullmatch(name):
            raise ValueError(f"a projection's name must match {NAME_PATTERN.pattern}, not {name!r}")
        if not tables:
            raise ValueError(
                f"list the tables that projection {name} writes, so that a rebuild can replace them"
            )
        if quarantine and isinstance(of, Topic):
            raise ValueError(
                f"projection {name} cannot have `quarantine=True`, because a history is read only in order"
            )

        self.name = name
        self.quarantine = quarantine
        self.topic = of if isinstance(of, Topic) else None
        self._classes = {} if isinstance(of, Topic) else name_aggregates(of)
        self.tables = [item if isinstance(item, Table) else item.__table__ for item in tables]
        self.function = function
        self._applier = applier
        self._get_context = get_context
        # The last position in the event store when the projection first started.
        self._declared_at = 0

    async def catch_up(
        self, position: int | None = None, *, timeout_seconds: float = CATCH_UP_TIMEOUT_SECONDS
    ) -> None:
        """Wait until the read model includes earlier writes (read-your-writes consistency).

        After a release has added an aggregate to the projection, the read model lacks some of that aggregate's events
        until it is rebuilt. A call with the `position` of such an event waits for the rebuild. Other calls do not.

        For a topic's history, positions are those of the publisher, which this call asks for its newest one.

        Args:
            position: The `position` of an aggregate after a write, which a client may send back with its query. If the
                read model has reached it, waiting costs nothing. Defaults to all writes that have committed so far, on
                any replica, which costs a query and makes the projection work in smaller batches.
            timeout_seconds: How long to wait.

        Raises:
            UnavailableError: With the code `read-model-stale`, if the read model does not catch up in time, as
                when the projection has stopped at an earlier event, or its publisher is down.
            InvalidRequestError: If `position` was never issued.
            RuntimeError: If the caller is inside a transaction, which can hold the read model back.
        """
        forbid_inside_transaction(f"wait for the projection {self.name}")

        context = self._get_context()
        deadline = context.clock.monotonic() + timeout_seconds
        projector = context.get(self._create_projector)
        target = await self._find_target(position, max(timeout_seconds, MIN_CALL_TIMEOUT_SECONDS))

        if not await projector.wait_for(target, deadline - context.clock.monotonic()):
            raise _stale_error(f"the read model has not reached position {target} yet; retry")

        missing = await projector.find_missing_aggregate(position) if position is not None else None
        seconds_left = deadline - context.clock.monotonic()
        if missing and not await projector.wait_for_rebuild(missing, seconds_left):
            raise _stale_error(
                f"the read model lacks events of {missing} until it has been rebuilt after the rollout; retry"
            )

    async def _find_target(self, position: int | None, timeout_seconds: float) -> int:
        """Return the position for which `catch_up` waits."""
        context = self._get_context()
        if position is not None:
            await context.get(self._create_projector).check_position(position, timeout_seconds)
            return position

        try:
            return await self.source.find_newest(context.database, timeout_seconds)
        except HistoryUnavailableError as error:
            # A client must not get the reason. The log and the admin API have it.
            raise _stale_error(
                "the read model cannot be compared with its source now; retry"
            ) from error

    @property
    def source(self) -> EventSource:
        """The source of the running projector."""
        return self._get_context().get(self._create_projector).source

    @property
    def aggregate_names(self) -> tuple[str, ...]:
        """The stored names of the aggregates whose events the handler gets, in alphabetical order."""
        return tuple(sorted(self._classes))

    @property
    def checkpoint(self) -> ColumnElement[int]:
        """A SQL expression for the position that the read model has reached. Select it together with the rows."""
        reached = func.coalesce(func.max(CHECKPOINTS.c.sequence), 0)
        return select(reached).where(CHECKPOINTS.c.name == self.name).scalar_subquery()

    def is_quarantined(self, aggregate_id: Any) -> ColumnElement[bool]:
        """Return a SQL expression that is true if an aggregate's rows are stale because one of its events failed.

        Args:
            aggregate_id: An id, or the column that holds it.
        """
        return exists().where(
            QUARANTINE.c.projection == self.name, QUARANTINE.c.stream_id == aggregate_id
        )

    async def rebuild(self, key: str, *, force: bool = False) -> RebuildProgress:
        """Replay events into new tables for a few seconds at most, while the old tables serve queries.

        Repeat it with the same idempotency `key`, on any replica, until the result's `is_done` is true. The new
        tables get the triggers of the old ones when they replace them, so replayed events fire none.

        Raises:
            ConflictError: If another rebuild is running, a view or foreign key depends on one of the tables, one is
                append-only, partitioned or has row-level security, or the handler names one with its schema in SQL that
                bypasses the session, or writes a table that `tables` omits. Without `force`, also if the result is
                worse (code `rebuild-incomplete`): the handler fails on more aggregates, or leaves a filled table empty.
                Without `quarantine`, any event that fails has that result, even with `force`.
        """
        return await self._create_rebuilder().resume(key, force=force)

    async def open(self, context: FrameworkContext) -> None:
        """Start the projector. Raises `StartupError` if it would apply events to another projection's rows."""
        values = {"tables": sorted({item.fullname for item in self.tables}), "name": self.name}
        async with context.database.transaction() as connection:
            await connection.execute(CLAIM_TABLES, values)
            owners = await connection.execute(SELECT_OWNERS, values)
            taken = next((row for row in owners if row.projection != self.name), None)
            if taken:
                raise StartupError(
                    f"the projection {self.name} would apply all events again to {taken.name}:"
                    f' keep `name="{taken.projection}"` and rebuild it, or use a new table'
                )

            await self._claim_checkpoint(connection)
        self._declared_at = min(row.declared_at for row in owners)

        projector = context.get(self._create_projector)
        context.add_poller(projector.run)
        for cls in self._classes.values():
            context.get(Listeners).on_commit.setdefault(cls, []).append(lambda _: projector.wake())

        if not self.quarantine:
            context.on_drain(partial(context.get(Suspects).hand_over, work_prefix(self.name)))

        rebuild = AutomaticRebuild(
            context, self.name, projector.source, self._create_rebuilder, projector.needs_review
        )
        context.add_poller(rebuild.run)
        context.on_drain(rebuild.hand_over)

    async def _claim_checkpoint(self, connection: Connection) -> None:
        """Raise `StartupError` if the checkpoint is a position in another event store."""
        publisher = self.topic.publishers[0] if self.topic else ""
        if publisher:
            await connection.execute(CLAIM_CHECKPOINT, {"name": self.name, "publisher": publisher})

        stored = await connection.scalar(SELECT_PUBLISHER, {"name": self.name})
        if stored not in {None, publisher}:
            raise StartupError(
                f"the projection {self.name} has followed the events of {stored or 'this service'}, and cannot change"
                f" to those of {publisher or 'this service'}: give it a new name and new tables"
            )

    def _create_source(self, context: FrameworkContext) -> EventSource:
        if self.topic is None:
            return OwnEvents(self._classes)
        return HistoryReader(context.get(self._create_client), self.name, context.clock)

    def _create_client(self, context: FrameworkContext) -> HistoryClient:
        assert self.topic is not None
        return HistoryClient(context, self.topic)

    def _create_rebuilder(self) -> ProjectionRebuilder:
        context = self._get_context()
        return ProjectionRebuilder(
            context.settings.database_url,
            self.name,
            self._create_source(context),
            self._format_tables(),
            self._apply,
            context.clock,
            quarantine=self.quarantine,
        )

    def _create_projector(self, context: FrameworkContext) -> Projector:
        return Projector(
            context.database,
            self.name,
            self._create_source(context),
            self._apply_live,
            context.clock,
            lambda: context.membership.is_leader(self.name),
            quarantine=self.quarantine,
            guard=context.get(Suspects).guard,
        )

    def _format_tables(self) -> list[str]:
        preparer = self._get_context().database.engine.dialect.identifier_preparer
        return [preparer.format_table(item) for item in self.tables]

    async def _apply_live(self, connection: Connection, events: Sequence[StoredEvent]) -> None:
        """Apply events. For those that an earlier projection may have applied, refuse writes to other tables."""
        if self.topic is None and events[0].position > self._declared_at:
            await self._apply(connection, events)
            return

        uses_before = await count_other_uses(connection, self._format_tables())
        await self._apply(connection, events)
        await connection.flush()

        uses_after = await count_other_uses(connection, self._format_tables())
        if used := uses_after - uses_before:
            raise RuntimeError(describe_other_write(self.name, min(used)))

    async def _apply(self, connection: Connection, events: Sequence[StoredEvent]) -> None:
        recorded = [self._to_recorded(event) for event in events]
        watchdog = Watchdog(self._get_context().settings, connection)
        try:
            await self._applier(watchdog, connection, recorded)
        except Exception as error:
            note_payloads(error, recorded)
            raise

    def _to_recorded(self, event: StoredEvent) -> RecordedEvent:
        """Convert an event. Raises `LookupError` for one of a newer release, which the handler could pass over."""
        if self.topic is not None:
            return RecordedMessage(self.topic, event)

        cls = self._classes[event.stream_type]
        definition_of(cls).events.check_known(event.type, event.schema_version)
        return to_recorded(cls, event)


def name_aggregates(
    of: type[Aggregate] | Sequence[type[Aggregate]],
) -> dict[str, type[Aggregate]]:
    """Return the classes in the argument `of`, by their stored names."""
    classes = [of] if isinstance(of, type) else of
    if any(isinstance(cls, Topic) for cls in classes):
        raise TypeError(
            "`of` takes aggregate classes, or for a projection one topic: use one projection for each topic"
        )
    return {definition_of(cls).name: cls for cls in classes}


def _stale_error(message: str) -> UnavailableError:
    return UnavailableError(message, code="read-model-stale", retry_after_seconds=1.0)


@list_parts.register(RecordedEvent)
def _list_data(event: RecordedEvent) -> list[object]:
    return [event.data]


def for_each_event(handler: EventHandler, timeout_seconds: float | None) -> Applier:
    """Adapt a handler of one event. Each event gets a new session, and none of the others' database settings."""
    check_handler(handler, "session", "event")
    check_timeout(timeout_seconds)

    async def apply(
        watchdog: Watchdog, connection: Connection, events: Sequence[RecordedEvent]
    ) -> None:
        for event in events:
            work = partial(handler, connection.session, event)
            await watchdog.invoke(Invocation(name_of(handler), work, timeout_seconds))

            await connection.end_session()

        # The watchdog does this only before each handler.
        await connection.reset_settings()

    return apply


def for_each_batch(handler: BatchHandler, timeout_seconds: float | None) -> Applier:
    """Adapt a handler of batches."""
    check_handler(handler, "connection", "events")
    check_timeout(timeout_seconds)

    async def apply(
        watchdog: Watchdog, connection: Connection, events: Sequence[RecordedEvent]
    ) -> None:
        work = partial(handler, connection, events)
        await watchdog.invoke(Invocation(name_of(handler), work, timeout_seconds))

    return apply
