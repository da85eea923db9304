"""A ladder as one picture: throughput, latency, CPU, and what an order costs in databases."""

from pathlib import Path

from dockyard.load.databases import DatabaseWork
from dockyard.load.ladder import Ladder, customers
from dockyard.pictures import columns, cpu, latencies, pairs, rates, save, sheet

LATENCY_MS_MIN = 1.0


def draw(ladder: Ladder, path: Path) -> None:
    figure = sheet(11.0, 7.5)
    ((throughput, latency), (used, databases)) = figure.subplots(2, 2)
    rungs = ladder.levels
    rates(throughput, [rung.orders_per_s for rung in rungs], [rung.orders_per_s_by_round for rung in rungs])
    throughput.set_title("orders per second (dots: rounds)", fontsize=10)
    if floors := [f"{rung.baseline.orders_per_s:.0f}" for rung in rungs if rung.baseline]:
        throughput.set_xlabel(f"four bare commits an order: {', '.join(floors)} a second", fontsize=8)
    latencies(latency, [rung.p50_ms for rung in rungs], [rung.p99_ms for rung in rungs], LATENCY_MS_MIN)
    cpu(used, [rung.cpu_ms_by_process for rung in rungs])
    works = [sum(rung.databases_per_order.values(), DatabaseWork()) for rung in rungs]
    pairs(databases, [work.commits for work in works], [work.statements for work in works], "%.1f")
    databases.set_title("databases, per order", fontsize=10)
    databases.legend(["commits", "statements"], fontsize=8, frameon=False)
    for axes in (throughput, latency, used, databases):
        columns(axes, [customers(rung.concurrency, rung.lines).replace(", ", ",\n") for rung in rungs])
    machine = ladder.machine
    figure.suptitle(
        f"{ladder.coordination} orders, medians of {ladder.rounds} rounds, "
        f"{machine.get('cores', '?')} cores ({machine.get('cpu', 'unknown')})",
        fontsize=10,
    )
    save(figure, path)
