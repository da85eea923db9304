"""The terminal output of `dockyard compare`: a table with one column per coordination mode."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from rich.box import SIMPLE_HEAD
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from lab.compare.plan import GUARANTEED_MODES
from lab.compare.result import ComparisonResult, CoordinationModeResult, Percentiles
from lab.load.order_generator import CURRENCY
from shop.money import Money

RowSpec = tuple[str, Callable[[CoordinationModeResult], str]]


def _format_common_statement(mode: CoordinationModeResult) -> str:
    """Return the most common sequence of ledger entries, such as "charge, refund", among rejected orders.

    Only orders that the shipping service rejected are counted.
    """
    return next(iter(mode.rejected_by_shipping.statements), "–")


COST_ROWS: Sequence[RowSpec] = (
    ("orders finished", lambda mode: f"{mode.finished}/{mode.orders}"),
    ("orders per second", lambda mode: f"{mode.orders_per_s:.0f}"),
    ("  slowest to fastest slice", lambda mode: _format_range(mode.orders_per_s_by_slice)),
    ("latency p50/p99, ms", lambda mode: _format_percentiles(mode.latency_ms)),
    ("CPU per order, ms", lambda mode: f"{mode.cost_per_order.cpu_ms:.1f}"),
    ("write transactions", lambda mode: f"{mode.cost_per_order.writing_transactions:.2f}"),
    ("write-ahead log, KiB", lambda mode: f"{mode.cost_per_order.wal_bytes / 1024:.1f}"),
    ("messages", lambda mode: f"{mode.cost_per_order.messages:.2f}"),
    ("gRPC calls", lambda mode: f"{mode.cost_per_order.grpc_calls:.2f}"),
    ("Redis traffic, KiB", lambda mode: f"{mode.cost_per_order.redis_bytes / 1024:.1f}"),
    ("loopback traffic, KiB", lambda mode: f"{mode.cost_per_order.loopback_bytes / 1024:.1f}"),
)
CONSISTENCY_ROWS: Sequence[RowSpec] = (
    ("stock held p50/p99, ms", lambda mode: _format_percentiles(mode.stock_held_ms)),
    ("inconsistent p50/p99, ms", lambda mode: _format_percentiles(mode.inconsistent_ms)),
    ("orders never consistent", lambda mode: str(mode.never_consistent)),
    ("statement after rejection", _format_common_statement),
    ("  not refunded", lambda mode: str(Money(mode.rejected_by_shipping.unrefunded_minor_units, CURRENCY))),
    ("violations (orders)", lambda mode: f"{mode.violations} ({mode.orders_violated})"),
)
FAULT_ROWS: Sequence[RowSpec] = (
    ("orders finished", lambda mode: f"{mode.faults.finished}/{mode.faults.orders}"),
    ("orders timed out", lambda mode: str(mode.faults.unfinished)),
    ("processes killed", lambda mode: str(len(mode.faults.killed))),
    ("violations (orders)", lambda mode: f"{mode.faults.violations} ({mode.faults.orders_violated})"),
)


def render_comparison(comparison: ComparisonResult) -> RenderableType:
    """Render a comparison of the coordination modes as a table, followed by the machine details and the verdict."""
    modes = comparison.modes
    title = (
        f"{comparison.orders_per_mode} orders per mode in {comparison.rounds} rounds, {comparison.customers} clients"
    )
    table = Table(title=title, title_justify="left", box=SIMPLE_HEAD, pad_edge=False)
    table.add_column("", no_wrap=True)
    for mode in modes:
        table.add_column(mode.coordination, justify="right", overflow="fold")
    sections = (
        ("speed and cost per order", COST_ROWS),
        ("CPU by process, ms per order", _build_cpu_rows(modes)),
        ("consistency", CONSISTENCY_ROWS),
        ("while services are killed", FAULT_ROWS),
    )
    for name, rows in sections:
        table.add_section()
        table.add_row(Text(name, "bold"))
        for label, format_cell in rows:
            table.add_row(f"  {label}", *(format_cell(mode) for mode in modes))
    return Group(table, Text(_format_machine(comparison.machine)), *_render_verdicts(comparison))


def _build_cpu_rows(modes: Sequence[CoordinationModeResult]) -> Sequence[RowSpec]:
    """Build one table row of CPU time per process, sorted by usage in the first coordination mode, highest first."""
    names = dict.fromkeys(name for mode in modes for name in mode.cost_per_order.cpu_ms_by_process)
    return [(name, partial(_format_cpu, name)) for name in names]


def _format_cpu(process: str, mode: CoordinationModeResult) -> str:
    return f"{mode.cost_per_order.cpu_ms_by_process.get(process, 0.0):.2f}"


def _format_percentiles(percentiles: Percentiles) -> str:
    return f"{percentiles.p50:.0f}/{percentiles.p99:.0f}" if percentiles.orders else "–"


def _format_range(values: Sequence[float]) -> str:
    return f"{min(values):.0f}–{max(values):.0f}" if values else "–"


def _format_machine(machine: Mapping[str, str | int | float]) -> str:
    return ", ".join(f"{name.replace('_', ' ')} {value}" for name, value in machine.items())


def _render_verdicts(comparison: ComparisonResult) -> list[Text]:
    failures = []
    for mode in comparison.modes:
        if mode.coordination in GUARANTEED_MODES and not mode.meets_guarantees:
            rules = ", ".join([*mode.rules, *mode.faults.rules]) or "not every order finished"
            failures.append(Text(f"{mode.coordination} violated its guarantees: {rules}", "bold red"))
    if comparison.unattributed_violations:
        failures.append(Text(f"{comparison.unattributed_violations} violations are not tied to an order", "bold red"))
    return failures or [Text("all guarantees hold (naive mode gives none)", "bold green")]
