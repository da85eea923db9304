"""The public REST API: placing, reading and cancelling orders, erasing customers, and reading products.

Any user may call the order routes. `order.read.ownership` decides which orders they find.
"""

import json
from collections.abc import AsyncIterator
from contextlib import suppress
from datetime import datetime
from typing import Annotated, Any

import msgspec
from fastapi import APIRouter, Depends, Header, HTTPException, Query, Request, Response, Security
from fastapi.sse import EventSourceResponse, ServerSentEvent
from pydantic import WithJsonSchema

from dockyard import IdempotencyKey, RecordedEvent, UnavailableError, anonymous, authenticate
from dockyard.http import StrictJsonRoute, parse_prefer_wait
from dockyard.request import Priority
from dockyard.resilience import priority
from dockyard.validation import StringConstraint
from order.api import erasure, ordering
from order.api.watching import follow_order, stream_slot
from order.domain import Order, OrderRequest, OrderStatus
from order.limits.rate_limit import use_order_quota
from order.products.availability import ProductAvailability, ProductPage, availability
from order.read import queries
from order.read.listing import OrderFilter
from order.read.ownership import get_accessible_order
from order.schemas import (
    MAX_VERSION,
    CancelOrderIn,
    ErasureIn,
    ErasureOut,
    OrderEventOut,
    OrderHistoryOut,
    OrderIn,
    OrderOut,
    OrderPageOut,
    OrderTimelineOut,
    ProductAvailabilityOut,
    ProductPageOut,
    parse_date_or_time,
    validate_timestamp,
    validate_version,
)
from order.write.idempotency import find_placed_order
from shop.customers import current_customer_id
from shop.fields import CUSTOMER_ID, ID, Sku, generated_id_field, invalid_field_error
from shop.positions import AFTER_HEADER, POSITION_HEADER, AfterPositionHeader, parse_position
from shop.schemas import PAGE_SIZE, PageSize, PageToken
from shop.scopes import CUSTOMERS

REPLAYED_HEADER = "Idempotent-Replayed"
DATE_OR_TIME = StringConstraint(
    40, r"^[0-9TZ:.+-]+$", "an ISO 8601 date or time, such as 2026-01-31; in a URL, write + as %2B"
)

OrderId = Annotated[str, ID, generated_id_field("order_id", "an order", "ord")]
ErasureId = Annotated[str, ID, generated_id_field("erasure_id", "an erasure", "era")]
PreferHeader = Annotated[
    str,
    Header(
        alias="Prefer",
        description="`wait=N` waits up to N seconds for the result (RFC 7240).",
        examples=["wait=10"],
    ),
]
CustomerFilter = Annotated[str, CUSTOMER_ID.optional]
StatusFilter = Annotated[
    OrderStatus | None,
    WithJsonSchema({"type": "string", "enum": [status.value for status in OrderStatus]}),
    Query(description="Filter by the current status."),
]
PlacedFromFilter = Annotated[
    str,
    DATE_OR_TIME.optional,
    Query(
        description="Only orders placed at or after this date (`2026-01-31`, in UTC) or time (`2026-01-31T12:00:00Z`)."
    ),
]
PlacedBeforeFilter = Annotated[
    str, DATE_OR_TIME.optional, Query(description="Only orders placed before this date or time.")
]
LastEventIdHeader = Annotated[
    int,
    Header(
        alias="Last-Event-ID",
        ge=0,
        le=MAX_VERSION,
        description="The `id` of the last event received. The stream continues after it.",
    ),
]


def _document_header(name: str, description: str, pattern: str) -> dict[str, Any]:
    """Describe, in OpenAPI's form, a header that a response always has."""
    return {
        name: {
            "description": description,
            "required": True,
            "schema": {"type": "string", "pattern": pattern},
        }
    }


READ_HEADERS = _document_header(
    POSITION_HEADER,
    f"The event position of this response. Send it as `{AFTER_HEADER}` to read this state or a newer one.",
    r"^\d+$",
)
WRITE_HEADERS = READ_HEADERS | _document_header(
    "Location", "The URL path of the order.", "^(/.+)?/v1/orders/[A-Za-z0-9._:-]+$"
)
PLACE_HEADERS = {
    **WRITE_HEADERS,
    **_document_header(
        REPLAYED_HEADER,
        "Whether an earlier request with this `Idempotency-Key` has placed the order.",
        "^(true|false)$",
    ),
    **_document_header(
        "RateLimit",
        "The orders that the customer may place now (`a`), and the seconds until one more is allowed (`w`).",
        r"^.+;a=\d+;w=\d+$",
    ),
    **_document_header(
        "RateLimit-Policy",
        "The number of orders (`q`) that a customer may place per window of `w` seconds.",
        r"^.+;q=\d+;w=\d+$",
    ),
}
ERASE_HEADERS = _document_header(
    "Location", "The URL path of the erasure.", "^(/.+)?/v1/erasures/[a-z0-9_]+$"
)

Responses = dict[int | str, dict[str, Any]]
READ_RESPONSES: Responses = {200: {"headers": READ_HEADERS}}
# 202 if the request is accepted and still in progress, 201 or 200 if it has completed.
PLACE_RESPONSES: Responses = {
    status: {"model": OrderOut, "headers": PLACE_HEADERS} for status in (202, 201)
}
CANCEL_RESPONSES: Responses = {
    status: {"model": OrderOut, "headers": WRITE_HEADERS} for status in (202, 200)
}
ERASE_RESPONSES: Responses = {
    status: {"model": ErasureOut, "headers": ERASE_HEADERS} for status in (202, 200)
}
# Used if the request has no body.
DEFAULT_CANCEL_BODY = CancelOrderIn()
NORMAL = Depends(priority(Priority.NORMAL))
SHEDDABLE = Depends(priority(Priority.SHEDDABLE))

router = APIRouter(
    prefix="/v1",
    route_class=StrictJsonRoute,
    tags=["orders"],
    dependencies=[Security(authenticate)],
)
erasure_router = APIRouter(
    prefix="/v1",
    route_class=StrictJsonRoute,
    tags=["erasure"],
    dependencies=[Security(authenticate)],
)
product_router = APIRouter(
    prefix="/v1", route_class=StrictJsonRoute, tags=["products"], dependencies=[Security(anonymous)]
)


@router.post("/orders", status_code=202, responses=PLACE_RESPONSES)
async def place_order(
    request: Request,
    response: Response,
    order: OrderIn,
    key: IdempotencyKey,
    prefer: PreferHeader = "",
) -> OrderOut:
    """Place an order. The customer is the subject of the access token.

    Returns 202 once the order is stored; the checkout continues in the background. With `Prefer: wait=N`, waits up
    to N seconds and returns 201 if the checkout has finished. Check `status`: the order may have been rejected.

    If the customer must confirm the payment (3-D Secure), the wait ends early with 202. Send the customer to the
    `url` in `payment_confirmation`.
    """
    fields = {**order.model_dump(), "customer_id": current_customer_id()}
    order_request = msgspec.convert(fields, OrderRequest)

    # Not a dependency, because FastAPI would run it for an invalid order too, which must use no quota.
    async with use_order_quota(is_replay=lambda: find_placed_order(key)) as quota_headers:
        wait_seconds = parse_prefer_wait(prefer)
        placed, is_replay = await ordering.place(order_request, order.card_token, key, wait_seconds)

    response.headers.update(quota_headers)
    response.headers[REPLAYED_HEADER] = "true" if is_replay else "false"
    response.status_code = 201 if placed.is_decided else 202
    return _respond_to_write(request, response, placed)


@router.post("/orders/{order_id}/cancel", status_code=202, responses=CANCEL_RESPONSES)
async def cancel_order(
    request: Request,
    response: Response,
    order_id: OrderId,
    key: IdempotencyKey,
    cancel: CancelOrderIn = DEFAULT_CANCEL_BODY,
    prefer: PreferHeader = "",
) -> OrderOut:
    """Request the cancellation of an order that has not been shipped.

    Returns 200 if the order is cancelled, otherwise 202. With `Prefer: wait=N`, waits up to N seconds for the
    outcome.
    """
    order = await ordering.cancel(order_id, cancel.reason, key, parse_prefer_wait(prefer))
    response.status_code = 200 if order.status is OrderStatus.CANCELLED else 202
    return _respond_to_write(request, response, order)


@router.get("/orders/{order_id}", responses=READ_RESPONSES, dependencies=[NORMAL])
async def get_order(
    response: Response,
    order_id: OrderId,
    as_of: Annotated[
        str,
        Query(max_length=40, description="A past version (`3`) or time (`2026-01-31T12:00:00Z`)."),
    ] = "",
    after: AfterPositionHeader = "",
) -> OrderOut:
    """Return the current state of an order, or a past state with `as_of`."""
    min_position = parse_position(after)
    if as_of:
        past = await _get_as_of(order_id, as_of)
        order = OrderOut.model_validate(past)
        position = past.position
    else:
        order, position = await queries.get_order(order_id, min_position)

    response.headers[POSITION_HEADER] = str(position)
    return order


async def parse_order_filter(
    customer: CustomerFilter = "",
    id_prefix: Annotated[
        str, ID.optional, Query(description="Filter by the start of the order id.")
    ] = "",
    status: StatusFilter = None,
    placed_from: PlacedFromFilter = "",
    placed_before: PlacedBeforeFilter = "",
) -> OrderFilter:
    """Return the filters in the query of a request for a list of orders."""
    return OrderFilter(
        customer_id=customer,
        id_prefix=id_prefix,
        status=status,
        placed_from=parse_date_or_time(placed_from, "placed_from"),
        placed_before=parse_date_or_time(placed_before, "placed_before"),
    )


@router.get("/orders", responses=READ_RESPONSES, dependencies=[SHEDDABLE])
async def list_orders(
    response: Response,
    filters: Annotated[OrderFilter, Depends(parse_order_filter)],
    up_to_date: Annotated[
        bool, Query(description="Include every order that was placed before this request.")
    ] = False,
    page_size: PageSize = PAGE_SIZE,
    page_token: PageToken = "",
    after: AfterPositionHeader = "",
) -> OrderPageOut:
    """List the caller's orders, newest first.

    With the scope `staff:orders`, list the orders of all customers, or of the one in `customer`. An order must match
    all filters. Send the same filters with each page.
    """
    min_position = parse_position(after)
    page, position = await queries.list_orders(
        filters, page_size, page_token, None if up_to_date else min_position
    )

    response.headers[POSITION_HEADER] = str(position)
    return page


@router.get("/orders/{order_id}/history", responses=READ_RESPONSES, dependencies=[SHEDDABLE])
async def get_order_history(order_id: OrderId, response: Response) -> OrderHistoryOut:
    """Return all events of an order, oldest first."""
    history = await queries.get_history(order_id)
    response.headers[POSITION_HEADER] = str(history[-1].position)
    return OrderHistoryOut(order_id=order_id, events=[_to_event_out(event) for event in history])


async def open_stream(
    order_id: OrderId, after_version: LastEventIdHeader = 0
) -> AsyncIterator[AsyncIterator[RecordedEvent]]:
    """Check a request for a stream and hold its slot. The route itself runs only after the status has been sent."""
    order = await get_accessible_order(order_id)
    if order.is_finished and after_version >= order.version:
        raise HTTPException(204)

    with stream_slot():
        yield follow_order(order_id, after_version)


@router.get(
    "/orders/{order_id}/events",
    response_class=EventSourceResponse,
    responses={
        204: {"description": "The order is finished and has no later events. Do not reconnect."}
    },
    dependencies=[NORMAL],
)
async def watch_order(
    events: Annotated[AsyncIterator[RecordedEvent], Depends(open_stream)],
) -> AsyncIterator[ServerSentEvent]:
    """Stream the events of an order as server-sent events: the stored ones, then each new one.

    An event's `id` is its version, and its `data` is an item of the order's history. The stream ends when the order is
    shipped, rejected or cancelled, after at most a minute, or when the replica shuts down. Reconnect with
    `Last-Event-ID` until the response is 204.
    """
    with suppress(TimeoutError, UnavailableError):  # The client resumes.
        async for event in events:
            yield ServerSentEvent(id=str(event.version), data=_to_event_out(event))


@router.get("/orders/{order_id}/timeline", responses=READ_RESPONSES, dependencies=[SHEDDABLE])
async def get_order_timeline(order_id: OrderId, response: Response) -> OrderTimelineOut:
    """Return a timeline of what each service did for an order, and what an unfinished order is waiting for."""
    timeline, position = await queries.get_timeline(order_id)
    response.headers[POSITION_HEADER] = str(position)
    return timeline


@erasure_router.delete("/customers/me", status_code=202, responses=ERASE_RESPONSES)
async def erase_me(request: Request, response: Response, prefer: PreferHeader = "") -> ErasureOut:
    """Erase the caller's personal data in all services. Amounts and ids are kept.

    The erasure waits until the caller's orders are shipped, rejected or cancelled. Until it has completed, new orders
    are refused, and repeating the request returns the same erasure. It cannot be undone.

    Returns 200 if the erasure has completed, otherwise 202. With `Prefer: wait=N`, waits up to N seconds for that.
    """
    result = await erasure.erase(current_customer_id(), parse_prefer_wait(prefer))
    return _respond_to_erasure(request, response, result)


@erasure_router.post(
    "/erasures",
    status_code=202,
    responses=ERASE_RESPONSES,
    dependencies=[Security(authenticate, scopes=[CUSTOMERS])],
)
async def erase_customer(
    request: Request, response: Response, body: ErasureIn, prefer: PreferHeader = ""
) -> ErasureOut:
    """Erase any customer, as `DELETE /v1/customers/me` erases the caller."""
    result = await erasure.erase(body.customer_id, parse_prefer_wait(prefer))
    return _respond_to_erasure(request, response, result)


@erasure_router.get("/erasures/{erasure_id}")
async def get_erasure(erasure_id: ErasureId, prefer: PreferHeader = "") -> ErasureOut:
    """Return one of the caller's erasures, or any with the scope `staff:customers`."""
    return await erasure.get_erasure(erasure_id, parse_prefer_wait(prefer))


@product_router.get("/products", dependencies=[SHEDDABLE])
async def list_products(
    response: Response, page_size: PageSize = PAGE_SIZE, page_token: PageToken = ""
) -> ProductPageOut:
    """List the products and their available stock, in SKU order.

    While the inventory service is unavailable, the response comes from a cache and has `Dockyard-Stale: true`. `Age`
    then gives the age in seconds of the oldest stock level on the page.
    """
    page = await availability().list_page(page_token, page_size)
    _mark_stale(response, page)
    return ProductPageOut.model_validate(page)


@product_router.get("/products/{sku}")
async def get_product(sku: Sku, response: Response) -> ProductAvailabilityOut:
    """Return a product and its available stock.

    While the inventory service is unavailable, the response comes from a cache and has `Dockyard-Stale: true`. If
    the stock level is cached, `Age` gives its age in seconds (RFC 9111 §5.1).
    """
    product = await availability().get(sku)
    _mark_stale(response, product)
    return ProductAvailabilityOut.model_validate(product)


def _mark_stale(response: Response, result: ProductAvailability | ProductPage) -> None:
    if result.is_stale:
        response.headers["Dockyard-Stale"] = "true"
    if result.age_seconds is not None:
        response.headers["Age"] = str(int(result.age_seconds))


async def _get_as_of(order_id: str, as_of: str) -> Order:
    if as_of.isascii() and as_of.isdecimal():
        return await queries.get_past_order(order_id, version=validate_version(int(as_of)))

    try:
        time = datetime.fromisoformat(as_of)
    except ValueError:
        raise invalid_field_error("as_of", "must be a version or an ISO 8601 timestamp") from None
    return await queries.get_past_order(order_id, time=validate_timestamp(time))


def _to_event_out(event: RecordedEvent) -> OrderEventOut:
    data = json.loads(event.json)
    return OrderEventOut(
        version=event.version, type=event.type, data=data, recorded_at=event.recorded_at
    )


def _respond_to_write(request: Request, response: Response, order: Order) -> OrderOut:
    root_path = request.scope.get("root_path", "")
    response.headers[POSITION_HEADER] = str(order.position)
    response.headers["Location"] = f"{root_path}/v1/orders/{order.id}"
    return OrderOut.model_validate(order)


def _respond_to_erasure(request: Request, response: Response, result: ErasureOut) -> ErasureOut:
    root_path = request.scope.get("root_path", "")
    response.status_code = 200 if result.status == "completed" else 202
    response.headers["Location"] = f"{root_path}/v1/erasures/{result.erasure_id}"
    return result
