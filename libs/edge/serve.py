"""A service process from its first line to its last: start, one clear sentence when that fails, drain, stop.

Once it serves it ends when it is asked to, and for what no loop can heal by trying again (see libs.runtime.loops).
Exit codes: 0 stopped as asked, 2 settings, 3 environment (a port, the database, its schema), 1 anything else.
"""

import asyncio
import gc
import os
import resource
import signal
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Generic, TypeVar

import grpc
import uvloop
from fastapi import FastAPI
from opentelemetry import trace

from libs.edge.certificates import Certificates, certificates_in
from libs.edge.http_server import HttpOptions, HttpServer
from libs.edge.listening import bind_grpc, bind_http, hand_over, stop_listening, take_silent
from libs.kernel.errors import CannotStart, DockyardError
from libs.runtime import failpoints
from libs.runtime.clock import SystemClock
from libs.runtime.loops import KeptLoop, Loop, named
from libs.runtime.migrate import migrate
from libs.runtime.settings import InvalidSettingsError, ServiceSettings, load, load_database_url
from libs.telemetry.logs import configure_logging, get_logger
from libs.telemetry.provider import TracingConfigError, create_tracer_provider
from libs.telemetry.tracing import UNTRACED, use_context

__all__ = ["Entrances", "Loop", "Process", "main"]

EXIT_FAILED = 1
EXIT_SETTINGS = 2
EXIT_ENVIRONMENT = 3
# A request allocates a few hundred short-lived objects: at Python's default of 700 every other one would collect.
GC_THRESHOLD = (50_000, 20, 20)
# For callers who have connected to say what they want, before the port is left to another process.
SPEAKING_SECONDS = 0.5
# When callers have taken all the time that there was: for what is noted already and not yet written down.
LAST_WORDS_SECONDS = 1.0
# What a process may have open. Many systems give it 1,024 unless it asks; callers alone may have twice as many.
DESCRIPTORS = 4096
# What no loop heals by trying again: an environment that somebody must change first, which the message asks for, and
# memory that was refused, because anything may be half done then that a new process begins afresh.
FINAL = (CannotStart, MemoryError)

log = get_logger(__name__)

S = TypeVar("S", bound=ServiceSettings)

# Its exception is why the process cannot go on; its result, whether callers are given time to go elsewhere.
Ending = asyncio.Future[bool]
# A server, and how it is told whether we serve.
GrpcEntrance = tuple[grpc.aio.Server, Callable[[bool], Awaitable[None]]]


@dataclass(frozen=True, slots=True)
class Entrances:
    """What a built service consists of.

    `app` and `grpc` are for callers, `admin_app` and `admin_grpc` for operators, on ports of their own.
    `loops` run until they are cancelled, and are started again when they end by themselves.
    `answer_now` is for callers who wait for something that may take longer than this process has. `drain` finishes what
    was begun, after the entrances closed.
    """

    app: FastAPI
    admin_app: FastAPI
    grpc: GrpcEntrance | None = None
    admin_grpc: GrpcEntrance | None = None
    loops: Sequence[Loop] = ()
    answer_now: Callable[[], None] = lambda: None
    drain: Sequence[Callable[[], Awaitable[None]]] = field(default=())


Build = Callable[[S], AbstractAsyncContextManager[Entrances]]


@dataclass(frozen=True, slots=True)
class Process(Generic[S]):
    """A service as its `main` describes it. `build` opens what the service needs and closes it again."""

    name: str
    settings: type[S]
    migrations: Path
    build: Build[S]

    def __post_init__(self) -> None:
        """Whoever runs a service's module by itself would else see it end at once, as if all were well."""
        spec = getattr(sys.modules["__main__"], "__spec__", None)
        if spec is not None and spec.name == f"services.{self.name}.main":
            sys.exit(f"{self.name} is started with `python -m services {self.name} [migrate]`")


def main(process: Process[S], arguments: Sequence[str]) -> int:
    """Serves, or with the argument `migrate` brings the schema up to date; returns the exit code."""
    if arguments not in ([], ["migrate"]):
        return _say(f"usage: python -m services {process.name} [migrate]", EXIT_SETTINGS)
    try:
        if arguments:
            url = load_database_url(process.settings)
            configure_logging(process.name, "INFO")
            return _run(process.name, lambda: migrate(url, process.migrations))
        settings = load(process.settings)
        configure_logging(process.name, settings.log_level)
        tracer_provider = create_tracer_provider(process.name)
    except (InvalidSettingsError, TracingConfigError) as error:
        return _say(f"{process.name}: {error}", EXIT_SETTINGS)
    failpoints.arm(settings.failpoint)
    trace.set_tracer_provider(tracer_provider)
    try:
        return _run(process.name, lambda: _serve(process, settings))
    finally:
        tracer_provider.shutdown()


def _run(name: str, work: Callable[[], Awaitable[object]]) -> int:
    async def run() -> None:
        await work()

    try:
        uvloop.run(run())
    except CannotStart as error:
        return _say(f"{name} cannot start: {error}", EXIT_ENVIRONMENT)
    except DockyardError as error:
        return _say(
            f"{name} cannot start: {error.message}; check its database_url and that the server runs", EXIT_ENVIRONMENT
        )
    except MemoryError:
        return _say(f"{name} cannot go on: it was refused memory; give it more, or less to do at once", EXIT_FAILED)
    return 0


def _say(sentence: str, code: int) -> int:
    sys.stderr.write(sentence + "\n")
    return code


async def _serve(process: Process[S], settings: S) -> None:
    _ask_for_descriptors()
    sockets = [
        bind_http(settings.host, port, shares_port=settings.reuse_port)
        for port in (settings.http_port, settings.admin_http_port)
    ]
    async with process.build(settings) as entrances:
        ending: Ending = asyncio.get_running_loop().create_future()
        with _signals(ending):
            await _run_until(ending, settings, entrances, sockets)


async def _run_until(
    ending: Ending, settings: ServiceSettings, entrances: Entrances, sockets: Sequence[socket.socket]
) -> None:
    certificates = certificates_in(settings.tls_directory)
    servers = _http_servers(settings, entrances, sockets, certificates)
    grpc_entrances = await _open_grpc(settings, entrances, certificates)
    async with _task_group() as group:
        for _, tell_serving in grpc_entrances:
            await tell_serving(True)
        for server in servers:
            await server.start(group)
        loops = [group.create_task(_keep(name, loop, ending)) for name, loop in named(entrances.loops).items()]
        for server in servers:
            await server.wait_until_started()
        _settle_memory()
        log.info("ready", extra={"http_port": settings.http_port, "grpc_port": settings.grpc_port, "pid": os.getpid()})
        await asyncio.wait([ending])
        log.info("stopping")
        for _, tell_serving in grpc_entrances:
            await tell_serving(False)
        await _leave(settings, entrances, servers, sockets, ending)
        entrances.answer_now()
        closing = SystemClock().monotonic()
        await asyncio.gather(
            *(server.stop() for server in servers),
            *(server.stop(settings.drain_seconds) for server, _ in grpc_entrances),
        )
        for loop in loops:
            loop.cancel()
        left = settings.drain_seconds - (SystemClock().monotonic() - closing)
        await _drain(entrances, loops, max(left, LAST_WORDS_SECONDS))
    log.info("stopped")
    ending.result()


@asynccontextmanager
async def _task_group() -> AsyncIterator[asyncio.TaskGroup]:
    """Open a task group that raises CannotStart unwrapped, so that it is reported in one sentence."""
    try:
        async with asyncio.TaskGroup() as group:
            yield group
    except* CannotStart as errors:
        raise errors.exceptions[0] from None


def _http_servers(
    settings: ServiceSettings, entrances: Entrances, sockets: Sequence[socket.socket], certificates: Certificates | None
) -> Sequence[HttpServer]:
    """Create the public and the admin server. The settings for proxies and browsers apply to the public one only."""
    common = HttpOptions(settings.drain_seconds, settings.http_body_timeout_seconds)
    public = replace(
        common,
        parser=settings.http_parser,
        root_path=settings.root_path,
        forwarded_allow_ips=settings.forwarded_allow_ips,
        cors_origins=settings.cors_origins.replace(",", " ").split(),
    )
    admin = replace(common, certificates=certificates)
    return HttpServer(entrances.app, sockets[0], public), HttpServer(entrances.admin_app, sockets[1], admin)


async def _leave(
    settings: ServiceSettings,
    entrances: Entrances,
    servers: Sequence[HttpServer],
    sockets: Sequence[socket.socket],
    ending: Ending,
) -> None:
    """Serves callers until they have gone elsewhere; whoever is new goes there at once if another one listens here."""
    for app in (entrances.app, entrances.admin_app):
        app.state.is_leaving = True
    failed = ending.exception() is not None
    if not failed and not ending.result():
        return
    if settings.reuse_port and not failed:
        await _leave_ports(settings, sockets)
    for server in servers:
        server.disable_keep_alive()
    await asyncio.sleep(settings.shutdown_delay_seconds)


async def _leave_ports(settings: ServiceSettings, sockets: Sequence[socket.socket]) -> None:
    """Leave shared ports to the next process without resetting connections that are not accepted yet."""
    grpc_ports = [port for port in (settings.grpc_port, settings.admin_grpc_port) if port]
    for port in (settings.http_port, settings.admin_http_port, *grpc_ports):
        hand_over(port)
    for listener in sockets:
        take_silent(listener)
    await asyncio.sleep(SPEAKING_SECONDS)
    # The HTTP listeners stay open until their servers stop, for clients that are slow to send.
    for port in grpc_ports:
        stop_listening(port)


async def _open_grpc(
    settings: ServiceSettings, entrances: Entrances, certificates: Certificates | None
) -> Sequence[GrpcEntrance]:
    """Starts those that have a port."""
    opened = []
    for entrance, port in ((entrances.grpc, settings.grpc_port), (entrances.admin_grpc, settings.admin_grpc_port)):
        if entrance is not None and port:
            bind_grpc(entrance[0], settings.host, port, certificates)
            await entrance[0].start()
            opened.append(entrance)
    return opened


async def _drain(entrances: Entrances, loops: Collection["asyncio.Task[None]"], seconds: float) -> None:
    """Finishes what was begun. Loops that were told to end go first: what they note then is written down as well."""
    try:
        async with asyncio.timeout(seconds):
            if loops:
                await asyncio.wait(loops, timeout=seconds / 2)
            for finish in entrances.drain:
                await finish()
    except TimeoutError:
        log.warning("stopped before everything begun was finished; it is durable and resumes at the next start")


async def _keep(name: str, loop: Loop, ending: Ending) -> None:
    """Runs a loop until it is cancelled; what no loop can heal ends the process, as gently as a signal does."""
    try:
        with use_context(UNTRACED):
            await KeptLoop(name, loop, SystemClock(), FINAL).run()
    except FINAL as error:
        log.exception("the process cannot go on", extra={"task": name})
        if not ending.done():
            ending.set_exception(error)


def _settle_memory() -> None:
    """What exists now lives as long as the process: the collector need not look at it again, nor for the first time."""
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLD)


def _ask_for_descriptors() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = DESCRIPTORS if hard == resource.RLIM_INFINITY else min(DESCRIPTORS, hard)
    if soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


@contextmanager
def _signals(ending: Ending) -> Iterator[None]:
    """The first SIGTERM or SIGINT stops gracefully, the second at once.

    After SIGTERM callers have time to go elsewhere. SIGINT is for when there is no other process to go to.
    """
    loop = asyncio.get_running_loop()

    def stop(leaves: bool) -> None:
        if ending.done():
            os._exit(1)
        ending.set_result(leaves)

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop, number == signal.SIGTERM)
    try:
        yield
    finally:
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.remove_signal_handler(number)
