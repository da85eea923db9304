"""Queries on the aggregates of one class, which are answered from the event store."""

from collections.abc import AsyncIterator, Callable, Collection, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

from dockyard.context.framework_context import FrameworkContext
from dockyard.db.transaction_guard import forbid_inside_transaction
from dockyard.errors import NotFoundError, UnavailableError
from dockyard.eventsourcing import tracking
from dockyard.eventsourcing.aggregate import Aggregate, definition_of, make_read_only
from dockyard.eventsourcing.events import RecordedEvent
from dockyard.eventsourcing.loading import PAGE_SIZE, load_aggregates, replay_pages, to_recorded
from dockyard.eventsourcing.store import PostgresEventStore, StoredEvent
from dockyard.eventsourcing.watching import AggregateWatcher

if TYPE_CHECKING:
    from dockyard.transaction import Transaction


# The most events that `follow` holds in memory.
FOLLOW_PAGE_SIZE = 100


class Repository[A: Aggregate]:
    """Read access to the aggregates of one class. Get one from `Service.repository`.

    Reads come from the event store, so they include every committed write. The returned aggregates are read-only; to
    change one, use `tx.load`. To search or list aggregates, use a `Projection`.
    """

    def __init__(self, cls: type[A], get_context: Callable[[], FrameworkContext]) -> None:
        self._cls = cls
        self._get_context = get_context
        self._listeners: list[tracking.EventListener] = []

    async def get(
        self, aggregate_id: str, *, version: int | None = None, time: datetime | None = None
    ) -> A:
        """Return an aggregate's current state, or its state at a past `version` or `time`.

        Raises:
            NotFoundError: If the aggregate does not exist, did not exist at `time`, or has not reached `version`.
            UnavailableError: If the database is unavailable, or this replica cannot read the events.
        """
        if version is not None or time is not None:
            return await self._get_as_of(aggregate_id, version, time)

        async with self._get_context().database.read() as connection:
            loaded = await load_aggregates(connection, self._cls, [aggregate_id])

        aggregate = loaded.get(aggregate_id)
        if aggregate is None:
            raise tracking.not_found_error(self._cls, aggregate_id)
        if isinstance(aggregate, UnavailableError):
            raise aggregate

        make_read_only(aggregate)
        return aggregate

    async def history(self, aggregate_id: str) -> Sequence[RecordedEvent]:
        """Return all events of an aggregate, oldest first. To read a large stream in pages, use `follow`.

        Raises:
            NotFoundError: If the aggregate does not exist.
        """
        async with self._get_context().database.read() as connection:
            store = PostgresEventStore(connection)
            streams = await store.load(definition_of(self._cls).name, [aggregate_id])

        if aggregate_id not in streams:
            raise tracking.not_found_error(self._cls, aggregate_id)
        return [to_recorded(self._cls, event) for event in streams[aggregate_id]]

    async def read_until(self, aggregate_id: str, version: int) -> AsyncIterator[RecordedEvent]:
        """Yield an aggregate's events up to a version, which are read in pages."""
        after = 0
        while page := await self._load_versions(
            aggregate_id, after, min(version, after + PAGE_SIZE)
        ):
            after = page[-1].version
            for event in page:
                yield to_recorded(self._cls, event)

    async def wait_for(
        self, aggregate_id: str, until: Callable[[A], object], timeout_seconds: float
    ) -> A:
        """Wait until an aggregate satisfies a condition, and return it in that state.

        Any replica may make the change. After a write on this replica, the wait needs no query.

        Args:
            aggregate_id: The aggregate's id.
            until: The condition. It may be given a state that another replica has changed since, so it should be one
                that stays true, such as "has been decided" or "has at least version 3".
            timeout_seconds: After this time, or when the service shuts down, the current state is returned.

        Raises:
            NotFoundError: If the aggregate does not exist.
            RuntimeError: If the caller is inside a transaction.
        """
        forbid_inside_transaction("wait for an aggregate")
        watcher = self._get_context().get(self._create_watcher)
        return await watcher.wait_for(aggregate_id, until, timeout_seconds)

    async def follow(
        self,
        aggregate_id: str,
        until: Callable[[A], object],
        timeout_seconds: float,
        *,
        after_version: int = 0,
    ) -> AsyncIterator[RecordedEvent]:
        """Yield an aggregate's stored events, and then each new one, in order and without gaps.

        Any replica may write the events. They are read from the event store in pages of at most 100, so nothing queues
        up for a slow consumer. No database connection is held while the iterator waits or the consumer runs.

        Args:
            aggregate_id: The aggregate's id.
            until: The iteration ends when the aggregate satisfies this condition and its events up to that state have
                been yielded. The condition should stay true, such as "is closed".
            timeout_seconds: How long to follow the aggregate.
            after_version: Yield only later events. To resume, pass the `version` of the last event received.

        Raises:
            TimeoutError: If the timeout passes or the service shuts down first. Resume on any replica.
            NotFoundError: If the aggregate does not exist.
            UnavailableError: If the database is unavailable, or this replica cannot read the events.
            RuntimeError: If the caller is inside a transaction.
        """
        forbid_inside_transaction("follow an aggregate")

        context = self._get_context()
        watcher = context.get(self._create_watcher)
        deadline = context.clock.monotonic() + timeout_seconds

        def has_news(aggregate: A) -> object:
            return aggregate.version > after_version or until(aggregate)

        while True:
            seconds_left = deadline - context.clock.monotonic()
            aggregate = await watcher.wait_or_raise(aggregate_id, has_news, seconds_left)

            last_version = min(aggregate.version, after_version + FOLLOW_PAGE_SIZE)
            for event in await self._load_versions(aggregate_id, after_version, last_version):
                yield to_recorded(self._cls, event)
                after_version = event.version

            if after_version >= aggregate.version and until(aggregate):
                return

    async def prefetch(self, tx: Transaction, ids: Collection[str]) -> None:
        """Load many aggregates into a transaction with one query, so that `tx.load` needs none for them."""
        await tracking.prefetch(tx.unit, self._cls, ids)

    def on_event(
        self, listener: Callable[[Transaction, A, Any], None]
    ) -> Callable[[Transaction, A, Any], None]:
        """Call `listener(tx, aggregate, event)` for each new event, in the transaction that stores it.

        Use it to publish messages about the aggregate, whichever handler changed it. The event is already applied. For
        a new aggregate, it is called in `tx.add`.
        """
        self._listeners.append(listener)
        return listener

    def open(self, context: FrameworkContext) -> None:
        """Register the listeners. The service calls this at startup."""
        listeners = context.get(tracking.Listeners)
        watcher = context.get(self._create_watcher)
        listeners.on_event[self._cls] = self._listeners
        listeners.on_commit.setdefault(self._cls, []).append(watcher.on_commit)

    def _create_watcher(self, context: FrameworkContext) -> AggregateWatcher[A]:
        return AggregateWatcher(context, self._cls, self.get)

    async def _get_as_of(self, aggregate_id: str, version: int | None, time: datetime | None) -> A:
        if time is not None and time.utcoffset() is None:
            raise TypeError(f"the time {time} needs a time zone")
        stream_type = definition_of(self._cls).name

        async with self._get_context().database.read() as connection:
            store = PostgresEventStore(connection)
            latest, wanted = await store.find_versions(stream_type, aggregate_id, version, time)
            if latest is None:
                raise tracking.not_found_error(self._cls, aggregate_id)
            if version is not None and version > latest:
                raise NotFoundError(
                    f"{aggregate_id} has no version {version}; its latest version is {latest}"
                )
            if wanted is None:
                raise NotFoundError(
                    f"{aggregate_id} did not exist at the requested version or time"
                )

            aggregate = self._cls(aggregate_id)
            await replay_pages(store, aggregate, wanted)

        make_read_only(aggregate)
        return aggregate

    async def _load_versions(
        self, aggregate_id: str, after: int, last: int
    ) -> Sequence[StoredEvent]:
        async with self._get_context().database.read() as connection:
            store = PostgresEventStore(connection)
            stream_type = definition_of(self._cls).name
            return await store.load_versions(stream_type, aggregate_id, after, last)
