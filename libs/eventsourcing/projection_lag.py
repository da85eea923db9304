"""For how long a view has lacked something, and its reader been held back."""

from libs.eventsourcing.position import START_POSITION
from libs.eventsourcing.store import EventPage


class LagTracker:
    """Fed with each stretch that a reader got, and when it had begun to read; all times are of one monotonic clock."""

    def __init__(self, now: float) -> None:
        self._caught_up_at = now
        # The newest event that there was at some moment: whoever has read it was complete at that moment.
        self._target_position, self._target_seen_at = START_POSITION, now
        self._watermark = START_POSITION
        self._blocked_since: float | None = None

    def record(self, started_at: float, page: EventPage) -> None:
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
        """How long ago the reader last had everything that there was."""
        return now - self._caught_up_at

    def blocked_seconds(self, now: float) -> float:
        """For how long one and the same unfinished writer has kept the reader from what is newer."""
        return 0.0 if self._blocked_since is None else now - self._blocked_since
