"""How an instance is, for people and programs: what runs, what is wrong with it, and what to do about that."""

import shutil
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from dockyard.certificates import admin_url
from dockyard.deployment import Deployment
from dockyard.local.platform import Platform
from dockyard.local.processes import usage
from dockyard.local.state import Running, State
from dockyard.local.vitals import Lease, Vitals, ask
from libs.runtime.behind import STILL_SECONDS
from libs.runtime.clock import Clock
from libs.runtime.processes import Identity, is_alive, is_stopped

# With less nothing can be written down.
FREE_BYTES_MIN = 1024 * 1024


@dataclass(frozen=True, slots=True)
class ProcessStatus:
    """One process. CPU seconds and memory are None where they cannot be told.

    `lag_seconds` tells in seconds how far its followers are behind what they follow, `parked` what waits until somebody
    decides, `breakers` whom it calls and whom of them it leaves alone for a moment ("open"). With a `lease` it runs
    sagas.
    """

    name: str
    phase: str
    pid: int | None
    ports: tuple[int, ...]
    uptime_seconds: float
    restarts: int
    last_exit: str
    cpu_seconds: float | None
    rss_bytes: int | None
    lag_seconds: Mapping[str, float]
    parked: Mapping[str, int]
    breakers: Mapping[str, str]
    lease: Lease | None = None


@dataclass(frozen=True, slots=True)
class Status:
    """The whole instance. `servers` tells of each server whether it is ours or was given; `problems` are sentences."""

    home: str
    phase: str
    port_offset: int
    supervisor_pid: int | None
    servers: Mapping[str, str]
    processes: tuple[ProcessStatus, ...]
    problems: tuple[str, ...]


def take(platform: Platform, clock: Clock) -> Status:
    """How it is now, by its own record and by what each service answers. Whose supervisor was killed is `crashed`."""
    found = platform.state
    alive = platform.is_up()
    phase = found.phase if alive or found.phase == "down" else "crashed"
    ports = _ports(platform, found)
    vitals = _ask_all(
        {
            name: admin_url(one.admin_url)
            for name, one in platform.processes.items()
            if _may_answer(found.running.get(name))
        }
    )
    processes = tuple(
        _one(name, running, ports[name], vitals.get(name, Vitals()), clock)
        for name, running in sorted(found.running.items())
    )
    servers = {name: "managed" if name in found.running else "external" for name in ("postgres", "redis")}
    return Status(
        home=str(platform.home.path),
        phase=phase,
        port_offset=found.persistent.port_offset,
        supervisor_pid=found.supervisor.pid if found.supervisor and alive else None,
        servers=servers if found.running else {},
        processes=processes,
        problems=(
            *_of_instance(platform, phase),
            *(said for one in processes if alive for said in _of_process(one)),
        ),
    )


def look(path: Path, deployment: Deployment) -> Status:
    """How a deployment is, by what its services answer. Raises EnvironmentProblem."""
    vitals = _ask_all({name: deployment.admin_urls[name] for name in deployment.services})
    processes = tuple(
        ProcessStatus(
            name=name,
            phase="unreachable" if told is None else "ready",
            pid=None,
            ports=tuple(filter(None, (deployment.services[name].http_port, deployment.services[name].grpc_port))),
            uptime_seconds=0.0,
            restarts=0,
            last_exit="",
            cpu_seconds=None,
            rss_bytes=None,
            lag_seconds=told.lag_seconds if told else {},
            parked=told.parked if told else {},
            breakers=told.breakers if told else {},
        )
        for name, told in sorted(vitals.items())
    )
    return Status(
        home=str(path),
        phase="up" if all(vitals.values()) else "partly up" if any(vitals.values()) else "down",
        port_offset=0,
        supervisor_pid=None,
        servers={},
        processes=processes,
        problems=(
            *(f"{one.name} does not answer" for one in processes if one.phase == "unreachable"),
            *(said for one in processes for said in _behind(one, "see its log")),
        ),
    )


def _may_answer(running: Running | None) -> bool:
    if running is None or running.process is None or running.phase not in ("ready", "unresponsive"):
        return False
    return not is_stopped(running.process)


def _ask_all(urls: Mapping[str, str]) -> Mapping[str, Vitals | None]:
    """All at once: several may not answer."""
    if not urls:
        return {}
    with ThreadPoolExecutor(len(urls)) as threads:
        return dict(zip(urls, threads.map(ask, urls.values()), strict=True))


def _ports(platform: Platform, found: State) -> dict[str, tuple[int, ...]]:
    services = {name: tuple(one.ports) for name, one in platform.processes.items()}
    kept = found.persistent
    servers = {"postgres": kept.postgres_port, "redis": kept.redis_port, "traces": kept.traces_port}
    return {**services, **{name: (port,) for name, port in servers.items()}}


def _one(name: str, running: Running, ports: tuple[int, ...], vitals: Vitals | None, clock: Clock) -> ProcessStatus:
    process = running.process if running.process is not None and is_alive(running.process) else None
    used = usage(process) if process else None
    return ProcessStatus(
        name=name,
        phase=_phase(running, process, silent=vitals is None),
        pid=process.pid if process else None,
        ports=ports,
        uptime_seconds=max(0, clock.unix_ms() - running.since_unix_ms) / 1000 if process else 0.0,
        restarts=running.restarts,
        last_exit=running.last_exit,
        cpu_seconds=round(used.cpu_seconds, 2) if used else None,
        rss_bytes=used.rss_bytes if used else None,
        lag_seconds=vitals.lag_seconds if vitals else {},
        parked=vitals.parked if vitals else {},
        breakers=vitals.breakers if vitals else {},
        lease=vitals.lease if vitals else None,
    )


def _phase(running: Running, process: Identity | None, *, silent: bool) -> str:
    """What is seen now goes before what was written down a moment ago."""
    if running.phase not in ("ready", "unresponsive"):
        return running.phase
    if process is None:
        return "exited"
    return "unresponsive" if silent or is_stopped(process) else running.phase


def _of_instance(platform: Platform, phase: str) -> Iterator[str]:
    home = platform.home.path
    if phase == "crashed":
        yield "the supervisor is gone and its processes with it: start again with `dockyard up`"
    if phase != "down" and shutil.disk_usage(home).free < FREE_BYTES_MIN:
        yield f"the disk of {home} is full: free some space, and everything goes on by itself"


def _of_process(one: ProcessStatus) -> Iterator[str]:
    see = f"see `dockyard logs {one.name}`"
    if one.phase == "unresponsive":
        yield (
            f"{one.name} does not answer: {see}; it is started again when patience ends (`dockyard up --liveness-timeout`), "
            f"or now with `kill -9 {one.pid}`"
        )
    elif one.phase in ("exited", "restarting"):
        yield f"{one.name} ended{f' ({one.last_exit})' if one.last_exit else ''} and is started again: {see}"
    yield from _behind(one, see)


def _behind(one: ProcessStatus, see: str) -> Iterator[str]:
    for what, seconds in one.lag_seconds.items():
        if seconds >= STILL_SECONDS:
            yield f"{one.name}: {what} {seconds:.0f} s behind: {see}"
