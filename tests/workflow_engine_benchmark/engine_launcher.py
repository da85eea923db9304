"""Helpers that start the workflow engines that Dockyard is compared with, and measure them under HTTP load."""

import asyncio
import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import httpx

from dockyard.runtime.clock import Clock
from dockyard_cli import HOST
from dockyard_cli.local.ports import free_port
from shop.load.http_client import HttpConnection, encode_post
from shop.load.process_stats import read_tree_cpu_seconds
from shop.load.sql_baseline import BaselineResult, run_load, summarise_latencies
from tests.waiting import WAIT_TIMEOUT_SECONDS, until
from tests.workflow_engine_benchmark.checkout_steps import CONFIRMED, DATABASES, REJECTED

ROOT = Path(__file__).parents[2]
ENVIRONMENT = ROOT / ".venv" / "peers"
# Restate's default of 24 partitions wastes CPU on a small machine.
RESTATE_PARTITIONS = 4

# All engines write to the same tables.
_numbers = count(1)


@dataclass(frozen=True, slots=True)
class RunningEngine:
    """A handle to a running workflow engine: its HTTP endpoint and its process ids."""

    port: int
    path: str
    pids: Sequence[int]

    async def measure(self, postgres: int, customers: int, seconds: float, clock: Clock) -> BaselineResult:
        """Warm up the workflow engine, then measure its throughput, latency and CPU time under load.

        CPU time includes PostgreSQL and the load generator.
        """
        idle = [HttpConnection(HOST, self.port) for _ in range(customers)]

        async def order(number: int) -> None:
            connection = idle.pop()
            request = encode_post(HOST, self.path, b"%d" % number, key=f"order-{number}")
            response = await connection.send(request, WAIT_TIMEOUT_SECONDS)
            assert response.status == 200 and json.loads(response.body) in {CONFIRMED, REJECTED}, response
            idle.append(connection)

        def cpu_seconds() -> float:
            return sum(read_tree_cpu_seconds([postgres, *self.pids]).values()) + time.process_time()

        await run_load(order, _numbers, customers, clock, min(seconds, 1.0))
        before, started_at = cpu_seconds(), clock.monotonic()
        latencies = await run_load(order, _numbers, customers, clock, seconds)
        result = summarise_latencies(latencies, clock.monotonic() - started_at, cpu_seconds() - before)
        for connection in idle:
            connection.close()
        return result


class EngineLauncher:
    """A launcher that runs workflow engines as local processes until `stack` closes.

    Logs and Restate's data go to `directory`.
    """

    def __init__(self, stack: ExitStack, directory: Path, database_urls: Mapping[str, str]) -> None:
        self._stack = stack
        self._directory = directory
        self._environ = {"PYTHONPATH": str(ROOT), DATABASES: json.dumps(dict(database_urls))}

    async def serve(self, module: str, *options: str) -> RunningEngine:
        """Serve a benchmark module's ASGI `app` with granian, and return a handle. Raise TimeoutError if it fails."""
        port = free_port()
        server_options = ["--host", HOST, "--port", str(port), "--loop", "uvloop", "--log-level", "error"]
        argv = [str(ENVIRONMENT / "bin" / "granian"), *server_options, *(options or ("--interface", "asginl"))]
        pid = self._start(module, [*argv, f"tests.workflow_engine_benchmark.{module}:app"], self._environ)
        await until(lambda: _is_listening(port))
        return RunningEngine(port, "/", [pid])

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
        await until(lambda: _try_register(admin, service.port), interval_seconds=0.25)
        return RunningEngine(ingress, "/orders/place", [pid, *service.pids])

    def _start(self, name: str, argv: Sequence[str], environ: Mapping[str, str]) -> int:
        return self._stack.enter_context(_running(argv, environ, self._directory / f"{name}.log"))


@contextmanager
def _running(argv: Sequence[str], environ: Mapping[str, str], log: Path) -> Iterator[int]:
    with (
        log.open("wb") as output,
        subprocess.Popen(argv, env=environ, stdout=output, stderr=output, start_new_session=True) as process,
    ):
        try:
            yield process.pid
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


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
