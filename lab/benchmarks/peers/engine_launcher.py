"""A launcher that runs the checkout on Dockyard and on the engines that it is compared with."""

import asyncio
import json
import os
import secrets
import signal
import subprocess
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import httpx

from dockyard.auth import DevelopmentIssuer
from dockyard_cli.local.child_process import ChildProcessSpec, start_child
from dockyard_cli.local.ports import free_port
from dockyard_cli.system import HOST
from lab.benchmarks.peers.checkout_steps import (
    CRASH_AFTER_COMMIT,
    ENGINE_DATABASE,
    GROUP_COMMIT,
    STEPS_DATABASE,
    STEPS_SERVICE,
    USE_ORM,
)
from lab.benchmarks.peers.databases import create_database
from lab.benchmarks.peers.load_generator import RunningEngine, check_effects, count_reserved_units

ROOT = Path(__file__).parents[3]
ENVIRONMENT = ROOT / ".venv" / "peers"
# Restate's default of 24 partitions wastes CPU on a small machine.
RESTATE_PARTITIONS = 4
START_TIMEOUT_SECONDS = 120.0
POLL_INTERVAL_SECONDS = 0.1


@dataclass(frozen=True, slots=True)
class Program:
    """A server to start. It is ready when it listens on `port`, and `name` is that of its log file."""

    name: str
    argv: Sequence[str]
    environ: Mapping[str, str]
    port: int


class EngineLauncher:
    """A launcher that runs workflow engines as local processes until `stack` closes.

    Each method starts one engine, and raises `TimeoutError` if that does not become ready. Its argument `name` is that
    of the engine's log file and database. The steps get the database `NAME_steps`.

    Args:
        stack: Stops the processes.
        directory: Gets the logs and Restate's data.
        admin_url: The URL with which databases are created.
        entry_point: The module that runs a Dockyard service, and its arguments.
        uses_orm: Give the second process the ORM steps instead of the lean steps.
        loses_response: Check that an engine whose steps run in a second process recovers from a lost response.
    """

    def __init__(
        self,
        stack: ExitStack,
        directory: Path,
        admin_url: str,
        *,
        entry_point: Sequence[str] = ("dockyard",),
        uses_orm: bool = False,
        loses_response: bool = True,
    ) -> None:
        self._stack = stack
        self._directory = directory
        self._admin_url = admin_url
        self._entry_point = entry_point
        self._uses_orm = uses_orm
        self._loses_response = loses_response

    async def dockyard_across_services(
        self, name: str, *, group_commit: bool = False
    ) -> RunningEngine:
        """Start a Dockyard coordinator, and a participant with the steps as its actions."""
        steps_database = await self._create_steps_database(name)
        coordinator_port = free_port()
        participant_port = free_port()
        secret = secrets.token_urlsafe()

        participant_settings = {
            "DATABASE_URL": steps_database,
            "INTERNAL_GRPC_PORT": participant_port,
            "PEERS": json.dumps({"checkout": f"{HOST}:{coordinator_port}"}),
            "PEER_SECRETS": json.dumps({"checkout": secret}),
            "CALLERS": json.dumps(["checkout"]),
        }
        environ = {
            GROUP_COMMIT: "1" if group_commit else "",
            USE_ORM: "1" if self._uses_orm else "",
        }
        participant = await self._migrate(
            f"{name}_steps", "dockyard_participant", participant_settings, environ
        )

        coordinator_settings = {
            "DATABASE_URL": await create_database(self._admin_url, name),
            "INTERNAL_GRPC_PORT": coordinator_port,
            "PEERS": json.dumps({"steps": f"{HOST}:{participant_port}"}),
            "PEER_SECRETS": json.dumps({"steps": secret}),
        }
        coordinator = await self._migrate(name, "dockyard_coordinator", coordinator_settings, {})

        engine = await self._start_engine(coordinator, "/orders", steps_database)
        return await self._add_steps_process(engine, participant)

    async def dockyard_in_one_process(self, name: str) -> RunningEngine:
        """Start a Dockyard coordinator that runs the lean steps itself, for `make costs`."""
        steps_database = await self._create_steps_database(name)
        settings = {"DATABASE_URL": await create_database(self._admin_url, name)}
        program = await self._migrate(
            name, "dockyard_local", settings, {STEPS_DATABASE: steps_database}
        )
        return await self._start_engine(program, "/orders", steps_database)

    async def restate(self, name: str) -> RunningEngine:
        """Start the Restate server, and the service that it calls."""
        environ, steps_service = await self._prepare_steps(name)
        service = _granian(
            f"{name}_service", "restate_checkout", environ, ("--interface", "asgi", "--http", "2")
        )
        service_process = await self._start(service)

        admin_port = free_port()
        server = _restate_server(name, self._directory / name, admin_port)
        engine = await self._start_engine(server, "/orders/place", environ[STEPS_DATABASE])
        await _wait_until(lambda: _try_register(admin_port, service.port))

        engine.pids = [*engine.pids, service_process.pid]
        return await self._add_steps_process(engine, steps_service)

    async def dbos(self, name: str) -> RunningEngine:
        """Start a service that uses DBOS."""
        environ, steps_service = await self._prepare_steps(name)
        environ[ENGINE_DATABASE] = await create_database(self._admin_url, name)

        program = _granian(name, "dbos_checkout", environ)
        engine = await self._start_engine(program, "/", environ[STEPS_DATABASE])
        return await self._add_steps_process(engine, steps_service)

    async def no_engine(self, name: str) -> RunningEngine:
        """Start a service that only runs the steps in order. It cannot recover from a lost response."""
        environ, steps_service = await self._prepare_steps(name)
        program = _granian(name, "no_engine", environ)
        engine = await self._start_engine(program, "/", environ[STEPS_DATABASE])

        process = await self._start(steps_service)
        engine.pids = [*engine.pids, process.pid]
        return engine

    async def _add_steps_process(self, engine: RunningEngine, program: Program) -> RunningEngine:
        """Start the process that runs an engine's steps, and place the first order.

        With `loses_response`, the process is killed between its first commit and its response, and started again.

        Raises:
            AssertionError: If the order does not end with each effect exactly once.
        """
        if self._loses_response:
            environ = {**program.environ, CRASH_AFTER_COMMIT: "1"}
            crashing = await self._start(replace(program, environ=environ))
            order = asyncio.create_task(engine.place_next_order())
            await asyncio.to_thread(crashing.wait, START_TIMEOUT_SECONDS)
            assert await count_reserved_units(engine) == 1, (
                f"{program.name} ended before its first commit"
            )

            process = await self._start(program)
            await order
        else:
            process = await self._start(program)
            await engine.place_next_order()

        await check_effects(engine)
        engine.pids = [*engine.pids, process.pid]
        return engine

    async def _create_steps_database(self, name: str) -> str:
        return await create_database(self._admin_url, f"{name}_steps", has_step_tables=True)

    async def _prepare_steps(self, name: str) -> tuple[dict[str, str], Program]:
        """Create the steps' database. Return the engine's environment, and the service that runs the steps."""
        environ = {STEPS_DATABASE: await self._create_steps_database(name)}
        module = "orm_steps_service" if self._uses_orm else "lean_steps_service"

        service = _granian(f"{name}_steps", module, environ)
        return {**environ, STEPS_SERVICE: f"http://{HOST}:{service.port}/"}, service

    async def _migrate(
        self, name: str, package: str, settings: Mapping[str, object], environ: Mapping[str, str]
    ) -> Program:
        """Migrate the database of a Dockyard service, and return the program that runs it as in production."""
        port = free_port()
        all_settings = {
            "HTTP_PORT": port,
            "ADMIN_HTTP_PORT": free_port(),
            "AUTH_DEVELOPMENT_KEY": DevelopmentIssuer().public_key,  # For the admin API.
            "HTTP_PARSER": "httptools",
            "LOG_LEVEL": "ERROR",
            **settings,
        }
        prefix = "DOCKYARD_STEPS_" if package == "dockyard_participant" else "DOCKYARD_CHECKOUT_"
        variables = {
            **environ,
            **{prefix + setting: str(value) for setting, value in all_settings.items()},
            "PYTHONPATH": os.pathsep.join([str(ROOT), str(Path(__file__).parent)]),
        }

        migrate = [sys.executable, "-m", "dockyard", package, "migrate"]
        await asyncio.to_thread(
            subprocess.run, migrate, env=variables, stdout=subprocess.DEVNULL, check=True
        )
        return Program(name, [sys.executable, "-m", *self._entry_point, package], variables, port)

    async def _start_engine(
        self, program: Program, path: str, steps_database: str
    ) -> RunningEngine:
        process = await self._start(program)
        return RunningEngine(program.port, path, [process.pid], steps_database)

    async def _start(self, program: Program) -> subprocess.Popen[bytes]:
        environ = {"PYTHONPATH": str(ROOT), **program.environ}
        log = self._directory / f"{program.name}.log"
        spec = ChildProcessSpec(program.argv, log, signal.SIGKILL, environ)
        process = self._stack.enter_context(start_child(spec))
        self._stack.callback(_kill_group, process)

        await _wait_until(lambda: _is_listening(program.port))
        return process


def _granian(
    name: str,
    module: str,
    environ: Mapping[str, str],
    interface: Sequence[str] = ("--interface", "asginl"),
) -> Program:
    """Return the program that serves a benchmark module's ASGI `app`, in the environment of Restate and DBOS."""
    port = free_port()
    options = [
        "--host",
        HOST,
        "--port",
        str(port),
        "--loop",
        "uvloop",
        "--log-level",
        "error",
        *interface,
    ]
    argv = [str(ENVIRONMENT / "bin" / "granian"), *options, f"lab.benchmarks.peers.{module}:app"]
    return Program(name, argv, environ, port)


def _restate_server(name: str, data_directory: Path, admin_port: int) -> Program:
    ingress_port = free_port()
    settings = {
        "BASE_DIR": data_directory,
        "DISABLE_TELEMETRY": "true",
        "LOG_FILTER": "error",
        "DEFAULT_NUM_PARTITIONS": RESTATE_PARTITIONS,
        "LISTEN_MODE": "tcp",
        "BIND_IP": HOST,
        "ADVERTISED_HOST": HOST,
        "BIND_PORT": free_port(),
        "ADMIN__BIND_PORT": admin_port,
        "INGRESS__BIND_PORT": ingress_port,
    }
    environ = {f"RESTATE_{setting}": str(value) for setting, value in settings.items()}

    (executable,) = ENVIRONMENT.glob("node_modules/@restatedev/restate-server-*/bin/restate-server")
    return Program(name, [str(executable), "--no-logo"], environ, ingress_port)


def _kill_group(process: subprocess.Popen[bytes]) -> None:
    # The id of a process that has been waited for may be in use again.
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


async def _wait_until(condition: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(START_TIMEOUT_SECONDS):
        while not await condition():  # noqa: ASYNC110  # Another process sends no event.
            await asyncio.sleep(POLL_INTERVAL_SECONDS)


async def _is_listening(port: int) -> bool:
    try:
        _, writer = await asyncio.open_connection(HOST, port)
    except OSError:
        return False

    writer.close()
    return True


async def _try_register(admin_port: int, service_port: int) -> bool:
    async with httpx.AsyncClient(trust_env=False) as client:
        try:
            deployment = {"uri": f"http://{HOST}:{service_port}"}
            response = await client.post(f"http://{HOST}:{admin_port}/deployments", json=deployment)
            return response.is_success
        except httpx.TransportError:
            return False
