"""The step that carries events from the write side of CQRS to a read model.

A projection's checkpoint is the position of the last event that it has applied. It commits together with the read
model's rows, so each event takes effect once, even after a crash. See docs/patterns/cqrs.md.

A replica moves the checkpoint past the events of all aggregates, but applies only those that its release declares. So
the checkpoint also records the aggregates that all of its writers have handled.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import Self

from sqlalchemy import TextClause, text

from dockyard.db.connection import Connection
from dockyard.eventsourcing.position import LAST_POSITION_SQL
from dockyard.eventsourcing.store import EventPage, PostgresEventStore, StoredEvent

# One transaction applies at most this many events.
MAX_BATCH_SIZE = 500
# Selects the live checkpoint and quarantine. A rebuild has copies of them under another prefix.
LIVE_PREFIX = "dockyard."

# Applies events to the read model in order. It may raise any exception for an event that it cannot apply.
ProjectionHandler = Callable[[Connection, Sequence[StoredEvent]], Awaitable[None]]


async def project_next_events(
    connection: Connection, checkpoint: Checkpoint, apply: ProjectionHandler
) -> EventPage:
    """Read the events after the checkpoint, move it, and apply them. The caller's transaction does all, or nothing."""
    position = await checkpoint.lock(connection)
    page = await read_page(connection, position)

    if page.reached > position:
        events = await checkpoint.move_past(connection, page)
        if events:
            await apply(connection, events)

    return page


async def read_page(connection: Connection, position: int) -> EventPage:
    """Read as many events after a position as one transaction applies."""
    return await PostgresEventStore(connection).read_after(position, MAX_BATCH_SIZE)


class ProjectionStoppedError(Exception):
    """An error for a batch that would pass an event at which another replica has stopped the projection."""


class Checkpoint:
    """A projection's position in the event store. `quarantine` describes its failed streams, as of the last `lock`.

    `state` is its row, as of the last `lock` or `load`.
    """

    def __init__(
        self, name: str, stream_types: Collection[str], prefix: str, *, stops: bool
    ) -> None:
        self._name = name
        self._stream_types = stream_types
        self._prefix = prefix
        self._stops = stops
        self.quarantine = QuarantineStats()
        self.state = CheckpointState()

    async def lock(self, connection: Connection) -> int:
        """Return the position. Other replicas wait here until the transaction ends."""
        rows = await connection.execute(with_prefix(LOCK_STATE, self._prefix), {"name": self._name})
        position, aggregates, rebuild_for, *quarantine = rows.one()
        self.state = CheckpointState.from_row(position, aggregates, rebuild_for)
        self.quarantine = QuarantineStats(*quarantine)

        if aggregates is None:
            await self.record_writer(connection)
        return int(position)

    async def load(self, connection: Connection) -> tuple[int, QuarantineStats]:
        """Read `state` without a lock. Return the last position in the event store, and the failed streams."""
        statement = with_prefix(SELECT_STATE, self._prefix)
        rows = await connection.execute(statement, {"name": self._name})

        newest, position, aggregates, rebuild_for, *quarantine = rows.one()
        self.state = CheckpointState.from_row(position, aggregates, rebuild_for)
        return newest, QuarantineStats(*quarantine)

    async def record_writer(self, connection: Connection) -> None:
        """Record, after `lock`, that this replica passes over the events of all aggregates that it does not declare."""
        handled = self.state.after_writer(self._stream_types)
        if handled != self.state.aggregates:
            params = {"name": self._name, "aggregates": sorted(handled)}
            await connection.execute(with_prefix(SET_AGGREGATES, self._prefix), params)
            self.state = replace(self.state, aggregates=handled)

    async def move_past(self, connection: Connection, page: EventPage) -> list[StoredEvent]:
        """Move to the end of a page. Return its events for this projection, except those of quarantined streams.

        Raises:
            ProjectionStoppedError: If the projection has a failed event, and no quarantine.
        """
        failed = await self.move_to(connection, page)
        if failed and self._stops:
            raise ProjectionStoppedError(self._name)

        own_events = [event for event in page.events if event.stream_type in self._stream_types]
        return [event for event in own_events if event.stream_id not in failed]

    async def move_to(self, connection: Connection, page: EventPage) -> set[str]:
        """Move to the end of a page, and return the failed streams that hold back any of its events."""
        if page.reached > self.state.position:
            await self.record_writer(connection)

        # `quarantine.count` cannot replace this query: it omits what was committed during the wait for the lock.
        stream_ids = [event.stream_id for event in page.events]
        params = {
            "name": self._name,
            "sequence": page.reached,
            "stream_ids": stream_ids,
            "stops": self._stops,
        }
        failed = await connection.scalar(with_prefix(ADVANCE_CHECKPOINT, self._prefix), params)
        return set(failed)


@dataclass(frozen=True, slots=True)
class CheckpointState:
    """The row of a checkpoint.

    Attributes:
        position: The position of the last event that has been applied or passed over.
        aggregates: The aggregates that every writer has handled. None if no writer has recorded them, as none of
            release 0.1.0 does. The checkpoint then adopts the declared ones.
        has_rebuild_request: True if a replica has requested an automatic rebuild.
    """

    position: int = 0
    aggregates: frozenset[str] | None = None
    has_rebuild_request: bool = False

    @classmethod
    def from_row(
        cls, position: int, aggregates: Sequence[str] | None, rebuild_for: Sequence[str] | None
    ) -> Self:
        """Convert the columns of `dockyard.projections`."""
        recorded = None if aggregates is None else frozenset(aggregates)
        return cls(position, recorded, rebuild_for is not None)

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
    """

    count: int = 0
    oldest_age_seconds: float = 0.0
    is_due: bool = False


# Selects the checkpoint and, for the quarantined streams, their count, the oldest age and whether a retry is due.
# `LOCK_STATE` also locks the checkpoint, so that only one replica updates the read model at a time.
STATE_SQL = """
    SELECT sequence, aggregates, rebuild_for, count, seconds, is_due
      FROM {prefix}projections AS checkpoint CROSS JOIN LATERAL (
            SELECT count(*) AS count, coalesce(extract(epoch FROM now() - min(since)), 0)::float AS seconds,
                   coalesce(min(retry_at) <= now(), false) AS is_due
              FROM {prefix}quarantined_streams WHERE projection = checkpoint.name) AS quarantine
     WHERE name = :name
"""
LOCK_STATE = f"{STATE_SQL} FOR UPDATE OF checkpoint"
SELECT_STATE = f"SELECT {LAST_POSITION_SQL}, state.* FROM ({STATE_SQL}) AS state"  # noqa: S608
SET_AGGREGATES = (
    "UPDATE {prefix}projections SET aggregates = CAST(:aggregates AS text[]) WHERE name = :name"
)
# Also returns those of the given streams that have failed, or all failed streams if the projection stops for them.
ADVANCE_CHECKPOINT = """
    UPDATE {prefix}projections SET sequence = :sequence WHERE name = :name
    RETURNING ARRAY(SELECT stream_id FROM {prefix}quarantined_streams
                     WHERE projection = :name AND (:stops OR stream_id = ANY(CAST(:stream_ids AS text[]))))
"""


@cache
def with_prefix(statement: str, prefix: str) -> TextClause:
    """Return a fixed statement on the live checkpoint and quarantine, or on a rebuild's copies of them."""
    return text(statement.format(prefix=prefix))
