"""Find the traces of an order, and arrange each as a tree of spans."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from dockyard.traces.spans import Span, read
from dockyard.traces.store import Requests
from libs.telemetry import names

# By these a span says which order it is about. Only the first is there for every style; a span that was open when its
# process was killed is never told, and then the others still lead to the trace.
ABOUT_ORDERS = (names.ORDER_ID, names.SAGA_ID, names.TRANSACTION_ID, names.EVENT_SUBJECT)


@dataclass(frozen=True, slots=True)
class Row:
    """A span and its depth in the tree."""

    depth: int
    span: Span


@dataclass(frozen=True, slots=True)
class Trace:
    """`rows` are in the order in which a tree is read, callers before whom they called.

    `untold` are the ids of spans that others name as their parent and that nobody told: the caller's own, and those
    that were open when their process was killed.
    """

    trace_id: str
    rows: tuple[Row, ...]
    untold: frozenset[str]

    @property
    def began_ns(self) -> int:
        return min(row.span.began_ns for row in self.rows)

    @property
    def ended_ns(self) -> int:
        return max(row.span.ended_ns for row in self.rows)


def find(requests: Requests, order_id: str) -> list[Trace]:
    """Every trace of the order, oldest first: that it was placed in, and those in which somebody changed it."""
    about = {
        span.trace_id
        for request in requests.mentioning(order_id.encode())
        for span in read(request)
        if any(_is_about(span.attributes.get(name), order_id) for name in ABOUT_ORDERS)
    }
    return sorted((load(requests, trace_id) for trace_id in about), key=lambda one: one.began_ns)


def _is_about(value: object, order_id: str) -> bool:
    """A cancellation's saga is called ORDER/cancel/…."""
    return str(value).partition("/")[0] == order_id


def load(requests: Requests, trace_id: str) -> Trace:
    """Return the stored spans of a trace. An unknown trace has no rows."""
    spans = (span for request in requests.mentioning(bytes.fromhex(trace_id)) for span in read(request))
    return arrange(trace_id, [span for span in spans if span.trace_id == trace_id])


def arrange(trace_id: str, spans: Sequence[Span]) -> Trace:
    """Arrange spans as a tree. A span that was exported twice appears once."""
    by_id = {span.span_id: span for span in spans}
    children: Mapping[str, list[Span]] = defaultdict(list)
    for span in by_id.values():
        children[span.parent_id].append(span)
    untold = children.keys() - by_id.keys()
    tops = sorted((span for parent_id in untold for span in children[parent_id]), key=_by_time)
    return Trace(trace_id, tuple(_rows(tops, children)), frozenset(untold - {""}))


def _rows(tops: Sequence[Span], children: Mapping[str, list[Span]]) -> Iterator[Row]:
    """Without recursion, and each span once: whoever sends spans may name parents in a circle, or very deep ones."""
    waiting, seen = [(0, span) for span in reversed(tops)], set()
    while waiting:
        depth, span = waiting.pop()
        if span.span_id not in seen:
            seen.add(span.span_id)
            yield Row(depth, span)
            below = sorted(children.get(span.span_id, ()), key=_by_time, reverse=True)
            waiting.extend((depth + 1, one) for one in below)


def _by_time(span: Span) -> tuple[int, int]:
    return span.began_ns, -span.ended_ns
