"""Tests of building a trace tree from unordered or malformed spans, and of rendering it as a waterfall."""

from io import StringIO

import pytest
from rich.console import Console

from dockyard_cli.traces.spans import Span, SpanEvent
from dockyard_cli.traces.trace_tree import TraceTree, build_tree
from dockyard_cli.traces.waterfall import BAR, MAX_SPAN_CELLS, WaterfallChart
from shop import span_attributes

TRACE = "a" * 32
MS = 1_000_000


def span(
    span_id: str, parent_id: str = "", start_ms: int = 0, duration_ms: int = 10, **overrides: object
) -> Span:
    """Build a sample trace span from short ids and times in milliseconds."""
    fields = {
        "service": "order", "name": span_id, "trace_id": TRACE, "state": "", "attributes": {}, "links": {},
        "failure": "", "start_ns": start_ms * MS, "end_ns": (start_ms + duration_ms) * MS,
    }  # fmt: skip
    # overrides are Span fields
    return Span(span_id=span_id, parent_id=parent_id, **(fields | overrides))  # type: ignore[arg-type]


def tree(trace: TraceTree) -> list[tuple[int, str]]:
    return [(row.depth, row.span.span_id) for row in trace.rows]


def test_parents_precede_children_and_siblings_sort_by_time() -> None:
    spans = [
        span("charge", "place", 5),
        span("stock", "place", 2),
        span("sql", "stock", 3),
        span("place", "customer"),
    ]
    trace = build_tree(TRACE, [*spans, spans[0]])
    assert tree(trace) == [(0, "place"), (1, "stock"), (2, "sql"), (1, "charge")]


def test_cyclic_and_very_deep_traces_are_handled() -> None:
    cycle = [span("a", "b"), span("b", "a"), span("top")]
    assert tree(build_tree(TRACE, cycle)) == [(0, "top")]
    deep = [span(str(depth), str(depth - 1), depth) for depth in range(1, 5_000)]
    assert len(build_tree(TRACE, deep).rows) == len(deep)


def render(trace: TraceTree, width: int) -> str:
    buffer = StringIO()
    Console(
        file=buffer, width=width, force_terminal=True, color_system=None, highlight=False
    ).print(WaterfallChart(trace, {}), crop=False)
    return buffer.getvalue()


@pytest.mark.parametrize(("width", "has_bars"), [(60, False), (80, True), (200, True)])
def test_timings_always_appear_and_bars_only_when_wide(width: int, has_bars: bool) -> None:
    trace = build_tree(
        TRACE,
        [
            span("place", start_ms=100, duration_ms=40),
            span("charge", "place", 120, 20, failure="timed out " * 9),
        ],
    )
    lines = render(trace, width).splitlines()
    assert max(map(len, lines)) <= width
    assert lines[1].split()[:2] == ["0", "40.0"] and lines[2].split()[:2] == ["20", "20.0"]
    assert (BAR in "".join(lines)) == has_bars
    if has_bars:
        assert lines[1].count(BAR) > lines[2].count(BAR) and lines[2].index(BAR) > lines[1].index(
            BAR
        )
    assert " ".join(" ".join(lines).split()).count("timed out") == 9


def test_huge_span_is_truncated() -> None:
    output = render(
        build_tree(
            TRACE,
            [span("place"), span("long", "place", name="x" * 1_000_000), span("charge", "place")],
        ),
        80,
    )
    assert len(output) < 3 * MAX_SPAN_CELLS and "charge" in output


def test_control_characters_in_spans_are_escaped() -> None:
    evil = "\x1b]0;mine\x07\x1b[2J\r\n\u202e[red]"
    attributes = {span_attributes.COORDINATION: evil}
    output = render(
        build_tree(
            TRACE,
            [
                span(
                    "a",
                    name=evil,
                    service=evil,
                    events=(SpanEvent(evil, 0, {}),),
                    attributes=attributes,
                ),
                span("b", name=evil, failure=evil, attributes=attributes),
            ],
        ),
        200,
    )
    assert all(line.isprintable() for line in output.splitlines()) and "[red]" in output
