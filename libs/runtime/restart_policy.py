"""How long something that ended is left down: longer each time it ends early, never for long."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RestartPolicy:
    """Delays double from the first to the longest while crashes follow each other; a stable run starts afresh."""

    # Short: who ran well and was killed is wanted back at once.
    initial_delay_seconds: float = 0.1
    delay_seconds_max: float = 5.0
    # Who ran this long did not crash because of how it was started.
    stable_seconds: float = 10.0

    def count_consecutive_crashes(self, previous_count: int, uptime_seconds: float) -> int:
        """How many crashes now count as one series."""
        return 1 if uptime_seconds >= self.stable_seconds else previous_count + 1

    def delay_seconds(self, consecutive_crashes: int, jitter: float = 1.0) -> float:
        """How long to wait before the next start: half by rule and half by `chance`, a number from 0 to 1.

        Whoever crashed for the same reason at the same time had better not come back at the same time.
        """
        assert consecutive_crashes >= 1, consecutive_crashes
        # The exponent is bounded as well: a process may crash all night.
        delay = self.initial_delay_seconds * 2.0 ** min(consecutive_crashes - 1, 30)
        return min(delay, self.delay_seconds_max) * (1 + jitter) / 2
