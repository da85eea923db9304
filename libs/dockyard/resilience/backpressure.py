"""Backpressure: a check that rejects new requests while accepted work is too far behind.

The signal is the age of a backlog, not its length. The suggested retry delay equals that age, within bounds: a problem
that has lasted for a minute is likely to last about one more (Lindy's law; Eliazar, 2017). See docs/patterns.md.
"""

from collections.abc import Mapping

from dockyard.errors import OverloadedError

RETRY_AFTER_SECONDS_MIN = 1.0
RETRY_AFTER_SECONDS_MAX = 60.0


class Backpressure:
    """A backpressure check that rejects new work while any backlog lags by more than its limit.

    Args:
        name: The kind of work, for error messages: ``"trips"``.
        lag_seconds_max: The highest acceptable lag of each backlog.
        lag_seconds: The current lag of each backlog. Background tasks keep this mapping up to date.
    """

    def __init__(self, name: str, lag_seconds_max: Mapping[str, float], lag_seconds: Mapping[str, float]) -> None:
        self._name = name
        self._lag_seconds_max = lag_seconds_max
        self._lag_seconds = lag_seconds

    def check(self) -> None:
        """Raise `OverloadedError` if any backlog of accepted work is older than its limit, naming the oldest."""
        lags = self._lag_seconds
        lagging = [(lags[name], name) for name, limit in self._lag_seconds_max.items() if lags.get(name, 0.0) > limit]
        if lagging:
            seconds, backlog = max(lagging)
            raise OverloadedError(
                f"new {self._name} are rejected because the backlog '{backlog}' lags by {seconds:.0f} s; retry later",
                code="backpressure",
                retry_after_seconds=min(max(seconds, RETRY_AFTER_SECONDS_MIN), RETRY_AFTER_SECONDS_MAX),
            )
