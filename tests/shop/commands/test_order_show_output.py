"""Tests of the text output of `dockyard order show`: event times, reservations and what the order waits for."""

import re
from datetime import UTC, datetime
from io import StringIO
from typing import Any

from rich.console import Console

from shop_cli.order import _event_cells, _render_order
from tests.shop.support.timelines import make_entry

TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"
NOW = datetime(2026, 1, 31, 12, 0, 5, tzinfo=UTC)
ORDER = {
    "order_id": "ord_1", "status": "pending", "reason": "", "parked_reason": "", "customer_id": "ada",
    "total": {"minor_units": 9800, "currency": "EUR"}, "lines": [{"sku": "lamp", "quantity": 2}],
    "placed_at": "2026-01-31T12:00:00Z",
}  # fmt: skip


def make_timeline(**overrides: Any) -> dict[str, Any]:
    entries = [
        make_entry("00", "order", "OrderPlaced", "event"),
        make_entry("00.012345", "payment", "card authorised", "effect"),
        make_entry("01.500", "inventory", "hold-stock failed without effect", "log", attempt=2),
        make_entry("05", "inventory", "records could not be read", "unavailable", detail="timeout"),
    ]
    defaults: dict[str, Any] = {
        "trace_id": TRACE_ID,
        "coordination": "tcc",
        "state": "running",
        "waits_for": "",
        "waits_since": None,
        "holds": [],
    }
    return {"order_id": "ord_1", "entries": entries, **defaults, **overrides}


def render(timeline: dict[str, Any]) -> list[list[str]]:
    """Render an order with its timeline, and return the non-empty cells of each output line."""
    output = StringIO()
    Console(file=output, width=120).print(_render_order(ORDER, timeline, NOW))
    return [re.split(r" {2,}", line.strip()) for line in output.getvalue().splitlines()]


def test_entries_show_their_offset_except_for_unavailable_services() -> None:
    lines = render(make_timeline())
    assert ["tcc order, running; started 2026-01-31 12:00:00 UTC"] in lines
    assert ["12", "payment", "card authorised"] in [line[:3] for line in lines]
    assert ["1,500", "inventory", "hold-stock failed without effect", "2"] in [
        line[:4] for line in lines
    ]
    assert ["inventory", "records could not be read", "timeout"] in lines


def test_output_includes_the_trace_id_and_command() -> None:
    assert render(make_timeline())[-2:] == [
        [f"trace {TRACE_ID}"],
        ["see it with: dockyard trace ord_1"],
    ]


def test_holds_show_their_duration_and_whether_they_are_active() -> None:
    since = "2026-01-31T12:00:00.012Z"
    holds = [
        {
            "description": "funds held on the card",
            "service": "payment",
            "since": since,
            "until": None,
        },
        {
            "description": "stock held",
            "service": "inventory",
            "since": since,
            "until": "2026-01-31T12:00:01.262Z",
        },
    ]
    lines = render(make_timeline(holds=holds))
    assert ["12", "payment", "funds held on the card", "5.0 s, still held"] in lines
    assert ["12", "inventory", "stock held", "1,250 ms"] in lines


def test_unfinished_order_shows_its_blocker_and_wait_time() -> None:
    lines = render(
        make_timeline(waits_for="hold-stock (attempt 3)", waits_since="2026-01-31T12:00:01.500Z")
    )
    assert lines[-1] == ["waiting for hold-stock (attempt 3), 3.5 s so far"]


def test_waiting_order_shows_its_whole_url_in_a_narrow_terminal() -> None:
    url, output = "http://127.0.0.1:8109/3ds/" + "x" * 32, StringIO()
    order = ORDER | {"payment_confirmation": {"url": url, "expires_at": "2026-01-31T12:15:00Z"}}

    Console(file=output, width=60).print(_render_order(order, make_timeline(), NOW))

    assert url in output.getvalue().splitlines()


def test_finished_order_shows_no_blocker() -> None:
    assert not any(
        "waiting" in cell for line in render(make_timeline(state="completed")) for cell in line
    )


def test_a_detail_is_printed_unchanged() -> None:
    entry = make_entry("00", "payment", "parked", "log", detail="see /tickets?id=7&key=YQ==")
    assert ["0", "payment", "parked", "see /tickets?id=7&key=YQ=="] in render(
        make_timeline(entries=[entry])
    )


def test_an_event_is_readable_whatever_the_order_of_its_fields() -> None:
    address = {
        "city": "Dockside",
        "name": "Ada",
        "zone": "DE",
        "street": "Quay 1",
        "postcode": "20457",
    }
    data = {"lines": [{"quantity": 2, "sku": "lamp", "unit_price": None}], "ship_to": address}
    event = {
        "version": 1,
        "recorded_at": "2026-01-31T12:00:00Z",
        "type": "OrderPlaced",
        "data": data,
    }
    assert _event_cells(event)[-1] == (
        "lines: (quantity: 2, sku: lamp, unit_price: none), ship_to: (Ada, Quay 1, 20457 Dockside, DE)"
    )
