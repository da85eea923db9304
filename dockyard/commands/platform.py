"""`dockyard up`, `down`, `restart`, `status`."""

import os
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard.asking import nothing_up
from dockyard.commands.seed import SEED_TIMEOUT_SECONDS, next_steps
from dockyard.terminal import EXIT_FAILED, HomeOption, JsonOption, answer, complain, exits
from libs.topology import NAMES, TALKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rich.console import RenderableType

    from dockyard.local.home import Home
    from dockyard.local.options import Options
    from dockyard.local.platform import Platform
    from dockyard.local.status import ProcessStatus, Status
    from dockyard.tables import Table

# dockyard.local.services.PORT_OFFSET_MAX, without importing it for every command.
PORT_OFFSET_MAX = 50_000
MEBIBYTE = 1024 * 1024
# Of one service on one machine.
REPLICAS_MAX = 20
# What follows something looks for news every few seconds.
BEHIND_SECONDS_SHOWN = 5.0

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

PatienceOption = Annotated[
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
    app.command(epilog=exits("a new process did not get ready, and the present one stays"))(restart)
    app.command(epilog=exits("it is not up, or something in it stands still"))(status)


def up(
    home: HomeOption,
    detach: Annotated[bool, typer.Option("--detach", "-d", help="Return when it is ready.")] = False,
    port_offset: PortOffsetOption = None,
    liveness_timeout: PatienceOption = 200.0,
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

    from dockyard.local.options import allowing_naive, from_environ
    from dockyard.local.platform import Platform

    platform = Platform.open(home)
    options = from_environ(os.environ, port_offset, liveness_timeout, _replicas(replicas))
    if allow_naive:
        options = allowing_naive(options)
    if detach or platform.is_up():
        started = platform.up(options, report=_tell)
        if allow_naive and not started:
            platform.restart("order", environ=options.environ["order"])
        if seed and started:
            asyncio.run(_seed(platform))
        _show_up(platform, as_json, already=not started, seeded=seed and started)
    else:
        _stay(platform, options, as_json, seed=seed)


async def _seed(platform: "Platform") -> None:
    from dockyard import sample_data
    from libs.runtime.clock import SystemClock

    _tell("loading the sample catalogue and carriers")
    await sample_data.seed(platform.urls, SystemClock(), SEED_TIMEOUT_SECONDS)


def _replicas(wanted: str) -> dict[str, int]:
    """By service. Raises BadParameter."""
    found = {}
    for one in filter(None, wanted.split(",")):
        name, _, number = one.partition("=")
        if name not in TALKING or not number.isdecimal() or not 1 <= int(number) <= REPLICAS_MAX:
            raise typer.BadParameter(
                f"{one!r} is not one of {', '.join(TALKING)} with = and a number up to {REPLICAS_MAX}",
                param_hint="--replicas",
            )
        found[name] = int(number)
    return found


def _stay(platform: "Platform", options: "Options", as_json: bool, *, seed: bool) -> None:
    """The supervisor in the foreground."""
    import asyncio

    from dockyard.local.logfiles import appending
    from dockyard.local.problems import writing
    from dockyard.local.supervisor import AlreadyUp, Supervisor
    from libs.kernel.errors import DockyardError
    from libs.runtime.clock import SystemClock
    from libs.telemetry.logs import configure_logging

    home = platform.home
    home.create()

    async def announce(ready: asyncio.Event) -> None:
        await ready.wait()
        seeded = seed
        try:
            if seed:
                await _seed(platform)
        except DockyardError as error:
            seeded = False
            _tell(f"the platform is up, but seeding failed: {error}")
        _show_up(platform, as_json, already=False, seeded=seeded)

    async def run() -> None:
        ready = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            announcing = group.create_task(announce(ready))
            await Supervisor(home, options, SystemClock(), _tell).run(up=lambda _: ready.set())
            announcing.cancel()

    with writing(home.log("supervisor")):
        log = appending(home.log("supervisor"))
    with log:
        configure_logging("supervisor", "INFO", log)
        try:
            asyncio.run(run())
        except* AlreadyUp:
            platform.up(options)
            _show_up(platform, as_json, already=True, seeded=False)


def _tell(what: str) -> None:
    complain(f"· {what}")


def _show_up(platform: "Platform", as_json: bool, *, already: bool, seeded: bool) -> None:
    from rich.console import Group

    from dockyard.certificates import admin_url

    value = {
        "home": str(platform.home.path),
        "already_up": already,
        "seeded": seeded,
        "services": {
            name: {
                "url": one.url,
                "grpc": one.grpc_address if one.grpc_port else None,
                "admin": admin_url(one.admin_url),
            }
            for name, one in platform.processes.items()
            if name in platform.state.running
        },
    }
    hints = [next_steps(platform.urls["order"])] if seeded else []
    answer(value, as_json, lambda: Group(_urls_table(value), *hints))


def _urls_table(value: dict[str, Any]) -> "Table":
    from dockyard.tables import Table

    title = f"{'already up' if value['already_up'] else 'up'} in {value['home']}"
    table = Table("service", "HTTP (OpenAPI at /docs)", "gRPC (with reflection)", "for operators", title=title)
    for name, one in sorted(value["services"].items()):
        table.add_row(name, one["url"], one["grpc"] or "–", one["admin"])
    return table


def down(home: HomeOption, as_json: JsonOption = False) -> None:
    """Stop the instance: services first, then Redis and PostgreSQL."""
    from dockyard.local.platform import Platform

    stopped = Platform.open(home).down()
    sentence = f"{home} is down" if stopped else f"nothing was up in {home}"
    answer({"home": str(home), "was_up": stopped}, as_json, lambda: sentence)


def restart(
    home: HomeOption,
    which: Annotated[list[str] | None, typer.Argument(help=f"{', '.join(NAMES)}; or all.")] = None,
    as_json: JsonOption = False,
) -> None:
    """Give services new processes, one after the other, without losing a request: they take new code into use."""
    import uvloop

    from dockyard.asking import running
    from dockyard.local.platform import Platform
    from dockyard.local.schemas import migrate_all
    from libs.kernel.errors import Invalid

    platform = running(home)
    if not isinstance(platform, Platform):
        raise Invalid("what runs this deployment restarts it: `docker compose restart`, `kubectl rollout restart`")
    if unknown := {*(which or ())} - {*NAMES}:
        raise Invalid(f"{', '.join(sorted(unknown))} is no service; there are {', '.join(NAMES)}")
    # New code may need more than the old one, which lives with that.
    names = which or NAMES
    uvloop.run(migrate_all({name: platform.database_urls[name] for name in names}, _tell))
    pids = {}
    kept = platform.state.running
    for process in [one for name in names for one in platform.replicas(name) if one in kept]:
        if kept[process].phase == "stopped":
            _tell(f"{process} was stopped, and stays so")
            continue
        _tell(f"a new process for {process}")
        pids[process] = platform.renew(process)
    answer({"home": str(home), "pids": pids}, as_json, lambda: f"{', '.join(pids)}: restarted")


def status(home: HomeOption, as_json: JsonOption = False) -> None:
    """Show what runs, what is wrong with it, and what to do about that."""
    from dockyard.deployment import Deployment
    from dockyard.local.platform import Platform
    from dockyard.local.status import look, take
    from libs.runtime.clock import SystemClock

    platform = Platform.open(home)
    taken = look(home, Deployment.read(home)) if home.is_file() else take(platform, SystemClock())
    answer(taken, as_json, lambda: _status_table(taken, platform.home))
    for problem in () if as_json else taken.problems:
        complain(problem)
    if taken.phase != "up" or taken.problems:
        raise typer.Exit(EXIT_FAILED)


def _status_table(taken: "Status", home: "Home") -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Line, Table

    if not taken.processes:
        return Line(nothing_up(home))
    numbers = ("pid", "ports", "up s", "restarts", "CPU s", "MiB")
    table = Table("process", "phase", *numbers, title=f"{taken.phase} in {taken.home}", right=numbers)
    for one in taken.processes:
        table.add_row(
            one.name,
            one.phase,
            str(one.pid or "–"),
            " ".join(map(str, one.ports)) or "–",
            f"{one.uptime_seconds:.0f}",
            f"{one.restarts}{f' ({one.last_exit})' if one.last_exit else ''}",
            "–" if one.cpu_seconds is None else f"{one.cpu_seconds:.1f}",
            "–" if one.rss_bytes is None else f"{one.rss_bytes / MEBIBYTE:.0f}",
        )
    return Group(table, *(Line(sentence) for one in taken.processes for sentence in _waiting(one)))


def _waiting(one: "ProcessStatus") -> "Iterator[str]":
    """What is on its way in a service, and what waits until somebody decides."""
    if one.lease and one.lease.members > 1:
        held = f"lease {one.lease.token}, {one.lease.remaining_seconds:.1f} s left"
        yield f"{one.name}: one of {one.lease.members} that run sagas, {one.lease.sagas} now ({held})"
    for what, seconds in one.lag_seconds.items():
        if seconds >= BEHIND_SECONDS_SHOWN:
            yield f"{one.name}: {what} {seconds:.0f} s behind"
    for what, count in one.parked.items():
        yield f"{one.name}: {count} {what} parked"
    for peer, state in one.breakers.items():
        if state != "closed":
            yield f"{one.name}: its breaker to {peer} is open"
