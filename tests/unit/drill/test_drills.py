"""The rules by which a drill passes or fails."""

from dataclasses import replace
from pathlib import Path

import pytest

from dockyard.commands.drill import SUMMARIES
from dockyard.control_group import safeguards_without
from dockyard.drill.drill import VIOLATIONS
from dockyard.drill.drills import DRILLS
from dockyard.drill.plot import draw
from dockyard.drill.report import AtLeast, AtMost, LowerThanControl, Report, Run

DRILL = replace(
    DRILLS["overload"],
    objectives=[AtMost("failed", 0)],
    budgets=[AtLeast("goodput", 60), AtMost("recovery", 10)],
    comparison=LowerThanControl("p99"),
)
GOOD = {VIOLATIONS: 0, "failed": 0, "goodput": 60, "recovery": 10, "p99": 100}


def report(changes: dict[str, float | None], control_p99: float | None = 101) -> Report:
    return DRILL.report(Run(True, {**GOOD, **changes}, served=(1, 2)), Run(False, {"p99": control_p99}))


def test_a_drill_passes_with_a_clean_audit_its_objectives_and_a_worse_control_group() -> None:
    assert report({}).passed
    assert report({}, control_p99=None).passed
    assert DRILL.report(Run(True, GOOD), None).passed


@pytest.mark.parametrize(
    ("figure", "value"), [(VIOLATIONS, 1), (VIOLATIONS, None), ("failed", 1), ("p99", 101), ("p99", None)]
)
def test_a_missed_objective_fails_the_drill(figure: str, value: float | None) -> None:
    result = report({figure: value})
    assert not result.passed
    assert [check.metric for check in result.objectives if not check.met] == [figure]


def test_a_missed_budget_is_reported_and_does_not_fail_the_drill() -> None:
    result = report({"goodput": 59, "recovery": None})
    assert result.passed
    assert [(check.measured, check.target, check.met) for check in result.budgets] == [
        ("59", "≥ 60", False),
        ("never", "≤ 10", False),
    ]


def test_the_command_line_has_every_drill() -> None:
    assert SUMMARIES.keys() == DRILLS.keys()


@pytest.mark.parametrize("name", DRILLS)
def test_a_drill_disables_only_safeguards_that_exist(name: str) -> None:
    for names in (*DRILLS[name].without.values(), *DRILLS[name].always_without.values()):
        safeguards_without(names)


def test_the_plot_is_a_png(tmp_path: Path) -> None:
    draw(report({}), tmp_path / "drill.png")
    assert (tmp_path / "drill.png").read_bytes().startswith(b"\x89PNG")
