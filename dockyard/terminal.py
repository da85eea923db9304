"""What every command shares: its common options, answers for people or programs, exit codes.

The exit codes are those below: every command names in its help which ones it has.
"""

import sys
from collections.abc import Callable, Mapping
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard.local.home import default_home

if TYPE_CHECKING:
    from rich.console import RenderableType

EXIT_FAILED = 1
EXIT_USAGE = 2
EXIT_ENVIRONMENT = 3
EXIT_PENDING = 4


def _parse_home(value: str | Path) -> Path:
    if not str(value):
        raise typer.BadParameter("a home is a directory, and this is empty")
    return Path(value)


HomeOption = Annotated[
    Path,
    typer.Option(
        "--home",
        "--target",
        envvar="DOCKYARD_HOME",
        parser=_parse_home,
        metavar="<path>",
        default_factory=default_home,
        show_default="/var/lib/dockyard as root, else ~/.local/state/dockyard",
        help="The directory of a local instance, with its data, state and logs; or a file that describes a deployment.",
    ),
]
JsonOption = Annotated[bool, typer.Option("--json", help="Answer with one JSON object.")]
PlotOption = Annotated[Path | None, typer.Option(dir_okay=False, help="Draw the result into this PNG file.")]


def load_plotter(module: str) -> Callable[[Any, Path], None]:
    """What a module draws with; to be asked for before minutes of work are in vain. Raises EnvironmentProblem."""
    from dockyard.local.errors import HostEnvironmentError

    try:
        draw: Callable[[Any, Path], None] = import_module(module).draw
    except ModuleNotFoundError as error:
        raise HostEnvironmentError(f"{error.name} is needed to draw: `pip install matplotlib`") from None
    return draw


def exit_codes_help(failed: str = "it failed", pending: str = "") -> str:
    """The exit codes of a command, for the end of its help."""
    codes = {
        0: "done",
        EXIT_FAILED: failed,
        EXIT_USAGE: "wrong usage or settings",
        EXIT_ENVIRONMENT: "the machine does not allow it",
    }
    if pending:
        codes[EXIT_PENDING] = pending
    return f"Exit codes: {'; '.join(f'{code} {meaning}' for code, meaning in codes.items())}."


# Wider than any line: in a pipe nobody wraps.
PIPE_WIDTH = 1_000_000


def escape_unprintable(text: str) -> str:
    """The text with whatever a terminal would obey, or nobody would see, as an escape: `\\x1b`, `\\n`, `\\u202e`."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode() for char in text)


def escape_unprintable_json(text: str) -> str:
    """The same for JSON, which stays the same JSON: `\\u202e`."""
    return text if text.isprintable() else "".join(char if char.isprintable() else _json_escape(char) for char in text)


def _json_escape(char: str) -> str:
    utf16 = char.encode("utf-16-be", "surrogatepass")
    return "".join(f"\\u{utf16[offset : offset + 2].hex()}" for offset in range(0, len(utf16), 2))


def format_money(amount: Mapping[str, Any]) -> str:
    """An amount as the services write it, for people: `49.99 EUR`."""
    from libs.kernel.money import Money

    return str(Money(amount["minor_units"], amount["currency"]))


def format_timestamp(timestamp: str) -> str:
    """An ISO 8601 instant to the second."""
    return timestamp[:19].replace("T", " ")


def print_result(value: Any, as_json: bool, render: "Callable[[], RenderableType]") -> None:
    """Prints `value` as one JSON line for programs, or what `shown` makes of it for people."""
    if as_json:
        print_line(_to_json(value))
    else:
        from rich.console import Console

        from dockyard.tables import TextLine

        console = Console(highlight=False, markup=False, emoji=False)
        if not console.is_terminal:
            console.width = PIPE_WIDTH
        renderable = render()
        console.print(TextLine(renderable) if isinstance(renderable, str) else renderable, crop=False)


def print_line(line: str) -> None:
    """One line on standard output, at once."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def print_stderr(message: str) -> None:
    """One sentence on standard error."""
    sys.stderr.write(escape_unprintable(message.rstrip()) + "\n")


def print_json_error(**error: Any) -> None:
    """An error for programs, as one JSON line on standard error."""
    sys.stderr.write(_to_json({"error": error}) + "\n")


def _to_json(value: Any) -> str:
    import msgspec

    return escape_unprintable_json(msgspec.json.encode(value).decode())
