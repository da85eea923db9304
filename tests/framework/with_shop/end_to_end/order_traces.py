"""Traced orders, and the spans that their traces must have."""

import secrets
from collections.abc import Iterable, Set

import grpc

from dockyard_cli.traces.spans import Span
from shop.kernel.v1 import kernel_pb2
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.support.platform_client import SERVED_ADDRESS, PlatformClient
from tests.support.trace_collector import LocalTraceCollector
from tests.support.waiting import eventually

CALLER_SPAN_ID = "00f067aa0ba902b7"
TRACESTATE = "rojo=00f067aa0ba902b7"
ROOT = "order: POST /v1/orders"
GRPC_ROOT = "order: shop.order.v1.OrderService/PlaceOrder"

PROVIDER_CALL = "payment: psp charge > payment: POST > psp: POST /v1/charges"
# The first hops of a choreography: each consumer is the child of its publisher.
CHARGED = (
    "order: publish OrderPlaced > inventory: process OrderPlaced > inventory: publish StockDeducted"
    " > payment: process StockDeducted > payment: publish PaymentCharged > shipping: process PaymentCharged"
)
# For each mode, paths from the root that a confirmed order's trace contains.
CONFIRMED = {
    "orchestrated": [
        "order: saga checkout > order: deduct-stock > inventory: deduct-stock",
        f"order: saga checkout > order: charge > payment: charge > {PROVIDER_CALL}",
        "order: saga checkout > order: book-shipment > shipping: book-shipment",
        "order: saga checkout > order: confirm-order > order: project OrderConfirmed",
        "order: saga checkout > order: confirm-order > reports: project OrderConfirmed",
        "order: saga checkout > order: confirm-order > order: publish OrderConfirmed",
    ],
    "tcc": [
        "order: saga checkout-tcc > order: try deduct-stock > inventory: try deduct-stock",
        "order: saga checkout-tcc > order: try charge > payment: try charge > payment: psp authorise",
        "order: saga checkout-tcc > order: confirm book-shipment > shipping: confirm book-shipment",
    ],
    "twophase": [
        "order: saga checkout-twophase > order: prepare deduct-stock > inventory: prepare deduct-stock",
        "order: saga checkout-twophase > order: commit charge > payment: commit charge",
        "order: saga checkout-twophase > order: commit book-shipment > shipping: commit book-shipment",
    ],
    "choreographed": [
        f"{CHARGED} > shipping: publish ShipmentBooked > order: process ShipmentBooked > order: publish OrderConfirmed",
    ],
}
# For each mode, the failed spans of an order that no carrier can deliver, and a path of its compensation.
COMPENSATED = {
    "orchestrated": (
        {"order: saga checkout", "order: book-shipment", "shipping: book-shipment"},
        "order: saga checkout > order: compensate charge > payment: compensate charge > payment: psp refund",
    ),
    "tcc": (
        {"order: saga checkout-tcc", "order: try book-shipment", "shipping: try book-shipment"},
        "order: saga checkout-tcc > order: cancel deduct-stock > inventory: cancel deduct-stock",
    ),
    "twophase": (
        {
            "order: saga checkout-twophase",
            "order: prepare book-shipment",
            "shipping: prepare book-shipment",
        },
        "order: saga checkout-twophase > order: roll back deduct-stock > inventory: roll back deduct-stock",
    ),
    "choreographed": (
        {"shipping: process PaymentCharged"},
        f"{CHARGED} > shipping: publish ShipmentRejected > payment: process ShipmentRejected > payment: psp refund",
    ),
}


def label(span: Span) -> str:
    return f"{span.service}: {span.name}"


def paths(spans: Iterable[Span]) -> set[str]:
    """Return each span's chain of ancestors in a trace, as a string such as "order: charge > payment: charge"."""
    by_id = {span.span_id: span for span in spans}

    def path(span: Span) -> str:
        return (
            f"{path(by_id[span.parent_id])} > {label(span)}"
            if span.parent_id in by_id
            else label(span)
        )

    return set(map(path, by_id.values()))


def wait_for_trace(
    collector: LocalTraceCollector,
    trace_id: str,
    expected_paths: Iterable[str],
    root: str = ROOT,
    failed: Set[str] = frozenset(),
) -> list[Span]:
    """Wait until a trace is connected and has the span chains in `expected_paths` and exactly the `failed` spans.

    Returns:
        The spans that have arrived. Only the expected and the failed spans, and their ancestors, are sure to be there.
    """
    expected = {f"{root} > {path}" for path in expected_paths}

    def complete() -> list[Span]:
        spans = collector.spans(trace_id)
        assert expected <= paths(spans)
        assert [path for path in paths(spans) if not path.startswith(root)] == []
        assert {label(span) for span in spans if span.failure} == failed
        return spans

    return eventually(complete)


def place(
    shop: PlatformClient, mode: str, card: str = "tok_ok", ship_to: dict[str, str] = SERVED_ADDRESS
) -> tuple[str, str]:
    """Place an order in a new trace. Return the trace id and the order id."""
    trace_id = secrets.token_hex(16)
    headers = {"traceparent": f"00-{trace_id}-{CALLER_SPAN_ID}-01", "tracestate": TRACESTATE}
    response = shop.post(
        "order",
        "/v1/orders",
        shop.body(card=card, ship_to=ship_to, coordination=mode),
        prefer="wait=30",
        **headers,
    )
    assert response.status_code == 201, response.text
    return trace_id, response.json()["order_id"]


def place_over_grpc(shop: PlatformClient) -> tuple[str, str]:
    """Place an order over gRPC in a new trace. Return the trace id and the order id."""
    trace_id = secrets.token_hex(16)
    request = order_pb2.PlaceOrderRequest(
        idempotency_key=trace_id,
        lines=[kernel_pb2.Line(sku="lamp", quantity=1)],
        card_token="tok_ok",
        ship_to=kernel_pb2.Address(**SERVED_ADDRESS),
        wait_seconds=20,
    )
    with grpc.insecure_channel(shop.platform.services["order"].grpc_address) as channel:
        caller = (("traceparent", f"00-{trace_id}-{CALLER_SPAN_ID}-01"), *shop.user("ada").items())
        response = order_pb2_grpc.OrderServiceStub(channel).PlaceOrder(
            request, metadata=caller, timeout=30
        )
    return trace_id, response.order.order_id
