"""The commands that prepare a deployment: `dockyard deploy generate`, `secrets create` and `databases create`."""

import sys
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path
from typing import Annotated
lazy import asyncio

import typer
from rich.console import Group

from dockyard_cli.options_and_output import (
    EXIT_FAILED,
    JsonOption,
    exit_codes_help,
    print_line,
    print_result,
    print_stderr,
)
from dockyard_cli.system import NO_SERVICES, System, require_file
from dockyard_cli.tables import PlainTextLine
from dockyard_cli.user_input import parse_path, trim
lazy from dockyard.network.urls import is_host_port
lazy from dockyard_cli.deployment import apply_changes, find_changes, find_changes_to_add
lazy from dockyard_cli.deployment_secrets import SecretsDirectory
lazy from dockyard_cli.redis_rules import SENTINEL_RULES, service_rules

DirectoryArgument = Annotated[
    Path,
    typer.Argument(
        callback=parse_path, help="Secrets directory, with one subdirectory per service."
    ),
]


def _parse_address(value: str) -> str:
    value = trim(value)
    if not is_host_port(value):
        # Do not echo the value: it may be a URL that contains a password.
        raise typer.BadParameter("expected only HOST:PORT, such as db.example.com:5432")
    return value


def register(app: typer.Typer) -> None:
    deploy = typer.Typer(
        help="Generate the Compose and Kubernetes files from dockyard.toml.", no_args_is_help=True
    )
    epilog = exit_codes_help(failed="--check found stale files")
    deploy.command(name="generate", epilog=epilog)(generate_files)
    app.add_typer(deploy, name="deploy")

    secrets = typer.Typer(
        help="Generate a deployment's passwords, keys and certificates.", no_args_is_help=True
    )
    secrets.command(name="create")(create_secrets)
    secrets.command(name="redis-users")(print_redis_users)
    app.add_typer(secrets, name="secrets")

    databases = typer.Typer(
        help="Create a deployment's PostgreSQL roles and databases.", no_args_is_help=True
    )
    databases.command(name="create")(create_databases)
    app.add_typer(databases, name="databases")


def generate_files(
    kubernetes: Annotated[
        bool, typer.Option("--kubernetes", help="Add Kubernetes manifests for Kustomize.")
    ] = False,
    helm: Annotated[bool, typer.Option("--helm", help="Add a Helm chart.")] = False,
    check: Annotated[
        bool, typer.Option("--check", help="Change nothing, and fail if a file is stale.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Generate the Compose file from dockyard.toml, and the Kubernetes manifests or Helm chart if the system has them.

    Run it after you change dockyard.toml or a route that sheds load, and commit the result. It imports the services to
    find those routes. It replaces and removes only files that are marked as generated.

    Pass --kubernetes or --helm once: they are recorded in dockyard.toml, in the key `extras`.
    """
    requested = {"kubernetes": kubernetes, "helm": helm}
    extras = [name for name, is_requested in requested.items() if is_requested]
    if check and extras:
        raise typer.BadParameter(
            f"--{extras[0]} adds files: run it once without --check, and --check then covers them"
        )

    system = System.find()
    changes = find_changes_to_add(require_file(), extras) if extras else find_changes(system)
    if not check:
        apply_changes(changes)

    paths = [str(path.relative_to(system.root)) for path in changes]
    verbs = ["removed" if text is None else "wrote" for text in changes.values()]
    lines = [
        f"stale {path}" if check else f"{verb} {path}"
        for verb, path in zip(verbs, paths, strict=True)
    ]

    is_stale = check and bool(changes)
    lines.append(
        "run `dockyard deploy generate`" if is_stale else "the deployment files are up to date"
    )
    if not system.services:
        lines.append(NO_SERVICES)

    result = {"stale" if check else "changed": paths}
    print_result(result, as_json, lambda: Group(*map(PlainTextLine, lines)))
    if is_stale:
        raise typer.Exit(EXIT_FAILED)


def create_secrets(
    directory: DirectoryArgument,
    postgres: Annotated[
        str,
        typer.Option(
            parser=_parse_address,
            metavar="<host:port>",
            help="PostgreSQL address for the services.",
        ),
    ] = "postgres:5432",
    redis: Annotated[
        str,
        typer.Option(
            parser=_parse_address, metavar="<host:port>", help="Redis address for the services."
        ),
    ] = "redis:6379",
    tls: Annotated[
        bool,
        typer.Option(
            "--tls", help="Also issue TLS certificates. Every run replaces them with new ones."
        ),
    ] = False,
    development_key: Annotated[
        bool,
        typer.Option(
            "--development-key",
            help="Also create the key for `dockyard token`. Never use it in production.",
        ),
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Generate a deployment's missing passwords and keys.

    Existing secrets are kept, except that --tls renews the certificates that it has issued. The Redis users get the
    rules for the services' current topics.
    """
    system = System.find()
    secrets = SecretsDirectory(directory, system)

    paths = [*secrets.generate(postgres, redis)]
    paths += secrets.write_redis_users(partial(_get_redis_rules, system))
    if development_key:
        paths += secrets.create_development_key()
    if tls:
        paths += secrets.issue_certificates()
    _warn_about_missing_redis_users(secrets)

    created = [*dict.fromkeys(map(str, paths))]
    result = {"directory": str(directory), "created": created}
    print_result(result, as_json, lambda: f"{len(created)} new secrets in {directory}")


def print_redis_users(
    directory: DirectoryArgument,
    sentinel: Annotated[
        bool, typer.Option("--sentinel", help="Print the commands for a sentinel.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Print the Redis commands that create or update each service's user.

    Run them on the primary and on every replica, because Redis does not replicate users. They contain the hashes of the
    passwords in the secrets directory.
    """
    system = System.find()

    def get_rules(namespace: str, name: str) -> str:
        return SENTINEL_RULES if sentinel else _get_redis_rules(system, namespace, name)

    secrets = SecretsDirectory(directory, system)
    commands = [f"ACL SETUSER {user}" for user in secrets.define_redis_users(get_rules)]
    _warn_about_missing_redis_users(secrets)

    if as_json:
        print_result({"commands": commands}, as_json, lambda: "")
        return

    for command in commands:
        print_line(command)


def create_databases(directory: DirectoryArgument, as_json: JsonOption = False) -> None:
    """Create a deployment's missing PostgreSQL roles and databases.

    Their names and passwords come from the secrets directory. Transfers each database that a service's role owns to a
    separate owner, sets up the audit's read-only role, and checks that every login works.
    """
    secrets = SecretsDirectory(directory, System.find())
    urls = asyncio.run(secrets.create_databases())

    ready = sorted(urls)
    if unprotected := [name for name in ready if not urls[name].owner]:
        print_stderr(
            f"the databases of {', '.join(unprotected)} have no separate owner: run `dockyard secrets create`, and"
            " repeat this command with an admin that may create roles, when no transaction keeps the tables locked"
        )

    print_result({"ready": ready}, as_json, lambda: f"databases are ready for {', '.join(ready)}")


def _warn_about_missing_redis_users(secrets: SecretsDirectory) -> None:
    if names := secrets.find_services_without_redis_user():
        print_stderr(
            f"no Redis user is defined for {', '.join(names)}, which may therefore reach other services' keys:"
            " if the server supports users, remove the login from redis_url, and run `dockyard secrets create`"
        )


def _get_redis_rules(system: System, namespace: str, name: str) -> str:
    with redirect_stdout(sys.stderr):  # The service's modules may print.
        return service_rules(namespace, system.import_service(name))
