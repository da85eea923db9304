"""The command line. A module in dockyard/commands/ that has `register(app)` is a group of commands."""

import pkgutil
import shutil
import sys
from collections.abc import Iterator, Sequence
from importlib import import_module
from typing import Annotated, Any

import typer
from typer.core import TyperCommand

from dockyard import commands
from dockyard.local.errors import HostEnvironmentError
from dockyard.terminal import (
    EXIT_ENVIRONMENT,
    EXIT_FAILED,
    EXIT_USAGE,
    exit_codes_help,
    print_json_error,
    print_line,
    print_stderr,
)
from libs.kernel.errors import DockyardError, InvalidRequestError

# Below, a table of options has no room for its longest words, and cuts them.
RICH_HELP_WIDTH_MIN = 80


class NarrowHelpCommand(TyperCommand):
    """Its help is whole on a narrow terminal too."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        if shutil.get_terminal_size().columns < RICH_HELP_WIDTH_MIN:
            self.rich_markup_mode = None
        super().format_help(ctx, formatter)


def create_app() -> typer.Typer:
    """The whole command line; modules import what is slow only inside the command that needs it."""
    app = typer.Typer(
        name="dockyard",
        help="The Dockyard workbench: start the platform, place orders, break it, audit it, measure it.",
        no_args_is_help=True,
        pretty_exceptions_enable=False,
    )
    app.callback()(_global_options)
    for module in pkgutil.iter_modules(commands.__path__):
        import_module(f"{commands.__name__}.{module.name}").register(app)
    for command in _iter_commands(app):
        command.epilog = command.epilog or exit_codes_help()
        command.cls = NarrowHelpCommand
    return app


def _iter_commands(app: typer.Typer) -> "Iterator[typer.models.CommandInfo]":
    yield from app.registered_commands
    for group in app.registered_groups:
        assert group.typer_instance is not None
        yield from _iter_commands(group.typer_instance)


def _print_version(requested: bool) -> None:
    from importlib.metadata import version

    if requested:
        print_line(f"dockyard {version('dockyard')}")
        raise typer.Exit


def _global_options(
    _: Annotated[
        bool, typer.Option("--version", callback=_print_version, is_eager=True, help="Show the version and exit.")
    ] = False,
) -> None:
    """What stands before a command's name."""


def main() -> None:
    """Runs one command; what the world does not allow is one sentence, or with --json one object, not a traceback."""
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
    """Runs it; of several things that were done at once the first that failed tells why."""
    try:
        return app(standalone_mode=False)
    except BaseExceptionGroup as group:
        first: BaseException = group
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise first from group


def exit_code(error: Exception) -> int:
    """What a command ends with that raised this."""
    match error:
        case typer.TyperException():
            return error.exit_code
        case HostEnvironmentError():
            return EXIT_ENVIRONMENT
        case _:
            return EXIT_USAGE if isinstance(error, InvalidRequestError) else EXIT_FAILED


def error_to_dict(error: Exception) -> dict[str, Any]:
    """The error for programs: a stable code, a sentence, and what else is known of it."""
    match error:
        case DockyardError():
            return {"code": error.code, "detail": error.message, "details": dict(error.details)}
        case typer.TyperException():
            return {"code": "usage", "detail": error.format_message()}
        case _:
            return {"code": "environment", "detail": str(error)}


def has_json_flag(arguments: Sequence[str]) -> bool:
    """Whether whoever gave these arguments reads JSON, also when they are wrong."""
    options = arguments[: arguments.index("--")] if "--" in arguments else arguments
    return "--json" in options


def _print_usage_error(error: typer.TyperException) -> None:
    # Errors that know their command have its context; typer does not export their type.
    context: typer.Context | None = getattr(error, "ctx", None)
    if context is not None:
        print_stderr(" ".join(context.get_usage().split()))
        print_stderr(f"Try `{context.command_path} --help`.")
    print_stderr(error.format_message())
