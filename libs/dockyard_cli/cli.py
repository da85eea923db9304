"""The `dockyard` command line application and its top-level error handling.

The built-in commands are listed in `dockyard_cli.commands.table`. The plugin of the current directory's system adds its
own.
"""

import atexit
import gc
import sys
from collections.abc import Sequence
from importlib.metadata import version
from typing import Annotated, Any

import typer

from dockyard.errors import DockyardError, InvalidRequestError
from dockyard_cli.command_group import LazyGroup
from dockyard_cli.commands.table import BUILTIN_COMMANDS
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.options_and_output import (
    EXIT_ENVIRONMENT,
    EXIT_FAILED,
    EXIT_USAGE,
    print_json_error,
    print_line,
    print_stderr,
)
from dockyard_cli.plugins import Plugin
from dockyard_cli.system import System, find_file

DESCRIPTION = "Generate, run, inspect and repair the services that dockyard.toml describes."
GC_THRESHOLD = 50_000


def create_app() -> typer.Typer:
    """Build the Typer application. It imports no command until one is invoked."""
    plugin = System.find().load_plugin() if find_file() else Plugin()
    table = {
        heading: (*BUILTIN_COMMANDS.get(heading, ()), *plugin.commands.get(heading, ()))
        for heading in (*BUILTIN_COMMANDS, *plugin.commands)
    }

    class RootGroup(LazyGroup):
        def __init__(self, **options: Any) -> None:
            super().__init__(table, **options)

    app = typer.Typer(
        name="dockyard",
        cls=RootGroup,
        help=plugin.description or DESCRIPTION,
        no_args_is_help=True,
        pretty_exceptions_enable=False,
    )
    app.callback()(_global_options)
    return app


def load_all_commands() -> LazyGroup:
    """Return the top-level group with every command imported, for the reference pages and for tests."""
    root = typer.main.get_command(create_app())
    assert isinstance(root, LazyGroup)
    root.load_all()
    return root


def _print_version(requested: bool) -> None:
    if requested:
        print_line(f"dockyard {version('dockyard')}")
        raise typer.Exit


def _global_options(
    _: Annotated[
        bool, typer.Option("--version", callback=_print_version, is_eager=True, help="Show the version and exit.")
    ] = False,
) -> None:
    """Declare the options that precede the command name, such as `--version`."""


def main() -> None:
    """Run one CLI command and exit with its exit code.

    An expected error is printed as one line, or as one JSON object with `--json`, instead of a traceback.
    """
    # Imports create many objects and almost no garbage. Collections, also at exit, take a third of a short command.
    gc.set_threshold(GC_THRESHOLD)
    atexit.register(gc.freeze)
    try:
        sys.exit(_run_app(create_app()))
    except (HostEnvironmentError, DockyardError, typer.TyperException) as error:
        code = exit_code(error)
        if has_json_flag(sys.argv[1:]):
            print_json_error(**error_to_dict(error))
        elif not isinstance(error, typer.TyperException):
            print_stderr(str(error))
        elif error.format_message():
            _print_usage_error(error)
        sys.exit(code)


def _run_app(app: typer.Typer) -> Any:
    """Run the Typer application. If concurrent tasks fail with an exception group, raise its first error."""
    try:
        return app(standalone_mode=False)
    except BaseExceptionGroup as group:
        first: BaseException = group
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise first from group


def exit_code(error: Exception) -> int:
    """Return the process exit code for an error that a command raised."""
    match error:
        case typer.TyperException():
            return error.exit_code
        case HostEnvironmentError():
            return EXIT_ENVIRONMENT
        case _:
            return EXIT_USAGE if isinstance(error, InvalidRequestError) else EXIT_FAILED


def error_to_dict(error: Exception) -> dict[str, Any]:
    """Convert an error to its `--json` form: a stable code, a message and any details."""
    match error:
        case DockyardError():
            return {"code": error.code, "detail": error.message, "details": dict(error.details)}
        case typer.TyperException():
            return {"code": "usage", "detail": error.format_message()}
        case _:
            return {"code": "environment", "detail": str(error)}


def has_json_flag(arguments: Sequence[str]) -> bool:
    """Return True if the command line contains `--json`, even if the other arguments cannot be parsed."""
    options = arguments[: arguments.index("--")] if "--" in arguments else arguments
    return "--json" in options


def _print_usage_error(error: typer.TyperException) -> None:
    # Only some usage errors carry the command's context, and Typer does not export their type.
    context: typer.Context | None = getattr(error, "ctx", None)
    if context is not None:
        print_stderr(" ".join(context.get_usage().split()))
        print_stderr(f"Try `{context.command_path} --help`.")
    print_stderr(error.format_message())
