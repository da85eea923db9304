"""Helpers that run the collector, Jaeger and Prometheus with the configuration in deploy/observability."""

import re
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

import httpx
import yaml

from dockyard.clock import SystemClock
from dockyard_cli.local.ports import free_port
from dockyard_cli.system import HOST
from tests.repository.deploy.external_tools import eventually, listening_probe, run_process
from tests.repository.deploy.jaeger_api import JaegerSpan, find_traces, get_trace

ROOT = Path(__file__).parents[4]
CONFIG_DIR = ROOT / "deploy" / "observability"


def build_jaeger() -> Path:
    """Return the Jaeger binary, which is also an OpenTelemetry Collector. The first call builds it, in minutes."""
    return Path(subprocess.check_output([ROOT / "deploy/offline/jaeger"], text=True).strip())


@dataclass(frozen=True, slots=True)
class JaegerClient:
    """A client of the Jaeger at `url`. `endpoint` is the OTLP URL of the collector in front of Jaeger."""

    endpoint: str
    url: str

    def get_spans(self, trace_id: str) -> list[JaegerSpan]:
        """Return the spans of a trace, or an empty list if Jaeger does not have it."""
        return get_trace(self.url, trace_id)

    def search(self, service: str) -> list[list[JaegerSpan]]:
        """Return the spans of the traces from the last hour that have a span from `service`, up to 1,500."""
        return find_traces(self.url, service, max_traces=1500)


@contextmanager
def run_tracing_stack(program: Path, logs: Path) -> Iterator[JaegerClient]:
    """Run the collector and Jaeger as docker-compose.yml configures them, and yield a Jaeger client."""
    collector_port, otlp_port, query_port, grpc_port = (free_port() for _ in range(4))
    jaeger_env = {
        "OTLP_LISTEN": f"{HOST}:{otlp_port}",
        "JAEGER_LISTEN": f"{HOST}:{query_port}",
        "JAEGER_GRPC_LISTEN": f"{HOST}:{grpc_port}",
    }
    collector_env = {
        "OTLP_LISTEN": f"{HOST}:{collector_port}",
        "JAEGER_OTLP": f"{HOST}:{otlp_port}",
    }
    with (
        run_process(
            [program, f"--config={CONFIG_DIR}/jaeger.yaml"],
            logs / "jaeger.log",
            listening_probe(query_port),
            jaeger_env,
        ),
        run_process(
            [program, f"--config={CONFIG_DIR}/collector.yaml"],
            logs / "collector.log",
            listening_probe(collector_port),
            collector_env,
        ),
    ):
        yield JaegerClient(f"http://{HOST}:{collector_port}", f"http://{HOST}:{query_port}")


@dataclass(frozen=True, slots=True)
class PrometheusClient:
    api: httpx.Client

    def get(self, path: str, **parameters: str) -> Any:
        return self.api.get(f"/api/v1/{path}", params=parameters).raise_for_status().json()["data"]

    def query(self, expression: str) -> list[Any]:
        return list(self.get("query", query=expression)["result"])

    def firing_alerts(self) -> list[tuple[str, str]]:
        """Return the firing alerts as sorted pairs of alert name and service."""
        alerts = [
            item["labels"] for item in self.get("alerts")["alerts"] if item["state"] == "firing"
        ]
        return sorted((labels["alertname"], labels.get("service", "")) for labels in alerts)

    def wait_for_scrapes(self) -> None:
        """Wait until every target has had a scrape that began after this call."""
        now = SystemClock().now().timestamp()
        assert eventually(lambda: bool(self.query(f"min(timestamp(up)) > {now}")))

    def wait_for_rules(self) -> None:
        """Wait until every group of rules has had an evaluation that began after this call."""
        now = SystemClock().now()

        def are_evaluated() -> bool:
            return all(
                datetime.fromisoformat(group["lastEvaluation"]) > now
                for group in self.get("rules")["groups"]
            )

        assert eventually(are_evaluated)


@contextmanager
def run_prometheus(addresses: Mapping[str, str], directory: Path) -> Iterator[PrometheusClient]:
    """Run Prometheus with the platform's alert rules, scraping the services at `addresses`, and yield a client.

    Prometheus has scraped every service once by then, so it sees each later increase of a counter.
    To keep the tests short, it scrapes every two seconds and alerts fire without a pending period. The alerts of the
    SLO only become pending, and its limit is raised, so that a slow machine makes no order late.
    """
    files = Path(shutil.copytree(CONFIG_DIR, directory / "prometheus"))
    _rewrite(files / "prometheus.yml", lambda text: text.replace("interval: 15s", "interval: 2s"))
    _rewrite(files / "alerts.yml", lambda text: text.replace('le="5.0"', 'le="300.0"'))
    _rewrite(files / "alerts.yml", _replace_pending_periods)
    _rewrite(files / "prometheus.yml", lambda text: _replace_discovery(text, addresses))
    port = free_port()
    command = [
        "prometheus",
        f"--config.file={files}/prometheus.yml",
        f"--storage.tsdb.path={directory}/series",
        f"--web.listen-address={HOST}:{port}",
    ]
    with (
        run_process(command, directory / "prometheus.log", listening_probe(port)),
        httpx.Client(base_url=f"http://{HOST}:{port}", timeout=60, trust_env=False) as api,
    ):
        prometheus = PrometheusClient(api)
        assert eventually(lambda: api.get("/-/ready").is_success), "Prometheus is not ready"
        assert eventually(lambda: len(prometheus.query("up == 1")) == len(addresses))
        yield prometheus


def _replace_discovery(text: str, addresses: Mapping[str, str]) -> str:
    """Return a configuration of Prometheus that has fixed addresses instead of Docker's DNS names."""
    config = yaml.safe_load(text)
    jobs = {job["job_name"]: job for job in config["scrape_configs"]}
    for job in jobs.values():
        del job["dns_sd_configs"]

    for service, address in addresses.items():
        jobs[f"dockyard-{service}"]["static_configs"] = [{"targets": [address]}]
    return yaml.safe_dump(config)


def _replace_pending_periods(rules: str) -> str:
    slo, heading, others = rules.partition("- name: outages")
    return re.sub(r"for: \w+", "for: 1h", slo) + heading + re.sub(r"for: \w+", "for: 0s", others)


def _rewrite(path: Path, change: Callable[[str], str]) -> None:
    before = path.read_text()
    assert change(before) != before, f"{path.name} no longer contains the text to replace"
    path.write_text(change(before))
