"""What is known of each process of an instance: how it is started, asked whether it is ready, and stopped."""

import asyncio
import contextlib
import os
import secrets
import signal
import struct
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace

from dockyard.local import postgres, redis
from dockyard.local.account import check_reachable, server_account
from dockyard.local.children import Program, start
from dockyard.local.home import Home
from dockyard.local.keeper import READY_SECONDS, Process, ProcessSpec
from dockyard.local.options import POSTGRES_URL, REDIS_URL
from dockyard.local.ports import Claims
from dockyard.local.problems import EnvironmentProblem
from dockyard.local.state import Kept
from libs.runtime.proxies import no_proxy_with_loopback
from libs.topology import HOST, NAMES, Service

# Beside the services' ports, and as those outside the range that outgoing connections use.
POSTGRES_PORT = 8110
REDIS_PORT = 8111
TRACES_PORT = 8112
ANSWER_SECONDS = 2.0
OK = b"HTTP/1.1 200 "
# A process has twelve connections to its database at most, and now and then one for a rebuild or an operator.
CONNECTIONS_EACH = 14
# PostgreSQL's log is at most about twice max_wal_size, 4 GB, and a slow machine replays 10 MB a second.
RECOVERY_SECONDS = 400.0
# What a PostgreSQL answers before it asks who we are (its protocol's SSLRequest): whether it speaks TLS.
POSTGRES_QUESTION, POSTGRES_ANSWERS = struct.pack("!ii", 8, 80877103), (b"S", b"N")
# How HTTP/2 begins, with empty settings (RFC 9113 §3.4), and where the server's answer says that it is settings too.
HTTP2_QUESTION, HTTP2_SETTINGS_AT = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes((0, 0, 0, 4, 0, 0, 0, 0, 0)), 3
# How long a service whose successor serves already goes on with the callers it has, and how long it may then take to
# finish what it has begun: ten seconds together.
LEAVE_SECONDS = 4.0
DRAIN_SECONDS = 6.0
# Its interpreter needs a moment to end, and a busy machine more.
SERVICE_STOP_SECONDS = DRAIN_SECONDS + 7.0
TRACES_STOP_SECONDS = 3.0


def choose(kept: Kept, claims: Claims) -> Kept:
    """The same with passwords and ports for our own servers: those of last time unless somebody took a port since."""
    return replace(
        kept,
        postgres_password=kept.postgres_password or secrets.token_urlsafe(24),
        postgres_port=claims.take_one(kept.postgres_port or POSTGRES_PORT + kept.port_offset),
        redis_password=kept.redis_password or secrets.token_urlsafe(24),
        redis_namespace=kept.redis_namespace or redis.new_namespace(),
        redis_port=claims.take_one(kept.redis_port or REDIS_PORT + kept.port_offset),
        traces_port=claims.take_one(kept.traces_port or TRACES_PORT + kept.port_offset),
    )


def postgres_plan(home: Home, kept: Kept, processes: int) -> postgres.PostgresPlan:
    """With room for the connections of so many processes of services."""
    connections = max(int(postgres.SETTINGS["max_connections"]), processes * CONNECTIONS_EACH)
    return postgres.PostgresPlan(
        data=home.postgres,
        log=home.log("postgres"),
        port=kept.postgres_port,
        password=kept.postgres_password,
        account=server_account(),
        settings=(("max_connections", str(connections)),),
    )


def redis_plan(home: Home, kept: Kept) -> redis.RedisPlan:
    return redis.RedisPlan(
        directory=home.path, log=home.log("redis"), port=kept.redis_port, password=kept.redis_password
    )


def postgres_spec(home: Home, plan: postgres.PostgresPlan, report: Callable[[str], None]) -> ProcessSpec:
    """PostgreSQL; its data directory is made if there is none. Raises EnvironmentProblem."""
    check_reachable(plan.data, plan.account)
    made_by = postgres.data_major(plan.data)
    binaries = postgres.reachable(
        postgres.find_binaries(os.environ.get("PATH", ""), major=made_by), plan.account, home.path / "installed"
    )
    if made_by is None:
        report(f"making a PostgreSQL {binaries.major} data directory")
        postgres.initialise(binaries, plan)

    async def ready(process: Process) -> bool:
        return postgres.accepts_connections(plan.data, process.pid)

    async def answers() -> bool:
        return (await _answer(plan.port, POSTGRES_QUESTION)).startswith(POSTGRES_ANSWERS)

    return ProcessSpec(
        name="postgres",
        log=plan.log,
        spawn=lambda: postgres.spawn_postgres(binaries, plan),
        ready=ready,
        answers=answers,
        is_quiet=True,
        # After a crash it replays its log first; ended on the way, it would have to begin again.
        ready_seconds=RECOVERY_SECONDS,
        # Fast, then immediate shutdown: the latter replays the log at the next start.
        stop=((signal.SIGINT, postgres.STOP_SECONDS), (signal.SIGQUIT, 5.0)),
    )


def redis_spec(plan: redis.RedisPlan) -> ProcessSpec:
    """Redis. Raises EnvironmentProblem."""
    program = redis.find_redis(os.environ.get("PATH", ""))

    async def answers() -> bool:
        return (await _answer(plan.port, f"AUTH {plan.password}\r\n".encode())).startswith(b"+OK")

    async def ready(_: Process) -> bool:
        return await answers()

    return ProcessSpec(
        name="redis",
        log=plan.log,
        spawn=lambda: redis.spawn_redis(program, plan),
        ready=ready,
        answers=answers,
        stop=((signal.SIGTERM, redis.STOP_SECONDS),),
    )


def traces_endpoint(kept: Kept) -> str:
    """Where the services tell of their spans, if they are kept here."""
    return f"http://{HOST}:{kept.traces_port}"


def traces_spec(home: Home, port: int) -> ProcessSpec:
    """What takes the spans of the services."""

    def spawn() -> Process:
        return start(
            Program(
                argv=[sys.executable, "-P", "-m", "dockyard.traces.receiver", str(home.path), str(port)],
                log=home.log("traces"),
                on_orphaned=signal.SIGKILL,
                environ=inherited(os.environ),
                directory=home.path,
            )
        )

    async def answers() -> bool:
        told = await _answer(port, HTTP2_QUESTION)
        return told[HTTP2_SETTINGS_AT : HTTP2_SETTINGS_AT + 1] == HTTP2_QUESTION[-6:-5]

    async def ready(_: Process) -> bool:
        return await answers()

    return ProcessSpec(
        name="traces",
        log=home.log("traces"),
        spawn=spawn,
        ready=ready,
        answers=answers,
        stop=((signal.SIGTERM, TRACES_STOP_SECONDS),),
        ask_seconds=0.05,
    )


def service_spec(
    name: str,
    service: Service,
    home: Home,
    environ: Callable[[], Mapping[str, str]],
    processes: int = 1,
    without: str = "",
) -> ProcessSpec:
    """One process of a service; `environ` is asked for its settings at every start.

    So many `processes` start at once and share the cores: more than one of each service may take longer. `without`
    names the safeguards to disable.
    """
    module = ["dockyard.control_group", service.name, without] if without else ["services", service.name]
    rolling = {
        f"{service.prefix}REUSE_PORT": "true",
        f"{service.prefix}SHUTDOWN_DELAY_SECONDS": str(LEAVE_SECONDS),
        f"{service.prefix}DRAIN_SECONDS": str(DRAIN_SECONDS),
    }

    def spawn() -> Process:
        return start(
            Program(
                # -P: nothing in the working directory is imported by accident.
                argv=[sys.executable, "-P", "-m", *module],
                log=home.log(name),
                on_orphaned=signal.SIGKILL,
                environ=rolling | inherited(os.environ) | dict(environ()),
                directory=home.path,
            )
        )

    async def ready(process: Process) -> bool:
        # Another process may still listen on the same port.
        answer = await _answer(service.http_port, _question("/readyz"), whole=True)
        return answer.startswith(OK) and b'"pid":%d,' % process.pid in answer

    async def answers() -> bool:
        return (await _answer(service.http_port, _question("/healthz"))).startswith(OK)

    return ProcessSpec(
        name=name,
        log=home.log(name),
        spawn=spawn,
        ready=ready,
        answers=answers,
        stop=((signal.SIGINT, SERVICE_STOP_SECONDS),),
        leave=((signal.SIGTERM, LEAVE_SECONDS + SERVICE_STOP_SECONDS),),
        ready_seconds=READY_SECONDS * max(1.0, processes / len(NAMES)),
        # Five of them import for seconds on all cores: to ask them more often would cost more than it tells.
        ask_seconds=0.05,
    )


def inherited(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that a service inherits: not the administrators' URLs, nor one name for all services."""
    hidden = (POSTGRES_URL, REDIS_URL, "OTEL_SERVICE_NAME")
    visible = {name: value for name, value in environ.items() if name not in hidden}
    # The trace exporter must reach the local receiver directly.
    return visible | {"no_proxy": no_proxy_with_loopback(environ)}


def _question(path: str) -> bytes:
    """Asked often, so without an HTTP library."""
    return f"GET {path} HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n\r\n".encode()


async def _answer(port: int, question: bytes, *, whole: bool = False) -> bytes:
    """How the answer begins, or all until the other side has no more to say; nothing when there is none in time."""
    try:
        async with asyncio.timeout(ANSWER_SECONDS):
            reader, writer = await asyncio.open_connection(HOST, port)
            try:
                writer.write(question)
                return await (reader.read() if whole else reader.read(64))
            finally:
                writer.close()
                with contextlib.suppress(OSError):
                    await writer.wait_closed()
    except (OSError, TimeoutError):
        return b""


def claim_ports(services: Mapping[str, Service], claims: Claims) -> None:
    """Claims every port that a service needs. Raises EnvironmentProblem when one is taken."""
    taken = [f"{port} ({use})" for one in services.values() for port, use in one.ports.items() if not claims.take(port)]
    if taken:
        several = len(taken) > 1
        raise EnvironmentProblem(
            f"port{'s' if several else ''} {', '.join(taken)} on {HOST} {'are' if several else 'is'} in use: "
            f"stop who uses {'them' if several else 'it'}, or move all ports with `dockyard up --port-offset N`"
        )


def check_secrets(home: Home, kept: Kept) -> None:
    """Raises EnvironmentProblem when there is data whose passwords are lost."""
    if not kept.postgres_password and postgres.data_major(home.postgres) is not None:
        raise EnvironmentProblem(
            f"{home.postgres} holds data but {home.state}, which has its passwords, is gone: "
            f"restore it or choose another --home"
        )
