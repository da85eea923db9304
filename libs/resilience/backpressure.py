"""Backpressure: a check that rejects new requests while accepted work is too far behind.

The signal is the age of a backlog, not its length. The suggested retry delay equals that age, within bounds: a problem
that has lasted for a minute is likely to last about one more (Lindy's law; Eliazar, 2017).
"""

from collections.abc import Mapping
from dataclasses import dataclass

from libs.kernel.errors import Overloaded
from libs.telemetry import metrics

COME_BACK_SECONDS_MIN = 1.0
# Who comes back later than that stays away for longer than most troubles last.
COME_BACK_SECONDS_MAX = 60.0


@dataclass(frozen=True, slots=True)
class Lag:
    """What stands still, and for how long."""

    what: str
    seconds: float

    @property
    def come_back_seconds(self) -> float:
        """The best guess at when it will be over."""
        return min(max(self.seconds, COME_BACK_SECONDS_MIN), COME_BACK_SECONDS_MAX)


def worst_lag(ages: Mapping[str, float], allowed: Mapping[str, float]) -> Lag | None:
    """Of what is further behind than it may be, in seconds, the one that has been so for longest."""
    late = [Lag(what, ages[what]) for what, seconds in allowed.items() if ages.get(what, 0.0) > seconds]
    return max(late, key=lambda lag: lag.seconds, default=None)


class Backpressure:
    """Refuses new work of one kind while anything of what it needs is too far behind. Others keep `ages` up to date."""

    def __init__(self, name: str, allowed: Mapping[str, float], ages: Mapping[str, float]) -> None:
        self._name = name
        self._allowed = allowed
        self._ages = ages
        self._refused = metrics.REFUSED.labels(name)

    def check(self) -> None:
        """Raises Overloaded, which says when to come back."""
        lag = worst_lag(self._ages, self._allowed)
        if lag is not None:
            self._refused.inc()
            raise Overloaded(
                f"no new {self._name} at the moment: {lag.what} have waited for {lag.seconds:.0f} s; come back later",
                code="held-back",
                retry_after_seconds=lag.come_back_seconds,
            )
