"""Tests that benchmark results at several concurrency levels are aggregated and shown as a table and JSON."""

from dataclasses import replace

import msgspec
import pytest
from rich.console import Console
from typer.testing import CliRunner

from dockyard.errors import InvalidRequestError
from dockyard_cli.cli import create_app
from lab.load.benchmark import BenchmarkMetrics
from lab.load.concurrency_sweep import (
    LOAD_LEVELS,
    ConcurrencySweepResult,
    recursive_median,
    summarise_level,
)
from lab.load.database_usage import CommitAndStatementCounts
from lab.load.result_tables import render_result
from lab.load.sql_baseline import BaselineResult

MACHINE: dict[str, str | int | float] = {
    "cpu": "x86",
    "cores": 2,
    "memory_gib": 4,
    "system": "Linux",
    "python": "3.11",
}


def make_metrics(orders_per_s: float, commits: float = 9.0, failed: int = 0) -> BenchmarkMetrics:
    return BenchmarkMetrics(
        seconds=4.0,
        orders=100,
        orders_per_s=orders_per_s,
        p50_ms=30.0,
        p99_ms=90.0,
        cpu_ms_per_order=12.0,
        cpu_ms_by_process={"order": 8.0, "load": 4.0},
        databases_per_order={
            "order": CommitAndStatementCounts(commits, 12.0),
            "psp": CommitAndStatementCounts(1.0, 1.0),
        },
        outcomes={"confirmed": 90, "rejected: zone-not-served": 10},
        failed=failed,
    )


def make_sweep(failed: int = 0) -> ConcurrencySweepResult:
    baselines = [
        BaselineResult(400.0, 2.0, 1.5),
        BaselineResult(500.0, 3.0, 2.0),
        BaselineResult(900.0, 1.0, 1.0),
    ]
    levels = [
        summarise_level(
            concurrency,
            lines,
            [make_metrics(20.0), make_metrics(70.0, 30.0), make_metrics(40.0, 8.0, failed)],
            baselines,
        )
        for concurrency, lines in LOAD_LEVELS
    ]
    return ConcurrencySweepResult(
        "tcc", 3, levels, CommitAndStatementCounts(0.1, 4.0), 7.0, 0, {}, MACHINE
    )


def render_text(sweep: ConcurrencySweepResult) -> str:
    console = Console(width=160)
    with console.capture() as capture:
        console.print(render_result(sweep))
    return capture.get()


def test_each_metric_is_the_median_of_its_rounds() -> None:
    level = make_sweep().levels[0]
    assert (level.orders_per_s, level.orders_per_s_by_round) == (40.0, (20.0, 70.0, 40.0))
    assert level.databases_per_order["order"] == CommitAndStatementCounts(9.0, 12.0)
    assert level.baseline == BaselineResult(500.0, 2.0, 1.5)


def test_outcome_missing_from_a_round_counts_as_zero() -> None:
    rounds = [
        make_metrics(1.0),
        replace(make_metrics(1.0), outcomes={"confirmed": 50}),
        replace(make_metrics(1.0), outcomes={}),
    ]
    assert recursive_median(rounds).outcomes == {"confirmed": 50, "rejected: zone-not-served": 0}


def test_failed_order_in_any_round_is_reported() -> None:
    assert make_sweep(failed=1).failed == len(LOAD_LEVELS)
    assert "failed orders" in render_text(make_sweep(failed=1))
    assert "failed orders" not in render_text(make_sweep())


def test_table_shows_every_load_level_and_the_baseline() -> None:
    output = render_text(make_sweep())
    assert all(
        name in output
        for name in ("1 client", "16 clients", "64 clients", "64 clients, tpcc lines")
    )
    assert "commits per order" in output and "plain SQL baseline" in output


def test_json_round_trips() -> None:
    assert (
        msgspec.json.decode(msgspec.json.encode(make_sweep()), type=ConcurrencySweepResult)
        == make_sweep()
    )


@pytest.mark.parametrize(
    "arguments", [["--sweep", "--lines", "one"], ["--rounds", "2"], ["--plot", "chart.png"]]
)
def test_option_without_effect_is_rejected(arguments: list[str]) -> None:
    result = CliRunner().invoke(create_app(), ["bench", *arguments])
    assert isinstance(result.exception, InvalidRequestError)
