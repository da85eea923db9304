"""The public gRPC API for orders, with the same operations as the REST API."""

import hashlib
from datetime import UTC, datetime
from typing import Any

import grpc
from google.protobuf.timestamp_pb2 import Timestamp

from dockyard.errors import InvalidRequestError
from dockyard.eventsourcing.position import parse_position
from dockyard.grpc.protobuf_mapping import to_message
from dockyard.http.page_tokens import decode_page_token, encode_page_token, resolve_page_size
from dockyard.resilience.gcra import RateLimitPolicy
from dockyard.resilience.rate_limiter import RateLimiter
from dockyard.validation import (
    IDEMPOTENCY_KEY,
    invalid_fields_error,
    validate_timestamp,
    validate_version,
)
from order.application import OrderApplicationService, PlaceOrderInput, WriteRequestOptions
from order.domain import LINES_MAX, Address, OrderLine
from order.read_ports import OrderQueries, TimelineReader, to_order_view
from shop.fields import ADDRESS_FIELDS, ID
from shop.kernel.v1 import kernel_pb2
from shop.order.v1 import order_pb2, order_pb2_grpc

WAIT_SECONDS_MAX = 60

Context = grpc.aio.ServicerContext[Any, Any]


class OrderServicer(order_pb2_grpc.OrderServiceServicer):
    """gRPC servicer that places, reads, lists and cancels orders."""

    def __init__(
        self,
        application: OrderApplicationService,
        queries: OrderQueries,
        timelines: TimelineReader,
        rate_limiter: RateLimiter,
        order_rate: RateLimitPolicy,
    ) -> None:
        self._application = application
        self._queries = queries
        self._timelines = timelines
        self._rate_limiter = rate_limiter
        self._order_rate = order_rate

    async def PlaceOrder(self, request: order_pb2.PlaceOrderRequest, context: Context) -> order_pb2.PlaceOrderResponse:
        order_input = PlaceOrderInput(
            customer_id=ID.check("customer_id", request.customer_id),
            lines=_parse_lines(request),
            card_token=ID.check("card_token", request.card_token),
            ship_to=_parse_address(request.ship_to),
            coordination=request.coordination or "orchestrated",
        )
        options = _build_options(request, request.idempotency_key, request.wait_seconds)
        (await self._rate_limiter.acquire(self._order_rate, order_input.customer_id)).raise_if_denied()
        result = await self._application.place(order_input, options)
        return to_message(
            order_pb2.PlaceOrderResponse, order=to_order_view(result.order), position=str(result.order.position)
        )

    async def GetOrder(self, request: order_pb2.GetOrderRequest, context: Context) -> order_pb2.GetOrderResponse:
        order_id = ID.check("order_id", request.order_id)
        match request.WhichOneof("as_of"):
            case "version":
                view, position = await self._queries.get_as_of(order_id, version=validate_version(request.version))
            case "time":
                view, position = await self._queries.get_as_of(order_id, time=_parse_timestamp(request.time))
            case _:
                view, position = await self._queries.get(order_id, parse_position(request.after))
        return to_message(order_pb2.GetOrderResponse, order=view, position=str(position))

    async def ListOrders(self, request: order_pb2.ListOrdersRequest, context: Context) -> order_pb2.ListOrdersResponse:
        limit = resolve_page_size(request.page_size)
        before = decode_page_token(request.page_token, "orders", request.customer_id)
        page, position = await self._queries.list_orders(
            request.customer_id, limit, before, parse_position(request.after)
        )
        return to_message(
            order_pb2.ListOrdersResponse,
            orders=page.orders,
            next_page_token=encode_page_token(page.next_before, "orders", request.customer_id),
            position=str(position),
        )

    async def GetOrderHistory(
        self, request: order_pb2.GetOrderHistoryRequest, context: Context
    ) -> order_pb2.GetOrderHistoryResponse:
        recorded = await self._queries.get_events(ID.check("order_id", request.order_id))
        events = [to_message(order_pb2.HistoryEvent, event, data_json=event.data) for event in recorded]
        return order_pb2.GetOrderHistoryResponse(events=events, position=str(recorded[-1].position))

    async def GetOrderTimeline(
        self, request: order_pb2.GetOrderTimelineRequest, context: Context
    ) -> order_pb2.GetOrderTimelineResponse:
        timeline, position = await self._timelines.get(ID.check("order_id", request.order_id))
        return to_message(order_pb2.GetOrderTimelineResponse, timeline, position=str(position))

    async def CancelOrder(
        self, request: order_pb2.CancelOrderRequest, context: Context
    ) -> order_pb2.CancelOrderResponse:
        reason = request.reason or "customer changed their mind"
        options = _build_options(request, request.idempotency_key, request.wait_seconds)
        result = await self._application.cancel(ID.check("order_id", request.order_id), reason, options)
        return to_message(
            order_pb2.CancelOrderResponse, order=to_order_view(result.order), position=str(result.order.position)
        )


def _build_options(
    message: order_pb2.PlaceOrderRequest | order_pb2.CancelOrderRequest, key: str, wait_seconds: int
) -> WriteRequestOptions:
    """Build the options of a gRPC write request. The fingerprint covers every field except `wait_seconds`."""
    normalised = type(message)()
    normalised.CopyFrom(message)  # type: ignore[arg-type]  # both have the same concrete type
    normalised.wait_seconds = 0
    digest = hashlib.sha256(normalised.SerializeToString(deterministic=True)).digest()
    clamped_seconds = min(max(wait_seconds, 0), WAIT_SECONDS_MAX)
    return WriteRequestOptions(IDEMPOTENCY_KEY.check("idempotency_key", key), digest, clamped_seconds)


def _parse_lines(request: order_pb2.PlaceOrderRequest) -> list[OrderLine]:
    if len(request.lines) > LINES_MAX:
        raise InvalidRequestError(f"an order must have at most {LINES_MAX} lines, not {len(request.lines)}")
    return [OrderLine(ID.check("sku", line.sku), line.quantity) for line in request.lines]


def _parse_address(message: kernel_pb2.Address) -> Address:
    parts = {name: constraint.check(name, getattr(message, name)) for name, constraint in ADDRESS_FIELDS.items()}
    return Address(**parts)


def _parse_timestamp(timestamp: Timestamp) -> datetime:
    try:
        return validate_timestamp(timestamp.ToDatetime(tzinfo=UTC))
    except (ValueError, OverflowError):
        raise invalid_fields_error({"time": "must be a valid timestamp"}) from None
