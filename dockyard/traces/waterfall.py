"""A trace as people read it: a line a span, callers before whom they called, and beside it when it happened."""

from collections import Counter
from collections.abc import Iterator

from rich.console import Console, ConsoleOptions, RenderResult
from rich.text import Text

from dockyard.tables import INDENT, wrapped
from dockyard.terminal import printable
from dockyard.traces.trace import Row, Trace
from libs.telemetry import names

NS_PER_MS = 1_000_000
# The attributes that follow a span's name.
SHOWN = (names.HTTP_STATUS, names.COORDINATION, names.ORDER_STATUS, names.SAGA_OUTCOME)
# Deeper spans are not moved further to the right.
DEPTH_MAX = 20
# A name with its details has room for most; what is left is for bars, unless that is too little to tell anything.
NAME_CELLS = 50
BAR_CELLS_MIN, BAR_CELLS_MAX = 10, 30
BAR = "█"
# Of a span that somebody else's program told at length, more would only push the others off the screen.
SPAN_CELLS_MAX = 1_000
HEAD = f"{'ms':>6} {'took':>8}  "


class Waterfall:
    """Bars where there is room for them; the numbers say the same. Names are data, and printed as they are."""

    def __init__(self, trace: Trace) -> None:
        self._trace = trace

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        cells = min(options.max_width - len(HEAD) - NAME_CELLS, BAR_CELLS_MAX)
        cells = cells if cells >= BAR_CELLS_MIN else 0
        yield Text(f"{HEAD}{' ' * (cells + 2 if cells else 0)}service and span", "dim")
        for row in self._trace.rows:
            told = self._told(row, cells)
            yield from _within(told, options.max_width) if console.is_terminal else (told,)

    def _told(self, row: Row, cells: int) -> Text:
        span = row.span
        offset = (span.began_ns - self._trace.began_ns) / NS_PER_MS
        took = (span.ended_ns - span.began_ns) / NS_PER_MS
        text = Text(f"{offset:6.0f} {took:8.1f}  ", no_wrap=True, overflow="ignore")
        if cells:
            text.append(f"{self._bar(row, cells):<{cells}}  ", "red" if span.failure else "cyan")
        text.append(" " * min(row.depth, DEPTH_MAX))
        text.append(printable(span.service), "bold")
        text.append(f" {printable(span.name)}")
        shown = (str(span.attributes[name]) for name in SHOWN if name in span.attributes)
        text.append("".join(f" {printable(value)}" for value in shown), "dim")
        if span.events:
            counted = (name if count == 1 else f"{name} ×{count}" for name, count in Counter(span.events).items())
            text.append(f" [{printable(', '.join(counted))}]", "yellow")
        if span.failure:
            text.append(f" failed: {printable(span.failure)}", "red")
        text.truncate(SPAN_CELLS_MAX, overflow="ellipsis")
        return text

    def _bar(self, row: Row, cells: int) -> str:
        whole = max(self._trace.ended_ns - self._trace.began_ns, 1)
        start = min((row.span.began_ns - self._trace.began_ns) * cells // whole, cells - 1)
        end = (row.span.ended_ns - self._trace.began_ns) * cells // whole
        return " " * start + BAR * max(end - start, 1)


def _within(told: Text, width: int) -> Iterator[Text]:
    """What does not fit goes on below, further in."""
    if told.cell_len <= width:
        yield told
        return
    head, *rest = wrapped(told, width - len(INDENT))
    yield head
    yield from (Text(INDENT, no_wrap=True, overflow="ignore").append_text(one) for one in rest)
