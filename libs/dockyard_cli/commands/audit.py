"""The `dockyard audit` command, which checks a system's invariants against its databases."""

import sys
from collections import Counter
from typing import Annotated, Any
lazy import asyncio

import typer
from rich.console import Group, RenderableType

from dockyard_cli.options_and_output import (
    EXIT_FAILED,
    HomeOption,
    JsonOption,
    exit_codes_help,
    print_result,
    print_stderr,
)
from dockyard_cli.system import System, find_file
from dockyard_cli.tables import PlainTextLine, ResponsiveTable
lazy from dockyard.audit import audit as run_audit
lazy from dockyard.audit.scan import AuditReport
lazy from dockyard_cli.api_client import find_platform
lazy from dockyard_cli.local.platform import LocalPlatform
lazy from dockyard_cli.remote_deployment import audit_database_urls

# Maximum findings in text output. --json includes all of them.
MAX_DISPLAY_ROWS = 50


def register(app: typer.Typer) -> None:
    epilog = exit_codes_help("a guarantee is violated, or the platform is not running")
    app.command(epilog=epilog)(audit)


def audit(
    home: HomeOption,
    settle_seconds: Annotated[
        float,
        typer.Option(min=0, max=600, help="Maximum time to wait for work in flight to finish."),
    ] = 30.0,
    as_json: JsonOption = False,
) -> None:
    """Check that the services' databases agree with each other.

    Checks the invariants that dockyard.toml names, and that no saga, hold or prepared transaction is stuck. Warns about
    parked sagas, dead letters and forced operator actions.
    """
    platform = find_platform(home)

    # The platform of `dockyard demo --keep` has no directory to change to.
    recorded = platform.state.system if isinstance(platform, LocalPlatform) else None
    system = recorded if recorded and not find_file() else System.find()

    urls = audit_database_urls(platform, system)
    invariants = system.load_invariants()
    report = asyncio.run(
        run_audit(urls, invariants, settle_seconds=settle_seconds, on_progress=print_stderr)
    )

    print_result(_to_dict(report), as_json, lambda: _render(report))
    if report.violations:
        sys.exit(EXIT_FAILED)


def _label_names(report: AuditReport) -> list[str]:
    return [*dict.fromkeys(name for violation in report.violations for name in violation.labels)]


def _to_dict(report: AuditReport) -> dict[str, Any]:
    by_label = {}
    for name in _label_names(report):
        counts = Counter(item.labels.get(name, "") for item in report.violations)
        by_label[f"violations_by_{name}"] = dict(counts.most_common())

    return {
        "settled": report.settled,
        "checked": report.counts,
        "violations": len(report.violations),
        **by_label,
        "violation_details": [
            {**item.labels, "rule": item.rule, "ids": item.ids, "message": item.message}
            for item in report.violations
        ],
        "warnings": report.warnings,
    }


def _render(report: AuditReport) -> RenderableType:
    counts = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in report.counts.items())
    parts: list[RenderableType] = [PlainTextLine(f"checked {counts}")]
    if not report.settled:
        work = ", ".join(
            f"{description}: {count}" for description, count in report.in_flight.items()
        )
        note = f"some work was still in flight ({work}), so violations may be temporary"
        parts.append(PlainTextLine(note, "yellow"))

    for warning in report.warnings[:MAX_DISPLAY_ROWS]:
        subject = " ".join((warning.kind, *warning.ids))
        parts.append(PlainTextLine(f"{subject}: {warning.message}", "yellow"))

    if not report.violations and report.settled:
        return Group(*parts, PlainTextLine("no violations: all guarantees hold", "bold green"))
    if not report.violations:
        note = "no violations so far: audit again when that work has ended"
        return Group(*parts, PlainTextLine(note, "bold yellow"))

    count = len(report.violations)
    parts.append(PlainTextLine("1 violation" if count == 1 else f"{count} violations", "bold red"))

    labels = _label_names(report)
    table = ResponsiveTable("rule", *labels, "ids", "detail")
    for item in report.violations[:MAX_DISPLAY_ROWS]:
        table.add_row(
            item.rule,
            *(item.labels.get(name) or "–" for name in labels),
            " ".join(item.ids),
            item.message,
        )

    if len(report.violations) > MAX_DISPLAY_ROWS:
        parts.append(PlainTextLine(f"showing the first {MAX_DISPLAY_ROWS}; use --json to see all"))
    return Group(*parts, table)
