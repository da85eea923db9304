"""The `dockyard audit` command, which checks the platform's guarantees against its databases."""

import sys
from typing import TYPE_CHECKING, Annotated

import typer

from dockyard_cli.api_client import find_platform
from dockyard_cli.options_and_output import (
    EXIT_FAILED,
    HomeOption,
    JsonOption,
    exit_codes_help,
    print_result,
    print_stderr,
)
from shop.load.order_generator import CoordinationMode

if TYPE_CHECKING:
    from rich.console import RenderableType

    from shop.audit.runner import AuditReport

# Maximum findings in text output. --json includes all of them.
DISPLAY_ROWS_MAX = 50


def register(app: typer.Typer) -> None:
    app.command(epilog=exit_codes_help("a guarantee is violated, or the platform is not running"))(audit)


def audit(
    home: HomeOption,
    settle_seconds: Annotated[
        float, typer.Option(min=0, max=600, help="Maximum time to wait for in-flight orders to finish.")
    ] = 30.0,
    as_json: JsonOption = False,
) -> None:
    """Check all databases for lost money, stock or orders.

    Verifies the platform's guarantees against the records of every service and the payment provider.
    """
    import asyncio

    from dockyard.runtime.clock import SystemClock
    from dockyard_cli.remote_deployment import audit_database_urls
    from shop.audit.runner import audit_databases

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

    from dockyard_cli.tables import PlainTextLine, ResponsiveTable

    counts = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in report.counts.items())
    parts: list[RenderableType] = [PlainTextLine(f"checked {counts}")]
    if not report.settled:
        parts.append(PlainTextLine("some orders were still in flight, so violations may be temporary", "yellow"))
    parts += [
        PlainTextLine(f"{finding.kind} {' '.join(finding.ids)}: {finding.message}", "yellow")
        for finding in report.warnings[:DISPLAY_ROWS_MAX]
    ]
    if not report.violations:
        parts.append(PlainTextLine("no violations: all guarantees hold", "bold green"))
        return Group(*parts)
    parts.append(PlainTextLine(f"{len(report.violations)} violations", "bold red"))
    if report.count_by_coordination().keys() == {CoordinationMode.NAIVE}:
        parts.append(PlainTextLine("all come from naive orders and are permanent: use another --home to start clean"))
    table = ResponsiveTable("guarantee", "rule", "coordination", "ids", "detail")
    for finding in report.violations[:DISPLAY_ROWS_MAX]:
        table.add_row(
            finding.guarantee, finding.rule, finding.coordination or "–", " ".join(finding.ids), finding.message
        )
    if len(report.violations) > DISPLAY_ROWS_MAX:
        parts.append(PlainTextLine(f"showing the first {DISPLAY_ROWS_MAX}; use --json to see all"))
    return Group(*parts, table)
