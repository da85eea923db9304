"""Tests of the tables from which the CLI lists its commands and imports them on demand."""

import subprocess
import sys
from pkgutil import resolve_name

import typer
from typer.core import TyperGroup
from typer.testing import CliRunner

from dockyard_cli import System
from dockyard_cli.cli import create_app, load_all_commands

# Shows the help of each command in its arguments, which imports the command, and then lists all imported modules.
LIST_MODULES = """
import sys
from dockyard_cli.cli import create_app
for command in sys.argv[1:]:
    create_app()([*command.split(), "--help"], standalone_mode=False)
print(*sys.modules, file=sys.stderr)
"""
SERVER_LIBRARIES = {"alembic", "asyncpg", "fastapi", "grpc", "redis", "sqlalchemy"}


def imported_by(*commands: str) -> set[str]:
    result = subprocess.run(
        [sys.executable, "-c", LIST_MODULES, *commands], capture_output=True, text=True, check=True
    )
    return set(result.stderr.split())


def test_the_top_level_help_imports_no_command() -> None:
    assert not imported_by("") & {*SERVER_LIBRARIES, "httpx", "joserfc", "opentelemetry"}


def test_quick_commands_import_no_server_library() -> None:
    quick = (
        "status",
        "token",
        "logs",
        "trace",
        "tx",
        "timers",
        "dead-letters",
        "fault",
        "console link",
        "order",
        "product",
    )
    assert not imported_by(*quick) & SERVER_LIBRARIES


def test_the_help_of_other_commands_imports_no_server_library() -> None:
    others = ("up", "dev", "check", "asyncapi", "new", "migrate", "deploy", "audit", "demo", "tour")
    assert not imported_by(*others) & SERVER_LIBRARIES
    assert not imported_by("bench", "demo", "drill", "token") & {*SERVER_LIBRARIES, "joserfc"}


def test_the_summaries_in_the_tables_match_the_commands() -> None:
    listed, loaded = typer.main.get_command(create_app()), load_all_commands()
    assert isinstance(listed, TyperGroup)
    summaries = {
        name: (command.help or "").partition("\n")[0] for name, command in loaded.commands.items()
    }
    assert {name: command.help for name, command in listed.commands.items()} == summaries


def test_the_names_in_the_plugin_exist() -> None:
    plugin = System.find().load_plugin()
    for name in filter(None, (plugin.seed, plugin.next_steps, plugin.playground, *plugin.secrets)):
        resolve_name(name)


def test_a_misspelt_command_gets_a_suggestion() -> None:
    assert "Did you mean 'status'" in CliRunner().invoke(create_app(), ["statsu"]).output
