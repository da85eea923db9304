"""The commands `dockyard migrate new` and `dockyard migrate merge`, which write a service's next schema migration."""

import os
import subprocess
import sys
from contextlib import redirect_stdout
from pathlib import Path
from typing import Annotated, Any

import typer

from dockyard.errors import StartupError
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.options_and_output import (
    JsonOption,
    ServiceArgument,
    exit_codes_help,
    print_result,
    print_stderr,
)
from dockyard_cli.system import NO_SERVICES, System, SystemFileError
lazy from dockyard import Service
lazy from dockyard.db.schema import merge_heads
lazy from dockyard_cli.local.options import PlatformOptions
lazy from dockyard_cli.local.platform import temporary_platform
lazy from dockyard_cli.local.run_migrations import describe_error


def register(app: typer.Typer) -> None:
    migrations = typer.Typer(help="Generate a service's database migration.", no_args_is_help=True)
    migrations.command(epilog=exit_codes_help())(new)
    migrations.command(epilog=exit_codes_help())(merge)
    app.add_typer(migrations, name="migrate")


def new(
    service: ServiceArgument,
    message: Annotated[str, typer.Argument(help='What the migration does, such as "add rooms".')],
    as_json: JsonOption = False,
) -> None:
    """Write the migration from a service's existing migrations to its SQLAlchemy models.

    Uses Alembic's autogenerate on a temporary database, so no platform needs to be running. Review the new file.
    If the models have not changed, the migration is empty, and you can write a data migration into it.
    `dockyard up` and `dockyard restart` apply it, and a running `dockyard dev` does so at once.
    """
    system = _find_system(service)
    if not message.strip():
        raise typer.BadParameter(
            'the message is empty: say what the migration does, such as "add rooms"'
        )
    _import_service(system, service)

    options = PlatformOptions(
        services=(service,), provision_only=True, migrate=False, system=system
    )
    print_stderr("starting a temporary database")
    with temporary_platform(options) as platform:
        spec = system.services[service]
        command = [sys.executable, "-P", "-m", "dockyard", spec.package, "revision", message]
        owner = spec.to_environ({"database_owner_url": platform.database_owner_urls[service]})
        environ = os.environ | platform.environment(service) | owner
        result = subprocess.run(
            command, env=environ, stdout=subprocess.PIPE, text=True, check=False
        )

    if result.returncode:
        raise typer.Exit(result.returncode)

    # The path is the last line. The service's own code may have printed others.
    path = result.stdout.splitlines()[-1]
    is_empty = "\n    pass\n" in Path(path).read_text(encoding="utf-8")
    advice = (
        "it is empty, because the models have not changed"
        if is_empty
        else "review it before you migrate"
    )
    print_result({"service": service, "path": path}, as_json, lambda: f"wrote {path}; {advice}")


def merge(
    service: ServiceArgument,
    as_json: JsonOption = False,
) -> None:
    """Write an empty migration that joins the migrations of two branches.

    Run it after a merge in which both sides added a migration. A database that has one of them then gets the other.
    They can run in either order, so check that they do not change the same thing.
    """
    system = _find_system(service)
    directory = _import_service(system, service).migrations
    try:
        path = merge_heads(directory) if directory else None
    except StartupError as error:
        raise HostEnvironmentError(str(error)) from error

    message = f"wrote {path}" if path else f"the migrations of {service} have no branches to merge"
    print_result({"service": service, "path": path and str(path)}, as_json, lambda: message)


def _import_service(system: System, name: str) -> Service[Any]:
    """Import a service, and report an error in its code in one line, as `dockyard up` does."""
    try:
        with redirect_stdout(sys.stderr):
            return system.import_service(name)
    except SystemFileError:
        raise
    except Exception as error:  # noqa: BLE001  (the service's code may raise anything)
        raise HostEnvironmentError(
            f"{name} cannot be imported: {describe_error(error, system)}"
        ) from None


def _find_system(service: str) -> System:
    system = System.find()
    if not system.services:
        raise SystemFileError(NO_SERVICES)
    if service not in system.services:
        raise typer.BadParameter(
            f"unknown service {service}: choose from {', '.join(system.services)}"
        )
    if system.services[service].is_embedded:
        raise typer.BadParameter(
            f"{service} is embedded: use the application's own migration tool, such as `alembic`"
        )

    return system
