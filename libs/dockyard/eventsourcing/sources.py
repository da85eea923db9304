"""The source of a projection's events, and its implementation for the service's own event store.

The other implementation, for the history of another service's topic, is in `history_reader`.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING, Protocol

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.eventsourcing.store import EventPage, PostgresEventStore, StoredEvent

if TYPE_CHECKING:
    from dockyard.eventsourcing.checkpoint import Checkpoint

# One transaction applies at most this many events.
MAX_BATCH_SIZE = 500


class EventSource(Protocol):
    """An ordered sequence of events. An instance serves one checkpoint.

    Attributes:
        publisher: The service that stores the events, or "" for this one.
    """

    publisher: str

    @property
    def stream_types(self) -> frozenset[str]:
        """The kinds of events that the projection handles. It passes over all others."""

    @property
    def is_steady(self) -> bool:
        """False while `stream_types` may still change, so that a rebuild would be wasted."""

    async def fetch(
        self, database: Database, checkpoint: Checkpoint, *, awaits_retry: bool
    ) -> EventPage | None:
        """Do what must precede the projection's transaction. Return an empty page if none is needed.

        `awaits_retry` is true if the projection needs no events until the retry of a failed one is due.
        """

    async def read(self, connection: Connection, checkpoint: Checkpoint) -> EventPage:
        """Return the events after a locked checkpoint, without a call to another service."""

    def cut_before(self, page: EventPage, first_omitted: StoredEvent) -> EventPage:
        """Shorten the page that `read` has returned."""

    async def get_newest(self, connection: Connection) -> int:
        """Return the last position that is known without a call to another service."""

    async def find_newest(self, database: Database, timeout_seconds: float) -> int:
        """Return a position that includes every write that has committed."""


class OwnEvents:
    """The `EventSource` of some of the service's own aggregates, which is read inside the projection's transaction."""

    publisher = ""
    is_steady = True

    def __init__(self, stream_types: Collection[str]) -> None:
        self.stream_types = frozenset(stream_types)

    async def fetch(
        self, database: Database, checkpoint: Checkpoint, *, awaits_retry: bool
    ) -> EventPage | None:
        """Do nothing."""
        return None

    async def read(self, connection: Connection, checkpoint: Checkpoint) -> EventPage:
        """Read as many events after the checkpoint as one transaction applies."""
        store = PostgresEventStore(connection)
        return await store.read_after(checkpoint.state.position, MAX_BATCH_SIZE)

    def cut_before(self, page: EventPage, first_omitted: StoredEvent) -> EventPage:
        """End a page at the position before an event."""
        events = [event for event in page.events if event.position < first_omitted.position]
        return EventPage(events, first_omitted.position - 1, page.settled, page.newest)

    async def get_newest(self, connection: Connection) -> int:
        """Return the last allocated position."""
        return await PostgresEventStore(connection).get_last_position()

    async def find_newest(self, database: Database, timeout_seconds: float) -> int:
        """Return the last allocated position."""
        async with database.read() as connection:
            return await self.get_newest(connection)
