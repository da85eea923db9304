"""Measurement of how far a projection lags behind the event store, in seconds."""

from dockyard.eventsourcing.position import START_POSITION
from dockyard.eventsourcing.store import EventPage


class LagTracker:
    """A tracker of a projection's lag, and of how long an uncommitted event writer has blocked it.

    All times are seconds on the same monotonic clock.
    """

    def __init__(self, now: float) -> None:
        self._caught_up_at = now
        # The last position at an earlier time. Once the projection reaches it, it is up to date as of that time.
        self._target_position, self._target_seen_at = START_POSITION, now
        self._watermark = START_POSITION
        self._blocked_since: float | None = None

    def record(self, started_at: float, page: EventPage) -> None:
        """Update the measured lag of a read model from a batch of stored events whose read began at `started_at`."""
        if page.reached >= self._target_position:
            self._caught_up_at = self._target_seen_at
            self._target_position, self._target_seen_at = page.newest, started_at
        if page.reached >= page.newest:
            self._caught_up_at = started_at
        if page.settled >= page.newest:
            self._blocked_since = None
        elif self._blocked_since is None or page.settled != self._watermark:
            self._blocked_since = started_at
        self._watermark = page.settled

    def lag_seconds(self, now: float) -> float:
        """Return how many seconds the read model is behind: the age of the latest moment that it fully reflects."""
        return now - self._caught_up_at

    def blocked_seconds(self, now: float) -> float:
        """Return the seconds for which one uncommitted event-writing transaction has stalled the read model, or 0."""
        return 0.0 if self._blocked_since is None else now - self._blocked_since
