"""The public gRPC API, with the same operations as the REST API."""

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from dockyard import RecordedEvent, UnavailableError
from dockyard.auth import allow_anyone, allow_users
from dockyard.grpc import to_message
from dockyard.validation import IDEMPOTENCY_KEY
from order.api import erasure, ordering
from order.api.watching import follow_order, stream_slot
from order.domain import ORCHESTRATED, Order, OrderRequest, OrderStatus
from order.limits.rate_limit import use_order_quota
from order.products.availability import availability
from order.read import queries
from order.read.listing import OrderFilter
from order.read.ownership import get_accessible_order
from order.schemas import (
    DEFAULT_CANCEL_REASON,
    validate_timestamp,
    validate_version,
)
from order.service import service
from order.write.idempotency import find_placed_order
from shop.customers import current_customer_id
from shop.fields import ADDRESS_FIELDS, CUSTOMER_ID, ID, invalid_field_error
from shop.order.v1 import (
    erasure_pb2,
    erasure_pb2_grpc,
    order_pb2,
    order_pb2_grpc,
    products_pb2,
    products_pb2_grpc,
)
from shop.orders import Address, OrderLine
from shop.positions import parse_position
from shop.schemas import resolve_page_size
from shop.scopes import CUSTOMERS

MAX_WAIT_SECONDS = 60
# How long after a stream's lifetime a write to a client that has stopped reading is abandoned.
WRITE_GRACE_SECONDS = 5


class OrderServicer(order_pb2_grpc.OrderServiceServicer):
    @allow_users()
    async def PlaceOrder(
        self, request: order_pb2.PlaceOrderRequest, context: Any
    ) -> order_pb2.PlaceOrderResponse:
        address = {
            name: rule.check(f"ship_to.{name}", getattr(request.ship_to, name))
            for name, rule in ADDRESS_FIELDS.items()
        }
        order_request = OrderRequest(
            customer_id=current_customer_id(),
            lines=tuple(OrderLine(line.sku, line.quantity) for line in request.lines),
            ship_to=Address(**address),
            coordination=request.coordination or ORCHESTRATED,
        )
        card_token = ID.check("card_token", request.card_token)
        key, wait_seconds = _write_options(request)

        async with use_order_quota(is_replay=lambda: find_placed_order(key)):
            order, _ = await ordering.place(order_request, card_token, key, wait_seconds)
        return order_pb2.PlaceOrderResponse(**_with_position(order))

    @allow_users()
    async def CancelOrder(
        self, request: order_pb2.CancelOrderRequest, context: Any
    ) -> order_pb2.CancelOrderResponse:
        order_id = ID.check("order_id", request.order_id)
        reason = request.reason or DEFAULT_CANCEL_REASON
        key, wait_seconds = _write_options(request)

        order = await ordering.cancel(order_id, reason, key, wait_seconds)
        return order_pb2.CancelOrderResponse(**_with_position(order))

    @allow_users()
    async def GetOrder(
        self, request: order_pb2.GetOrderRequest, context: Any
    ) -> order_pb2.GetOrderResponse:
        order_id = ID.check("order_id", request.order_id)
        match request.WhichOneof("as_of"):
            case "version":
                version = validate_version(request.version, "version")
                past = await queries.get_past_order(order_id, version=version)
            case "time":
                time = _parse_timestamp(request.time, "time")
                past = await queries.get_past_order(order_id, time=time)
            case _:
                order, position = await queries.get_order(order_id, parse_position(request.after))
                return to_message(order_pb2.GetOrderResponse, order=order, position=str(position))

        return order_pb2.GetOrderResponse(**_with_position(past))

    @allow_users()
    async def ListOrders(
        self, request: order_pb2.ListOrdersRequest, context: Any
    ) -> order_pb2.ListOrdersResponse:
        page, position = await queries.list_orders(
            _parse_order_filter(request),
            resolve_page_size(request.page_size),
            request.page_token,
            parse_position(request.after),
        )
        return to_message(order_pb2.ListOrdersResponse, page, position=str(position))

    @allow_users()
    async def GetOrderHistory(
        self, request: order_pb2.GetOrderHistoryRequest, context: Any
    ) -> order_pb2.GetOrderHistoryResponse:
        order_id = ID.check("order_id", request.order_id)
        history = await queries.get_history(order_id)

        events = [_to_history_event(event) for event in history]
        return order_pb2.GetOrderHistoryResponse(events=events, position=str(history[-1].position))

    @allow_users()
    async def WatchOrder(self, request: order_pb2.WatchOrderRequest, context: Any) -> None:  # type: ignore[override]
        # The stubs expect a generator. With `context.write`, the timeout also covers a write that is blocked.
        if request.after_version < 0:
            raise invalid_field_error("after_version", "must not be negative")

        order = await get_accessible_order(ID.check("order_id", request.order_id))
        lifetime_seconds = service.settings.watch_seconds
        ends_at = service.context.clock.monotonic() + lifetime_seconds

        try:
            with stream_slot():
                async with asyncio.timeout(lifetime_seconds + WRITE_GRACE_SECONDS):
                    async for event in follow_order(order.id, request.after_version):
                        response = order_pb2.WatchOrderResponse(event=_to_history_event(event))
                        await context.write(response)
                    await context.write(order_pb2.WatchOrderResponse(finished=True))
        except TimeoutError:
            # The end of the stream's lifetime is normal. Without `finished`, the client resumes.
            if service.context.clock.monotonic() < ends_at:
                raise UnavailableError(
                    "this replica is stopping; call again with `after_version`"
                ) from None

    @allow_users()
    async def GetOrderTimeline(
        self, request: order_pb2.GetOrderTimelineRequest, context: Any
    ) -> order_pb2.GetOrderTimelineResponse:
        order_id = ID.check("order_id", request.order_id)
        timeline, position = await queries.get_timeline(order_id)
        return to_message(order_pb2.GetOrderTimelineResponse, timeline, position=str(position))


class ErasureServicer(erasure_pb2_grpc.ErasureServiceServicer):
    @allow_users()
    async def EraseMe(
        self, request: erasure_pb2.EraseMeRequest, context: Any
    ) -> erasure_pb2.EraseMeResponse:
        result = await erasure.erase(current_customer_id(), _limit_wait(request.wait_seconds))
        return to_message(erasure_pb2.EraseMeResponse, erasure=result)

    @allow_users(CUSTOMERS)
    async def EraseCustomer(
        self, request: erasure_pb2.EraseCustomerRequest, context: Any
    ) -> erasure_pb2.EraseCustomerResponse:
        customer_id = CUSTOMER_ID.check("customer_id", request.customer_id)
        result = await erasure.erase(customer_id, _limit_wait(request.wait_seconds))
        return to_message(erasure_pb2.EraseCustomerResponse, erasure=result)

    @allow_users()
    async def GetErasure(
        self, request: erasure_pb2.GetErasureRequest, context: Any
    ) -> erasure_pb2.GetErasureResponse:
        result = await erasure.get_erasure(ID.check("erasure_id", request.erasure_id))
        return to_message(erasure_pb2.GetErasureResponse, erasure=result)


class ProductServicer(products_pb2_grpc.ProductServiceServicer):
    @allow_anyone
    async def GetProduct(
        self, request: products_pb2.GetProductRequest, context: Any
    ) -> products_pb2.GetProductResponse:
        product = await availability().get(ID.check("sku", request.sku))

        response = to_message(
            products_pb2.GetProductResponse, product=product, stale=product.is_stale
        )
        if product.age_seconds is not None:
            response.age.FromTimedelta(timedelta(seconds=product.age_seconds))
        return response

    @allow_anyone
    async def ListProducts(
        self, request: products_pb2.ListProductsRequest, context: Any
    ) -> products_pb2.ListProductsResponse:
        page_size = resolve_page_size(request.page_size)
        page = await availability().list_page(request.page_token, page_size)

        response = to_message(
            products_pb2.ListProductsResponse, page, stale=page.is_stale, age=None
        )
        if page.age_seconds is not None:
            response.age.FromTimedelta(timedelta(seconds=page.age_seconds))
        return response


def _write_options(
    request: order_pb2.PlaceOrderRequest | order_pb2.CancelOrderRequest,
) -> tuple[str, float]:
    """Return a write request's idempotency key, and the seconds to wait for its outcome."""
    key = IDEMPOTENCY_KEY.check("idempotency_key", request.idempotency_key)
    return key, _limit_wait(request.wait_seconds)


def _limit_wait(seconds: int) -> float:
    return min(max(seconds, 0), MAX_WAIT_SECONDS)


def _with_position(order: Order) -> dict[str, Any]:
    return {
        "order": to_message(order_pb2.Order, order, parked_reason=""),
        "position": str(order.position),
    }


def _to_history_event(event: RecordedEvent) -> order_pb2.HistoryEvent:
    return to_message(order_pb2.HistoryEvent, event, data_json=event.json)


def _parse_order_filter(request: order_pb2.ListOrdersRequest) -> OrderFilter:
    placed_from = placed_before = None
    if request.HasField("placed_from"):
        placed_from = _parse_timestamp(request.placed_from, "placed_from")
    if request.HasField("placed_before"):
        placed_before = _parse_timestamp(request.placed_before, "placed_before")

    return OrderFilter(
        customer_id=request.customer_id,
        status=_parse_status(request.status),
        placed_from=placed_from,
        placed_before=placed_before,
    )


def _parse_status(number: order_pb2.OrderStatus.ValueType) -> OrderStatus | None:
    if number == order_pb2.ORDER_STATUS_UNSPECIFIED:
        return None

    try:
        name = order_pb2.OrderStatus.Name(number)
    except ValueError:
        raise invalid_field_error(
            "status", f"must be a value of OrderStatus, not {number}"
        ) from None
    return OrderStatus[name.removeprefix("ORDER_STATUS_")]


def _parse_timestamp(timestamp: Timestamp, field: str) -> datetime:
    try:
        return validate_timestamp(timestamp.ToDatetime(tzinfo=UTC), field)
    except ValueError, OverflowError:
        raise invalid_field_error(field, "must be a valid timestamp") from None
