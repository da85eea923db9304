"""The `dockyard migrate new` command, which generates a service's next schema migration."""

import os
import subprocess
import sys
from typing import Annotated

import typer

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.temp_platform import temporary_platform
from dockyard_cli.options_and_output import JsonOption, exit_codes_help, print_result, print_stderr
from dockyard_cli.system import System


def register(app: typer.Typer) -> None:
    migrations = typer.Typer(help="Generate a service's database migration.", no_args_is_help=True)
    migrations.command(epilog=exit_codes_help())(new)
    app.add_typer(migrations, name="migrate")


def new(
    service: Annotated[str, typer.Argument(help="Name of the service.")],
    message: Annotated[str, typer.Argument(help='What the migration does, such as "add rooms".')],
    as_json: JsonOption = False,
) -> None:
    """Write the migration from a service's existing migrations to its SQLAlchemy models.

    Uses Alembic's autogenerate on a temporary database, so no platform needs to be running. Review the new file.
    If the models have not changed, the migration is empty, and you can write a data migration into it.
    `dockyard up` and `dockyard restart` apply it, and a running `dockyard dev` does so at once.
    """
    system = System.find()
    if service not in system.services:
        raise typer.BadParameter(f"unknown service {service}: choose from {', '.join(system.services)}")
    if not message.strip():
        raise typer.BadParameter('the message is empty: say what the migration does, such as "add rooms"')
    options = PlatformOptions(services=(service,), provision_only=True, migrate=False, system=system)
    print_stderr("starting a temporary database")
    with temporary_platform(options) as platform:
        command = [sys.executable, "-P", "-m", "dockyard", system.services[service].package, "revision", message]
        environ = os.environ | platform.environment(service)
        result = subprocess.run(command, env=environ, stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode:
        raise typer.Exit(result.returncode)
    # The path is the last line. The service's own code may have printed others.
    path = result.stdout.splitlines()[-1]
    print_result({"service": service, "path": path}, as_json, lambda: f"wrote {path}; review it before you migrate")
