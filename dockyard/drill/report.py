"""The results of a drill: measured figures, and the limits that they are checked against."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class DrillRunResult:
    """The measurements from one platform: the protected one or the control group.

    Attributes:
        metrics: Values by name. A name includes its unit. None means "never".
        outcomes: The number of customers per outcome.
        served: The number of customers served in time, by the second in which they arrived.
        faults: The seconds at which a fault was injected.
    """

    protected: bool
    metrics: Mapping[str, float | None]
    outcomes: Mapping[str, int] = field(default_factory=dict)
    served: Sequence[int] = ()
    faults: Sequence[float] = ()


@dataclass(frozen=True, slots=True)
class MetricCheck:
    """A measured figure beside its target."""

    metric: str
    measured: str
    target: str
    met: bool


@dataclass(frozen=True, slots=True)
class DrillReport:
    """The result of a drill. It has `passed` if it met all its objectives; budgets are for information."""

    drill: str
    hypothesis: str
    passed: bool
    objectives: Sequence[MetricCheck]
    budgets: Sequence[MetricCheck]
    runs: Sequence[DrillRunResult]


@dataclass(frozen=True, slots=True)
class UpperLimit:
    """An upper limit for a figure."""

    metric: str
    limit: float

    def check(self, run: DrillRunResult) -> MetricCheck:
        """Compare the run's figure with the limit."""
        value = run.metrics[self.metric]
        return MetricCheck(
            self.metric, format_metric(value), f"≤ {self.limit:g}", value is not None and value <= self.limit
        )


@dataclass(frozen=True, slots=True)
class LowerLimit:
    """A lower limit for a figure."""

    metric: str
    limit: float

    def check(self, run: DrillRunResult) -> MetricCheck:
        """Compare the run's figure with the limit."""
        value = run.metrics[self.metric]
        return MetricCheck(
            self.metric, format_metric(value), f"≥ {self.limit:g}", value is not None and value >= self.limit
        )


@dataclass(frozen=True, slots=True)
class ControlGroupComparison:
    """The figure in which the protected platform must do better than the control group."""

    metric: str

    def check(self, run: DrillRunResult, control: DrillRunResult) -> MetricCheck:
        """Compare the figures of the two runs."""
        value, limit = run.metrics[self.metric], control.metrics[self.metric]
        met = value is not None and (limit is None or value < limit)
        return MetricCheck(self.metric, format_metric(value), f"< {format_metric(limit)} (control group)", met)


def format_metric(value: float | None) -> str:
    """Format a figure for display."""
    return "never" if value is None else f"{value:g}"
