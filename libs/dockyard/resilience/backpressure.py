"""Backpressure: a check that rejects new requests while accepted work is too far behind.

The signal is the age of a backlog, not its length. The suggested retry delay equals that age, within bounds: a problem
that has lasted for a minute is likely to last about one more (Lindy's law; Eliazar, 2017).
See docs/patterns/backpressure.md.
"""

from collections.abc import Callable, Mapping

from dockyard.errors import OverloadedError
from dockyard.telemetry.logs import get_logger

RETRY_AFTER_SECONDS_MIN = 1.0
RETRY_AFTER_SECONDS_MAX = 60.0

log = get_logger(__name__)


class Backpressure:
    """A backpressure check that rejects new work while any backlog lags by more than its limit.

    Args:
        name: The kind of work, for error messages: ``"trips"``.
        lag_seconds_max: The highest acceptable lag of each backlog.
        find_lag: Returns the current lag of a backlog in seconds, or None if it is not known.
    """

    def __init__(
        self, name: str, lag_seconds_max: Mapping[str, float], find_lag: Callable[[str], float | None]
    ) -> None:
        self._name = name
        self._lag_seconds_max = lag_seconds_max
        self._find_lag = find_lag

    def check(self) -> None:
        """Raise `OverloadedError` if any backlog of accepted work is older than its limit, naming the oldest."""
        lags = {name: self._find_lag(name) or 0.0 for name in self._lag_seconds_max}
        lagging = [(lag, name) for name, lag in lags.items() if lag > self._lag_seconds_max[name]]
        if lagging:
            seconds, backlog = max(lagging)
            raise OverloadedError(
                f"new {self._name} are rejected because the backlog '{backlog}' lags by {seconds:.0f} s; retry later",
                code="backpressure",
                retry_after_seconds=min(max(seconds, RETRY_AFTER_SECONDS_MIN), RETRY_AFTER_SECONDS_MAX),
            )

    def warn_about_unknown_backlogs(self) -> None:
        """Log the backlogs whose lag is not known, because their limits have no effect."""
        if unknown := [name for name in self._lag_seconds_max if self._find_lag(name) is None]:
            message = "backpressure limits unknown backlogs; use the components of the metric dockyard_lag_seconds"
            log.warning(message, extra={"backlogs": unknown})
