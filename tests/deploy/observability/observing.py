"""The platform is watched as deploy/observability says: by a real collector, Jaeger and Prometheus.

`make test-observability` runs this, and `make test` does not: Jaeger has to be built once, which takes many minutes.
"""

import json
import secrets
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.trace import Status, StatusCode
from opentelemetry.util.types import AttributeValue

from dockyard.local.options import Options
from dockyard.local.platform import Platform
from dockyard_contracts.events.v1 import events_pb2
from libs.runtime.clock import SystemClock
from libs.telemetry import names
from libs.topology import NAMES
from tests.conftest import StartPlatform
from tests.deploy.observability.programs import (
    FILES,
    Prometheus,
    Span,
    Traces,
    collecting,
    jaeger,
    scraping,
)
from tests.deploy.programs import eventually
from tests.e2e.shop import Shop

HERE = Path(__file__).parent
CALLER = "00f067aa0ba902b7"
STYLES = ("orchestrated", "choreographed", "tcc", "twophase")
# Of 1,000 traces that tell nothing a tenth is kept, within five standard deviations.
ORDINARY, KEPT = 1_000, range(53, 148)


@pytest.fixture(scope="module")
def traces(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Traces]:
    if not shutil.which("go"):
        pytest.skip("Go is not installed")
    with collecting(jaeger(), tmp_path_factory.mktemp("traces")) as traces:
        yield traces


@pytest.fixture(scope="module")
def platform(start_platform: StartPlatform, traces: Traces) -> Iterator[Platform]:
    with start_platform(Options(otlp_endpoint=traces.endpoint)) as platform:
        yield platform


@pytest.fixture(scope="module")
def shop(platform: Platform) -> Iterator[Shop]:
    shop = Shop(platform)
    shop.open()
    yield shop
    shop.close()


@pytest.fixture(scope="module")
def prometheus(platform: Platform, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    if not shutil.which("prometheus"):
        pytest.skip("Prometheus is not installed")
    addresses = {name: url.removeprefix("http://") for name, url in platform.admin_urls.items()}
    with scraping(addresses, tmp_path_factory.mktemp("metrics")) as prometheus:
        yield prometheus


def place(shop: Shop, style: str, card: str = "tok_ok", tracestate: str = "") -> str:
    """The trace of an order that has ended."""
    trace_id = secrets.token_hex(16)
    answer = shop.place(coordination=style, card=card, traceparent=f"00-{trace_id}-{CALLER}-01", tracestate=tracestate)
    assert answer.json()["status"] == ("confirmed" if card == "tok_ok" else "rejected"), answer.text
    return trace_id


def orphans(spans: list[Span]) -> list[Span]:
    ids = {span.span_id for span in spans} | {CALLER}
    return [span for span in spans if span.parent_id not in ids]


@dataclass(frozen=True, slots=True)
class Placed:
    """The traces of one style's orders."""

    asked_for: str
    rejected: tuple[str, ...]


@pytest.fixture(scope="module")
def placed(shop: Shop) -> dict[str, Placed]:
    """Orders of every style, all before the collector decides on the first of them."""
    return {
        style: Placed(
            place(shop, style, tracestate="dockyard=keep"), tuple(place(shop, style, "tok_declined") for _ in range(3))
        )
        for style in STYLES
    }


@pytest.mark.parametrize("style", STYLES)
def test_jaeger_shows_an_order_as_one_connected_trace(style: str, placed: dict[str, Placed], traces: Traces) -> None:
    trace_id = placed[style].asked_for

    def is_whole() -> bool:
        spans = traces.of(trace_id)
        return {span.service for span in spans} == set(NAMES) and not orphans(spans)

    assert eventually(is_whole), traces.of(trace_id)


@pytest.mark.parametrize("style", STYLES)
def test_a_rejected_order_is_always_kept(style: str, placed: dict[str, Placed], traces: Traces) -> None:
    assert eventually(lambda: all(traces.of(trace_id) for trace_id in placed[style].rejected))


def send(
    traces: Traces,
    kind: str,
    count: int,
    *,
    seconds: float = 0.01,
    status: StatusCode = StatusCode.UNSET,
    attributes: Mapping[str, AttributeValue] | None = None,
    event: str = "",
) -> None:
    """So many traces of one span each, from a service that is called after their kind."""
    provider = TracerProvider(resource=Resource({names.SERVICE_NAME: kind}))
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(traces.endpoint, insecure=True)))
    tracer, began = provider.get_tracer("test"), SystemClock().unix_ms() * 1_000_000
    for _ in range(count):
        span = tracer.start_span(kind, start_time=began, attributes=attributes)
        span.set_status(Status(status))
        if event:
            span.add_event(event)
        span.end(began + int(seconds * 1e9))
    provider.shutdown()


def test_what_tells_something_is_kept_and_a_tenth_of_the_rest(traces: Traces) -> None:
    """Made by hand, so that nothing is slow or fails by itself."""
    send(traces, "ordinary", ORDINARY)
    send(traces, "failed", 20, status=StatusCode.ERROR)
    send(traces, "slow", 20, seconds=1.1)
    send(traces, "retried", 20, event=names.ATTEMPT_FAILED)
    send(traces, "rejected", 20, attributes={names.EVENT_TYPE: events_pb2.OrderRejected.DESCRIPTOR.full_name})

    def all_kept(kind: str) -> bool:
        return traces.count(kind) == 20

    for kind in ("failed", "slow", "retried", "rejected"):
        assert eventually(partial(all_kept, kind)), kind
    # They were decided on in the order in which they came.
    assert traces.count("ordinary") in KEPT


def test_every_service_is_scraped(prometheus: Prometheus) -> None:
    def found() -> dict[str, str]:
        return {one["labels"]["service"]: one["health"] for one in prometheus.ask("targets")["activeTargets"]}

    assert eventually(lambda: found() == dict.fromkeys(NAMES, "up")), found()


def test_every_query_of_the_dashboards_finds_something(shop: Shop, prometheus: Prometheus) -> None:
    for style in STYLES:
        place(shop, style)
    boards = [json.loads(path.read_text()) for path in sorted((FILES / "dashboards").glob("*.json"))]
    panels = [(board["title"], panel) for board in boards for panel in board["panels"]]
    queries = {(title, panel["title"], target["expr"]) for title, panel in panels for target in panel["targets"]}
    empty = set(queries)

    def all_answered() -> bool:
        empty.difference_update(
            {one for one in empty if prometheus.ask("query", query=one[2].replace("$__rate_interval", "5m"))["result"]}
        )
        return not empty

    assert len(queries) > 40 and eventually(all_answered, 60), empty


def test_an_alert_fires_when_a_service_goes_and_ends_when_it_is_back(
    platform: Platform, prometheus: Prometheus
) -> None:
    down = ("ServiceDown", "psp")
    assert eventually(lambda: prometheus.ask("alerts")["alerts"] is not None) and down not in prometheus.firing()
    platform.stop("psp")
    assert eventually(lambda: down in prometheus.firing())
    platform.restart("psp")
    assert eventually(lambda: down not in prometheus.firing())


def test_alerts_tell_what_is_wrong_from_what_is_not() -> None:
    if not shutil.which("promtool"):
        pytest.skip("Prometheus is not installed")
    for command in (("check", "config", FILES / "prometheus.yml"), ("test", "rules", HERE / "alerts_test.yml")):
        done = subprocess.run(["promtool", *command], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
