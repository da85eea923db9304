"""Tests of when a failure or overload drill counts as passed, and of the list of drills."""

from dataclasses import replace

import pytest

from lab.commands.drill import SUMMARIES
from lab.drill.definition import VIOLATIONS_METRIC
from lab.drill.registry import DRILLS
from lab.drill.report import ControlGroupCriterion, DrillReport, DrillResult, MetricLimit
from lab.run_without_safeguards import NULL_OBJECTS

DRILL = replace(
    DRILLS["overload"],
    objectives=[MetricLimit("failed", at_most=0)],
    budgets=[MetricLimit("goodput", at_least=60), MetricLimit("recovery", at_most=10)],
    comparison=ControlGroupCriterion("p99"),
)
PASSING_METRICS = {VIOLATIONS_METRIC: 0, "failed": 0, "goodput": 60, "recovery": 10, "p99": 100}


def build_report(changes: dict[str, float | None], control_p99: float | None = 101) -> DrillReport:
    return DRILL.build_report(
        DrillResult(True, {**PASSING_METRICS, **changes}, served=(1, 2)),
        DrillResult(False, {"p99": control_p99}),
    )


def test_a_drill_passes_with_a_clean_audit_its_objectives_and_a_worse_control_group() -> None:
    assert build_report({}).passed
    assert build_report({}, control_p99=None).passed
    assert DRILL.build_report(DrillResult(True, PASSING_METRICS), None).passed


@pytest.mark.parametrize(
    ("metric", "value"),
    [(VIOLATIONS_METRIC, 1), (VIOLATIONS_METRIC, None), ("failed", 1), ("p99", 101), ("p99", None)],
)
def test_a_missed_objective_fails_the_drill(metric: str, value: float | None) -> None:
    result = build_report({metric: value})
    assert not result.passed
    assert [check.metric for check in result.objectives if not check.met] == [metric]


def test_a_missed_budget_is_reported_and_does_not_fail_the_drill() -> None:
    result = build_report({"goodput": 59, "recovery": None})
    assert result.passed
    assert [(check.measured, check.target, check.met) for check in result.budgets] == [
        ("59", "≥ 60", False),
        ("never", "≤ 10", False),
    ]


def test_the_command_line_has_every_drill() -> None:
    assert SUMMARIES.keys() == DRILLS.keys()


@pytest.mark.parametrize("name", DRILLS)
def test_a_drill_disables_only_safeguards_that_exist(name: str) -> None:
    for names in DRILLS[name].disabled_in_control.values():
        assert set(names.split(",")) <= NULL_OBJECTS.keys()
