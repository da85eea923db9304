"""The order service over gRPC: the same operations as REST."""

import hashlib
from datetime import UTC, datetime
from typing import Any

import grpc
from google.protobuf.timestamp_pb2 import Timestamp

from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.order.v1 import order_pb2, order_pb2_grpc
from libs.edge.page_tokens import decode_page_token, encode_page_token, page_size
from libs.eventsourcing.position import parse_position
from libs.kernel.errors import Invalid
from libs.kernel.fields import check, check_instant, check_version, refuse
from libs.resilience.rate import RatePolicy
from libs.resilience.rate_limiter import RateLimiter
from libs.runtime.messages import message_of
from services.order.application import Application, Request, Wanted
from services.order.domain import LINES_MAX, Address, Line
from services.order.read_model import Queries, Timelines, view_of

WAIT_SECONDS_MAX = 60

Context = grpc.aio.ServicerContext[Any, Any]


class OrderServicer(order_pb2_grpc.OrderServiceServicer):
    """Translates messages to and from the application and the queries."""

    def __init__(
        self,
        application: Application,
        queries: Queries,
        timelines: Timelines,
        rates: RateLimiter,
        order_rate: RatePolicy,
    ) -> None:
        self._application = application
        self._queries = queries
        self._timelines = timelines
        self._rates = rates
        self._order_rate = order_rate

    async def PlaceOrder(self, request: order_pb2.PlaceOrderRequest, context: Context) -> order_pb2.PlaceOrderResponse:
        wanted = Wanted(
            customer_id=check("customer_id", request.customer_id),
            lines=_lines(request),
            card_token=check("card_token", request.card_token),
            ship_to=_address(request.ship_to),
            coordination=request.coordination or "orchestrated",
        )
        caller_request = _request(request, request.idempotency_key, request.wait_seconds)
        (await self._rates.take(self._order_rate, wanted.customer_id)).raise_if_denied()
        written = await self._application.place(wanted, caller_request)
        return message_of(
            order_pb2.PlaceOrderResponse, order=view_of(written.order), position=str(written.order.position)
        )

    async def GetOrder(self, request: order_pb2.GetOrderRequest, context: Context) -> order_pb2.GetOrderResponse:
        order_id = check("order_id", request.order_id)
        match request.WhichOneof("as_of"):
            case "version":
                view, position = await self._queries.as_of(order_id, version=check_version(request.version))
            case "time":
                view, position = await self._queries.as_of(order_id, time=_instant(request.time))
            case _:
                view, position = await self._queries.get(order_id, parse_position(request.after))
        return message_of(order_pb2.GetOrderResponse, order=view, position=str(position))

    async def ListOrders(self, request: order_pb2.ListOrdersRequest, context: Context) -> order_pb2.ListOrdersResponse:
        limit = page_size(request.page_size)
        before = decode_page_token(request.page_token, "orders", request.customer_id)
        page, position = await self._queries.page(request.customer_id, limit, before, parse_position(request.after))
        return message_of(
            order_pb2.ListOrdersResponse,
            orders=page.orders,
            next_page_token=encode_page_token(page.next_before, "orders", request.customer_id),
            position=str(position),
        )

    async def GetOrderHistory(
        self, request: order_pb2.GetOrderHistoryRequest, context: Context
    ) -> order_pb2.GetOrderHistoryResponse:
        recorded = await self._queries.events(check("order_id", request.order_id))
        events = [message_of(order_pb2.HistoryEvent, event, data_json=event.data) for event in recorded]
        return order_pb2.GetOrderHistoryResponse(events=events, position=str(recorded[-1].position))

    async def GetOrderTimeline(
        self, request: order_pb2.GetOrderTimelineRequest, context: Context
    ) -> order_pb2.GetOrderTimelineResponse:
        timeline, position = await self._timelines.of(check("order_id", request.order_id))
        return message_of(order_pb2.GetOrderTimelineResponse, timeline, position=str(position))

    async def CancelOrder(
        self, request: order_pb2.CancelOrderRequest, context: Context
    ) -> order_pb2.CancelOrderResponse:
        reason = request.reason or "customer changed their mind"
        caller_request = _request(request, request.idempotency_key, request.wait_seconds)
        written = await self._application.cancel(check("order_id", request.order_id), reason, caller_request)
        return message_of(
            order_pb2.CancelOrderResponse, order=view_of(written.order), position=str(written.order.position)
        )


def _request(
    message: order_pb2.PlaceOrderRequest | order_pb2.CancelOrderRequest, key: str, wait_seconds: int
) -> Request:
    """The digest covers what is asked, not how long its caller is willing to wait."""
    asked = type(message)()
    asked.CopyFrom(message)  # type: ignore[arg-type]  # both are the one class of the union
    asked.wait_seconds = 0
    digest = hashlib.sha256(asked.SerializeToString(deterministic=True)).digest()
    wait = min(max(wait_seconds, 0), WAIT_SECONDS_MAX)
    return Request(check("idempotency_key", key), digest, wait)


def _lines(request: order_pb2.PlaceOrderRequest) -> list[Line]:
    if len(request.lines) > LINES_MAX:
        raise Invalid(f"an order has at most {LINES_MAX} lines, not {len(request.lines)}")
    return [Line(check("sku", line.sku), line.quantity) for line in request.lines]


def _address(message: kernel_pb2.Address) -> Address:
    parts = {name: check(name, getattr(message, name)) for name in ("name", "street", "city", "postcode", "zone")}
    return Address(**parts)


def _instant(stamp: Timestamp) -> datetime:
    try:
        return check_instant(stamp.ToDatetime(tzinfo=UTC))
    except (ValueError, OverflowError):
        raise refuse({"time": "is no instant"}) from None
