"""`dockyard audit`."""

import sys
from typing import TYPE_CHECKING, Annotated

import typer

from dockyard.asking import running
from dockyard.load.orders import Coordination
from dockyard.terminal import EXIT_FAILED, HomeOption, JsonOption, answer, complain, exits

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dockyard.audit.run import Report

# More would not be read by anybody on a terminal; --json has them all.
SHOWN_MAX = 50


def register(app: typer.Typer) -> None:
    app.command(epilog=exits("a guarantee is broken, or nothing is up"))(audit)


def audit(
    home: HomeOption,
    settle_seconds: Annotated[
        float, typer.Option(min=0, max=600, help="Wait up to this long for orders under way to end.")
    ] = 30.0,
    as_json: JsonOption = False,
) -> None:
    """Recompute the guarantees from every service's records and the card processor's."""
    import asyncio

    from dockyard.audit.run import audit_databases
    from dockyard.deployment import audited
    from libs.runtime.clock import SystemClock

    report = asyncio.run(audit_databases(audited(running(home)), SystemClock(), settle_seconds, complain))
    answer(
        {
            "settled": report.settled,
            "checked": report.checked,
            "violations": len(report.violations),
            "violations_by_coordination": report.by_coordination(),
            "violation_details": report.violations,
            "warnings": report.remarks,
        },
        as_json,
        lambda: _shown(report),
    )
    if report.violations:
        sys.exit(EXIT_FAILED)


def _shown(report: "Report") -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Line, Table

    counts = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in report.checked.items())
    parts: list[RenderableType] = [Line(f"checked {counts}")]
    if not report.settled:
        parts.append(Line("some orders were still under way: a violation may be one of them in passing", "yellow"))
    parts += [Line(f"{one.kind} {' '.join(one.ids)}: {one.message}", "yellow") for one in report.remarks[:SHOWN_MAX]]
    if not report.violations:
        parts.append(Line("no violation: the guarantees hold", "bold green"))
        return Group(*parts)
    parts.append(Line(f"{len(report.violations)} violations", "bold red"))
    if report.by_coordination().keys() == {Coordination.NAIVE}:
        parts.append(Line("all of naive orders: what they lost stays lost, and another --home begins without them"))
    table = Table("guarantee", "rule", "coordination", "ids", "found")
    for one in report.violations[:SHOWN_MAX]:
        table.add_row(one.guarantee, one.rule, one.coordination or "–", " ".join(one.ids), one.message)
    if len(report.violations) > SHOWN_MAX:
        parts.append(Line(f"the first {SHOWN_MAX} are shown; --json has all"))
    return Group(*parts, table)
