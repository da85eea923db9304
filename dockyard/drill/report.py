"""The results of a drill: measured metrics, and the limits that they are checked against."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class DrillRunResult:
    """The measurements of one drill run, either on the protected platform or on the control group.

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
class MetricCheckResult:
    """The result of checking one drill metric against its target, formatted for display."""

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
    objectives: Sequence[MetricCheckResult]
    budgets: Sequence[MetricCheckResult]
    runs: Sequence[DrillRunResult]


@dataclass(frozen=True, slots=True)
class MetricUpperLimit:
    """The highest acceptable value of a drill metric."""

    metric: str
    limit: float

    def check(self, run: DrillRunResult) -> MetricCheckResult:
        """Check that the metric of a drill run does not exceed the limit. A value of None fails."""
        value = run.metrics[self.metric]
        return MetricCheckResult(
            self.metric, format_metric(value), f"≤ {self.limit:g}", value is not None and value <= self.limit
        )


@dataclass(frozen=True, slots=True)
class MetricLowerLimit:
    """The lowest acceptable value of a drill metric."""

    metric: str
    limit: float

    def check(self, run: DrillRunResult) -> MetricCheckResult:
        """Check that the metric of a drill run reaches the limit. A value of None fails."""
        value = run.metrics[self.metric]
        return MetricCheckResult(
            self.metric, format_metric(value), f"≥ {self.limit:g}", value is not None and value >= self.limit
        )


@dataclass(frozen=True, slots=True)
class ControlGroupCriterion:
    """The drill metric that must be lower on the protected platform than in the control group."""

    metric: str

    def check(self, run: DrillRunResult, control: DrillRunResult) -> MetricCheckResult:
        """Check that the metric is lower in the protected run than in the control run. None counts as infinite."""
        value, limit = run.metrics[self.metric], control.metrics[self.metric]
        met = value is not None and (limit is None or value < limit)
        return MetricCheckResult(self.metric, format_metric(value), f"< {format_metric(limit)} (control group)", met)


def format_metric(value: float | None) -> str:
    """Format the value of a drill metric for display, showing None as "never"."""
    return "never" if value is None else f"{value:g}"
