"""A deadline: the moment after which nobody waits for the answer any more."""

import msgspec


class Deadline(msgspec.Struct, frozen=True, order=True):
    """In seconds of this process's monotonic clock; between processes travels what is left of it, never a moment."""

    at: float

    @classmethod
    def after(cls, seconds: float, now: float) -> "Deadline":
        return cls(now + seconds)

    def remaining_seconds(self, now: float) -> float:
        """What is left of it; 0 when it has passed."""
        return max(self.at - now, 0.0)
