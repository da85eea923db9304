"""Test helpers that run docker-compose.yml as a project with its own name and ports."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from dockyard.clock import SystemClock
from dockyard_cli.local.polling import wait_until
from shop.service_names import CHECKOUT_SERVICES
from tests.repository.deploy.jaeger_api import Fetch, JaegerSpan, fetch_text, find_traces
from tests.support.shop_system import SERVICES

ROOT = Path(__file__).parents[3]
UP_TIMEOUT_SECONDS = 300.0
TRACE_TIMEOUT_SECONDS = 60.0
# The orders in each run of `dockyard demo`.
ORDERS = 200
# The long-running containers that have a health check.
LONG_RUNNING_SERVICES = ("postgres", "redis", "gateway", *(service.name for service in SERVICES))


class DockerUnavailableError(Exception):
    """Error raised when no Docker engine is reachable or Compose is not installed."""


@dataclass(frozen=True, slots=True)
class DockerCli:
    """A wrapper around the Docker command-line client and the installed version of Compose."""

    client: str
    compose: tuple[str, ...]

    @classmethod
    def find(cls) -> DockerCli:
        """Find a working Docker client and Compose command, or raise `DockerUnavailableError`."""
        client = os.environ.get("DOCKER") or shutil.which("docker")
        if client is None or _fails([client, "info"]):
            raise DockerUnavailableError(
                "cannot reach a Docker engine: start one, or set DOCKER and DOCKER_HOST"
            )
        sibling = str(Path(client).with_name("docker-compose"))
        for compose in ((client, "compose"), (sibling,), ("docker-compose",)):
            if shutil.which(compose[0]) and not _fails([*compose, "version"]):
                return cls(client, compose)
        raise DockerUnavailableError("docker compose is not installed")

    def run(self, *arguments: str, environ: Mapping[str, str] | None = None) -> str:
        return _check_output([self.client, *arguments], environ)

    def build(self, version: str = "local", tree: Path = ROOT) -> None:
        """Build the Docker images of the services and the CLI from the source directory `tree`, tagged `version`."""
        _check_output(
            [str(tree / "deploy" / "images")], {"DOCKER": self.client, "DOCKYARD_VERSION": version}
        )


@dataclass(slots=True)
class ComposeProject:
    """A handle that controls one instance of the platform in Docker Compose.

    Attributes:
        ports: The first two digits of the HTTP and gRPC ports on the host.
    """

    docker: DockerCli
    name: str
    ports: tuple[int, int]
    environ: dict[str, str] = field(default_factory=dict)

    def compose(self, *arguments: str) -> str:
        return _check_output([*self._command, *arguments], self._environ)

    @property
    def _command(self) -> list[str]:
        return [*self.docker.compose, "--project-name", self.name]

    @property
    def _environ(self) -> dict[str, str]:
        http, grpc = self.ports
        port_environ = {"DOCKYARD_PORT_PREFIX": str(http), "DOCKYARD_GRPC_PORT_PREFIX": str(grpc)}
        return {**port_environ, "COMPOSE": " ".join(self._command), **self.environ}

    def backup(self, file: Path) -> None:
        with file.open("wb") as out:
            subprocess.run(
                [ROOT / "deploy" / "backup"],
                env={**os.environ, **self._environ},
                stdout=out,
                check=True,
            )

    def restore(self, file: Path) -> None:
        """Restore the databases from a backup file, and wait until every service is healthy."""
        with file.open("rb") as backup:
            subprocess.run(
                [ROOT / "deploy" / "restore"],
                env={**os.environ, **self._environ},
                stdin=backup,
                check=True,
            )
        self.up()

    def up(self, *services: str) -> None:
        """Start the containers that are not running, and wait until every service is healthy."""
        self.compose("up", "--detach", "--no-build", *services)
        assert wait_until(self._is_all_healthy, SystemClock(), UP_TIMEOUT_SECONDS), (
            f"not healthy:\n{self.compose('ps')}"
        )

    def trace_an_order(self) -> str:
        """Order a sample product, search Jaeger for the order, and return the URL of its trace.

        Fails unless the order is confirmed and one trace has spans of every service.
        """
        order = self.run_cli("order", "place", "lamp=1")
        assert order["status"] == "confirmed", order

        jaeger = f"http://127.0.0.1:{self.ports[0]}86"
        return f"{jaeger}/trace/{wait_for_trace(jaeger, order['order_id'])}"

    def replace(self, job: str, service: str) -> None:
        """Run a one-off Compose job, then recreate a service and wait until it is healthy.

        The new container uses the image version and settings in `environ`.
        """
        self.compose("up", "--no-deps", "--no-build", "--exit-code-from", job, job)
        self.compose("up", "--detach", "--no-deps", "--no-build", service)
        assert wait_until(lambda: self.is_healthy(service), SystemClock(), UP_TIMEOUT_SECONDS), (
            f"{service} is not healthy"
        )

    def down(self) -> None:
        self.compose("down", "--volumes", "--remove-orphans", "--timeout", "20")

    def _is_all_healthy(self) -> bool:
        return all(self.is_healthy(name) for name in LONG_RUNNING_SERVICES)

    def is_healthy(self, service: str) -> bool:
        statuses = self.docker.run(
            "inspect", "--format", "{{.State.Health.Status}}", *self.containers(service)
        )
        return set(statuses.split()) == {"healthy"}

    def containers(self, service: str) -> list[str]:
        return self.container(service).split()

    def container(self, service: str) -> str:
        return self.compose("ps", "--all", "--quiet", service).strip()

    def state(self, service: str) -> Mapping[str, Any]:
        return dict(
            json.loads(
                self.docker.run("inspect", "--format", "{{json .State}}", self.container(service))
            )
        )

    def kill(self, service: str) -> int:
        """Kill a container's process with SIGKILL and return its pid. Docker restarts the container."""
        pid = int(self.state(service)["Pid"])
        os.kill(pid, signal.SIGKILL)
        return pid

    def write_target(self, directory: Path) -> Path:
        """Write the JSON file of service addresses that the CLI's `--target` option reads, and return its path.

        The file has the project's development key, but no database URLs, because the host cannot reach the databases.
        """
        http, grpc = self.ports
        services = {
            item.name: {
                "host": "127.0.0.1",
                "http_port": http * 100 + item.http_port % 100,
                "grpc_port": grpc * 100 + item.grpc_port % 100 if item.grpc_port else 0,
            }
            for item in SERVICES
        }
        path = directory / f"{self.name}.json"
        inside = json.loads(
            self.compose(
                "run", "--rm", "-T", "--entrypoint=cat", "dockyard", "/secrets/target.json"
            )
        )
        path.write_text(json.dumps({**inside, "services": services, "database_urls": {}}))
        return path

    def run_cli(self, *arguments: str) -> dict[str, Any]:
        """Run a `dockyard` command in the tools container, and return its JSON output."""
        return dict(json.loads(self.compose("run", "--rm", "-T", "dockyard", *arguments, "--json")))

    def peak_memory_mib(self) -> dict[str, float]:
        """Return the peak memory usage of each long-running container so far, with its page cache, in MiB."""
        return {
            name: int(self._read_cgroup(name, "memory.peak", "memory.max_usage_in_bytes") or 0)
            / 2**20
            for name in LONG_RUNNING_SERVICES
        }

    def memory_without_cache_mib(self, service: str) -> float:
        """Return a container's current memory usage without the page cache, which the kernel can reclaim, in MiB."""
        usage = int(self._read_cgroup(service, "memory.current", "memory.usage_in_bytes") or 0)
        cache = re.findall(
            r"^(?:in)?active_file (\d+)$", self._read_cgroup(service, "memory.stat"), re.MULTILINE
        )
        return (usage - sum(map(int, cache))) / 2**20

    def _read_cgroup(self, service: str, *names: str) -> str:
        """Return a file of a container's cgroup, given its names in v2 and v1. It is empty if it is not available."""
        container = self.docker.run(
            "inspect", "--format", "{{.Id}}", self.container(service)
        ).strip()
        paths = (
            path
            for name in names
            for path in Path("/sys/fs/cgroup").glob(f"**/*{container}*/{name}")
        )
        return next((path.read_text() for path in paths), "")


@contextmanager
def compose_project(
    docker: DockerCli, name: str, ports: tuple[int, int], **environ: str
) -> Iterator[ComposeProject]:
    """Run a Compose project for the duration of a `with` block, then delete its containers and volumes."""
    project = ComposeProject(docker, name, ports, environ)
    try:
        project.up()
        yield project
    finally:
        project.down()


def adapt_to_this_machine(project: Path) -> None:
    """Make a generated project use the third-party images that the checkout selects, and pip's CA certificate."""
    lines = (ROOT / ".env").read_text().splitlines() if (ROOT / ".env").exists() else []
    images = [line for line in lines if "_IMAGE=" in line and not line.startswith("DOCKYARD")]
    (project / ".env").write_text("\n".join(images))

    if certificate := os.environ.get("PIP_CERT"):
        (project / "ca.pem").write_bytes(Path(certificate).read_bytes())
        build = {"build": {"network": "host", "secrets": ["ca"]}}
        override = {
            "services": {"service-image": build, "secrets": build},
            "secrets": {"ca": {"file": "ca.pem"}},
        }
        (project / "docker-compose.override.yml").write_text(yaml.safe_dump(override))


@contextmanager
def repeat_in_background(order: Callable[[], dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    """Call `order` repeatedly in a thread for the duration of a `with` block, and yield the list of results.

    The list is complete once the block has ended.
    """
    summaries: list[dict[str, Any]] = []
    stop = threading.Event()

    def orders() -> None:
        while not stop.is_set():
            summaries.append(order())

    thread = threading.Thread(target=orders)
    thread.start()
    try:
        yield summaries
    finally:
        stop.set()
        thread.join()


@contextmanager
def background_orders(project: ComposeProject, directory: Path) -> Iterator[list[dict[str, Any]]]:
    """Run `dockyard demo` repeatedly during a `with` block to place orders, and yield the list of its summaries."""
    target = project.write_target(directory)

    def order() -> dict[str, Any]:
        command = [
            sys.executable,
            "-m",
            "dockyard_cli",
            "demo",
            "--orders",
            str(ORDERS),
            "--target",
            str(target),
        ]
        result = subprocess.run([*command, "--json"], capture_output=True, text=True, check=False)
        return (
            dict(json.loads(result.stdout))
            if result.stdout
            else {"failed": [result.stderr], "unexpected_outcomes": []}
        )

    with repeat_in_background(order) as summaries:
        yield summaries


def find_failures(summary: Mapping[str, Any]) -> list[str]:
    """Return the failed requests and the unexpected order outcomes from the JSON output of `dockyard demo`."""
    return [*summary["failed"], *summary["unexpected_outcomes"]]


def wait_for_trace(jaeger: str, order_id: str, fetch: Fetch = fetch_text) -> str:
    """Wait until Jaeger has exactly one trace of an order, with spans of every service, and return its id."""
    traces: list[list[JaegerSpan]] = []

    def is_complete() -> bool:
        traces[:] = [
            spans
            for spans in find_traces(jaeger, "order", fetch=fetch)
            if any(is_of_the_order(span) for span in spans)
        ]
        expected = {*CHECKOUT_SERVICES, "reports"}
        return [{span.service for span in spans} for spans in traces] == [expected]

    def is_of_the_order(span: JaegerSpan) -> bool:
        return span.service == "order" and span.attributes.get("dockyard.order.id") == order_id

    assert wait_until(is_complete, SystemClock(), TRACE_TIMEOUT_SECONDS), (
        f"Jaeger has no complete trace: {traces}"
    )
    return traces[0][0].trace_id


def _fails(command: Sequence[str]) -> bool:
    return subprocess.run(command, capture_output=True, check=False).returncode != 0


def _check_output(command: Sequence[str], environ: Mapping[str, str] | None = None) -> str:
    """Run a command and return its standard output. If it fails, raise `RuntimeError` with all its output."""
    result = subprocess.run(
        command,
        cwd=ROOT,
        env={**os.environ, **(environ or {})},
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode != 0:
        raise RuntimeError(
            f"{' '.join(command)} exited with {result.returncode}:\n{result.stdout}{result.stderr}"
        )
    return result.stdout
