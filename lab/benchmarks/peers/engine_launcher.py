"""A launcher that runs the checkout on Dockyard and on the engines that it is compared with."""

import asyncio
import json
import os
import signal
import subprocess
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

import httpx

from dockyard.auth import DevelopmentIssuer
from dockyard_cli.local.child_process import ChildProcessSpec, start_child
from dockyard_cli.local.ports import free_port
from dockyard_cli.system import HOST
from lab.benchmarks.peers.checkout_steps import DATABASES, FORM
from lab.benchmarks.peers.load_generator import RunningEngine

ROOT = Path(__file__).parents[3]
ENVIRONMENT = ROOT / ".venv" / "peers"
# Restate's default of 24 partitions wastes CPU on a small machine.
RESTATE_PARTITIONS = 4
START_TIMEOUT_SECONDS = 120.0
POLL_INTERVAL_SECONDS = 0.1


class EngineLauncher:
    """A launcher that runs workflow engines as local processes until `stack` closes.

    Logs and Restate's data go to `directory`.
    """

    def __init__(self, stack: ExitStack, directory: Path, database_urls: Mapping[str, str]) -> None:
        self._stack = stack
        self._directory = directory
        self._database_urls = database_urls
        self._environ = {"PYTHONPATH": str(ROOT), DATABASES: json.dumps(dict(database_urls))}

    async def serve(self, module: str, *options: str) -> RunningEngine:
        """Serve a benchmark module's ASGI `app` with granian, and return a handle. Raise TimeoutError if it fails."""
        port = free_port()
        server_options = ["--host", HOST, "--port", str(port), "--loop", "uvloop", "--log-level", "error"]
        argv = [str(ENVIRONMENT / "bin" / "granian"), *server_options, *(options or ("--interface", "asginl"))]
        pid = self._start(module, [*argv, f"lab.benchmarks.peers.{module}:app"], self._environ)
        await _wait_until(lambda: _is_listening(port))
        return RunningEngine(port, "/", [pid])

    async def fastapi(self) -> RunningEngine:
        """Serve the steps with FastAPI and uvicorn, as Dockyard does. Raises TimeoutError if that does not start."""
        port = free_port()
        options = ["--host", HOST, "--port", str(port), "--loop", "uvloop", "--http", "httptools", "--no-access-log"]
        argv = [sys.executable, "-m", "uvicorn", *options, "lab.benchmarks.peers.fastapi_checkout:app"]
        pid = self._start("fastapi", argv, self._environ)
        await _wait_until(lambda: _is_listening(port))
        return RunningEngine(port, "/orders", [pid])

    async def dockyard(self, form: str, entry_point: Sequence[str] = ("dockyard",)) -> RunningEngine:
        """Migrate and start the Dockyard service, as in production. Raises TimeoutError if it does not start.

        Args:
            form: One of `FORMS`, which is also the name of the service's database.
            entry_point: The module that runs the service, and its arguments.
        """
        port = free_port()
        settings = {
            "DATABASE_URL": self._database_urls[form],
            "HTTP_PORT": port,
            "ADMIN_HTTP_PORT": free_port(),
            "AUTH_DEVELOPMENT_KEY": DevelopmentIssuer().public_key,  # For the admin API.
            "HTTP_PARSER": "httptools",
            "LOG_LEVEL": "ERROR",
        }
        environ = {
            **self._environ,
            FORM: form,
            "PYTHONPATH": os.pathsep.join([str(ROOT), str(Path(__file__).parent)]),
            **{f"DOCKYARD_CHECKOUT_{name}": str(value) for name, value in settings.items()},
        }
        migrate = [sys.executable, "-m", "dockyard", "dockyard_checkout", "migrate"]
        await asyncio.to_thread(subprocess.run, migrate, env=environ, stdout=subprocess.DEVNULL, check=True)
        pid = self._start(form, [sys.executable, "-m", *entry_point, "dockyard_checkout"], environ)
        await _wait_until(lambda: _is_listening(port))
        return RunningEngine(port, "/orders", [pid])

    async def restate(self) -> RunningEngine:
        """Start the Restate server and the service it calls. Raises TimeoutError if either does not start."""
        service = await self.serve("restate_checkout", "--interface", "asgi", "--http", "2")
        ingress, admin = free_port(), free_port()
        settings = {
            "BASE_DIR": self._directory / "restate",
            "DISABLE_TELEMETRY": "true",
            "LOG_FILTER": "error",
            "DEFAULT_NUM_PARTITIONS": RESTATE_PARTITIONS,
            "LISTEN_MODE": "tcp",
            "BIND_IP": HOST,
            "ADVERTISED_HOST": HOST,
            "BIND_PORT": free_port(),
            "ADMIN__BIND_PORT": admin,
            "INGRESS__BIND_PORT": ingress,
        }
        (server,) = ENVIRONMENT.glob("node_modules/@restatedev/restate-server-*/bin/restate-server")
        environ = {f"RESTATE_{name}": str(value) for name, value in settings.items()}
        pid = self._start("restate", [str(server), "--no-logo"], environ)
        await _wait_until(lambda: _try_register(admin, service.port))
        return RunningEngine(ingress, "/orders/place", [pid, *service.pids])

    def _start(self, name: str, argv: Sequence[str], environ: Mapping[str, str]) -> int:
        spec = ChildProcessSpec(argv, self._directory / f"{name}.log", signal.SIGKILL, environ)
        process = self._stack.enter_context(start_child(spec))
        self._stack.callback(_kill_group, process.pid)
        return process.pid


def _kill_group(pid: int) -> None:
    with suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)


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
            return (await client.post(f"http://{HOST}:{admin_port}/deployments", json=deployment)).is_success
        except httpx.TransportError:
            return False
