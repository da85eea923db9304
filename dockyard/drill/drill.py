"""The definition of a drill: a hypothesis, a scenario that tests it, and a control group without the protection."""

from collections.abc import Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

from dockyard.drill.ground import Ground
from dockyard.drill.report import AtLeast, AtMost, LowerThanControl, Report, Run
from dockyard.local.options import Options

# None if some orders never reach a final state.
VIOLATIONS = "audit violations"


class Scenario(Protocol):
    """Applies load and faults to a platform for about `seconds`, and returns the measurements."""

    def __call__(self, ground: Ground, seconds: float, *, protected: bool) -> Coroutine[Any, Any, Run]: ...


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
    scenario: Scenario
    objectives: Sequence[AtMost | AtLeast] = ()
    budgets: Sequence[AtMost | AtLeast] = ()
    comparison: LowerThanControl | None = None
    without: Mapping[str, str] = field(default_factory=dict)
    always_without: Mapping[str, str] = field(default_factory=dict)
    replicas: Mapping[str, int] = field(default_factory=dict)
    environ: Mapping[str, Mapping[str, str]] = field(default_factory=dict)

    def options(self, *, protected: bool) -> Options:
        """Return the options of the protected platform or of the control group."""
        if protected:
            return Options(replicas=self.replicas, environ=self.environ, without=self.always_without)
        return Options(without=self.without)

    async def run(self, ground: Ground, seconds: float, *, protected: bool) -> Run:
        """Run the scenario, wait until every order has ended, and audit the platform."""
        run = await self.scenario(ground, seconds, protected=protected)
        return replace(run, metrics={**run.metrics, VIOLATIONS: await ground.violations()})

    def report(self, protected: Run, control: Run | None) -> Report:
        """Check the measurements against the objectives and the budgets."""
        objectives = [limit.check(protected) for limit in (AtMost(VIOLATIONS, 0), *self.objectives)]
        if self.comparison is not None and control is not None:
            objectives.append(self.comparison.check(protected, control))
        return Report(
            self.name,
            self.hypothesis,
            passed=all(objective.met for objective in objectives),
            objectives=objectives,
            budgets=[limit.check(protected) for limit in self.budgets],
            runs=[protected] if control is None else [protected, control],
        )
