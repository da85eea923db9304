"""The definition of a drill: a hypothesis, a scenario that tests it, and a control group without the protection."""

from collections.abc import Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

from dockyard.drill.environment import DrillEnvironment
from dockyard.drill.report import ControlGroupComparison, DrillReport, DrillRunResult, LowerLimit, UpperLimit
from dockyard.local.options import PlatformOptions

# None if some orders never reach a final state.
VIOLATIONS_METRIC = "audit violations"


class DrillScenario(Protocol):
    """Applies load and faults to a platform for about `seconds`, and returns the measurements."""

    def __call__(
        self, env: DrillEnvironment, seconds: float, *, protected: bool
    ) -> Coroutine[Any, Any, DrillRunResult]: ...


@dataclass(frozen=True, slots=True)
class Drill:
    """A drill. It passes if the audit is clean, it meets its objectives, and it beats its control group.

    Attributes:
        objectives: Limits that hold whatever the machine's speed, such as "no order fails".
        budgets: Targets for latency, goodput and memory. They depend on the machine, so a miss is only reported.
        comparison: The figure to compare with the control group. A drill without one has no control group.
        without: Per service, the safeguards that the control group lacks (see `dockyard.control_group`).
        always_without: Per service, the safeguards that the protected platform lacks.
        replicas: Processes per service on the protected platform. The control group has one each.
        environ: Per service, further settings of the protected platform.
    """

    name: str
    hypothesis: str
    scenario: DrillScenario
    objectives: Sequence[UpperLimit | LowerLimit] = ()
    budgets: Sequence[UpperLimit | LowerLimit] = ()
    comparison: ControlGroupComparison | None = None
    disabled_in_control: Mapping[str, str] = field(default_factory=dict)
    disabled_in_protected: Mapping[str, str] = field(default_factory=dict)
    replicas: Mapping[str, int] = field(default_factory=dict)
    environ: Mapping[str, Mapping[str, str]] = field(default_factory=dict)

    def build_options(self, *, protected: bool) -> PlatformOptions:
        """Return the options of the protected platform or of the control group."""
        if protected:
            return PlatformOptions(
                replicas=self.replicas, environ=self.environ, disabled_safeguards=self.disabled_in_protected
            )
        return PlatformOptions(disabled_safeguards=self.disabled_in_control)

    async def run(self, env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillRunResult:
        """Run the scenario, wait until every order has ended, and audit the platform."""
        result = await self.scenario(env, seconds, protected=protected)
        return replace(result, metrics={**result.metrics, VIOLATIONS_METRIC: await env.count_violations()})

    def build_report(self, protected: DrillRunResult, control: DrillRunResult | None) -> DrillReport:
        """Check the measurements against the objectives and the budgets."""
        objectives = [limit.check(protected) for limit in (UpperLimit(VIOLATIONS_METRIC, 0), *self.objectives)]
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
