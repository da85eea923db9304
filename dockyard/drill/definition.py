"""The definition of a drill: a hypothesis, a scenario that tests it, and a control group without the protection."""

from collections.abc import Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

from dockyard.drill.environment import DrillEnvironment
from dockyard.drill.report import ControlGroupCriterion, DrillReport, DrillRunResult, MetricLowerLimit, MetricUpperLimit
from dockyard.local.options import PlatformOptions

# The value is None if some orders never reach a final state.
VIOLATIONS_METRIC = "audit violations"


class DrillScenarioFunction(Protocol):
    """A function that applies load and faults to a platform for about `seconds` and returns the measurements."""

    def __call__(
        self, env: DrillEnvironment, seconds: float, *, protected: bool
    ) -> Coroutine[Any, Any, DrillRunResult]: ...


@dataclass(frozen=True, slots=True)
class DrillDefinition:
    """The definition of a failure or overload drill: its scenario, pass criteria and platform configuration.

    A drill passes if the audit is clean, it meets its objectives, and it does better than its control group.

    Attributes:
        objectives: Limits that must hold on any machine, such as "no order fails".
        budgets: Targets for latency, goodput and memory. They depend on the machine, so a miss is only reported.
        comparison: The metric to compare with the control group. A drill without one has no control group.
        disabled_in_control: Per service, the safeguards that the control group lacks
            (see `dockyard.run_without_safeguards`).
        disabled_in_protected: Per service, the safeguards that the protected platform lacks.
        replicas: Processes per service on the protected platform. The control group has one each.
        environ: Per service, additional settings of the protected platform.
    """

    name: str
    hypothesis: str
    scenario: DrillScenarioFunction
    objectives: Sequence[MetricUpperLimit | MetricLowerLimit] = ()
    budgets: Sequence[MetricUpperLimit | MetricLowerLimit] = ()
    comparison: ControlGroupCriterion | None = None
    disabled_in_control: Mapping[str, str] = field(default_factory=dict)
    disabled_in_protected: Mapping[str, str] = field(default_factory=dict)
    replicas: Mapping[str, int] = field(default_factory=dict)
    environ: Mapping[str, Mapping[str, str]] = field(default_factory=dict)

    def build_options(self, *, protected: bool) -> PlatformOptions:
        """Return the platform options for a drill's protected run or for its control group."""
        if protected:
            return PlatformOptions(
                replicas=self.replicas, environ=self.environ, disabled_safeguards=self.disabled_in_protected
            )
        return PlatformOptions(disabled_safeguards=self.disabled_in_control)

    async def run(self, env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillRunResult:
        """Run the drill's scenario, wait until every order has finished, and audit the platform."""
        result = await self.scenario(env, seconds, protected=protected)
        return replace(result, metrics={**result.metrics, VIOLATIONS_METRIC: await env.count_violations()})

    def build_report(self, protected: DrillRunResult, control: DrillRunResult | None) -> DrillReport:
        """Check a drill's measurements against its objectives, its budgets and its control group."""
        objectives = [limit.check(protected) for limit in (MetricUpperLimit(VIOLATIONS_METRIC, 0), *self.objectives)]
        if self.comparison is not None and control is not None:
            objectives.append(self.comparison.check(protected, control))
        return DrillReport(
            self.name,
            self.hypothesis,
            passed=all(objective.met for objective in objectives),
            objectives=objectives,
            budgets=[limit.check(protected) for limit in self.budgets],
            runs=[protected] if control is None else [protected, control],
        )
