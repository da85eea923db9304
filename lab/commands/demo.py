"""The `dockyard demo` command, which runs the crash recovery demo and prints its summary."""

from collections import Counter
from typing import Annotated, Any

import typer
from rich.console import Console, Group, RenderableType
lazy import uvloop
lazy from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    TextColumn,
    TimeElapsedColumn,
)

from shop.coordination_modes import CoordinationMode
lazy from dockyard_cli import JsonOption, PlainTextLine, PlatformEndpoints, ResponsiveTable
lazy from dockyard_cli.local.platform import LocalPlatform
lazy from lab.chosen_platform import ExplicitHomeOption, address_hints
lazy from lab.load.crash_recovery_demo import DemoResult, run_demo
lazy from lab.report import Reporter
lazy from lab.runner import Runner, attach_runner

MAX_ORDERS = 100_000
# Without a terminal there is no progress bar, so a progress line is printed after this many orders.
PROGRESS_INTERVAL_ORDERS = 50
MAX_DISPLAY_LINES = 10


def register(app: typer.Typer) -> None:
    app.command()(demo)


def demo(
    home: ExplicitHomeOption = None,
    orders: Annotated[
        int, typer.Option(min=1, max=MAX_ORDERS, help="Number of orders to place.")
    ] = 500,
    coordination: Annotated[
        CoordinationMode, typer.Option(help="Coordination mode; naive is expected to fail.")
    ] = CoordinationMode.ORCHESTRATED,
    keep: Annotated[
        bool, typer.Option("--keep", help="Leave the platform running after the demo.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Place orders, kill two services, and check that nothing was lost.

    Places TPC-C-style orders and kills the payment and order services while they are in flight. In the two saga
    modes, three more orders wait for 3-D Secure: one is confirmed, one abandoned and one confirmed too late. Then ships
    some orders and audits all databases. Kills nothing in a `--target` deployment.

    Runs on a temporary platform, whose data is deleted if the demo passes. With `--home`, it uses that platform, starts
    it if it is not running, and leaves 1,000 test products and its orders there.

    Exits with code 1 if an order is lost, parked or has an unexpected outcome, or if the audit finds a violation. This
    is expected in naive mode, which has no saga log and no compensation. On a running platform, naive mode exits with
    code 2 unless the order service's setting `COORDINATION_MODES` lists it.
    """
    with attach_runner(home, coordination, keep=keep) as runner:
        result = _run_with_progress_bar(runner, orders, coordination)

        summary = _summarise(result, orders)
        failed = (
            summary["finished"] != orders
            or summary["violations"]
            or summary["parked"]
            or result.unexpected_outcomes
        )

        is_data_kept = keep or home is not None or not isinstance(runner.platform, LocalPlatform)
        verdict = address_hints(_format_verdict(result, is_data_kept=is_data_kept), runner.platform)

        # A failure exits inside the block, so that a temporary platform keeps its data and logs.
        Reporter(as_json).finish(
            summary, lambda: _render(result, summary, verdict), passed=not failed
        )


def _run_with_progress_bar(
    runner: Runner[PlatformEndpoints], orders: int, coordination: str
) -> DemoResult:
    console = Console(stderr=True)
    columns = (
        TextColumn("orders finished"),
        BarColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
    )
    with Progress(*columns, console=console, disable=not console.is_terminal) as bar:
        task = bar.add_task("orders", total=orders)

        def show_progress(done: int) -> None:
            bar.update(task, completed=done)
            if not console.is_terminal and done % PROGRESS_INTERVAL_ORDERS == 0:
                runner.on_progress(f"[{done}/{orders}] orders finished")

        return uvloop.run(run_demo(runner, orders, coordination, show_progress))


def _summarise(result: DemoResult, orders: int) -> dict[str, Any]:
    tally = result.results
    return {
        "coordination": result.coordination,
        "placed": tally.count,
        "finished": len(tally.finished),
        "shipped": result.shipped,
        "parked": result.report.counts.get("parked_orders", 0),
        "violations": len(result.violations),
        "violations_by_coordination": result.report.count_by_coordination(),
        "kills": len(result.killed),
        "killed": result.killed,
        "outcomes": dict(tally.count_outcomes().most_common()),
        "three_d_secure": {item.customer.name: item.outcome[0] for item in result.confirmations},
        "unexpected_outcomes": list(result.unexpected_outcomes),
        "failed": [error.message for error in tally.failed],
        "retried": sum(order.attempts > 1 for order in tally.finished),
        "seconds": round(result.seconds, 1),
        "p50_ms": tally.latency_ms(0.5),
        "p99_ms": tally.latency_ms(0.99),
        "settled": result.report.settled,
        "checked": result.report.counts,
        "violation_details": result.violations,
        "orders": orders,
    }


def _render(result: DemoResult, summary: dict[str, Any], verdict: str) -> RenderableType:
    outcomes = ResponsiveTable("outcome", "orders", title="Order outcomes")
    for outcome, count in summary["outcomes"].items():
        outcomes.add_row(outcome, str(count))
    parts: list[RenderableType] = [outcomes]

    if result.timeline is not None:
        timeline = ResponsiveTable(
            "time",
            "service",
            "event",
            "detail",
            title=f"Example timeline: order {result.timeline.order_id}",
        )
        for entry in result.timeline.entries:
            timeline.add_row(entry.at[11:23], entry.service, entry.description, entry.detail)
        parts.append(timeline)

    parts.append(
        PlainTextLine(
            f"{summary['finished']} of {summary['placed']} orders finished in {summary['seconds']} s "
            f"(p50 {summary['p50_ms']} ms, p99 {summary['p99_ms']} ms); "
            f"{summary['retried']} needed a client retry, {summary['parked']} parked"
        )
    )
    parts.append(
        PlainTextLine(f"services killed during the run: {', '.join(summary['killed']) or 'none'}")
    )
    parts += [
        PlainTextLine(f"3-D Secure, payment {name}: the order is {status}")
        for name, status in summary["three_d_secure"].items()
    ]
    parts.append(PlainTextLine(f"shipped {result.shipped} of the confirmed orders"))

    unexpected = [f"unexpected outcome: {outcome}" for outcome in result.unexpected_outcomes]
    parts += [PlainTextLine(line, "bold red") for line in _truncate(unexpected)]
    failures = [f"order failed: {message}" for message in summary["failed"]]
    parts += [PlainTextLine(line, "red") for line in _truncate(failures)]
    if result.violations:
        parts.append(_violations_table(result))

    checked = ", ".join(
        f"{count} {name.replace('_', ' ')}" for name, count in summary["checked"].items()
    )
    parts.append(PlainTextLine(f"audited {checked}"))
    verdict_style = "bold red" if result.violations else "bold green"
    parts.append(PlainTextLine(verdict, verdict_style))
    return Group(*parts)


def _truncate(lines: list[str]) -> list[str]:
    """Limit a list of output lines to `MAX_DISPLAY_LINES`, and add a line with the number omitted."""
    omitted = len(lines) - MAX_DISPLAY_LINES
    more = [f"… and {omitted} more (see --json)"] if omitted > 0 else []
    return lines[:MAX_DISPLAY_LINES] + more


def _violations_table(result: DemoResult) -> RenderableType:
    """Build a table with the number of violations of each audit rule, and one example of each."""
    kinds = Counter(
        (violation.guarantee, violation.rule, violation.coordination)
        for violation in result.violations
    )
    examples = {
        (violation.guarantee, violation.rule, violation.coordination): violation
        for violation in reversed(result.violations)
    }

    table = ResponsiveTable(
        "guarantee", "rule", "coordination", "count", "example", title="Violations"
    )
    for kind, count in sorted(kinds.items()):
        violation = examples[kind]
        table.add_row(
            *kind[:2],
            violation.coordination or "–",
            str(count),
            f"{' '.join(violation.ids)}: {violation.message}",
        )
    return table


def _format_verdict(result: DemoResult, *, is_data_kept: bool) -> str:
    if not result.report.counts:
        return "audit skipped because the target file lists no databases: run `dockyard audit` where they are reachable"
    if not result.violations and not result.report.settled:
        if is_data_kept:
            return "no violations so far, but some work was still in flight: run `dockyard audit` when it has ended"
        return "no violations so far, but some work was still in flight: repeat the demo with --keep to audit it later"
    if not result.violations:
        return "no violations: all guarantees hold"

    counts = ", ".join(
        f"{count} {mode or 'not tied to an order'}"
        for mode, count in result.report.count_by_coordination().items()
    )
    verdict = f"{len(result.violations)} violations ({counts})"
    if result.coordination == CoordinationMode.NAIVE:
        expected = "as expected, because naive mode has no saga log and no compensation"
        return f"{verdict}, {expected}; later audits of this data will report them too"
    return verdict
