"""Waiting for an aggregate to change, without a query if this replica has changed it recently."""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

from dockyard.context.framework_context import FrameworkContext
from dockyard.context.watcher import Watcher
from dockyard.errors import UnavailableError
from dockyard.eventsourcing.aggregate import Aggregate, definition_of, is_damaged, make_read_only
from dockyard.eventsourcing.loading import load_aggregates

# How many changed aggregates a replica remembers, and for how long. A request starts to wait within milliseconds of its
# write. An erasure does not change an aggregate's version, so it waits until the remembered states have expired.
MAX_RECENT_AGGREGATES = 2000
RECENT_SECONDS = 0.5
# Limits the final read after a wait. If the database is slower, the caller gets the last known state.
RELOAD_TIMEOUT_SECONDS = 1.0


class AggregateWatcher[A: Aggregate]:
    """The requests that wait for aggregates of one class, and the newest known states of recently changed ones."""

    def __init__(
        self, context: FrameworkContext, cls: type[A], get: Callable[[str], Awaitable[A]]
    ) -> None:
        self._database = context.database
        self._cls = cls
        self._get = get
        self._recent: OrderedDict[str, tuple[A, float]] = OrderedDict()
        self._clock = context.clock
        self._watcher = Watcher(context, f"aggregate-{definition_of(cls).name}", self._load)

    def on_commit(self, written: Sequence[tuple[A, int]]) -> None:
        """Deliver the aggregates that this replica has changed, if they are still at the version that was written.

        An object that has changed since then has been written again, or has events that were rolled back.
        """
        for aggregate, version in written:
            if is_damaged(aggregate):  # Its state is unknown, so the waiting requests must read it.
                self._recent.pop(aggregate.id, None)
                self._watcher.publish_key(aggregate.id)
            elif aggregate.version == version:
                self._remember(aggregate)
                if aggregate.version == len(aggregate.recorded_events):
                    self._watcher.mark_local(aggregate.id)
                self._watcher.publish(aggregate.id, aggregate)

    async def wait_for(
        self, aggregate_id: str, until: Callable[[A], object], timeout_seconds: float
    ) -> A:
        """Return an aggregate once it satisfies `until`, or its current state after the timeout."""
        known = self._recall(aggregate_id)
        if known is not None and until(known):
            return known

        with self._watcher.subscribe(aggregate_id) as subscription:
            known = known or await self._get(aggregate_id)
            subscription.deliver(known)
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_seconds):
                    return await subscription.wait_until(lambda aggregate: bool(until(aggregate)))

        with suppress(UnavailableError, TimeoutError):
            async with asyncio.timeout(RELOAD_TIMEOUT_SECONDS):
                return await self._get(aggregate_id)

        recent = self._recall(aggregate_id) or known
        return max(known, recent, key=lambda aggregate: aggregate.version)

    async def wait_or_raise(
        self, aggregate_id: str, until: Callable[[A], object], timeout_seconds: float
    ) -> A:
        """Read an aggregate, and return it once it satisfies `until`.

        Raises:
            TimeoutError: After the timeout or during shutdown, even if the condition holds, so that a loop ends.
        """
        with self._watcher.subscribe(aggregate_id) as subscription:
            if subscription.is_closed or timeout_seconds <= 0:
                raise TimeoutError

            subscription.deliver(await self._get(aggregate_id))
            async with asyncio.timeout(timeout_seconds):
                return await subscription.wait_until(lambda aggregate: bool(until(aggregate)))

    def _remember(self, aggregate: A) -> None:
        known = self._recall(aggregate.id)
        if known is None or known.version <= aggregate.version:
            self._recent[aggregate.id] = aggregate, self._clock.monotonic() + RECENT_SECONDS
            self._recent.move_to_end(aggregate.id)

    def _recall(self, aggregate_id: str) -> A | None:
        now = self._clock.monotonic()
        while self._recent:
            _, expires_at = next(iter(self._recent.values()))
            if expires_at > now and len(self._recent) <= MAX_RECENT_AGGREGATES:
                break
            self._recent.popitem(last=False)

        if aggregate_id not in self._recent:
            return None
        aggregate, _ = self._recent[aggregate_id]
        return aggregate

    async def _load(self, ids: Sequence[str]) -> Mapping[str, A]:
        async with self._database.read() as connection:
            loaded = await load_aggregates(connection, self._cls, ids)

        readable = {
            key: item for key, item in loaded.items() if not isinstance(item, UnavailableError)
        }
        for aggregate in readable.values():
            make_read_only(aggregate)
            self._remember(aggregate)
        return readable
