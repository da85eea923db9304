"""The `dockyard trace` command, which prints a distributed transaction's OpenTelemetry trace as a waterfall."""

import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.console import Group, RenderableType

from dockyard.errors import DockyardError, NotFoundError, UnavailableError
from dockyard_cli.options_and_output import (
    HomeOption,
    JsonOption,
    exit_codes_help,
    format_timestamp,
    print_result,
)
from dockyard_cli.tables import PlainTextLine
lazy from dockyard.clock import SystemClock, is_sortable_id
lazy from dockyard.telemetry import names
lazy from dockyard_cli.admin_api import (
    find_coordinators,
    find_owner,
    resolve_transaction_id,
    transaction_path,
)
lazy from dockyard_cli.api_client import ApiResponseError
lazy from dockyard_cli.console.links import jaeger_link
lazy from dockyard_cli.local.platform_home import PlatformHomeDirectory
lazy from dockyard_cli.local.polling import wait_until
lazy from dockyard_cli.local.state import load, traces_endpoint
lazy from dockyard_cli.timelines import render_wait
lazy from dockyard_cli.traces.store import SpanStore
lazy from dockyard_cli.traces.trace_tree import TraceTree, find_traces, load_trace, name_spans
lazy from dockyard_cli.traces.waterfall import NS_PER_MS, WaterfallChart

# Services export a span within half a second of its end, so a trace with no new span for this long is complete.
QUIET_PERIOD_SECONDS = 1.0
# Maximum time to wait for a trace to appear and become complete.
EXPORT_TIMEOUT_SECONDS = 4.0
TRACE_ID_PATTERN = re.compile("[0-9a-f]{32}")


def register(app: typer.Typer) -> None:
    app.command(epilog=exit_codes_help("the trace is not stored locally"))(trace)


def trace(
    home: HomeOption,
    which: Annotated[
        str | None,
        typer.Argument(
            metavar="ID",
            help="Transaction id, the start of one, or a trace id from a log line. Defaults to the last transaction.",
        ),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Show a transaction's distributed trace.

    Prints one line for each request, saga step and message, with its timing. A span appears when it ends, so the trace
    of an unfinished transaction is incomplete. For a waiting saga, the last line says what it waits for and until when.

    A local platform traces every request that its caller has not excluded from sampling. If spans are exported to your
    own collector, this prints a link to Jaeger, or the trace id to look up.
    """
    which = _resolve_id(home, which)
    collector = _external_collector(home)
    if collector:
        is_trace_id = TRACE_ID_PATTERN.fullmatch(which)
        trace_id = which if is_trace_id else _fetch_timeline(home, which)["trace_id"]

        link = jaeger_link(trace_id)
        advice = f"open {link}" if link else f"look up trace {trace_id} there"
        details = {"collector": collector, "trace_id": trace_id}
        raise NotFoundError(
            f"spans are exported to {collector}: {advice}", code="trace-elsewhere", details=details
        )

    traces = _wait_for_traces(home, which)
    if not traces:
        raise NotFoundError(
            f"no trace of {which} is stored in {home}. Check the id with `dockyard tx show`. There is no trace if the "
            "request was not sampled, if tracing is off, or if the trace has expired",
            code="no-trace",
        )

    result = {"traces": [_trace_to_dict(item) for item in traces]}
    print_result(result, as_json, lambda: Group(_render(traces), *_render_waits(home, traces)))


def _render_waits(home: Path, traces: list[TraceTree]) -> Iterator[RenderableType]:
    """Yield a line for each saga that was suspended in the traces and still waits, if its coordinator responds."""
    spans = (row.span.attributes for item in traces for row in item.rows)
    suspended = (span for span in spans if span.get(names.SAGA_OUTCOME) == "waiting")
    saga_ids = {str(span[names.SAGA_ID]) for span in suspended}

    for saga_id in sorted(saga_ids):
        with suppress(DockyardError):
            timeline = _fetch_timeline(home, saga_id)
            if timeline["state"] == "waiting":
                yield render_wait(timeline, SystemClock().now())


def _resolve_id(home: Path, typed: str | None) -> str:
    """Return the whole trace id or transaction id that the user means."""
    if typed and TRACE_ID_PATTERN.fullmatch(typed.lower()):
        return typed.lower()
    if typed and is_sortable_id(typed):
        return typed

    try:
        transaction_id = resolve_transaction_id(find_coordinators(home), typed)
    except UnavailableError, NotFoundError, ApiResponseError:
        if not typed:
            raise
        # Stored traces can be read without a coordinator, also after `dockyard down`.
        return typed

    # A saga such as `ID/cancel` stands for its transaction, unless the user has asked for just that saga.
    return transaction_id if typed else transaction_id.partition("/")[0]


def _external_collector(home: Path) -> str:
    """Return the trace collector that the platform exports spans to, or "" if spans are stored locally."""
    if home.is_file():
        return "the collector of this deployment"

    state = load(PlatformHomeDirectory(home))
    return "" if state.otlp_endpoint == traces_endpoint(state.persistent) else state.otlp_endpoint


def _fetch_timeline(home: Path, transaction_id: str) -> dict[str, Any]:
    api = find_owner(find_coordinators(home), transaction_id)
    path = transaction_path(transaction_id)
    return api.get(f"{path}/timeline")


def _wait_for_traces(home: Path, target_id: str) -> list[TraceTree]:
    """Poll the span store for the traces of a transaction or trace id until they are complete, or time runs out."""
    store = SpanStore(PlatformHomeDirectory(home).traces)
    clock = SystemClock()
    traces: list[TraceTree] = []

    def is_complete() -> bool:
        nonlocal traces
        is_trace_id = TRACE_ID_PATTERN.fullmatch(target_id)
        found = [load_trace(store, target_id)] if is_trace_id else find_traces(store, target_id)
        traces = [item for item in found if item.rows]

        last_end_ns = max((item.end_ns for item in traces), default=0)
        quiet_ms = clock.unix_ms() - last_end_ns / 1e6
        return bool(traces) and quiet_ms >= QUIET_PERIOD_SECONDS * 1000

    wait_until(is_complete, clock, EXPORT_TIMEOUT_SECONDS)
    return traces


def _trace_to_dict(item: TraceTree) -> dict[str, Any]:
    return {
        "trace_id": item.trace_id,
        "started_at": _format_start(item),
        "duration_ms": (item.end_ns - item.start_ns) / NS_PER_MS,
        "spans": [
            {
                "service": row.span.service,
                "name": row.span.name,
                "span_id": row.span.span_id,
                "parent_id": row.span.parent_id,
                "depth": row.depth,
                "offset_ms": (row.span.start_ns - item.start_ns) / NS_PER_MS,
                "duration_ms": (row.span.end_ns - row.span.start_ns) / NS_PER_MS,
                "failure": row.span.failure,
                "attributes": row.span.attributes,
                "links": row.span.links,
                "kind": row.span.kind,
                "events": [event.name for event in row.span.events],
            }
            for row in item.rows
        ],
    }


def _format_start(item: TraceTree) -> str:
    return datetime.fromtimestamp(item.start_ns / 1e9, UTC).isoformat(timespec="milliseconds")


def _render(traces: list[TraceTree]) -> RenderableType:
    parts: list[RenderableType] = []
    for item in traces:
        duration_ms = (item.end_ns - item.start_ns) / NS_PER_MS
        count = len({row.span.service for row in item.rows})
        services = "1 service" if count == 1 else f"{count} services"
        spans = "1 span" if len(item.rows) == 1 else f"{len(item.rows)} spans"
        title = f"trace {item.trace_id}: {spans} across {services} in {duration_ms:,.0f} ms"

        parts += [
            PlainTextLine(f"{title}; started {format_timestamp(_format_start(item))} UTC", "bold"),
            WaterfallChart(item, name_spans(traces)),
            "",
        ]

    return Group(*parts[:-1])
