"""`dockyard secrets create` and `dockyard databases create`: what a deployment needs before its services start."""

from pathlib import Path
from typing import Annotated

import typer

from dockyard.terminal import JsonOption, print_result
from libs.runtime.url_validation import is_host_port

DirectoryArgument = Annotated[Path, typer.Argument(help="A directory for each service, with its secrets as files.")]


def _parse_address(value: str) -> str:
    if not is_host_port(value):
        # Not shown: it may be a URL with a password.
        raise typer.BadParameter("it takes HOST:PORT and nothing else, as db.example.com:5432")
    return value


def register(app: typer.Typer) -> None:
    secrets = typer.Typer(help="Passwords and keys of a deployment.", no_args_is_help=True)
    secrets.command(name="create")(create_secrets)
    app.add_typer(secrets, name="secrets")
    databases = typer.Typer(help="Roles and databases of a deployment.", no_args_is_help=True)
    databases.command(name="create")(create_databases)
    app.add_typer(databases, name="databases")


def create_secrets(
    directory: DirectoryArgument,
    postgres: Annotated[
        str, typer.Option(parser=_parse_address, metavar="<host:port>", help="Where the services find PostgreSQL.")
    ] = "postgres:5432",
    redis: Annotated[
        str, typer.Option(parser=_parse_address, metavar="<host:port>", help="Where the services find Redis.")
    ] = "redis:6379",
    tls: Annotated[
        bool, typer.Option("--tls", help="A certificate for each as well, and a new one whenever this is repeated.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Write the secrets that are missing; what is there stays as it is."""
    from dockyard.secrets import SecretsDirectory, ServerAddresses

    secrets = SecretsDirectory(directory)
    created = [
        str(path)
        for path in (
            *secrets.generate(ServerAddresses(postgres, redis)),
            *(secrets.issue_certificates() if tls else ()),
        )
    ]
    print_result(
        {"directory": str(directory), "created": created}, as_json, lambda: f"{len(created)} new secrets in {directory}"
    )


def create_databases(directory: DirectoryArgument, as_json: JsonOption = False) -> None:
    """Make the roles and databases that the secrets name; those that are there stay as they are."""
    import asyncio

    from dockyard.secrets import SecretsDirectory

    ready = sorted(asyncio.run(SecretsDirectory(directory).create_databases()))
    print_result({"ready": ready}, as_json, lambda: f"databases are there for {', '.join(ready)}")
