"""The `dockyard logs` command, which shows, filters and follows the logs of a local instance."""

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

import typer

from dockyard.errors import InvalidRequestError
from dockyard_cli.options_and_output import (
    HomeOption,
    JsonOption,
    print_line,
    print_stderr,
    print_wrapped,
)
from dockyard_cli.user_input import parse_name, split_commas
lazy from dockyard_cli.local import logfiles, state
lazy from dockyard_cli.local.platform_home import PlatformHomeDirectory
lazy from dockyard_cli.local.polling import pause
lazy from dockyard_cli.local.service_config import service_name

# Ids have the form PREFIX_VALUE.
ID_PATTERN = re.compile(r"[a-z]+_\w|[0-9a-f]{32}$")
SERVER_LOGS = ("postgres", "redis", "traces", "console", "patroni", "etcd")


def register(app: typer.Typer) -> None:
    app.command()(logs)


def logs(
    home: HomeOption,
    which: Annotated[
        list[str] | None,
        typer.Argument(
            help="Logs to show: a service, one replica such as trips-2, postgres, redis "
            "or supervisor. Defaults to all services and the supervisor. "
            "Add a transaction or trace id to show only the lines that mention it."
        ),
    ] = None,
    lines: Annotated[
        int, typer.Option("--lines", "-n", min=0, help="Number of recent lines to show.")
    ] = 50,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep printing new lines as they arrive.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Show or follow the logs of the local services.

    With --json, prints one JSON object per log line.
    """
    directory = PlatformHomeDirectory(home)
    arguments = split_commas(which or ())
    ids = [arg for arg in arguments if ID_PATTERN.match(arg) and not directory.log(arg).exists()]
    if len(ids) > 1:
        raise typer.BadParameter("pass only one id")

    paths = _find_logs(directory, [parse_name(arg) for arg in arguments if arg not in ids])
    followers = {name: logfiles.LogFollower(path) for name, path in paths.items()} if follow else {}

    found: dict[str, Iterable[str]]
    if ids:
        found = {name: logfiles.grep(path, ids[0]) for name, path in paths.items()}
    else:
        found = {name: logfiles.tail(path, lines) for name, path in paths.items()}
    entries = logfiles.merge_by_time(found)

    write = print_line if as_json else print_wrapped

    def emit(name: str, line: str) -> None:
        if not ids or ids[0] in line:
            write(logfiles.format_log_line(line, as_json, name if len(paths) > 1 else ""))

    if ids and not entries and not follow:
        print_stderr(f"no log mentions {ids[0]}: see its timeline with `dockyard tx show {ids[0]}`")

    recent = entries[-lines:] if lines else []
    for name, line in recent:
        emit(name, line)

    while followers:
        for name, follower in followers.items():
            for line in follower.read_new_lines():
                emit(name, line)
        pause()


def _find_logs(home: PlatformHomeDirectory, names: list[str]) -> dict[str, Path]:
    """Return the log files of the named services or processes, by process name.

    A service name selects all its replicas. Without names, all services and the supervisor are selected.

    Raises:
        InvalidRequestError: If there are no logs, or a name has no log file.
    """
    available = {path.stem: path for path in sorted(home.logs.glob("*.log"))}
    if not available:
        raise InvalidRequestError(
            f"there are no logs in {home.path}: check --home, or start the platform with `dockyard up`"
        )

    for name in names:
        if name not in available and name in state.load(home).excepted:
            raise InvalidRequestError(
                f"you start {name} yourself, so its log is in the output of your command"
            )
        if name not in available:
            raise InvalidRequestError(
                f"there is no log named {name!r} in {home.logs}: choose one of {', '.join(available)}"
            )

    selected = {*names} or {name for name in available if service_name(name) not in SERVER_LOGS}
    return {name: path for name, path in available.items() if selected & {name, service_name(name)}}
