"""A trace is put together of what services told, whatever order it came in and whoever sent it."""

from io import StringIO

import pytest
from rich.console import Console

from dockyard.traces.spans import Span
from dockyard.traces.trace import Trace, arrange
from dockyard.traces.waterfall import BAR, SPAN_CELLS_MAX, Waterfall
from libs.telemetry import names

TRACE = "a" * 32
MS = 1_000_000


def span(span_id: str, parent_id: str = "", at: int = 0, took: int = 10, **more: object) -> Span:
    """A span of these milliseconds; its ids are short."""
    told = {
        "service": "order", "name": span_id, "trace_id": TRACE, "state": "", "attributes": {}, "links": {},
        "failure": "", "began_ns": at * MS, "ended_ns": (at + took) * MS,
    }  # fmt: skip
    return Span(span_id=span_id, parent_id=parent_id, **(told | more))  # type: ignore[arg-type]  # its fields


def tree(trace: Trace) -> list[tuple[int, str]]:
    return [(row.depth, row.span.span_id) for row in trace.rows]


def test_callers_stand_before_whom_they_called_in_the_order_of_time() -> None:
    told = [span("charge", "place", 5), span("stock", "place", 2), span("sql", "stock", 3), span("place", "customer")]
    trace = arrange(TRACE, [*told, told[0]])
    assert tree(trace) == [(0, "place"), (1, "stock"), (2, "sql"), (1, "charge")]
    assert trace.untold == {"customer"}


def test_parents_in_a_circle_and_very_deep_ones_are_no_trap() -> None:
    circle = [span("a", "b"), span("b", "a"), span("top")]
    assert tree(arrange(TRACE, circle)) == [(0, "top")]
    deep = [span(str(depth), str(depth - 1), depth) for depth in range(1, 5_000)]
    assert len(arrange(TRACE, deep).rows) == len(deep)


def shown(trace: Trace, width: int) -> str:
    told = StringIO()
    Console(file=told, width=width, force_terminal=True, color_system=None, highlight=False).print(
        Waterfall(trace), crop=False
    )
    return told.getvalue()


@pytest.mark.parametrize(("width", "has_bars"), [(60, False), (80, True), (200, True)])
def test_every_width_has_the_numbers_and_a_wide_one_bars(width: int, has_bars: bool) -> None:
    trace = arrange(TRACE, [span("place", at=100, took=40), span("charge", "place", 120, 20, failure="no answer " * 9)])
    lines = shown(trace, width).splitlines()
    assert max(map(len, lines)) <= width
    assert lines[1].split()[:2] == ["0", "40.0"] and lines[2].split()[:2] == ["20", "20.0"]
    assert (BAR in "".join(lines)) == has_bars
    if has_bars:
        assert lines[1].count(BAR) > lines[2].count(BAR) and lines[2].index(BAR) > lines[1].index(BAR)
    assert " ".join(" ".join(lines).split()).count("no answer") == 9


def test_a_span_of_a_megabyte_leaves_room_for_the_others() -> None:
    told = shown(
        arrange(TRACE, [span("place"), span("long", "place", name="x" * 1_000_000), span("charge", "place")]), 80
    )
    assert len(told) < 3 * SPAN_CELLS_MAX and "charge" in told


def test_a_span_cannot_command_the_terminal() -> None:
    evil = "\x1b]0;mine\x07\x1b[2J\r\n\u202e[red]"
    attributes = {names.COORDINATION: evil}
    told = shown(
        arrange(
            TRACE,
            [
                span("a", name=evil, service=evil, events=(evil,), attributes=attributes),
                span("b", name=evil, failure=evil, attributes=attributes),
            ],
        ),
        200,
    )
    assert all(line.isprintable() for line in told.splitlines()) and "[red]" in told
