"""Tests of how the overload drill computes, checks and shows goodput."""

import json
from dataclasses import replace
from typing import Any

import pytest
import typer
from typer.testing import CliRunner

from lab.commands.drill import register
from lab.drill.definition import VIOLATIONS_METRIC, DrillDefinition
from lab.drill.overload import GOODPUT_METRIC, MEMORY_METRIC, OVERLOAD_DRILL, P99_METRIC
from lab.drill.report import DrillResult
from lab.load.goodput import count_goodput_by_second, steady_goodput
from lab.load.open_loop import RECOVERY_TIME_METRIC, RequestOutcome, RequestSample


def build_result(goodput_percent: int, *, protected: bool = True) -> DrillResult:
    metrics = {
        GOODPUT_METRIC: goodput_percent,
        VIOLATIONS_METRIC: 0,
        P99_METRIC: 5000,
        MEMORY_METRIC: 0,
        RECOVERY_TIME_METRIC: 0,
    }
    return DrillResult(protected, metrics)


def test_goodput_counts_timely_orders_in_the_second_in_which_they_finish() -> None:
    timely = [RequestSample(0.5, latency, RequestOutcome.FINISHED) for latency in (0.6, 0.7, 5.0)]
    late = RequestSample(0.5, 5.1, RequestOutcome.FINISHED)
    after_the_load = RequestSample(6.5, 0.5, RequestOutcome.FINISHED)
    unserved = [
        RequestSample(0, 1, outcome)
        for outcome in RequestOutcome
        if outcome is not RequestOutcome.FINISHED
    ]

    assert count_goodput_by_second([*timely, late, after_the_load, *unserved], 7) == [
        0,
        2,
        0,
        0,
        0,
        1,
        0,
    ]


def test_steady_goodput_omits_the_ramp_up_and_includes_empty_seconds() -> None:
    assert steady_goodput([100, 100, 100, 100, 100, 30, 0, 0]) == 10


@pytest.mark.parametrize(
    ("percent", "control_percent", "passed", "within_budget"),
    [
        (59, 0, False, False),
        (60, 0, True, False),
        (84, 0, True, False),
        (85, 0, True, True),
        (85, 85, False, True),
    ],
)
def test_goodput_decides_the_drill(
    percent: int, control_percent: int, passed: bool, within_budget: bool
) -> None:
    report = OVERLOAD_DRILL.build_report(
        build_result(percent), build_result(control_percent, protected=False)
    )

    assert report.passed is passed
    assert all(budget.met for budget in report.budgets) is within_budget


def test_the_command_shows_goodput_over_time_and_fails_at_59_percent(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def run(*_: Any, protected: bool) -> DrillResult:
        goodput = 59 if protected else 2
        result = build_result(goodput, protected=protected)
        return replace(result, goodput_by_second=[90] * 5 + [goodput] * 2)

    monkeypatch.setattr(DrillDefinition, "run", run)
    app = typer.Typer()
    register(app)

    result = CliRunner().invoke(app, ["drill", "overload"])
    assert result.exit_code == 1
    assert "0 to 5 s (not counted) 90.0 90.0 5 to 7 s 59.0 2.0" in " ".join(result.stdout.split())

    result = CliRunner().invoke(app, ["drill", "overload", "--json"])
    runs = json.loads(result.stdout)["runs"]
    assert [item["goodput_by_second"][-1] for item in runs] == [59, 2]
