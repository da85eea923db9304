"""`dockyard audit`."""

import sys
from typing import TYPE_CHECKING, Annotated

import typer

from dockyard.api_client import find_platform
from dockyard.load.order_generator import CoordinationMode
from dockyard.terminal import EXIT_FAILED, HomeOption, JsonOption, exit_codes_help, print_result, print_stderr

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dockyard.audit.runner import AuditReport

# More would not be read by anybody on a terminal; --json has them all.
DISPLAY_ROWS_MAX = 50


def register(app: typer.Typer) -> None:
    app.command(epilog=exit_codes_help("a guarantee is broken, or nothing is up"))(audit)


def audit(
    home: HomeOption,
    settle_seconds: Annotated[
        float, typer.Option(min=0, max=600, help="Wait up to this long for orders under way to end.")
    ] = 30.0,
    as_json: JsonOption = False,
) -> None:
    """Recompute the guarantees from every service's records and the card processor's."""
    import asyncio

    from dockyard.audit.runner import audit_databases
    from dockyard.deployment import audit_database_urls
    from libs.runtime.clock import SystemClock

    report = asyncio.run(
        audit_databases(audit_database_urls(find_platform(home)), SystemClock(), settle_seconds, print_stderr)
    )
    print_result(
        {
            "settled": report.settled,
            "checked": report.counts,
            "violations": len(report.violations),
            "violations_by_coordination": report.count_by_coordination(),
            "violation_details": report.violations,
            "warnings": report.warnings,
        },
        as_json,
        lambda: _render(report),
    )
    if report.violations:
        sys.exit(EXIT_FAILED)


def _render(report: "AuditReport") -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Table, TextLine

    counts = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in report.counts.items())
    parts: list[RenderableType] = [TextLine(f"checked {counts}")]
    if not report.settled:
        parts.append(TextLine("some orders were still under way: a violation may be one of them in passing", "yellow"))
    parts += [
        TextLine(f"{finding.kind} {' '.join(finding.ids)}: {finding.message}", "yellow")
        for finding in report.warnings[:DISPLAY_ROWS_MAX]
    ]
    if not report.violations:
        parts.append(TextLine("no violation: the guarantees hold", "bold green"))
        return Group(*parts)
    parts.append(TextLine(f"{len(report.violations)} violations", "bold red"))
    if report.count_by_coordination().keys() == {CoordinationMode.NAIVE}:
        parts.append(TextLine("all of naive orders: what they lost stays lost, and another --home begins without them"))
    table = Table("guarantee", "rule", "coordination", "ids", "found")
    for finding in report.violations[:DISPLAY_ROWS_MAX]:
        table.add_row(
            finding.guarantee, finding.rule, finding.coordination or "–", " ".join(finding.ids), finding.message
        )
    if len(report.violations) > DISPLAY_ROWS_MAX:
        parts.append(TextLine(f"the first {DISPLAY_ROWS_MAX} are shown; --json has all"))
    return Group(*parts, table)
