"""Tests for computing how long an order held stock and how long it was inconsistent across services."""

from datetime import UTC, datetime, timedelta

import pytest

from lab.compare.consistency_windows import (
    OrderHistory,
    RecordedStepOperation,
    measure_inconsistency_ms,
    measure_stock_held_ms,
)
from lab.load.closed_loop import quantile

NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)
STOCK, CHARGE, SHIPMENT = "deduct-stock", "charge", "book-shipment"


def time_at(ms: float) -> datetime:
    return NOON + timedelta(milliseconds=ms)


def make_history(
    decision: str, decided_ms: float | None, *operations: RecordedStepOperation
) -> OrderHistory:
    decided_at = None if decided_ms is None else time_at(decided_ms)
    return OrderHistory("ord_1", "any", NOON, decided_at, decision, list(operations))


def do(
    step: str, ms: float, mode: str = "immediate", *, rejected: bool = False
) -> RecordedStepOperation:
    return RecordedStepOperation(step, "do", mode, time_at(ms), rejected)


def undo(step: str, ms: float, mode: str = "immediate") -> RecordedStepOperation:
    return RecordedStepOperation(step, "undo", mode, time_at(ms))


def confirm(step: str, ms: float, mode: str = "reserve") -> RecordedStepOperation:
    return RecordedStepOperation(step, "confirm", mode, time_at(ms))


def test_saga_is_inconsistent_from_first_action_to_decision() -> None:
    order = make_history("confirmed", 90, do(STOCK, 10), do(CHARGE, 40), do(SHIPMENT, 70))

    assert measure_inconsistency_ms(order) == pytest.approx(80)
    assert measure_stock_held_ms(order) == 0


def test_rejected_saga_is_inconsistent_until_compensated_and_decided() -> None:
    operations = (
        do(STOCK, 10),
        do(CHARGE, 40),
        do(SHIPMENT, 70, rejected=True),
        undo(CHARGE, 80),
        undo(STOCK, 120),
    )

    assert measure_inconsistency_ms(make_history("unconfirmed", 125, *operations)) == pytest.approx(
        115
    )
    assert measure_inconsistency_ms(make_history("unconfirmed", 75, *operations)) == pytest.approx(
        110
    )


def test_tcc_order_is_inconsistent_from_decision_to_last_confirm() -> None:
    holds = [do(step, 10, "reserve") for step in (STOCK, CHARGE, SHIPMENT)]
    order = make_history(
        "confirmed", 50, *holds, confirm(STOCK, 60), confirm(CHARGE, 90), confirm(SHIPMENT, 70)
    )

    assert measure_inconsistency_ms(order) == pytest.approx(40)
    assert measure_stock_held_ms(order) == pytest.approx(50)


def test_rejected_hold_has_no_inconsistency_window() -> None:
    order = make_history(
        "unconfirmed",
        50,
        do(STOCK, 10, "reserve"),
        do(SHIPMENT, 10, "reserve", rejected=True),
        undo(STOCK, 60, "reserve"),
    )

    assert measure_inconsistency_ms(order) == 0
    assert measure_stock_held_ms(order) == pytest.approx(50)


def test_order_that_never_becomes_consistent_has_no_duration() -> None:
    assert (
        measure_inconsistency_ms(make_history("unconfirmed", 80, do(STOCK, 10), do(CHARGE, 40)))
        is None
    )
    assert measure_inconsistency_ms(make_history("", None, do(STOCK, 10))) is None
    assert (
        measure_inconsistency_ms(
            make_history(
                "confirmed", 50, *(do(step, 10, "reserve") for step in (STOCK, CHARGE, SHIPMENT))
            )
        )
        is None
    )


def test_order_without_effects_is_consistent_and_holds_no_stock() -> None:
    order = make_history("unconfirmed", 30, do(STOCK, 10, rejected=True))

    assert measure_inconsistency_ms(order) == 0
    assert measure_stock_held_ms(order) is None


def test_open_hold_has_no_duration() -> None:
    assert measure_stock_held_ms(make_history("", None, do(STOCK, 10, "reserve"))) is None


def test_quantile_uses_the_nearest_rank() -> None:
    values = [float(number) for number in range(1, 101)]

    assert quantile(values, 0.5) == 50
    assert quantile(values, 0.99) == 99
    assert quantile([7.0], 0.99) == 7
    assert quantile([], 0.5) == 0
