"""How far behind each follower is: an outbox, a view, a consumer, a hold that nobody ends. One gauge, one look.

An age goes on growing until its follower tells a new one, so what hangs is seen as well as what fails.
"""

from collections.abc import Callable, Mapping

from libs.runtime.clock import Clock
from libs.telemetry import metrics

# Of what is told every few seconds; whatever is older than this stands still rather than follows.
STALL_THRESHOLD_SECONDS = 30.0

LagFunction = Callable[[], float]

_lag_functions: dict[str, LagFunction] = {}
_reported_lags: dict[str, float] = {}


def report_lag(component: str, seconds: float, clock: Clock) -> None:
    """`what` is `seconds` behind now, 0 when it has caught up. To be told at each look, every few seconds."""
    _reported_lags[component] = seconds
    reported_at = clock.monotonic()
    register(component, lambda: seconds + clock.monotonic() - reported_at)


def register(component: str, get_lag: LagFunction) -> None:
    """`age` is asked how many seconds `what` is behind whenever somebody wants to know."""
    _lag_functions[component] = get_lag
    metrics.LAG_SECONDS.labels(component).set_function(get_lag)


def reported_lags() -> Mapping[str, float]:
    """How many seconds each was behind at the last look: for decisions that must not depend on a look that is late."""
    return _reported_lags


def stalled_components() -> Mapping[str, float]:
    """What is so far behind that it does not look like following any more, with its seconds."""
    lags = {component: round(get_lag(), 1) for component, get_lag in sorted(_lag_functions.items())}
    return {component: seconds for component, seconds in lags.items() if seconds >= STALL_THRESHOLD_SECONDS}
