"""Tests of how `dockyard demo`, `bench` and `audit` handle and report checkout modes, such as saga or naive."""

import re
from dataclasses import replace

import pytest
from rich.console import Console
from typer.testing import CliRunner

from dockyard_cli.cli import create_app
from lab.commands import demo
from lab.load.closed_loop import FinishedOrderResult, LoadResults, OrderTimeoutError
from lab.load.crash_recovery_demo import EMPTY_AUDIT_REPORT, DemoResult
from lab.load.order_generator import generate_orders
from shop_cli.audit.report import AuditReport
from shop_cli.audit.transaction_index import GuaranteeViolation

RECORD_COUNTS = {"orders": 2, "parked_orders": 0}
UNREFUNDED = GuaranteeViolation(
    "G4", "charge-not-refunded", ("ord_1", "ch_1"), "250 EUR not refunded", "naive"
)
STOCK_LOST = GuaranteeViolation("G5", "stock-lost", ("lamp",), "7 on hand")


def make_demo_result(coordination: str, *violations: GuaranteeViolation) -> DemoResult:
    orders = generate_orders("run", ["token"], coordination)
    results = LoadResults(
        finished=[FinishedOrderResult(next(orders), "ord_0", "confirmed", "", 0.1, 1)],
        failed=[OrderTimeoutError("ord_1", 15)] if violations else [],
    )
    return DemoResult(
        coordination,
        results,
        ["payment"],
        0,
        None,
        AuditReport(True, RECORD_COUNTS, violations),
        1.0,
    )


def render_demo(result: DemoResult) -> str:
    console = Console(width=200)
    verdict = demo._format_verdict(result, is_data_kept=True)
    with console.capture() as capture:
        console.print(demo._render(result, demo._summarise(result, 2), verdict))
    return capture.get()


def test_demo_summary_counts_violations_by_coordination_mode() -> None:
    summary = demo._summarise(make_demo_result("naive", UNREFUNDED, UNREFUNDED, STOCK_LOST), 2)
    assert summary["coordination"] == "naive"
    assert summary["violations"] == 3
    assert summary["violations_by_coordination"] == {"naive": 2, "": 1}


def test_naive_demo_reports_expected_failure_and_lost_orders() -> None:
    output = render_demo(make_demo_result("naive", UNREFUNDED, STOCK_LOST))
    assert "2 violations (1 naive, 1 not tied to an order), as expected" in output
    assert "order failed: ord_1 is still pending after 15 s" in output
    assert "ord_1 ch_1: 250 EUR not refunded" in output


@pytest.mark.parametrize("coordination", ["orchestrated", "choreographed", "tcc", "twophase"])
def test_violations_of_other_modes_are_not_reported_as_expected(coordination: str) -> None:
    assert "as expected" not in render_demo(make_demo_result(coordination, UNREFUNDED))
    assert "no violations: all guarantees hold" in render_demo(make_demo_result(coordination))


def test_demo_without_database_urls_says_that_nothing_was_audited() -> None:
    output = render_demo(replace(make_demo_result("orchestrated"), report=EMPTY_AUDIT_REPORT))
    assert "audit skipped" in output and "all guarantees hold" not in output


def test_each_kind_of_violation_is_counted_and_shown_once() -> None:
    output = render_demo(make_demo_result("naive", *([UNREFUNDED] * 30), STOCK_LOST))
    assert output.count("charge-not-refunded") == output.count("stock-lost") == 1
    assert re.search(r"charge-not-refunded +naive +30 ", output)


def test_long_output_is_truncated() -> None:
    assert (
        demo._truncate([f"line {number}" for number in range(30)])[-1]
        == "… and 20 more (see --json)"
    )
    assert len(demo._truncate(["line"] * 30)) == demo.MAX_DISPLAY_LINES + 1


@pytest.mark.parametrize("command", ["demo", "bench", "order place lamp=1"])
def test_unknown_coordination_mode_is_a_usage_error(command: str) -> None:
    result = CliRunner().invoke(create_app(), [*command.split(), "--coordination", "unknown"])
    assert result.exit_code == 2
    assert "twophase" in result.output


def test_demo_does_not_claim_the_guarantees_while_work_is_unfinished() -> None:
    output = render_demo(
        replace(make_demo_result("orchestrated"), report=AuditReport(False, RECORD_COUNTS, ()))
    )
    assert "no violations so far" in output and "all guarantees hold" not in output
