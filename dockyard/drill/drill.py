"""What a drill is: a hypothesis, something done to a platform, and a control group without what protects it."""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

from dockyard.drill.ground import Ground
from dockyard.drill.report import Check, Report, Run, at_most
from dockyard.local.options import Options

VIOLATIONS = "violations"


class Does(Protocol):
    def __call__(self, ground: Ground, seconds: float, *, protected: bool) -> Coroutine[Any, Any, Run]: ...


@dataclass(frozen=True, slots=True)
class Drill:
    """A drill and its control group.

    `without` names, per service, the safeguards that the control group lacks (see `dockyard.control_group`). The
    control group also runs one process per service, whatever `replicas` says. Only a drill that `is_compared` has one.
    `environ` adds variables to the protected run, and `always_without` disables safeguards in it.
    """

    name: str
    hypothesis: str
    without: Mapping[str, str]
    does: Does
    judged: Callable[[Run, Run | None], Sequence[Check]]
    replicas: Mapping[str, int] = field(default_factory=dict)
    environ: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    is_compared: bool = True
    always_without: Mapping[str, str] = field(default_factory=dict)

    def options(self, *, protected: bool) -> Options:
        if protected:
            return Options(replicas=self.replicas, environ=self.environ, without=self.always_without)
        return Options(without=self.without)

    async def run(self, ground: Ground, seconds: float, *, protected: bool) -> Run:
        """Whatever was done: every order has to end, and the guarantees to hold."""
        run = await self.does(ground, seconds, protected=protected)
        return replace(run, figures={**run.figures, VIOLATIONS: await ground.violations()})

    def report(self, protected: Run, control: Run | None) -> Report:
        checks = [
            *self.judged(protected, control),
            at_most("violations, and every order ends", protected.figures[VIOLATIONS], 0),
        ]
        return Report(self.name, self.hypothesis, checks, [protected] if control is None else [protected, control])
