"""The programs that watch the platform, run with the files of deploy/observability."""

import re
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from dockyard.local.ports import free_port
from libs.topology import HOST
from tests.deploy.programs import listens, running

ROOT = Path(__file__).parents[3]
FILES = ROOT / "deploy" / "observability"


def jaeger() -> Path:
    """Return the Jaeger binary, which is also an OpenTelemetry Collector. The first call builds it, in minutes."""
    return Path(subprocess.check_output([ROOT / "deploy/offline/jaeger"], text=True).strip())


@dataclass(frozen=True, slots=True)
class Span:
    service: str
    name: str
    span_id: str
    parent_id: str


@dataclass(frozen=True, slots=True)
class Traces:
    """What Jaeger shows of the spans that are sent to `endpoint`, the collector."""

    endpoint: str
    api: httpx.Client

    def of(self, trace_id: str) -> list[Span]:
        """The spans of a trace; none when it was not kept."""
        answer = self.api.get(f"/api/traces/{trace_id}")
        return [] if answer.status_code == 404 else _spans(answer.raise_for_status().json()["data"][0])

    def count(self, service: str) -> int:
        """How many traces have a span of this service, of the newest 1,500."""
        answer = self.api.get("/api/traces", params={"service": service, "limit": "1500", "lookback": "1h"})
        return len(answer.raise_for_status().json()["data"])


def _spans(trace: Mapping[str, Any]) -> list[Span]:
    return [
        Span(
            trace["processes"][span["processID"]]["serviceName"],
            span["operationName"],
            span["spanID"],
            next((one["spanID"] for one in span["references"] if one["refType"] == "CHILD_OF"), ""),
        )
        for span in trace["spans"]
    ]


@contextmanager
def collecting(program: Path, logs: Path) -> Iterator[Traces]:
    """The collector and Jaeger, as docker-compose.yml starts them."""
    taken, handed_on, shown, other = (free_port() for _ in range(4))
    storing = {
        "OTLP_LISTEN": f"{HOST}:{handed_on}",
        "JAEGER_LISTEN": f"{HOST}:{shown}",
        "JAEGER_GRPC_LISTEN": f"{HOST}:{other}",
    }
    sampling = {"OTLP_LISTEN": f"{HOST}:{taken}", "JAEGER_OTLP": f"{HOST}:{handed_on}"}
    with (
        running([program, f"--config={FILES}/jaeger.yaml"], logs / "jaeger.log", listens(shown), storing),
        running([program, f"--config={FILES}/collector.yaml"], logs / "collector.log", listens(taken), sampling),
        httpx.Client(base_url=f"http://{HOST}:{shown}", timeout=60, trust_env=False) as api,
    ):
        yield Traces(f"http://{HOST}:{taken}", api)


@dataclass(frozen=True, slots=True)
class Prometheus:
    api: httpx.Client

    def ask(self, path: str, **parameters: str) -> Any:
        return self.api.get(f"/api/v1/{path}", params=parameters).raise_for_status().json()["data"]

    def firing(self) -> set[tuple[str, str]]:
        """The alerts that fire, each with the service that it is about."""
        alerts = self.ask("alerts")["alerts"]
        return {
            (one["labels"]["alertname"], one["labels"].get("service", "")) for one in alerts if one["state"] == "firing"
        }


@contextmanager
def scraping(addresses: Mapping[str, str], directory: Path) -> Iterator[Prometheus]:
    """Prometheus with our rules, at these services; it looks every second and waits for nothing before it alerts."""
    files = Path(shutil.copytree(FILES, directory / "prometheus"))
    _rewrite(files / "prometheus.yml", lambda text: text.replace("interval: 15s", "interval: 1s"))
    _rewrite(files / "alerts.yml", lambda text: re.sub(r"for: \w+", "for: 0s", text))
    targets = [f'- {{targets: ["{address}"], labels: {{service: {name}}}}}\n' for name, address in addresses.items()]
    (files / "targets.yml").write_text("".join(targets))
    port = free_port()
    command = [
        "prometheus",
        f"--config.file={files}/prometheus.yml",
        f"--storage.tsdb.path={directory}/series",
        f"--web.listen-address={HOST}:{port}",
    ]
    with (
        running(command, directory / "prometheus.log", listens(port)),
        httpx.Client(base_url=f"http://{HOST}:{port}", timeout=60, trust_env=False) as api,
    ):
        yield Prometheus(api)


def _rewrite(path: Path, change: Callable[[str], str]) -> None:
    before = path.read_text()
    assert change(before) != before, f"{path.name} is written otherwise"
    path.write_text(change(before))
