"""The `dockyard secrets create` and `dockyard databases create` commands, which prepare a new deployment."""

from pathlib import Path
from typing import Annotated

import typer

from dockyard.runtime.url_validation import is_host_port
from dockyard_cli.options_and_output import JsonOption, print_result
from dockyard_cli.system import System

DirectoryArgument = Annotated[Path, typer.Argument(help="Secrets directory, with one subdirectory per service.")]


def _parse_address(value: str) -> str:
    if not is_host_port(value):
        # Do not echo the value: it may be a URL that contains a password.
        raise typer.BadParameter("expected only HOST:PORT, such as db.example.com:5432")
    return value


def register(app: typer.Typer) -> None:
    secrets = typer.Typer(help="Generate a deployment's passwords, keys and certificates.", no_args_is_help=True)
    secrets.command(name="create")(create_secrets)
    app.add_typer(secrets, name="secrets")
    databases = typer.Typer(help="Create a deployment's PostgreSQL roles and databases.", no_args_is_help=True)
    databases.command(name="create")(create_databases)
    app.add_typer(databases, name="databases")


def create_secrets(
    directory: DirectoryArgument,
    postgres: Annotated[
        str, typer.Option(parser=_parse_address, metavar="<host:port>", help="PostgreSQL address for the services.")
    ] = "postgres:5432",
    redis: Annotated[
        str, typer.Option(parser=_parse_address, metavar="<host:port>", help="Redis address for the services.")
    ] = "redis:6379",
    tls: Annotated[
        bool, typer.Option("--tls", help="Also issue TLS certificates. Every run replaces them with new ones.")
    ] = False,
    development_key: Annotated[
        bool,
        typer.Option("--development-key", help="Also create the key for `dockyard token`. Never use it in production."),
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Generate a deployment's missing passwords and keys.

    Existing secrets are kept, except that --tls replaces the TLS certificates.
    """
    from dockyard_cli.deployment_secrets import PostgresAndRedisAddresses, SecretsDirectory

    secrets = SecretsDirectory(directory, System.find())
    paths = (
        *secrets.generate(PostgresAndRedisAddresses(postgres, redis)),
        *(secrets.create_development_key() if development_key else ()),
        *(secrets.issue_certificates() if tls else ()),
    )
    created = [*dict.fromkeys(map(str, paths))]
    print_result(
        {"directory": str(directory), "created": created}, as_json, lambda: f"{len(created)} new secrets in {directory}"
    )


def create_databases(directory: DirectoryArgument, as_json: JsonOption = False) -> None:
    """Create a deployment's missing PostgreSQL roles and databases.

    Their names and passwords come from the secrets directory. Also sets up the audit's read-only role, and checks that
    every login works.
    """
    import asyncio

    from dockyard_cli.deployment_secrets import SecretsDirectory

    ready = sorted(asyncio.run(SecretsDirectory(directory, System.find()).create_databases()))
    print_result({"ready": ready}, as_json, lambda: f"databases are ready for {', '.join(ready)}")
