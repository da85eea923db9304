"""Tests of what a customer sees of an order's timeline."""

from datetime import UTC, datetime

from dockyard.admin import Timeline, TimelineEntry, TimelineEntryKind
from dockyard.admin.timeline_entries import to_events
from dockyard.saga.log.entries import (
    AnyLogEntry,
    ForceClosed,
    Parked,
    Resumed,
    Skipped,
    StepRejected,
    TakenOver,
    UndoDecided,
)
from dockyard.saga.log.interface import LogRecord
from order.read.redaction import hide_internal_details


def test_only_the_names_and_notes_of_operators_are_hidden() -> None:
    log: list[AnyLogEntry] = [
        StepRejected("charge", "card-declined", "declined by the issuer"),
        Resumed("olga", "see grace's order"),
        Skipped("refund", "olga", "see grace's order", "paid to DE89 3704"),
        ForceClosed("olga", "see grace's order"),
    ]
    events = to_events(
        [LogRecord(seq, datetime(2026, 1, 31, tzinfo=UTC), entry) for seq, entry in enumerate(log)]
    )
    entries = tuple(
        TimelineEntry(event.at, "order", event.description, detail=event.detail) for event in events
    )
    entries += (
        TimelineEntry(
            events[0].at, "order", "review signalled by olga", detail="accepted; see grace's order"
        ),
    )
    resolved = "outside call for undo of charge resolved as took-effect by "
    entries += (
        TimelineEntry(events[0].at, "payment", f"{resolved}olga", detail="see grace's order"),
    )
    timeline = Timeline(
        transaction_id="ord_1", trace_id="", kind="checkout", state="forced", entries=entries
    )

    assert [
        (entry.description, entry.detail) for entry in hide_internal_details(timeline).entries
    ] == [
        ("charge rejected: card-declined", "declined by the issuer"),
        ("resumed by an operator", ""),
        ("refund skipped by an operator", ""),
        ("closed by an operator", ""),
        ("review signalled by an operator", ""),
        (f"{resolved}an operator", ""),
    ]


def test_the_errors_of_failed_attempts_are_hidden() -> None:
    at, error = datetime(2026, 1, 31, tzinfo=UTC), "cannot connect to 10.0.0.7:8443"
    entries = (
        TimelineEntry(
            at,
            "payment",
            "outside call for charge failed",
            "charge",
            1,
            error,
            TimelineEntryKind.LOG,
        ),
        TimelineEntry(
            at,
            "shipping",
            "records could not be read",
            detail=error,
            kind=TimelineEntryKind.UNAVAILABLE,
        ),
    )
    waits_for = f"book-shipment (attempt 2): {error}"
    timeline = Timeline(
        transaction_id="ord_1",
        trace_id="",
        kind="checkout",
        state="running",
        waits_for=waits_for,
        entries=entries,
    )

    shown = hide_internal_details(timeline)

    assert error not in repr(shown)
    assert shown.waits_for == "book-shipment (attempt 2)"
    assert [(entry.description, entry.attempt) for entry in shown.entries] == [
        ("outside call for charge failed", 1),
        ("records could not be read", 0),
    ]


def test_the_errors_that_end_or_park_a_checkout_are_hidden() -> None:
    at, error = datetime(2026, 1, 31, tzinfo=UTC), "cannot connect to 10.0.0.7:8443"
    log: list[AnyLogEntry] = [
        StepRejected("charge", "provider-rejected", error),
        StepRejected("charge", "rejected", error),
        UndoDecided("charge", "unavailable", f"{error} again"),
        TakenOver("10.0.0.7"),
        Parked(error),
    ]
    entries = (
        *to_events([LogRecord(seq, at, entry) for seq, entry in enumerate(log)]),
        TimelineEntry(
            at, "payment", "charge abandoned", detail=error, kind=TimelineEntryKind.EFFECT
        ),
        TimelineEntry(at, "order", "published CheckoutAborted", detail=f"unavailable: {error}"),
        TimelineEntry(at, "order", "OrderRejected", detail="out-of-stock: lamp: 2 left"),
    )
    waits_for = f"an operator: {error}"
    timeline = Timeline(
        transaction_id="ord_1",
        trace_id="",
        kind="checkout",
        state="parked",
        waits_for=waits_for,
        entries=entries,
    )

    shown = hide_internal_details(timeline)

    assert shown.waits_for == "an operator"
    assert [entry.detail for entry in shown.entries] == [""] * 6 + [
        "unavailable",
        "out-of-stock: lamp: 2 left",
    ]
