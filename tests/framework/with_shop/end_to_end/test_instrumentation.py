"""Tests of the shop under `opentelemetry-instrument`, with the instrumentations that the development tools include."""

import importlib.util
import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
import yaml

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.traces.spans import Span, decode_spans
from tests.framework.with_shop.end_to_end.order_traces import (
    CONFIRMED,
    GRPC_ROOT,
    label,
    paths,
    place,
    place_over_grpc,
    wait_for_trace,
)
from tests.support.cli_processes import COMMAND_TIMEOUT_SECONDS, clean_environ, run_cli
from tests.support.coordination_modes import ALL_MODES
from tests.support.platform_client import SERVED_ADDRESS, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.port_ranges import private_port_offset
from tests.support.shop_system import SHOP
from tests.support.trace_collector import LocalTraceCollector, collecting

ROOT = Path(__file__).parents[4]
SQL = "db.statement"
# Attributes that only the instrumentations of FastAPI, httpx and gRPC set.
SECOND_SPAN_ATTRIBUTES = {"http.url", "asgi.event.type", "rpc.service"}


def list_spans(collector: LocalTraceCollector) -> list[Span]:
    return [span for request in collector.requests.search(b"") for span in decode_spans(request)]


def assert_no_doubled_span(spans: Sequence[Span]) -> None:
    assert [label(span) for span in spans if span.attributes.keys() & SECOND_SPAN_ATTRIBUTES] == []
    assert max(Counter(span.span_id for span in spans).values()) == 1

    by_id = {span.span_id: span for span in spans}
    for span in spans:
        parent = by_id.get(span.parent_id)
        if parent and span.kind in {"client", "server"} and SQL not in span.attributes:
            assert (parent.service, parent.kind) != (span.service, span.kind), label(span)


def read_documented_command() -> list[str]:
    chapter = (ROOT / "docs/patterns/tracing.md").read_text()
    (command,) = re.findall(r"^opentelemetry-instrument .*", chapter, re.MULTILINE)
    return shlex.split(command)


def run(command: Sequence[str], **variables: str) -> subprocess.CompletedProcess[str]:
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    return subprocess.run(
        command,
        env=clean_environ(PATH=path, **variables),
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=COMMAND_TIMEOUT_SECONDS,
        check=False,
    )


@pytest.fixture
def home(server_directory: Path) -> Iterator[Path]:
    path = server_directory / "instrumented"
    yield path
    run_cli("down", "--home", str(path))


def test_the_documented_command_adds_sql_without_values(home: Path) -> None:
    options = ["--detach", "--no-seed", "--home", str(home)]
    options += ["--port-offset", str(private_port_offset())]

    with collecting() as collector:
        endpoint = collector.endpoint
        started = run([*read_documented_command(), *options], OTEL_EXPORTER_OTLP_ENDPOINT=endpoint)
        assert started.returncode == 0, started.stderr

        with open_shop(LocalPlatform.open(home)) as shop:
            address = {**SERVED_ADDRESS, "name": "Ada Unmistakable"}
            trace_id, order_id = place(shop, "orchestrated", ship_to=address)

        step = "order: saga checkout > order: deduct-stock > inventory: deduct-stock"
        wait_for_trace(
            collector, trace_id, [*CONFIRMED["orchestrated"], f"{step} > inventory: COMMIT"]
        )
        LocalPlatform.open(home).down()
        spans = list_spans(collector)

    assert_no_doubled_span(spans)
    statements = [span for span in spans if span.attributes.get("db.system") == "postgresql"]
    assert any("$1" in str(span.attributes[SQL]) for span in statements)
    assert all(span.parent_id for span in statements)
    for value in (order_id, "Unmistakable", "tok_ok", "lamp"):
        assert value not in str(statements)


def test_a_platform_refuses_to_share_the_provider_of_the_launcher(home: Path) -> None:
    command = ["opentelemetry-instrument", "dockyard", "up", "--detach", "--home", str(home)]
    result = run(command, OTEL_LOGS_EXPORTER="none", OTEL_METRICS_EXPORTER="none")
    assert result.returncode != 0
    assert "--configurator none" in " ".join(result.stderr.split())


def test_the_compose_file_instruments_every_service() -> None:
    services = yaml.safe_load((ROOT / "docker-compose.yml").read_text())["services"]
    override = yaml.safe_load((ROOT / "deploy/docker-compose.sql-traces.yml").read_text())

    commands = [[name] for name in SHOP.services]
    names = {name for name, service in services.items() if service.get("command") in commands}
    assert override["services"].keys() == names

    (entrypoint,) = {tuple(service["entrypoint"]) for service in override["services"].values()}
    assert "usage: python -m dockyard" in run([*entrypoint, "psp", "no-such-command"]).stderr


@pytest.mark.sweep
def test_an_order_is_one_trace_in_every_mode_with_the_provider_of_the_launcher(
    start_platform: PlatformFactory,
) -> None:
    # If pytest imported this package, `dockyard up` in other tests would seem to run under the launcher.
    launcher = importlib.util.find_spec("opentelemetry.instrumentation.auto_instrumentation")
    assert launcher is not None
    assert launcher.origin is not None

    # This is all that `opentelemetry-instrument` does, and how OpenTelemetry's Kubernetes operator starts a process.
    variables = {
        "PYTHONPATH": str(Path(launcher.origin).parent),
        "OTEL_METRICS_EXPORTER": "none",
        "OTEL_LOGS_EXPORTER": "none",
        "OTEL_BSP_SCHEDULE_DELAY": "250",
    }
    environ = {name: {**variables, "OTEL_SERVICE_NAME": name} for name in SHOP.services}
    expected = {**CONFIRMED, "naive": ["inventory: deduct-stock", "shipping: book-shipment"]}

    with collecting() as collector:
        options = PlatformOptions(otlp_endpoint=collector.endpoint, environ=environ)
        options = options.with_settings("order", coordination_modes=ALL_MODES)

        with start_platform(options, spawn=True) as platform, open_shop(platform) as shop:
            orders = {}
            for mode, expected_paths in expected.items():
                trace_id, order_id = place(shop, mode)
                wait_for_trace(collector, trace_id, expected_paths)
                orders[order_id] = trace_id

            grpc_trace_id, _ = place_over_grpc(shop)
            wait_for_trace(collector, grpc_trace_id, CONFIRMED["orchestrated"], GRPC_ROOT)

        spans = list_spans(collector)

    assert_no_doubled_span(spans)
    for order_id, trace_id in orders.items():
        assert {span.trace_id for span in spans if order_id in str(span.attributes)} == {trace_id}

        of_order = [span for span in spans if span.trace_id == trace_id]
        assert "postgresql" in {span.attributes.get("db.system") for span in of_order}
        assert {path.split(" > ")[0] for path in paths(of_order)} == {"order: POST /v1/orders"}
