"""Tests of the steps that `dockyard order place` prints while it polls an order's timeline."""

import pytest

from shop_cli.order_steps import StepPrinter
from tests.shop.support.timelines import make_entry

UNREAD = make_entry("02", "inventory", "records could not be read", "unavailable")


def test_each_step_is_printed_once_although_timelines_differ_between_polls(
    capsys: pytest.CaptureFixture[str],
) -> None:
    deducted = make_entry("00.010", "inventory", "stock deducted", "effect")
    failed = make_entry("01.500", "payment", "charge failed", "log", attempt=1, detail="timeout")
    printer = StepPrinter("2026-01-31T12:00:00Z")

    printer.print_new([deducted])
    printer.print_new([failed, UNREAD])
    printer.print_new([deducted, failed, failed | {"at": "2026-01-31T12:00:04Z"}])

    assert capsys.readouterr().out.splitlines() == [
        "    10 ms  inventory  stock deducted",
        " 1,500 ms  payment    attempt 1: charge failed (timeout)",
        " 4,000 ms  payment    attempt 1: charge failed (timeout)",
    ]


def test_unread_records_are_mentioned_only_at_the_end(capsys: pytest.CaptureFixture[str]) -> None:
    printer = StepPrinter("2026-01-31T12:00:00Z")
    entries = [make_entry("00.010", "payment", "card charged", "effect"), UNREAD]

    printer.print_new(entries)
    assert capsys.readouterr().out == "    10 ms  payment    card charged\n"
    printer.print_new(entries, is_last=True)
    assert capsys.readouterr().out == "           inventory  records could not be read\n"
