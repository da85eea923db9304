"""The read side of CQRS: a background projector that keeps a read model up to date with the event store.

Handlers append events (`dockyard.eventsourcing.store`), and queries read a separate table that is derived from them.
The read model is eventually consistent. A client that needs to read its own write waits for that write's position. See
docs/patterns/cqrs.md.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import timedelta

from dockyard.clock import Clock, fail_on_stray_cancellation, wait_for_event
from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import InDoubtError, InvalidRequestError, UnavailableError
from dockyard.eventsourcing.checkpoint import ProjectionHandler, QuarantineStats
from dockyard.eventsourcing.history_reader import HistoryUnavailableError
from dockyard.eventsourcing.position import START_POSITION
from dockyard.eventsourcing.projection_updater import ProjectionUpdater, name_span
from dockyard.eventsourcing.sources import EventSource
from dockyard.eventsourcing.store import EventPage, PostgresEventStore, StoredEvent
from dockyard.jobs.suspects import AttemptGuard
from dockyard.process import lag_registry, progress
from dockyard.telemetry import metrics, names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import batch_context, restore_context, start_child_span, use_context

# The poll interval while events are pending (an uncommitted writer or a failed event) or come from another service,
# and the interval while the projector is idle or another replica updates the read model.
POLL_INTERVAL_SECONDS = 0.25
IDLE_POLL_INTERVAL_SECONDS = 2.0
RETRY_DELAY_SECONDS = 1.0
# Delay after a batch that has caught up, so that a busy projector applies a few dozen events at a time. A request that
# waits for a position ends the delay early.
LINGER_SECONDS = 0.25
# An older event gets no span. Otherwise the traces of all past events would displace the recent ones.
MAX_TRACED_AGE = timedelta(days=1)

log = get_logger(__name__)


class Projector:
    """A background task that applies new events from the event store to one read model.

    A failure delays one stream or the whole projection, but no event is ever skipped. With several replicas, the leader
    (`is_leader`) applies the events. Another replica does so only at startup, while one of its own requests waits for a
    position, or if the checkpoint has not advanced since its last poll. Every replica follows another service's
    history, because only its pages show the lag and the version of the mapping.

    Attributes:
        position: The read model's position in the event store, as last seen by this replica.
        missing_aggregates: The declared aggregates whose events the read model may lack until it is rebuilt.
        needs_review: An event that is set when the checkpoint is outdated, or has a request for a rebuild.
    """

    def __init__(
        self,
        database: Database,
        name: str,
        source: EventSource,
        apply: ProjectionHandler,
        clock: Clock,
        is_leader: Callable[[], bool] = lambda: True,
        *,
        quarantine: bool = False,
        guard: AttemptGuard | None = None,
    ) -> None:
        self._database = database
        self._name = name
        self.source = source
        self._clock = clock
        self._is_leader = is_leader

        self._wakeup = asyncio.Event()
        self._urgent_wakeup = asyncio.Event()
        # Number of requests that are waiting for the read model.
        self._waiter_count = 0
        self._position_changed = asyncio.Condition()

        traced = _with_tracing(name, apply, clock)
        self._updater = ProjectionUpdater(
            database, name, source, traced, quarantine=quarantine, guard=guard
        )
        self._failure_component = (
            f"quarantined streams of {name}" if quarantine else f"stopped projection {name}"
        )

        self._is_idle = False
        self._has_backlog = False
        self._lag = LagTracker(clock.monotonic())
        self.position = START_POSITION
        self.missing_aggregates: frozenset[str] = frozenset()
        self._logged_missing: frozenset[str] = frozenset()
        self._outdated_since: float | None = None
        self.needs_review = asyncio.Event()

        lag_registry.register(
            f"projection {name}", lambda: self._lag.lag_seconds(clock.monotonic())
        )
        lag_registry.register(
            f"event writer blocking projection {name}",
            lambda: self._lag.blocked_seconds(clock.monotonic()),
        )
        lag_registry.register(f"outdated projection {name}", self._get_outdated_seconds)

    def wake(self) -> None:
        """Wake the background task that updates the read model, because new events have been committed."""
        self._is_idle = False
        self._wakeup.set()

    async def run(self) -> None:
        """Keep the read model up to date until the task is cancelled, retrying after any error."""
        failures = 0
        logged_code = None
        while True:
            try:
                with progress.expect(f"projection {self._name}"), fail_on_stray_cancellation():
                    advanced = await self.step()
            except (UnavailableError, InDoubtError) as error:
                failures += 1
                if failures == 1 or error.code != logged_code:
                    logged_code = error.code
                    log.warning(
                        "projection is waiting for its database, its publisher or another dependency; retrying",
                        extra={
                            "projection": self._name,
                            "position": self.position,
                            "error": error.message,
                        },
                    )
            except Exception:
                # The outermost loop: a bug in a projection must not stop the write side.
                failures += 1
                if failures == 1:
                    log.exception(
                        "projection failed; retrying",
                        extra={"projection": self._name, "position": self.position},
                    )
            else:
                if failures:
                    log.info(
                        "projection recovered",
                        extra={"projection": self._name, "failures": failures},
                    )
                failures = 0
                if not self._has_backlog:
                    await self._wait(linger=advanced)
                continue

            await self._clock.sleep(RETRY_DELAY_SECONDS)

    async def step(self) -> bool:
        """Apply the next batch of events to the read model, and return whether this replica read any.

        A replica that is not the leader and has no waiting request only loads the read model's position, if another
        replica has advanced it. Either way, the lag is reported and requests that wait for a position are notified.

        An error caused by one event is recorded for a later retry. All other errors propagate.
        """
        started_at = self._clock.monotonic()
        try:
            state = await self._load_state_if_idle() or await self._load_state_if_advanced()
            page, quarantine = state or await self._updater.advance()
        except HistoryUnavailableError:
            await self._report(*self._updater.get_known_state())
            raise
        finally:
            if self._updater.needs_review():
                self.needs_review.set()

        self._lag.record(started_at, page)
        self._is_idle = _is_up_to_date(page, quarantine) and not self._wakeup.is_set()
        self._has_backlog = (
            state is None
            and not quarantine.is_diverged
            and self.position < page.reached < page.settled
        )

        await self._report(page.reached, quarantine)
        return bool(page.events)

    async def _report(self, position: int, quarantine: QuarantineStats) -> None:
        """Give the checkpoint's state to the metrics, and to the requests that wait."""
        metrics.PARKED_ITEMS.labels(self._failure_component).set(quarantine.count)
        lag_registry.report_lag(self._failure_component, quarantine.oldest_age_seconds, self._clock)

        async with self._position_changed:
            # After a restore, the publisher gives the positions that the read model has passed to other events.
            self.position = START_POSITION if quarantine.is_diverged else position
            self._note_missing(self._updater.find_missing_aggregates())
            self._position_changed.notify_all()

    async def check_position(self, position: int, timeout_seconds: float) -> None:
        """Raise `InvalidRequestError` if a position is beyond the newest. An unavailable publisher cannot tell."""
        if self.position >= position:
            return

        with suppress(HistoryUnavailableError):
            if position > await self.source.find_newest(self._database, timeout_seconds):
                message = f"{str(position)[:40]!r} is not a valid position; use one from an earlier response"
                raise InvalidRequestError(
                    message, code="position-invalid", fields={"position": message}
                )

    async def wait_for(self, position: int, timeout_seconds: float) -> bool:
        """Wait until the read model has reached an event store position, and return False on timeout."""
        if self.position >= position:
            return True
        return await self._wait_until(lambda: self.position >= position, timeout_seconds)

    async def find_missing_aggregate(self, position: int) -> str | None:
        """Return the aggregate of the event at a position, if a replica may have passed over that event."""
        if self.source.publisher or not self.missing_aggregates or position <= START_POSITION:
            return None

        async with self._database.read() as connection:
            aggregate = await PostgresEventStore(connection).find_stream_type(position)
        return aggregate if aggregate in self.missing_aggregates else None

    async def wait_for_rebuild(self, aggregate: str, timeout_seconds: float) -> bool:
        """Wait until the read model has all earlier events of an aggregate, and return False on timeout."""
        return await self._wait_until(
            lambda: aggregate not in self.missing_aggregates, timeout_seconds
        )

    async def _wait_until(self, condition: Callable[[], bool], timeout_seconds: float) -> bool:
        self._waiter_count += 1
        self._urgent_wakeup.set()
        self.wake()

        try:
            async with asyncio.timeout(timeout_seconds), self._position_changed:
                await self._position_changed.wait_for(condition)
        except TimeoutError:
            return False
        finally:
            self._waiter_count -= 1
        return True

    def _note_missing(self, aggregates: frozenset[str]) -> None:
        """Report a read model that lacks the events of an aggregate: once in the log, and as lag while that lasts."""
        self.missing_aggregates = aggregates

        if not aggregates:
            self._outdated_since = None
        elif self._outdated_since is None:
            self._outdated_since = self._clock.monotonic()

        # In a publisher's rollout, the version of its history may change with every page.
        if not aggregates <= self._logged_missing:
            self._logged_missing |= aggregates
            log.warning(
                "read model is incomplete until it is rebuilt, which is automatic once the old replicas have stopped",
                extra={"projection": self._name, "aggregates": sorted(aggregates)},
            )

    def _get_outdated_seconds(self) -> float:
        since = self._outdated_since
        return 0.0 if since is None else self._clock.monotonic() - since

    def _should_apply(self) -> bool:
        """Return whether this replica should update the read model: it is the leader or has a waiting request."""
        return self._is_leader() or self._waiter_count > 0

    async def _load_state_if_idle(self) -> tuple[EventPage, QuarantineStats] | None:
        """Return the read model's progress if it still has nothing to do. This check needs no transaction."""
        if self.source.publisher or not (self._is_idle and self._should_apply()):
            return None

        state = await self._updater.load_state()
        return state if _is_up_to_date(*state) else None

    async def _load_state_if_advanced(self) -> tuple[EventPage, QuarantineStats] | None:
        """Return the read model's progress if another replica has advanced it, or None if this replica must do so.

        A newly started replica always applies events, because its code may handle events that the others could not.
        """
        if self.source.publisher or self._should_apply() or self.position == START_POSITION:
            return None

        page, quarantine = await self._updater.load_state()
        return (page, quarantine) if page.reached > self.position else None

    async def _wait(self, linger: bool) -> None:
        """Sleep until the read model should be updated again, first letting events accumulate if `linger` is set.

        A request that starts to wait for a position ends the sleep immediately.
        """
        if self.source.publisher:  # No commit wakes this projector.
            await wait_for_event(self._urgent_wakeup, POLL_INTERVAL_SECONDS)
            self._urgent_wakeup.clear()
            return

        if not linger and not self._should_apply():
            await wait_for_event(self._urgent_wakeup, IDLE_POLL_INTERVAL_SECONDS)
            self._urgent_wakeup.clear()
            return

        if linger:
            await wait_for_event(self._urgent_wakeup, LINGER_SECONDS)
        if not self._urgent_wakeup.is_set():
            poll_seconds = IDLE_POLL_INTERVAL_SECONDS if self._is_idle else POLL_INTERVAL_SECONDS
            await wait_for_event(self._wakeup, poll_seconds)

        self._wakeup.clear()
        self._urgent_wakeup.clear()


class LagTracker:
    """A tracker of a projection's lag, and of how long an uncommitted event writer has blocked it.

    All times are seconds on the same monotonic clock.
    """

    def __init__(self, now: float) -> None:
        self._caught_up_at = now
        self._is_caught_up = False
        # The last position at an earlier time. Once the projection reaches it, it is up to date as of that time.
        self._target_position = START_POSITION
        self._target_seen_at = now
        self._watermark = START_POSITION
        self._blocked_since: float | None = None

    def record(self, started_at: float, page: EventPage) -> None:
        """Update the measured lag of a read model from a batch of stored events whose read began at `started_at`."""
        if page.reached >= self._target_position:
            self._caught_up_at = self._target_seen_at
            self._target_position = page.newest
            self._target_seen_at = started_at

        self._is_caught_up = page.reached >= page.newest
        if self._is_caught_up:
            self._caught_up_at = started_at

        if page.settled >= page.newest:
            self._blocked_since = None
        elif self._blocked_since is None or page.settled != self._watermark:
            self._blocked_since = started_at
        self._watermark = page.settled

    def lag_seconds(self, now: float) -> float:
        """Return how many seconds the read model is behind: the age of the latest moment that it fully reflects."""
        age_seconds = now - self._caught_up_at
        return lag_registry.estimate_lag(0.0, age_seconds) if self._is_caught_up else age_seconds

    def blocked_seconds(self, now: float) -> float:
        """Return the seconds for which one uncommitted event-writing transaction has stalled the read model, or 0."""
        return 0.0 if self._blocked_since is None else now - self._blocked_since


def _is_up_to_date(page: EventPage, quarantine: QuarantineStats) -> bool:
    return page.reached >= page.newest and not quarantine.count


def _with_tracing(projection: str, apply: ProjectionHandler, clock: Clock) -> ProjectionHandler:
    """Wrap a projection handler so that each recent event gets a `project <type>` span in its original trace.

    A batch that fails is applied again, so its spans are not exported.
    """

    async def traced(connection: Connection, events: Sequence[StoredEvent]) -> None:
        traced_since = clock.now() - MAX_TRACED_AGE
        spans = [
            start_child_span(
                name_span(event),
                restore_context(event.traceparent),
                attributes={names.PROJECTION: projection},
            )
            for event in events
            if event.recorded_at >= traced_since
        ]
        with use_context(batch_context(spans)):
            await apply(connection, events)

        for span in spans:
            span.end()

    return traced
