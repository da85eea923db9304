"""The step that carries events from the write side of CQRS to a read model.

A projection's checkpoint is the position of the last event that it has applied. It commits together with the read
model's rows, so each event takes effect once, even after a crash. See docs/patterns/cqrs.md.

A replica moves the checkpoint past the events of all aggregates, but applies only those that its release declares. So
the checkpoint also records the aggregates that all of its writers have handled.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import Any, Self

from sqlalchemy import TextClause, text

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.eventsourcing.position import LAST_POSITION_SQL
from dockyard.eventsourcing.sources import EventSource
from dockyard.eventsourcing.store import EventPage, StoredEvent

# Selects the live checkpoint and quarantine. A rebuild has copies of them under another prefix.
LIVE_PREFIX = "dockyard."
# Stands for the failed stream if a publisher no longer has the checkpoint's event. No aggregate has this id.
DIVERGED_STREAM_ID = ""

# Applies events to the read model in order. It may raise any exception for an event that it cannot apply.
ProjectionHandler = Callable[[Connection, Sequence[StoredEvent]], Awaitable[None]]


async def project_next_events(
    connection: Connection, checkpoint: Checkpoint, apply: ProjectionHandler
) -> EventPage:
    """Read the events after the checkpoint, move it, and apply them. The caller's transaction does all, or nothing."""
    position = await checkpoint.lock(connection)
    page = await checkpoint.source.read(connection, checkpoint)

    if page.reached > position:
        events = await checkpoint.move_past(connection, page)
        if events:
            await apply(connection, events)

    return page


class ProjectionStoppedError(Exception):
    """An error for a batch that would pass an event at which another replica has stopped the projection."""


class Checkpoint:
    """A projection's position in its source. `state` and `quarantine` are as of the last `lock` or `load`."""

    def __init__(self, name: str, source: EventSource, prefix: str, *, stops: bool) -> None:
        self.name = name
        self.source = source
        self.prefix = prefix
        self._stops = stops
        self.quarantine = QuarantineStats()
        self.state = CheckpointState()

    async def lock(self, connection: Connection) -> int:
        """Return the position. Other replicas wait here until the transaction ends."""
        rows = await connection.execute(with_prefix(LOCK_STATE, self.prefix), {"name": self.name})
        self._remember(*rows.one())

        if self.state.aggregates is None:
            await self.record_writer(connection)
        return self.state.position

    async def load(self, connection: Connection) -> int:
        """Read the checkpoint without a lock. Return the last position in the service's own event store."""
        rows = await connection.execute(with_prefix(SELECT_STATE, self.prefix), {"name": self.name})
        newest, *columns = rows.one()
        self._remember(*columns)
        return int(newest)

    async def load_or_create(self, database: Database) -> None:
        """Read the checkpoint without a lock, and create it if it does not exist yet."""
        values = {"name": self.name}
        async with database.read() as connection:
            rows = await connection.execute(with_prefix(STATE_SQL, self.prefix), values)

        if row := rows.one_or_none():
            self._remember(*row)
        else:
            await database.execute_write(with_prefix(INSERT_CHECKPOINT, self.prefix), values)

    def _remember(self, *columns: Any) -> None:
        position, digest, aggregates, rebuild_for, *quarantine = columns
        self.state = CheckpointState.from_row(position, digest, aggregates, rebuild_for)
        self.quarantine = QuarantineStats(*quarantine)

    async def record_writer(self, connection: Connection) -> None:
        """Record, after `lock`, that this replica passes over the events of all aggregates that it does not declare."""
        handled = self.state.after_writer(self.source.stream_types)
        if handled != self.state.aggregates:
            params = {"name": self.name, "aggregates": sorted(handled)}
            await connection.execute(with_prefix(SET_AGGREGATES, self.prefix), params)
            self.state = replace(self.state, aggregates=handled)

    async def move_past(self, connection: Connection, page: EventPage) -> list[StoredEvent]:
        """Move to the end of a page. Return its events for this projection, except those of quarantined streams.

        Raises:
            ProjectionStoppedError: If the projection has a failed event, and no quarantine.
        """
        failed = await self.move_to(connection, page)
        if failed and self._stops:
            raise ProjectionStoppedError(self.name)

        own_events = [
            event for event in page.events if event.stream_type in self.source.stream_types
        ]
        return [event for event in own_events if event.stream_id not in failed]

    async def move_to(self, connection: Connection, page: EventPage) -> set[str]:
        """Move to the end of a page, and return the failed streams that hold back any of its events."""
        if page.reached > self.state.position:
            await self.record_writer(connection)

        # `quarantine.count` cannot replace this query: it omits what was committed during the wait for the lock.
        stream_ids = [event.stream_id for event in page.events]
        params = {
            "name": self.name,
            "sequence": page.reached,
            "digest": page.digest,
            "stream_ids": stream_ids,
            "stops": self._stops,
        }
        failed = await connection.scalar(with_prefix(ADVANCE_CHECKPOINT, self.prefix), params)
        return set(failed)


@dataclass(frozen=True, slots=True)
class CheckpointState:
    """The row of a checkpoint.

    Attributes:
        position: The position of the last event that has been applied or passed over.
        digest: In another service's history, the `digest_event` of that event.
        aggregates: The aggregates that every writer has handled. None if no writer has recorded them, as none of
            release 0.1.0 does. The checkpoint then adopts the declared ones.
        has_rebuild_request: True if a replica has requested an automatic rebuild.
    """

    position: int = 0
    digest: str = ""
    aggregates: frozenset[str] | None = None
    has_rebuild_request: bool = False

    @classmethod
    def from_row(
        cls,
        position: int,
        digest: str | None,
        aggregates: Sequence[str] | None,
        rebuild_for: Sequence[str] | None,
    ) -> Self:
        """Convert the columns of `dockyard.projections`."""
        recorded = None if aggregates is None else frozenset(aggregates)
        return cls(position, digest or "", recorded, rebuild_for is not None)

    def is_at(self, other: CheckpointState) -> bool:
        """Return whether two states end at the same event."""
        return (self.position, self.digest) == (other.position, other.digest)

    def after_writer(self, declared: Collection[str]) -> frozenset[str]:
        """Return the aggregates that every writer has handled, including one that handles the `declared` ones."""
        if self.aggregates is None or self.position == 0:
            return frozenset(declared)
        return self.aggregates.intersection(declared)

    def find_missing(self, declared: Collection[str]) -> frozenset[str]:
        """Return those of the `declared` aggregates whose events a writer may have passed over."""
        return frozenset(declared) - self.after_writer(declared)

    def is_outdated(self, declared: Collection[str]) -> bool:
        """Return whether the read model needs a rebuild, because it may lack the events of a declared aggregate."""
        return bool(self.find_missing(declared))


@dataclass(frozen=True, slots=True)
class QuarantineStats:
    """Statistics on the event streams that a projection has quarantined, or at which it has stopped.

    Attributes:
        count: Number of quarantined streams.
        oldest_age_seconds: Time since the earliest of them was quarantined.
        is_due: True if at least one stream is due for a retry.
        is_diverged: True if the projection has stopped because its publisher no longer has the checkpoint's event.
    """

    count: int = 0
    oldest_age_seconds: float = 0.0
    is_due: bool = False
    is_diverged: bool = False


# Selects the checkpoint, and the `QuarantineStats`.
# `LOCK_STATE` also locks the checkpoint, so that only one replica updates the read model at a time.
STATE_SQL = """
    SELECT sequence, digest, aggregates, rebuild_for, count, seconds, is_due, is_diverged
      FROM {prefix}projections AS checkpoint CROSS JOIN LATERAL (
            SELECT count(*) AS count, coalesce(extract(epoch FROM now() - min(since)), 0)::float AS seconds,
                   coalesce(min(retry_at) <= now(), false) AS is_due,
                   coalesce(bool_or(stream_id = ''), false) AS is_diverged
              FROM {prefix}quarantined_streams WHERE projection = checkpoint.name) AS quarantine
     WHERE name = :name
"""
LOCK_STATE = f"{STATE_SQL} FOR UPDATE OF checkpoint"
SELECT_STATE = f"SELECT {LAST_POSITION_SQL}, state.* FROM ({STATE_SQL}) AS state"  # noqa: S608
INSERT_CHECKPOINT = (
    "INSERT INTO {prefix}projections (name, sequence) VALUES (:name, 0) ON CONFLICT DO NOTHING"
)
SET_AGGREGATES = (
    "UPDATE {prefix}projections SET aggregates = CAST(:aggregates AS text[]) WHERE name = :name"
)
# Also returns those of the given streams that have failed, or all failed streams if the projection stops for them.
ADVANCE_CHECKPOINT = """
    UPDATE {prefix}projections SET sequence = :sequence, digest = nullif(:digest, '') WHERE name = :name
    RETURNING ARRAY(SELECT stream_id FROM {prefix}quarantined_streams
                     WHERE projection = :name AND (:stops OR stream_id = ANY(CAST(:stream_ids AS text[]))))
"""


@cache
def with_prefix(statement: str, prefix: str) -> TextClause:
    """Return a fixed statement on the live checkpoint and quarantine, or on a rebuild's copies of them."""
    return text(statement.format(prefix=prefix))
