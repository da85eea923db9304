"""What was measured, for people."""

from collections.abc import Mapping, Sequence

from rich.console import Group, RenderableType

from dockyard.load.bench import Result
from dockyard.load.databases import DatabaseWork
from dockyard.load.ladder import Ladder, Rung, customers
from dockyard.load.machine import format_machine
from dockyard.load.measure import Figures
from dockyard.tables import Table


def shown(found: Result | Ladder) -> RenderableType:
    """One load, or a column for each of a ladder's."""
    return Group(*_ladder(found)) if isinstance(found, Ladder) else _result(found)


def _result(result: Result) -> Table:
    table = Table("", "", title=f"{result.coordination}, {result.concurrency} customers, {result.seconds} s")
    table.add_row("orders per second", f"{result.orders_per_s} ({result.orders} finished)")
    table.add_row("latency", f"p50 {result.p50_ms} ms, p99 {result.p99_ms} ms")
    if len(result.cpu_ms_by_process) > 1:
        table.add_row("CPU per order", f"{result.cpu_ms_per_order} ms")
    table.add_row("", "  ".join(f"{name} {ms}" for name, ms in result.cpu_ms_by_process.items()))
    if result.databases_per_order:
        table.add_row("databases, per order", _work(all_of(result)))
        for name, work in result.databases_per_order.items():
            table.add_row("", f"{name}: {_work(work)}")
    _show_idle(table, result)
    if result.baseline:
        least = result.baseline
        table.add_row("four bare commits", f"{least.orders_per_s} a second, p50 {least.p50_ms} ms")
        times = round(result.cpu_ms_per_order / least.cpu_ms_per_order, 1)
        table.add_row("", f"{least.cpu_ms_per_order} ms of CPU: an order costs {times} times as much")
    table.add_row("outcomes", ", ".join(f"{count} {outcome}" for outcome, count in result.outcomes.items()))
    _show_verdict(table, result)
    return table


def _ladder(ladder: Ladder) -> tuple[Table, Table]:
    names = [customers(rung.concurrency, rung.lines) for rung in ladder.levels]
    figures = Table("", *names, title=f"{ladder.coordination}, medians of {ladder.rounds} rounds", right=names)
    for name, cells in _rows(ladder.levels).items():
        figures.add_row(name, *cells)
    rest = Table("", "")
    _show_idle(rest, ladder)
    _show_verdict(rest, ladder)
    return figures, rest


def _rows(rungs: Sequence[Rung]) -> Mapping[str, Sequence[str]]:
    rows = {
        "orders per second": [f"{rung.orders_per_s:.1f}" for rung in rungs],
        "  slowest to fastest round": [
            f"{min(rung.orders_per_s_by_round):.0f}–{max(rung.orders_per_s_by_round):.0f}" for rung in rungs
        ],
        "latency p50, ms": [f"{rung.p50_ms:.0f}" for rung in rungs],
        "latency p99, ms": [f"{rung.p99_ms:.0f}" for rung in rungs],
        "CPU per order, ms": [f"{rung.cpu_ms_per_order:.1f}" for rung in rungs],
    }
    for name in rungs[0].cpu_ms_by_process:
        rows[f"  {name}"] = [f"{rung.cpu_ms_by_process[name]:.1f}" for rung in rungs]
    if rungs[0].databases_per_order:
        works = [all_of(rung) for rung in rungs]
        rows["commits per order"] = [f"{work.commits:.1f}" for work in works]
        rows["statements per order"] = [f"{work.statements:.1f}" for work in works]
    if floors := [rung.baseline for rung in rungs if rung.baseline]:
        rows["four bare commits: a second"] = [f"{floor.orders_per_s:.0f}" for floor in floors]
        rows["  latency p50, ms"] = [f"{floor.p50_ms:.1f}" for floor in floors]
        rows["  CPU, ms"] = [f"{floor.cpu_ms_per_order:.2f}" for floor in floors]
        rows["  an order's CPU, times as much"] = [
            f"{rung.cpu_ms_per_order / floor.cpu_ms_per_order:.0f}" for rung, floor in zip(rungs, floors, strict=True)
        ]
    return rows


def all_of(figures: Figures) -> DatabaseWork:
    """What an order costs in all databases together."""
    return sum(figures.databases_per_order.values(), DatabaseWork())


def _work(work: DatabaseWork) -> str:
    return f"{work.commits} commits, {work.statements} statements"


def _show_idle(table: Table, found: Result | Ladder) -> None:
    if found.databases_idle_per_s != DatabaseWork():
        table.add_row("  idle, per second", _work(found.databases_idle_per_s))
    if found.commits_before_response is not None:
        table.add_row("  before an answer", f"{found.commits_before_response:g} commits, for a customer who is alone")


def _show_verdict(table: Table, found: Result | Ladder) -> None:
    by_style = ", ".join(f"{n} {style or 'of no order'}" for style, n in found.violations_by_coordination.items())
    table.add_row("violations", f"{found.violations} ({by_style})" if by_style else "0")
    if found.failed:
        table.add_row("without an end", f"{found.failed} orders")
    table.add_row("machine", format_machine(found.machine))
