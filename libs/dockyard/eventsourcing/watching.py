"""Delivery of an aggregate's committed changes to the requests that wait for them, on any replica.

A change on this replica is delivered directly. Another replica sends the aggregate's id through PostgreSQL NOTIFY, and
the receiver loads the aggregate. Notifications can be lost, so watched aggregates are also polled.

Most aggregates are created, changed and awaited on one replica. Their changes are not announced until another replica
asks for them, which it does by sending the id.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Generic, TypeVar
from urllib.parse import quote, unquote

from dockyard.core.context import ServiceContext
from dockyard.db.database import Database
from dockyard.db.pg_notify import PgNotifyChannel
from dockyard.errors import UnavailableError
from dockyard.eventsourcing.aggregate import Aggregate
from dockyard.eventsourcing.loading import load_aggregates
from dockyard.eventsourcing.store import PostgresEventStore

A = TypeVar("A", bound=Aggregate)

POLL_INTERVAL_SECONDS = 1.0
POLL_BATCH_SIZE_MAX = 1000
# How many changed aggregates a replica remembers. That covers seconds at full load, and a request starts to wait within
# milliseconds of its write.
RECENT_AGGREGATES_MAX = 2000
NOTIFY_CHANNEL = "aggregates"


class ChangeChannel:
    """The notification channel that all aggregate classes of a service share."""

    def __init__(self, context: ServiceContext) -> None:
        self.receivers: dict[str, Callable[[str], None]] = {}
        self._membership = context.membership
        # One connection listens and one sends.
        database = Database.open(context.settings.database_url, 2, f"dockyard-{context.name}-notify", pool="notify")
        context.exit_stack.push_async_callback(database.close)
        self._channel = PgNotifyChannel(database, NOTIFY_CHANNEL, self._on_tokens, context.clock)
        context.add_task(self._channel.run)

    def send(self, type_name: str, aggregate_id: str) -> None:
        """Send an aggregate's id to the other replicas, if any are known."""
        if self._membership.peer_tokens:
            self._channel.notify([quote(f"{type_name}/{aggregate_id}")])

    def _on_tokens(self, tokens: Collection[str]) -> None:
        for token in tokens:
            type_name, _, aggregate_id = unquote(token).partition("/")
            if type_name in self.receivers:
                self.receivers[type_name](aggregate_id)


@dataclass(slots=True)
class _Recent(Generic[A]):
    """An aggregate as this replica last committed it. `is_shared` is True if other replicas may be waiting for it."""

    aggregate: A
    is_shared: bool


class Watch(Generic[A]):
    """One request's view of an aggregate: the newest committed state that this replica knows."""

    def __init__(self, latest: A | None) -> None:
        self.latest = latest
        self.updated = asyncio.Event()

    def update(self, aggregate: A) -> None:
        """Keep a state unless a newer one is known."""
        if self.latest is None or self.latest.version < aggregate.version:
            self.latest = aggregate
            self.updated.set()


class Watcher(Generic[A]):
    """The watches on the aggregates of one class. After `close`, requests should stop waiting."""

    def __init__(self, context: ServiceContext, cls: type[A]) -> None:
        self.is_closed = False
        self._context = context
        self._cls = cls
        self._watches: dict[str, list[Watch[A]]] = {}
        self._recent: OrderedDict[str, _Recent[A]] = OrderedDict()
        self._notified_ids: set[str] = set()
        self._notified = asyncio.Event()
        self._channel = context.get(ChangeChannel)
        self._channel.receivers[cls._type_name] = self._on_notification

    @contextmanager
    def watch(self, aggregate_id: str) -> Iterator[Watch[A]]:
        """Receive an aggregate's changes during the block, starting with its last recent change on this replica."""
        recent = self._recent.get(aggregate_id)
        if recent is None:
            self._channel.send(self._cls._type_name, aggregate_id)
        watch = Watch(recent.aggregate if recent else None)
        self._watches.setdefault(aggregate_id, []).append(watch)
        try:
            yield watch
        finally:
            self._watches[aggregate_id].remove(watch)
            if not self._watches[aggregate_id]:
                del self._watches[aggregate_id]

    def on_commit(self, aggregates: Sequence[A]) -> None:
        """Deliver the aggregates that this replica has changed, and announce those that others may be waiting for."""
        for aggregate in aggregates:
            recent = self._recent.pop(aggregate.id, None)
            is_new = aggregate.version == len(aggregate.recorded_events)
            is_shared = recent.is_shared if recent else not is_new
            self._recent[aggregate.id] = _Recent(aggregate, is_shared)
            if len(self._recent) > RECENT_AGGREGATES_MAX:
                self._recent.popitem(last=False)
            if is_shared:
                self._channel.send(self._cls._type_name, aggregate.id)
            self._deliver(aggregate)

    def close(self) -> None:
        """Wake all waiting requests at shutdown."""
        self.is_closed = True
        for watches in self._watches.values():
            for watch in watches:
                watch.updated.set()

    async def run(self) -> None:
        """Load the watched aggregates that other replicas have changed, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._process_notifications())
            group.create_task(self._poll_forever())

    def _deliver(self, aggregate: A) -> None:
        for watch in self._watches.get(aggregate.id, ()):
            watch.update(aggregate)

    def _on_notification(self, aggregate_id: str) -> None:
        recent = self._recent.pop(aggregate_id, None)
        if recent is not None and not recent.is_shared:
            # The sender may have missed a change that was not announced.
            self._channel.send(self._cls._type_name, aggregate_id)
        if aggregate_id in self._watches:
            self._notified_ids.add(aggregate_id)
            self._notified.set()

    async def _process_notifications(self) -> None:
        while True:
            await self._notified.wait()
            self._notified.clear()
            ids, self._notified_ids = self._notified_ids, set()
            await self._refresh(ids)

    async def _poll_forever(self) -> None:
        previous_ids: set[str] = set()
        while True:
            await self._context.clock.sleep(POLL_INTERVAL_SECONDS)
            # Only aggregates that were already watched last time: most newer ones will change on this replica.
            await self._refresh(previous_ids.intersection(self._watches))
            previous_ids = set(self._watches)

    async def _refresh(self, ids: Collection[str]) -> None:
        """Load and deliver the aggregates that have a newer version than a watch. On failure, the next poll retries."""
        ordered = sorted(ids)
        for offset in range(0, len(ordered), POLL_BATCH_SIZE_MAX):
            page = ordered[offset : offset + POLL_BATCH_SIZE_MAX]
            with suppress(UnavailableError):
                async with self._context.database.read() as connection:
                    versions = await PostgresEventStore(connection).get_versions(self._cls._type_name, page)
                    changed = [key for key, version in versions.items() if self._is_behind(key, version)]
                    loaded = await load_aggregates(connection, self._cls, changed) if changed else {}
                for aggregate in loaded.values():
                    if not isinstance(aggregate, UnavailableError):
                        self._deliver(aggregate)

    def _is_behind(self, aggregate_id: str, version: int) -> bool:
        watches = self._watches.get(aggregate_id, ())
        return any(watch.latest is None or watch.latest.version < version for watch in watches)
