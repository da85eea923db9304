"""The `dockyard check` command, which finds incompatible changes and missing migrations before a deployment."""

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated

import typer
from rich.console import Group

from dockyard_cli.options_and_output import EXIT_FAILED, JsonOption, exit_codes_help, print_result
from dockyard_cli.system import System, SystemFileError
from dockyard_cli.tables import PlainTextLine
lazy from dockyard_cli.check.compatibility import CheckFinding, find_changes
lazy from dockyard_cli.check.inspection import SystemInspection, inspect_system
lazy from dockyard_cli.check.snapshot_file import (
    SnapshotFileError,
    get_snapshot_path,
    read_snapshot,
    write_snapshot,
)
lazy from dockyard_cli.local.options import PlatformOptions
lazy from dockyard_cli.local.platform import temporary_platform


@dataclass(frozen=True, slots=True)
class CheckReport:
    """The result of the command, which `--json` prints.

    Attributes:
        ok: True if the exit code is 0.
        accepted: True if the snapshot was written. The changes are then those from the previous snapshot.
        snapshot: The path of the snapshot.
    """

    ok: bool
    accepted: bool
    snapshot: str
    incompatible: Sequence[CheckFinding]
    compatible: Sequence[CheckFinding]
    migrations: Sequence[CheckFinding]
    declarations: Sequence[CheckFinding]


def register(app: typer.Typer) -> None:
    epilog = exit_codes_help("a change is not accepted yet, or a migration or declaration is wrong")
    app.command(epilog=epilog)(check)


def check(
    accept: Annotated[
        bool,
        typer.Option(
            "--accept", help="Write the current contracts to the snapshot, even incompatible ones."
        ),
    ] = False,
    database: Annotated[
        bool, typer.Option(help="Compare the models with the migrations, in a temporary database.")
    ] = True,
    as_json: JsonOption = False,
) -> None:
    """Find changes that would break a rolling deployment, and missing migrations.

    Compares the actions, commands, sagas, topics and stored events with the snapshot in dockyard-contracts.json, and
    gives the remedy for each incompatible change. A compatible change must be accepted too, so that the snapshot also
    protects what was added. No platform needs to be running.
    """
    system = System.find()
    path = get_snapshot_path(system)
    try:
        accepted = read_snapshot(path)
    except SnapshotFileError:
        if not accept:
            raise
        accepted = None

    needs_databases = database and system.standalone_names
    inspection = _inspect_with_databases(system) if needs_databases else inspect_system(system, {})
    current, migrations, declarations = inspection

    changes = find_changes(accepted, current) if accepted else []
    if accept:
        write_snapshot(path, current)

    report = CheckReport(
        ok=not (migrations or declarations) and (accept or not changes),
        accepted=accept,
        snapshot=str(path),
        incompatible=[change for change in changes if change.remedy],
        compatible=[change for change in changes if not change.remedy],
        migrations=migrations,
        declarations=declarations,
    )
    print_result(report, as_json, lambda: Group(*map(PlainTextLine, _format_report(report))))

    if not report.ok:
        raise typer.Exit(EXIT_FAILED)


def _inspect_with_databases(system: System) -> SystemInspection:
    options = PlatformOptions(
        services=system.standalone_names, provision_only=True, migrate=False, system=system
    )
    with temporary_platform(options) as platform:
        try:
            return inspect_system(system, platform.database_owner_urls)
        except SystemFileError as error:
            failure = error

    # Raised here, because a temporary platform keeps its directory if its block fails.
    raise failure


def _format_report(report: CheckReport) -> Iterator[str]:
    for heading, findings in (
        ("Compatible changes:", report.compatible),
        ("Incompatible changes:", report.incompatible),
        ("Problems with migrations:", report.migrations),
        ("Problems with declarations:", report.declarations),
    ):
        if findings:
            yield heading
            for finding in findings:
                yield f"  {finding.subject}: {finding.message}"
                if finding.remedy:
                    yield f"    Remedy: {finding.remedy}."
            yield ""

    yield _summarise(report)
    if report.migrations:
        yield "The migrations must be corrected. `--accept` does not apply to them."
    if report.declarations:
        yield "The declarations must be corrected. `--accept` does not apply to them."


def _summarise(report: CheckReport) -> str:
    file = os.path.relpath(report.snapshot)
    if report.accepted:
        caveat = ", with the incompatible changes above" if report.incompatible else ""
        return f"Wrote {file}{caveat}. Commit it."
    if report.incompatible:
        return (
            "Apply the remedies. If a change is safe, because you have done so or the old contract was never deployed,"
            f" run `dockyard check --accept` and commit {file}."
        )
    if report.compatible:
        return f"All changes are compatible. Run `dockyard check --accept` and commit {file}."
    return f"The contracts match {file}."
