"""`dockyard trace`."""

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import quote

import typer

from dockyard.asking import ask, order_url
from dockyard.terminal import HomeOption, JsonOption, answer, exits

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dockyard.traces.trace import Trace

# Services tell of a span within half a second of its end. After so long without news there is no more to come...
QUIET_SECONDS = 1.0
# ... and an order of which nobody tells for so long is not waited for.
TOLD_SECONDS_MAX = 4.0
TRACE_ID = re.compile("[0-9a-f]{32}")


def register(app: typer.Typer) -> None:
    app.command(epilog=exits("no trace of it was kept here"))(trace)


def trace(
    home: HomeOption,
    which: Annotated[str, typer.Argument(metavar="ORDER", help="An order's id, or a trace's from a log.")],
    as_json: JsonOption = False,
) -> None:
    """Show an order's trace: one line for each request, saga step and message, with its timing.

    A local platform traces every order, except those of a benchmark. If spans are exported to your own collector, this
    prints the trace id to look up there. A span appears when it ends, so a pending order's trace is incomplete.
    """
    from libs.kernel.errors import NotFound

    which = which.lower() if TRACE_ID.fullmatch(which.lower()) else which
    collector = _collector(home)
    if collector:
        trace_id = which if TRACE_ID.fullmatch(which) else _trace_id(home, which)
        told = {"collector": collector, "trace_id": trace_id}
        raise NotFound(
            f"spans go to {collector}: look there for trace {trace_id}", code="trace-elsewhere", details=told
        )
    traces = _whole(home, which)
    if not traces:
        raise NotFound(
            f"no trace of {which} is stored in {home}. Check the id with `dockyard order show`. An order has no trace "
            "if its request was not sampled (as in a benchmark), if tracing is off, or if the trace has expired",
            code="no-trace",
        )
    answer({"traces": [_described(one) for one in traces]}, as_json, lambda: _shown(traces))


def _collector(home: Path) -> str:
    """Where this platform's spans go; "" when they are kept in its home."""
    from dockyard.local.home import Home
    from dockyard.local.process_specs import traces_endpoint
    from dockyard.local.state import load

    if home.is_file():
        return "the collector of this deployment"
    found = load(Home(home))
    return "" if found.otlp_endpoint == traces_endpoint(found.persistent) else found.otlp_endpoint


def _trace_id(home: Path, order_id: str) -> str:
    timeline = ask(order_url(home), "GET", f"/v1/orders/{quote(order_id, safe='')}/timeline")
    return str(timeline["trace_id"])


def _whole(home: Path, which: str) -> "list[Trace]":
    """Its traces, when nothing more of them is to be expected."""
    from dockyard.local.home import Home
    from dockyard.local.waiting import wait_until
    from dockyard.traces.store import Requests
    from dockyard.traces.trace import find, load
    from libs.runtime.clock import SystemClock

    requests, clock = Requests(Home(home).traces), SystemClock()
    found: list[Trace] = []

    def is_whole() -> bool:
        found[:] = [load(requests, which)] if TRACE_ID.fullmatch(which) else find(requests, which)
        found[:] = [one for one in found if one.rows]
        quiet_ms = clock.unix_ms() - max((one.ended_ns for one in found), default=0) / 1e6
        return bool(found) and quiet_ms >= QUIET_SECONDS * 1000

    wait_until(is_whole, clock, TOLD_SECONDS_MAX)
    return found


def _described(one: "Trace") -> dict[str, Any]:
    from dockyard.traces.waterfall import NS_PER_MS

    return {
        "trace_id": one.trace_id,
        "started_at": _at(one),
        "duration_ms": (one.ended_ns - one.began_ns) / NS_PER_MS,
        "spans": [
            {
                "service": row.span.service,
                "name": row.span.name,
                "span_id": row.span.span_id,
                "parent_id": row.span.parent_id,
                "depth": row.depth,
                "offset_ms": (row.span.began_ns - one.began_ns) / NS_PER_MS,
                "duration_ms": (row.span.ended_ns - row.span.began_ns) / NS_PER_MS,
                "failure": row.span.failure,
                "attributes": row.span.attributes,
                "links": row.span.links,
                "kind": row.span.kind,
                "events": row.span.events,
            }
            for row in one.rows
        ],
    }


def _at(one: "Trace") -> str:
    from datetime import UTC, datetime

    return datetime.fromtimestamp(one.began_ns / 1e9, UTC).isoformat(timespec="milliseconds")


def _shown(traces: "list[Trace]") -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Line
    from dockyard.terminal import moment
    from dockyard.traces.waterfall import NS_PER_MS, Waterfall

    parts: list[RenderableType] = []
    for one in traces:
        took = (one.ended_ns - one.began_ns) / NS_PER_MS
        count = len({row.span.service for row in one.rows})
        services = "1 service" if count == 1 else f"{count} services"
        title = f"trace {one.trace_id}: {len(one.rows)} spans of {services} in {took:,.0f} ms"
        parts += [Line(f"{title}; 0 ms is {moment(_at(one))} UTC", "bold"), Waterfall(one), ""]
    return Group(*parts[:-1])
