"""`dockyard logs`."""

from pathlib import Path
from typing import Annotated, Any

import typer

from dockyard.terminal import (
    HomeOption,
    JsonOption,
    escape_unprintable,
    escape_unprintable_json,
    print_line,
    print_stderr,
)
from libs.topology import SERVICE_NAMES

ORDER_ID_PREFIX = "ord_"


def register(app: typer.Typer) -> None:
    app.command()(logs)


def logs(
    home: HomeOption,
    which: Annotated[
        list[str] | None,
        typer.Argument(
            help=f"{', '.join(SERVICE_NAMES)} with all their processes, or one of those, as order-2; postgres, redis, "
            "supervisor. By default every service. "
            "An order's id shows only lines that mention it."
        ),
    ] = None,
    lines: Annotated[int, typer.Option("--lines", "-n", min=0, help="How many of the last lines.")] = 50,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Go on with what is written.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Show the end of the services' logs, or of some; --json shows the lines as they are written, an object each."""
    from dockyard.local import logfiles

    ids = [arg for arg in which or [] if arg.startswith(ORDER_ID_PREFIX)]
    if len(ids) > 1:
        raise typer.BadParameter("name one order at a time")
    paths = _find_logs(home, [arg for arg in which or [] if arg not in ids])
    followers = {name: logfiles.LogFollower(path) for name, path in paths.items()} if follow else {}
    if ids:
        entries = logfiles.merge_by_time({name: logfiles.grep(path, ids[0]) for name, path in paths.items()})
    else:
        entries = logfiles.merge_by_time({name: logfiles.tail(path, lines) for name, path in paths.items()})

    def emit(name: str, line: str) -> None:
        if not ids or ids[0] in line:
            print_line(format_log_line(line, as_json, name if len(paths) > 1 else ""))

    if ids and not entries and not follow:
        print_stderr(f"no log mentions {ids[0]}: `dockyard order show {ids[0]}` tells what happened to it")
    for name, line in entries[-lines:] if lines else []:
        emit(name, line)
    if followers:
        logfiles.follow(followers, emit)


def _find_logs(home: Path, names: list[str]) -> dict[str, Path]:
    """Where the logs with these names are, or those of all services, with all their processes. Raises Invalid."""
    from dockyard.local.home import HomeDirectory
    from dockyard.local.service_config import service_name
    from libs.kernel.errors import InvalidRequestError

    available = {path.stem: path for path in sorted(HomeDirectory(home).logs.glob("*.log"))}
    if not available:
        raise InvalidRequestError(
            f"there are no logs in {home}: name another home with --home, or start one with `dockyard up`"
        )
    for name in names:
        if name not in available:
            raise InvalidRequestError(
                f"there is no log of {name!r} in {HomeDirectory(home).logs}; there are: {', '.join(available)}"
            )
    selected = {*(names or (*SERVICE_NAMES, "supervisor"))}
    return {name: path for name, path in available.items() if selected & {name, service_name(name)}}


def format_log_line(line: str, as_json: bool, log: str = "") -> str:
    """A log line for people: `12:00:01.123 INFO message order_id=…`; for programs one JSON object, whoever wrote it.

    `log` names the log it is from, where there are several.
    """
    import msgspec

    try:
        fields = msgspec.json.decode(line, type=dict[str, Any])
    except msgspec.MsgspecError:
        service_field = {"service": log} if log else {}
        if as_json:
            return escape_unprintable_json(msgspec.json.encode({**service_field, "message": line}).decode())
        return escape_unprintable(f"{log}: {line}" if log else line)
    if as_json:
        return escape_unprintable_json(line)
    timestamp, level, message = (str(fields.pop(name, "")) for name in ("ts", "level", "message"))
    exception = str(fields.pop("exception", ""))
    rest = [f"{name}={value}" for name, value in fields.items() if name not in ("service", "logger")]
    head = " ".join(filter(None, (timestamp[11:23], log, level, message, *rest)))
    return "\n".join(map(escape_unprintable, (head, *exception.splitlines())))
