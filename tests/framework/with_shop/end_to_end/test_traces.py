"""Tests that an order is one connected trace across all five services, with a named span for each step."""

import json
import secrets
import signal
from pathlib import Path

import pytest

from dockyard.telemetry import names
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.traces.spans import decode_spans
from dockyard_cli.traces.trace_tree import find_traces
from shop import span_attributes
from shop.scopes import CARRIERS
from shop.service_names import CHECKOUT_SERVICES
from tests.framework.with_shop.end_to_end.order_traces import (
    CALLER_SPAN_ID,
    COMPENSATED,
    CONFIRMED,
    GRPC_ROOT,
    ROOT,
    TRACESTATE,
    label,
    place,
    place_over_grpc,
    wait_for_trace,
)
from tests.support.cli_processes import run_cli
from tests.support.coordination_modes import ALL_MODES
from tests.support.platform_client import UNSERVED_ADDRESS, PlatformClient, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.trace_collector import LocalTraceCollector, collecting
from tests.support.waiting import eventually

pytestmark = pytest.mark.xdist_group("shared-platform")


@pytest.mark.parametrize("mode", CONFIRMED)
def test_a_confirmed_order_is_one_trace_without_errors(
    mode: str, shop: PlatformClient, collector: LocalTraceCollector
) -> None:
    trace_id, order_id = place(shop, mode)
    root, *others = wait_for_trace(collector, trace_id, CONFIRMED[mode])
    assert (
        root.kind,
        root.attributes[span_attributes.ORDER_ID],
        root.attributes[span_attributes.COORDINATION],
    ) == (
        "server",
        order_id,
        mode,
    )
    kinds = {
        (span.name.split()[0], span.kind)
        for span in others
        if span.name.startswith(("publish", "process"))
    }
    assert kinds <= {("publish", "producer"), ("process", "consumer")}
    for span in (span for span in others if span.kind == "client"):
        assert span.attributes[names.SERVER_ADDRESS] and span.attributes.keys() & {
            names.RPC_METHOD,
            names.HTTP_METHOD,
        }
    if mode != "choreographed":
        assert {span.state for span in others if span.kind == "server"} == {TRACESTATE}


@pytest.mark.parametrize("mode", COMPENSATED)
def test_a_rejected_order_marks_the_failed_step_and_shows_compensation(
    mode: str, shop: PlatformClient, collector: LocalTraceCollector
) -> None:
    failed, compensation = COMPENSATED[mode]
    trace_id, _ = place(shop, mode, ship_to=UNSERVED_ADDRESS)
    wait_for_trace(collector, trace_id, [compensation], failed=failed)


@pytest.mark.parametrize("card", ["tok_flaky", "tok_lost_response"])
def test_an_order_that_succeeds_after_retries_has_events_and_no_error(
    card: str, shop: PlatformClient, collector: LocalTraceCollector
) -> None:
    trace_id, _ = place(shop, "orchestrated", card)

    def has_retry() -> None:
        assert names.RETRY in {
            event.name for span in collector.spans(trace_id) for event in span.events
        }

    eventually(has_retry)
    wait_for_trace(collector, trace_id, CONFIRMED["orchestrated"])


def test_a_3d_secure_wait_is_a_span_to_which_the_confirmation_and_its_webhook_link(
    shop: PlatformClient, collector: LocalTraceCollector
) -> None:
    trace_id, confirmation_trace_id = secrets.token_hex(16), secrets.token_hex(16)
    traceparent = f"00-{trace_id}-{CALLER_SPAN_ID}-01"
    placed = shop.post(
        "order", "/v1/orders", shop.body(card="tok_3ds"), prefer="wait=30", traceparent=traceparent
    )
    wait_for_trace(collector, trace_id, ["order: saga checkout"])

    def find_url() -> str:
        confirmation = shop.get("order", f"/v1/orders/{placed.json()['order_id']}").json()[
            "payment_confirmation"
        ]
        assert confirmation, "the read model is behind"
        return str(confirmation["url"])

    url = eventually(find_url)
    shop.client.post(
        f"{url}/confirm", headers={"traceparent": f"00-{confirmation_trace_id}-{CALLER_SPAN_ID}-01"}
    )

    refresh = "order: saga checkout > order: charge > payment: charge > payment: refresh charge"
    order = {
        label(span): span
        for span in wait_for_trace(collector, trace_id, ["order: wait for charge", refresh])
    }
    root = "psp: POST /3ds/{token}/{decision}"
    confirmation = wait_for_trace(
        collector, confirmation_trace_id, ["psp: POST > payment: POST /v1/webhooks/psp"], root
    )
    wait = order["order: wait for charge"]
    (webhook,) = [span for span in confirmation if span.links.get(wait.span_id) == trace_id]
    assert order["payment: refresh charge"].links == {webhook.span_id: confirmation_trace_id}
    assert wait.start_ns < min(span.start_ns for span in confirmation) < wait.end_ns


def test_an_order_that_is_rejected_before_its_checkout_marks_the_request(
    shop: PlatformClient, collector: LocalTraceCollector
) -> None:
    trace_id = secrets.token_hex(16)
    shop.place(lines={"no-such-product": 1}, traceparent=f"00-{trace_id}-{CALLER_SPAN_ID}-01")
    root = wait_for_trace(collector, trace_id, ["order: project OrderRejected"], failed={ROOT})[0]
    assert (root.failure, [event.name for event in root.events]) == (
        "unknown-product",
        [names.REJECTED],
    )


def test_an_order_over_grpc_has_the_method_as_its_root(
    shop: PlatformClient, collector: LocalTraceCollector
) -> None:
    trace_id, order_id = place_over_grpc(shop)
    root = wait_for_trace(collector, trace_id, CONFIRMED["orchestrated"], GRPC_ROOT)[0]
    assert (root.attributes[span_attributes.ORDER_ID], root.attributes[names.RPC_STATUS]) == (
        order_id,
        "OK",
    )


def test_the_cli_names_the_trace_when_spans_go_to_another_collector(
    shop: PlatformClient, collector: LocalTraceCollector, platform: LocalPlatform
) -> None:
    trace_id, order_id = place(shop, "orchestrated")
    result = run_cli("trace", order_id, "--home", str(platform.home.path), "--json")
    error = json.loads(result.stderr)["error"]
    assert (result.returncode, error["code"]) == (1, "trace-elsewhere")
    assert error["details"] == {"collector": collector.endpoint, "trace_id": trace_id}


@pytest.mark.sweep_except("orchestrated", "choreographed")
@pytest.mark.parametrize("mode", CONFIRMED)
def test_an_order_keeps_its_trace_when_the_order_service_is_killed(
    mode: str, shop: PlatformClient, collector: LocalTraceCollector, platform: LocalPlatform
) -> None:
    # Unexported spans die with the process. The paused provider leaves work, and so spans, for the next process.
    platform.kill("psp", signal.SIGSTOP)
    try:
        placed = shop.place(coordination=mode, wait=0)
        assert placed.status_code == 202, placed.text
        killed = platform.kill("order")
    finally:
        platform.kill("psp", signal.SIGCONT)
    order_id = placed.json()["order_id"]
    platform.wait_ready("order", not_pid=killed)
    shop.wait_for_status(order_id, "confirmed")
    trace_id = shop.get("order", f"/v1/orders/{order_id}/timeline").json()["trace_id"]

    def is_one_trace() -> None:
        services = {span.service for span in collector.spans(trace_id)}
        assert services == {*CHECKOUT_SERVICES, "reports"}
        assert [trace.trace_id for trace in find_traces(collector.requests, order_id)] == [trace_id]

    eventually(is_one_trace)


@pytest.mark.sweep
def test_application_spans_join_the_order_and_only_requests_start_traces(
    start_platform: PlatformFactory, tmp_path: Path
) -> None:
    token_file = tmp_path / "token"
    hook = {
        "PYTHONPATH": str(Path(__file__).parent / "instrumented"),
        "TOKEN_FILE": str(token_file),
    }
    in_handler = "shipping: book-shipment > shipping: check the address > shipping: GET > shipping: GET /v1/carriers"
    with collecting() as collector:
        options = PlatformOptions(
            otlp_endpoint=collector.endpoint, environ={"shipping": hook}
        ).with_settings("order", coordination_modes=ALL_MODES)
        with start_platform(options, spawn=True) as platform:
            token_file.write_text(platform.token("shipping", CARRIERS))
            with open_shop(platform) as shop:
                trace_id, _ = place(shop, "orchestrated")
                wait_for_trace(
                    collector,
                    trace_id,
                    [f"order: saga checkout > order: book-shipment > {in_handler}"],
                )
                trace_id, _ = place(shop, "naive")
                wait_for_trace(collector, trace_id, [in_handler])
        spans = [
            span for request in collector.requests.search(b"") for span in decode_spans(request)
        ]
    roots = {span.name for span in spans if not span.parent_id}
    assert roots == {"POST /v1/products", "POST /v1/carriers", "POST /v1/orders"}
