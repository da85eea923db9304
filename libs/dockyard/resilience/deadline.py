"""A deadline: the time after which the caller no longer waits for a response."""

import msgspec


class Deadline(msgspec.Struct, frozen=True, order=True):
    """A deadline on this process's monotonic clock, in seconds. Other processes are sent the remaining time."""

    at: float

    @classmethod
    def after(cls, seconds: float, now: float) -> "Deadline":
        """Create a deadline that is `seconds` after the monotonic time `now`."""
        return cls(now + seconds)

    def remaining_seconds(self, now: float) -> float:
        """Return the time until the deadline, or 0 if it has passed."""
        return max(self.at - now, 0.0)
