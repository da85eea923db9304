"""The public REST API for placing, reading and cancelling orders."""

import json
from datetime import datetime
from typing import Annotated, Any

from fastapi import APIRouter, Depends, Header, Query, Request, Response
from pydantic import Field

from dockyard.eventsourcing.position import parse_position
from dockyard.http.app import AFTER_HEADER, POSITION_HEADER, fingerprint, idempotency_key, parse_prefer_wait
from dockyard.http.json_bodies import (
    PageToken,
    RequestBody,
    ResponseBody,
    StrictJsonRoute,
)
from dockyard.http.normalisation import route_path
from dockyard.http.openapi import OpenApiResponseHeader, document_responses
from dockyard.http.page_tokens import PAGE_SIZE_MAX, decode_page_token, encode_page_token
from dockyard.resilience.admission_http import priority, rate_limit
from dockyard.resilience.gcra import RateLimitPolicy
from dockyard.runtime.request_context import Priority
from dockyard.validation import KEYWORD, invalid_fields_error, validate_timestamp, validate_version
from order.application import OrderApplicationService, PlaceOrderInput, WriteRequestOptions
from order.domain import COORDINATIONS, LINES_MAX, ORCHESTRATED, QUANTITY_MAX, Address, OrderLine, OrderStatus
from order.handlers import OrderWriteResult
from order.read_ports import OrderQueries, OrderView, TimelineEntryKind, TimelineReader, to_order_view
from shop.fields import ID, POSTCODE, TEXT, ZONE

Sku = Annotated[str, ID, Field(description="The product's stock keeping unit (SKU).", examples=["lamp"])]
OrderId = Annotated[
    str,
    ID,
    Field(
        description="Replace the example with the `order_id` of an order.",
        examples=["ord_01a2b07e47337e338063262182e07f9c"],
    ),
]
PreferHeader = Annotated[
    str,
    Header(
        alias="Prefer", description="`wait=N` waits up to N seconds for the result (RFC 7240).", examples=["wait=10"]
    ),
]
CustomerFilter = Annotated[str, ID.optional]
AfterPositionHeader = Annotated[
    str,
    Header(
        alias=AFTER_HEADER,
        description=f"The `{POSITION_HEADER}` of an earlier response. The result will be at least as new.",
        json_schema_extra={"pattern": "^[0-9]{0,15}$"},
    ),
]
# The enum is only for OpenAPI. The domain validates the value, for both REST and gRPC.
Coordination = Annotated[str, KEYWORD, Field(json_schema_extra={"enum": list(COORDINATIONS)})]

POSITION_RESPONSE_HEADER = OpenApiResponseHeader(
    POSITION_HEADER,
    f"The event position of this response. Send it as `{AFTER_HEADER}` to read this state or a newer one.",
    r"^\d+$",
)
LOCATION_HEADER = OpenApiResponseHeader("Location", "The URL path of the order.", "^(/.+)?/v1/orders/[A-Za-z0-9._:-]+$")
RATE_LIMIT_HEADERS = [
    OpenApiResponseHeader(
        "RateLimit",
        "The customer's remaining orders (`r`) and the seconds until the quota is full again (`t`).",
        "^.+;r=\\d+;t=\\d+$",
    ),
    OpenApiResponseHeader(
        "RateLimit-Policy",
        "The number of orders (`q`) that a customer may place per window of `w` seconds.",
        "^.+;q=\\d+;w=\\d+$",
    ),
]
READ_RESPONSES = document_responses(200, headers=[POSITION_RESPONSE_HEADER])


class OrderLineIn(RequestBody):
    sku: Sku
    quantity: int = Field(ge=1, le=QUANTITY_MAX, description="The number of units.", examples=[1])


class AddressIn(RequestBody):
    name: Annotated[str, TEXT, Field(description="The recipient.", examples=["Ada Lovelace"])]
    street: Annotated[str, TEXT, Field(description="Street and house number.", examples=["Quay 1"])]
    city: Annotated[str, TEXT, Field(description="City or town.", examples=["Hamburg"])]
    postcode: Annotated[str, POSTCODE, Field(description="Postal code.", examples=["20457"])]
    zone: Annotated[
        str,
        ZONE,
        Field(
            description="ISO 3166-1 alpha-2 country code. The sample carriers serve DE and US, but not AQ.",
            examples=["DE"],
        ),
    ]


class OrderIn(RequestBody):
    """Request body that places an order. The example works with the sample data that `dockyard seed` loads."""

    customer_id: Annotated[
        str,
        ID,
        Field(description="Any id for the customer. Rate limits apply per customer.", examples=["ada"]),
    ]
    lines: list[OrderLineIn] = Field(min_length=1, max_length=LINES_MAX, description="The products to order.")
    card_token: Annotated[
        str,
        ID,
        Field(
            description="A test card: `tok_ok`, `tok_declined`, or `tok_flaky` (succeeds after retries).",
            examples=["tok_ok"],
        ),
    ]
    ship_to: AddressIn = Field(description="The delivery address.")
    coordination: Coordination = Field(
        default=ORCHESTRATED, description="The protocol that coordinates the checkout. `naive` is disabled by default."
    )


class CancelOrderIn(RequestBody):
    reason: Annotated[str, TEXT, Field(description="Stored with the order.")] = "customer changed their mind"


# Used if the request has no body.
DEFAULT_CANCEL_BODY = CancelOrderIn()


class MoneyOut(ResponseBody):
    """Response object with an amount of money in the currency's minor units, such as cents."""

    minor_units: int
    currency: str


class OrderLineOut(ResponseBody):
    """Response object for an order line, with the price at the time of ordering.

    `unit_price` is null for an unknown product.
    """

    sku: str
    quantity: int
    unit_price: MoneyOut | None


class AddressOut(ResponseBody):
    name: str
    street: str
    city: str
    postcode: str
    zone: str


class OrderOut(ResponseBody):
    """Response body with the state of an order.

    `reason` explains a rejection or cancellation. `parked_reason` is set while the checkout waits for an operator.
    """

    order_id: str
    customer_id: str
    status: OrderStatus
    reason: str
    coordination: Coordination
    lines: list[OrderLineOut]
    total: MoneyOut
    ship_to: AddressOut
    placed_at: datetime
    updated_at: datetime
    version: int
    parked_reason: str


# 202 if the request is accepted and still in progress, 201 or 200 if it has completed.
PLACE_RESPONSES = document_responses(
    202, 201, model=OrderOut, headers=[POSITION_RESPONSE_HEADER, LOCATION_HEADER, *RATE_LIMIT_HEADERS]
)
CANCEL_RESPONSES = document_responses(202, 200, model=OrderOut, headers=[POSITION_RESPONSE_HEADER, LOCATION_HEADER])


class OrderPageOut(ResponseBody):
    orders: list[OrderOut]
    next_page_token: str


class OrderEventOut(ResponseBody):
    version: int
    type: str
    data: dict[str, Any]
    recorded_at: datetime


class OrderHistoryOut(ResponseBody):
    order_id: str
    events: list[OrderEventOut]


class TimelineEntryOut(ResponseBody):
    at: datetime
    service: str
    description: str
    step: str
    attempt: int
    detail: str
    kind: TimelineEntryKind


class HoldIntervalOut(ResponseBody):
    """Response object for a period in which a participant held a resource for an order.

    `until` is null while the resource is still held.
    """

    description: str
    service: str
    since: datetime
    until: datetime | None


class OrderTimelineOut(ResponseBody):
    """Response body with the chronological record of an order across all services.

    For an unfinished order, `waits_for` and `waits_since` describe what it is waiting for.
    """

    order_id: str
    trace_id: str
    coordination: Coordination
    state: str
    waits_for: str
    waits_since: datetime | None
    entries: list[TimelineEntryOut]
    holds: list[HoldIntervalOut]


async def customer_id(order: OrderIn) -> str:
    """Return the customer id from a request to place an order, as the key for per-customer rate limiting."""
    return order.customer_id


def create_router(
    application: OrderApplicationService, queries: OrderQueries, timelines: TimelineReader, order_rate: RateLimitPolicy
) -> APIRouter:
    """Create the public REST routes that place, read, list and cancel orders."""
    routes = APIRouter(prefix="/v1", tags=["orders"], route_class=StrictJsonRoute)
    rate_limited = Depends(rate_limit(order_rate, key=customer_id))
    normal, sheddable = Depends(priority(Priority.NORMAL)), Depends(priority(Priority.SHEDDABLE))

    @routes.post("/orders", status_code=202, responses=PLACE_RESPONSES, dependencies=[rate_limited])
    async def place_order(
        request: Request,
        response: Response,
        order: OrderIn,
        key: Annotated[str, Depends(idempotency_key)],
        prefer: PreferHeader = "",
    ) -> OrderOut:
        """Place an order.

        Returns 202 once the order is stored; the checkout continues in the background. With `Prefer: wait=N`, waits up
        to N seconds and returns 201 if the checkout has finished. Check `status`: the order may have been rejected.
        """
        order_input = PlaceOrderInput(
            order.customer_id,
            [OrderLine(line.sku, line.quantity) for line in order.lines],
            order.card_token,
            _to_address(order.ship_to),
            order.coordination,
        )
        result = await application.place(order_input, _build_options(request, order, key, prefer))
        response.status_code = 201 if result.order.is_decided else 202
        return _build_write_response(request, response, result)

    @routes.get("/orders/{order_id}", responses=READ_RESPONSES, dependencies=[normal])
    async def get_order(
        response: Response,
        order_id: OrderId,
        as_of: Annotated[
            str, Query(max_length=40, description="A past version (`3`) or time (`2026-01-31T12:00:00Z`).")
        ] = "",
        after: AfterPositionHeader = "",
    ) -> OrderOut:
        """Return the current state of an order, or a past state with `as_of`."""
        min_position = parse_position(after)
        view, position = await (_get_as_of(queries, order_id, as_of) if as_of else queries.get(order_id, min_position))
        response.headers[POSITION_HEADER] = str(position)
        return OrderOut.model_validate(view)

    @routes.get("/orders", responses=READ_RESPONSES, dependencies=[sheddable])
    async def list_orders(
        response: Response,
        customer: CustomerFilter = "",
        page_size: Annotated[int, Query(ge=1, le=PAGE_SIZE_MAX)] = 50,
        page_token: PageToken = "",
        after: AfterPositionHeader = "",
    ) -> OrderPageOut:
        """List orders, newest first, optionally for one customer."""
        before = decode_page_token(page_token, "orders", customer)
        page, position = await queries.list_orders(customer, page_size, before, parse_position(after))
        response.headers[POSITION_HEADER] = str(position)
        next_page_token = encode_page_token(page.next_before, "orders", customer)
        return OrderPageOut(orders=OrderOut.from_objects(page.orders), next_page_token=next_page_token)

    @routes.get("/orders/{order_id}/history", responses=READ_RESPONSES, dependencies=[sheddable])
    async def get_order_history(order_id: OrderId, response: Response) -> OrderHistoryOut:
        """Return all events of an order, oldest first."""
        recorded = await queries.get_events(order_id)
        events = [
            OrderEventOut(
                version=event.version, type=event.type, data=json.loads(event.data), recorded_at=event.recorded_at
            )
            for event in recorded
        ]
        response.headers[POSITION_HEADER] = str(recorded[-1].position)
        return OrderHistoryOut(order_id=order_id, events=events)

    @routes.get("/orders/{order_id}/timeline", responses=READ_RESPONSES, dependencies=[sheddable])
    async def get_order_timeline(order_id: OrderId, response: Response) -> OrderTimelineOut:
        """Return a timeline of what each service did for an order, and what an unfinished order is waiting for."""
        timeline, position = await timelines.get(order_id)
        response.headers[POSITION_HEADER] = str(position)
        return OrderTimelineOut.model_validate(timeline)

    @routes.post("/orders/{order_id}/cancel", status_code=202, responses=CANCEL_RESPONSES)
    async def cancel_order(
        request: Request,
        response: Response,
        order_id: OrderId,
        key: Annotated[str, Depends(idempotency_key)],
        cancel: CancelOrderIn = DEFAULT_CANCEL_BODY,
        prefer: PreferHeader = "",
    ) -> OrderOut:
        """Request the cancellation of an order that has not been shipped.

        Returns 200 if the order is cancelled, otherwise 202. With `Prefer: wait=N`, waits up to N seconds for the
        outcome.
        """
        result = await application.cancel(order_id, cancel.reason, _build_options(request, cancel, key, prefer))
        response.status_code = 200 if result.order.status is OrderStatus.CANCELLED else 202
        return _build_write_response(request, response, result)

    return routes


def _build_options(request: Request, body: RequestBody, key: str, prefer: str) -> WriteRequestOptions:
    return WriteRequestOptions(
        key, fingerprint(request.method, route_path(request.scope), body), parse_prefer_wait(prefer)
    )


async def _get_as_of(queries: OrderQueries, order_id: str, as_of: str) -> tuple[OrderView, int]:
    if as_of.isascii() and as_of.isdecimal():
        return await queries.get_as_of(order_id, version=validate_version(int(as_of)))
    try:
        time = datetime.fromisoformat(as_of)
    except ValueError:
        raise invalid_fields_error({"as_of": "must be a version or an ISO 8601 timestamp"}) from None
    return await queries.get_as_of(order_id, time=validate_timestamp(time))


def _build_write_response(request: Request, response: Response, result: OrderWriteResult) -> OrderOut:
    """Set the `Location` and event position headers after placing or cancelling an order, and return the body."""
    response.headers[POSITION_HEADER] = str(result.order.position)
    response.headers["Location"] = f"{request.scope.get('root_path', '')}/v1/orders/{result.order.order_id}"
    return OrderOut.model_validate(to_order_view(result.order))


def _to_address(address: AddressIn) -> Address:
    return Address(address.name, address.street, address.city, address.postcode, address.zone)
