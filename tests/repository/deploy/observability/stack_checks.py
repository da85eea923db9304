"""Tests of the traces of a running platform, with the collector and Jaeger of deploy/observability.

The first run builds Jaeger, which is slow, so the stage `observability` runs them and CI does not.
"""

import secrets
import shutil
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

from dockyard.clock import SystemClock
from dockyard.telemetry import names
from dockyard_cli import System
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform, temporary_platform
from shop.events.v1 import events_pb2
from shop.service_names import CHECKOUT_SERVICES
from tests.repository.deploy.external_tools import eventually
from tests.repository.deploy.jaeger_api import JaegerSpan
from tests.repository.deploy.observability.stack_launcher import (
    JaegerClient,
    build_jaeger,
    run_tracing_stack,
)
from tests.support.platform_client import PlatformClient
from tests.support.platform_factory import PlatformFactory

CALLER_SPAN_ID = "00f067aa0ba902b7"
COORDINATION_MODES = ("orchestrated", "choreographed", "tcc", "twophase")
# 10% of the ordinary traces are sampled. The range is five standard deviations on each side.
ORDINARY_TRACE_COUNT, SAMPLED_RANGE = 1_000, range(53, 148)


@pytest.fixture(scope="module")
def traces(tmp_path_factory: pytest.TempPathFactory) -> Iterator[JaegerClient]:
    if not shutil.which("go"):
        pytest.skip("Go is not installed")
    with run_tracing_stack(build_jaeger(), tmp_path_factory.mktemp("traces")) as traces:
        yield traces


@pytest.fixture(scope="module")
def platform(start_platform: PlatformFactory, traces: JaegerClient) -> Iterator[LocalPlatform]:
    with start_platform(PlatformOptions(otlp_endpoint=traces.endpoint)) as platform:
        yield platform


@pytest.fixture(scope="module")
def shop(platform: LocalPlatform) -> Iterator[PlatformClient]:
    shop = PlatformClient(platform)
    shop.open()
    yield shop
    shop.close()


def place_order(
    shop: PlatformClient, coordination: str, card: str = "tok_ok", tracestate: str = ""
) -> str:
    """Place an order, wait until it is confirmed or rejected, and return its trace id."""
    trace_id = secrets.token_hex(16)
    response = shop.place(
        coordination=coordination,
        card=card,
        traceparent=f"00-{trace_id}-{CALLER_SPAN_ID}-01",
        tracestate=tracestate,
    )
    assert response.json()["status"] == ("confirmed" if card == "tok_ok" else "rejected"), (
        response.text
    )
    return trace_id


def find_orphans(spans: list[JaegerSpan]) -> list[JaegerSpan]:
    ids = {span.span_id for span in spans} | {CALLER_SPAN_ID}
    return [span for span in spans if span.parent_id not in ids]


@dataclass(frozen=True, slots=True)
class OrderTraceIds:
    """The trace ids of the test orders of one checkout mode: one that is forcibly sampled, and the rejected ones."""

    force_sampled: str
    rejected: tuple[str, ...]


@pytest.fixture(scope="module")
def trace_ids(shop: PlatformClient) -> dict[str, OrderTraceIds]:
    """Place a confirmed order and three rejected ones in each checkout mode, and return their trace ids by mode.

    Placing them up front lets the tests wait only once for tail sampling.
    """
    return {
        coordination: OrderTraceIds(
            place_order(shop, coordination, tracestate="dockyard=keep"),
            tuple(place_order(shop, coordination, "tok_declined") for _ in range(3)),
        )
        for coordination in COORDINATION_MODES
    }


@pytest.mark.parametrize("coordination", COORDINATION_MODES)
def test_jaeger_shows_an_order_as_one_connected_trace(
    coordination: str, trace_ids: dict[str, OrderTraceIds], traces: JaegerClient
) -> None:
    trace_id = trace_ids[coordination].force_sampled

    def is_complete() -> bool:
        spans = traces.get_spans(trace_id)
        services = {span.service for span in spans} - {"reports"}  # It projects the order later.
        return services == set(CHECKOUT_SERVICES) and not find_orphans(spans)

    assert eventually(is_complete), traces.get_spans(trace_id)


@pytest.mark.parametrize("coordination", COORDINATION_MODES)
def test_rejected_order_is_always_sampled(
    coordination: str, trace_ids: dict[str, OrderTraceIds], traces: JaegerClient
) -> None:
    assert eventually(
        lambda: all(traces.get_spans(trace_id) for trace_id in trace_ids[coordination].rejected)
    )


@pytest.mark.usefixtures("trace_ids")
def test_the_chapters_search_finds_compensated_orders(traces: JaegerClient) -> None:
    def is_found() -> bool:
        return any(
            (span.service, span.name) == ("order", "saga checkout")
            and span.attributes.get(names.SAGA_OUTCOME) == "compensated"
            for spans in traces.search("order")
            for span in spans
        )

    assert eventually(is_found)


SCHEDULED_SERVICE = """
from datetime import datetime
from pydantic import BaseModel
from dockyard import RejectedError, Saga, SagaRun, Service, Transaction

class Bill(BaseModel): ...

service, billing = Service("billing"), Saga("billing", input=Bill)

@billing.pivot
async def send(tx: Transaction, run: SagaRun[Bill]) -> None:
    raise RejectedError("tail sampling keeps every failure")

sagas = service.coordinator(billing)

@service.schedule("*/2 * * * * *")
async def often(tx: Transaction, due_at: datetime) -> None:
    sagas.start(tx, billing, tx.new_id("bill"), Bill())
"""


def test_jaeger_has_the_trace_of_a_scheduled_saga(traces: JaegerClient, tmp_path: Path) -> None:
    (tmp_path / "dockyard.toml").write_text("[services.billing]")
    (tmp_path / "billing").mkdir()
    (tmp_path / "billing/main.py").write_text(SCHEDULED_SERVICE)

    def is_found() -> bool:
        return any(
            {"schedule often", "saga billing"} <= {span.name for span in spans}
            for spans in traces.search("billing")
        )

    with temporary_platform(
        PlatformOptions(
            otlp_endpoint=traces.endpoint, system=System.load(tmp_path / "dockyard.toml")
        )
    ):
        assert eventually(is_found)


def send_traces(
    traces: JaegerClient,
    kind: str,
    count: int,
    *,
    seconds: float = 0.01,
    status: StatusCode = StatusCode.UNSET,
    attributes: Mapping[str, AttributeValue] | None = None,
    event: str = "",
) -> None:
    """Send `count` single-span traces to the collector, with `kind` as the service name."""
    provider = TracerProvider(resource=Resource({names.SERVICE_NAME: kind}))
    provider.add_span_processor(
        BatchSpanProcessor(OTLPSpanExporter(traces.endpoint, insecure=True))
    )
    tracer, start_ns = provider.get_tracer("test"), SystemClock().unix_ms() * 1_000_000
    for _ in range(count):
        span = tracer.start_span(kind, start_time=start_ns, attributes=attributes)
        span.set_status(Status(status))
        if event:
            span.add_event(event)
        span.end(start_ns + int(seconds * 1e9))
    provider.shutdown()


def test_tail_sampling_retains_all_anomalies_and_a_tenth_of_the_rest(traces: JaegerClient) -> None:
    """Check that the collector keeps all failed, slow, retried and rejected traces, and about 10% of the others.

    The traces are synthetic, because a real order could be slow or fail by accident.
    """
    send_traces(traces, "ordinary", ORDINARY_TRACE_COUNT)
    send_traces(traces, "failed", 20, status=StatusCode.ERROR)
    send_traces(traces, "slow", 20, seconds=1.1)
    send_traces(traces, "retried", 20, event=names.ATTEMPT_FAILED)
    send_traces(
        traces,
        "rejected",
        20,
        attributes={names.EVENT_TYPE: events_pb2.OrderRejected.DESCRIPTOR.full_name},
    )

    def all_sampled(kind: str) -> bool:
        return len(traces.search(kind)) == 20

    for kind in ("failed", "slow", "retried", "rejected"):
        assert eventually(partial(all_sampled, kind)), kind
    # The ordinary traces were sent first, so the collector has already decided on them.
    assert len(traces.search("ordinary")) in SAMPLED_RANGE
