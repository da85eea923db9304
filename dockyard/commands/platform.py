"""`dockyard up`, `down`, `restart`, `status`."""

import os
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard.api_client import not_running_message
from dockyard.commands.seed import SEED_TIMEOUT_SECONDS, render_next_steps
from dockyard.terminal import EXIT_FAILED, HomeOption, JsonOption, exit_codes_help, print_result, print_stderr
from libs.topology import MESSAGING_SERVICES, SERVICE_NAMES

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rich.console import RenderableType

    from dockyard.local.home import HomeDirectory
    from dockyard.local.options import PlatformOptions
    from dockyard.local.platform import LocalPlatform
    from dockyard.local.status import PlatformStatus, ProcessStatus
    from dockyard.tables import Table

# dockyard.local.service_config.PORT_OFFSET_MAX, without importing it for every command.
PORT_OFFSET_MAX = 50_000
MEBIBYTE = 1024 * 1024
# Of one service on one machine.
REPLICAS_MAX = 20
# What follows something looks for news every few seconds.
LAG_DISPLAY_THRESHOLD_SECONDS = 5.0

PortOffsetOption = Annotated[
    int | None,
    typer.Option(
        "--port-offset",
        metavar="N",
        min=0,
        max=PORT_OFFSET_MAX,
        show_default="as last time, at first 0",
        help="Add this to every port, so that instances run side by side.",
    ),
]

LivenessTimeoutOption = Annotated[
    float,
    typer.Option(
        "--liveness-timeout",
        min=10,
        envvar="DOCKYARD_LIVENESS_TIMEOUT_SECONDS",
        help="Start a process again that has not answered for so many seconds.",
    ),
]


ReplicasOption = Annotated[
    str,
    typer.Option(
        "--replicas",
        metavar="SERVICE=N,…",
        help="Run several processes of a service, as in order=3,payment=2: up to twenty, and one of psp. "
        "The first has the usual ports.",
    ),
]


def register(app: typer.Typer) -> None:
    app.command()(up)
    app.command()(down)
    app.command(epilog=exit_codes_help("a new process did not get ready, and the present one stays"))(restart)
    app.command(epilog=exit_codes_help("it is not up, or something in it stands still"))(status)


def up(
    home: HomeOption,
    detach: Annotated[bool, typer.Option("--detach", "-d", help="Return when it is ready.")] = False,
    port_offset: PortOffsetOption = None,
    liveness_timeout: LivenessTimeoutOption = 200.0,
    replicas: ReplicasOption = "",
    allow_naive: Annotated[
        bool, typer.Option("--allow-naive", help="Take naive orders too, which lose money when anything goes wrong.")
    ] = False,
    seed: Annotated[bool, typer.Option(help="Load the sample catalogue and carriers, as `dockyard seed` does.")] = True,
    as_json: JsonOption = False,
) -> None:
    """Start PostgreSQL, Redis and the services, and keep them alive until Ctrl-C (or `dockyard down`).

    If they are up, --allow-naive starts the order service again, and nothing else happens.
    """
    import asyncio

    from dockyard.local.options import options_from_environ, with_naive_allowed
    from dockyard.local.platform import LocalPlatform

    platform = LocalPlatform.open(home)
    options = options_from_environ(os.environ, port_offset, liveness_timeout, _parse_replicas(replicas))
    if allow_naive:
        options = with_naive_allowed(options)
    if detach or platform.is_up():
        started = platform.up(options, report=_print_progress)
        if allow_naive and not started:
            platform.restart("order", environ=options.environ["order"])
        if seed and started:
            asyncio.run(_seed(platform))
        _print_started(platform, as_json, already_up=not started, seeded=seed and started)
    else:
        _run_foreground(platform, options, as_json, seed=seed)


async def _seed(platform: "LocalPlatform") -> None:
    from dockyard import sample_data
    from libs.runtime.clock import SystemClock

    _print_progress("loading the sample catalogue and carriers")
    await sample_data.seed(platform.urls, SystemClock(), SEED_TIMEOUT_SECONDS)


def _parse_replicas(text: str) -> dict[str, int]:
    """By service. Raises BadParameter."""
    counts = {}
    for item in filter(None, text.split(",")):
        name, _, number = item.partition("=")
        if name not in MESSAGING_SERVICES or not number.isdecimal() or not 1 <= int(number) <= REPLICAS_MAX:
            raise typer.BadParameter(
                f"{item!r} is not one of {', '.join(MESSAGING_SERVICES)} with = and a number up to {REPLICAS_MAX}",
                param_hint="--replicas",
            )
        counts[name] = int(number)
    return counts


def _run_foreground(platform: "LocalPlatform", options: "PlatformOptions", as_json: bool, *, seed: bool) -> None:
    """The supervisor in the foreground."""
    import asyncio

    from dockyard.local.errors import translate_write_errors
    from dockyard.local.logfiles import open_append
    from dockyard.local.supervisor import AlreadyRunningError, Supervisor
    from libs.kernel.errors import DockyardError
    from libs.runtime.clock import SystemClock
    from libs.telemetry.logs import configure_logging

    home = platform.home
    home.create()

    async def report_ready(ready: asyncio.Event) -> None:
        await ready.wait()
        seeded = seed
        try:
            if seed:
                await _seed(platform)
        except DockyardError as error:
            seeded = False
            _print_progress(f"the platform is up, but seeding failed: {error}")
        _print_started(platform, as_json, already_up=False, seeded=seeded)

    async def run() -> None:
        ready = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            report_task = group.create_task(report_ready(ready))
            await Supervisor(home, options, SystemClock(), _print_progress).run(on_ready=lambda _: ready.set())
            report_task.cancel()

    with translate_write_errors(home.log("supervisor")):
        log = open_append(home.log("supervisor"))
    with log:
        configure_logging("supervisor", "INFO", log)
        try:
            asyncio.run(run())
        except* AlreadyRunningError:
            platform.up(options)
            _print_started(platform, as_json, already_up=True, seeded=False)


def _print_progress(message: str) -> None:
    print_stderr(f"· {message}")


def _print_started(platform: "LocalPlatform", as_json: bool, *, already_up: bool, seeded: bool) -> None:
    from rich.console import Group

    from dockyard.client_tls import with_admin_scheme

    value = {
        "home": str(platform.home.path),
        "already_up": already_up,
        "seeded": seeded,
        "services": {
            name: {
                "url": process.url,
                "grpc": process.grpc_address if process.grpc_port else None,
                "admin": with_admin_scheme(process.admin_url),
            }
            for name, process in platform.processes.items()
            if name in platform.state.running
        },
    }
    hints = [render_next_steps(platform.urls["order"])] if seeded else []
    print_result(value, as_json, lambda: Group(_urls_table(value), *hints))


def _urls_table(value: dict[str, Any]) -> "Table":
    from dockyard.tables import Table

    title = f"{'already up' if value['already_up'] else 'up'} in {value['home']}"
    table = Table("service", "HTTP (OpenAPI at /docs)", "gRPC (with reflection)", "for operators", title=title)
    for name, process in sorted(value["services"].items()):
        table.add_row(name, process["url"], process["grpc"] or "–", process["admin"])
    return table


def down(home: HomeOption, as_json: JsonOption = False) -> None:
    """Stop the instance: services first, then Redis and PostgreSQL."""
    from dockyard.local.platform import LocalPlatform

    stopped = LocalPlatform.open(home).down()
    message = f"{home} is down" if stopped else f"nothing was up in {home}"
    print_result({"home": str(home), "was_up": stopped}, as_json, lambda: message)


def restart(
    home: HomeOption,
    which: Annotated[list[str] | None, typer.Argument(help=f"{', '.join(SERVICE_NAMES)}; or all.")] = None,
    as_json: JsonOption = False,
) -> None:
    """Give services new processes, one after the other, without losing a request: they take new code into use."""
    import uvloop

    from dockyard.api_client import find_platform
    from dockyard.local.migrate import migrate_all
    from dockyard.local.platform import LocalPlatform
    from libs.kernel.errors import InvalidRequestError

    platform = find_platform(home)
    if not isinstance(platform, LocalPlatform):
        raise InvalidRequestError(
            "what runs this deployment restarts it: `docker compose restart`, `kubectl rollout restart`"
        )
    if unknown := {*(which or ())} - {*SERVICE_NAMES}:
        raise InvalidRequestError(f"{', '.join(sorted(unknown))} is no service; there are {', '.join(SERVICE_NAMES)}")
    # New code may need more than the old one, which lives with that.
    names = which or SERVICE_NAMES
    uvloop.run(migrate_all({name: platform.database_urls[name] for name in names}, _print_progress))
    pids = {}
    states = platform.state.running
    for process in [replica for name in names for replica in platform.replicas(name) if replica in states]:
        if states[process].phase == "stopped":
            _print_progress(f"{process} was stopped, and stays so")
            continue
        _print_progress(f"a new process for {process}")
        pids[process] = platform.rolling_restart(process)
    print_result({"home": str(home), "pids": pids}, as_json, lambda: f"{', '.join(pids)}: restarted")


def status(home: HomeOption, as_json: JsonOption = False) -> None:
    """Show what runs, what is wrong with it, and what to do about that."""
    from dockyard.deployment import Deployment
    from dockyard.local.platform import LocalPlatform
    from dockyard.local.status import get_deployment_status, get_local_status
    from libs.runtime.clock import SystemClock

    platform = LocalPlatform.open(home)
    snapshot = (
        get_deployment_status(home, Deployment.from_file(home))
        if home.is_file()
        else get_local_status(platform, SystemClock())
    )
    print_result(snapshot, as_json, lambda: _status_table(snapshot, platform.home))
    for problem in () if as_json else snapshot.problems:
        print_stderr(problem)
    if snapshot.phase != "up" or snapshot.problems:
        raise typer.Exit(EXIT_FAILED)


def _status_table(snapshot: "PlatformStatus", home: "HomeDirectory") -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Table, TextLine

    if not snapshot.processes:
        return TextLine(not_running_message(home))
    numeric_columns = ("pid", "ports", "up s", "restarts", "CPU s", "MiB")
    table = Table(
        "process", "phase", *numeric_columns, title=f"{snapshot.phase} in {snapshot.home}", right=numeric_columns
    )
    for process in snapshot.processes:
        table.add_row(
            process.name,
            process.phase,
            str(process.pid or "–"),
            " ".join(map(str, process.ports)) or "–",
            f"{process.uptime_seconds:.0f}",
            f"{process.restarts}{f' ({process.last_exit})' if process.last_exit else ''}",
            "–" if process.cpu_seconds is None else f"{process.cpu_seconds:.1f}",
            "–" if process.rss_bytes is None else f"{process.rss_bytes / MEBIBYTE:.0f}",
        )
    return Group(table, *(TextLine(message) for process in snapshot.processes for message in _health_notes(process)))


def _health_notes(process: "ProcessStatus") -> "Iterator[str]":
    """What is on its way in a service, and what waits until somebody decides."""
    if process.lease and process.lease.members > 1:
        lease_info = f"lease {process.lease.token}, {process.lease.remaining_seconds:.1f} s left"
        yield f"{process.name}: one of {process.lease.members} that run sagas, {process.lease.sagas} now ({lease_info})"
    for component, seconds in process.lag_seconds.items():
        if seconds >= LAG_DISPLAY_THRESHOLD_SECONDS:
            yield f"{process.name}: {component} {seconds:.0f} s behind"
    for component, count in process.parked.items():
        yield f"{process.name}: {count} {component} parked"
    for peer, state in process.breakers.items():
        if state != "closed":
            yield f"{process.name}: its breaker to {peer} is open"
