"""The order service over REST."""

import json
from datetime import datetime
from typing import Annotated, Any

from fastapi import APIRouter, Depends, Header, Query, Request, Response
from pydantic import Field

from libs.edge.bodies import Body, PageToken, ResponseBody, Route, limits, optional
from libs.edge.http import DOCKYARD_AFTER, DOCKYARD_POSITION, fingerprint, idempotency_key, prefer_wait
from libs.edge.http_conventions import route_path
from libs.edge.openapi import AnswerHeader, answers
from libs.edge.page_tokens import PAGE_SIZE_MAX, decode_page_token, encode_page_token
from libs.eventsourcing.position import parse_position
from libs.kernel.fields import check_instant, check_version, refuse
from libs.resilience.admission_http import priority, rate_limit
from libs.resilience.rate import RatePolicy
from libs.runtime.request_context import Priority
from services.order.application import Application, Wanted
from services.order.application import Request as CallerRequest
from services.order.domain import COORDINATIONS, LINES_MAX, ORCHESTRATED, QUANTITY_MAX, Address, Line, Status
from services.order.handlers import Written
from services.order.read_model import EntryKind, OrderView, Queries, Timelines, view_of

Sku = Annotated[str, limits("sku"), Field(description="The product's stock keeping unit (SKU).", examples=["lamp"])]
OrderId = Annotated[
    str,
    limits("order_id"),
    Field(
        description="Replace the example with the `order_id` of an order.",
        examples=["ord_01a2b07e47337e338063262182e07f9c"],
    ),
]
Prefer = Annotated[
    str,
    Header(
        alias="Prefer", description="`wait=N` waits up to N seconds for the result (RFC 7240).", examples=["wait=10"]
    ),
]
Customer = Annotated[str, optional("customer_id")]
After = Annotated[
    str,
    Header(
        alias=DOCKYARD_AFTER,
        description=f"a {DOCKYARD_POSITION}: the answer covers it",
        json_schema_extra={"pattern": "^[0-9]{0,15}$"},
    ),
]
# Another one is refused where orders are decided, for every protocol.
Coordination = Annotated[str, Field(json_schema_extra={"enum": list(COORDINATIONS)})]

POSITION = AnswerHeader(
    DOCKYARD_POSITION, f"what the answer covers: {DOCKYARD_AFTER} with it reads the same, or newer", r"^\d+$"
)
LOCATION = AnswerHeader("Location", "the order's address", "^(/.+)?/v1/orders/[A-Za-z0-9._:-]+$")
RATE = [
    AnswerHeader(
        "RateLimit", "what the customer may still order, and in how many seconds all of it again", "^.+;r=\\d+;t=\\d+$"
    ),
    AnswerHeader("RateLimit-Policy", "how many orders a customer may place in how many seconds", "^.+;q=\\d+;w=\\d+$"),
]
READ = answers(200, headers=[POSITION])


class LineIn(Body):
    sku: Sku
    quantity: int = Field(ge=1, le=QUANTITY_MAX, description="The number of units.", examples=[1])


class AddressIn(Body):
    name: Annotated[str, limits("name"), Field(description="The recipient.", examples=["Ada Lovelace"])]
    street: Annotated[str, limits("street"), Field(description="Street and house number.", examples=["Quay 1"])]
    city: Annotated[str, limits("city"), Field(description="City or town.", examples=["Hamburg"])]
    postcode: Annotated[str, limits("postcode"), Field(description="Postal code.", examples=["20457"])]
    zone: Annotated[
        str,
        limits("zone"),
        Field(
            description="ISO 3166-1 alpha-2 country code. The sample carriers serve DE and US, but not AQ.",
            examples=["DE"],
        ),
    ]


class OrderIn(Body):
    """A new order. The example works with the sample data that `dockyard seed` loads."""

    customer_id: Annotated[
        str,
        limits("customer_id"),
        Field(description="Any id for the customer. Rate limits apply per customer.", examples=["ada"]),
    ]
    lines: list[LineIn] = Field(min_length=1, max_length=LINES_MAX, description="The products to order.")
    card_token: Annotated[
        str,
        limits("card_token"),
        Field(
            description="A test card: `tok_ok`, `tok_declined`, or `tok_flaky` (succeeds after retries).",
            examples=["tok_ok"],
        ),
    ]
    ship_to: AddressIn = Field(description="The delivery address.")
    coordination: Annotated[Coordination, limits("coordination")] = Field(
        default=ORCHESTRATED, description="The protocol that coordinates the checkout. `naive` is disabled by default."
    )


class CancelIn(Body):
    reason: Annotated[str, limits("reason"), Field(description="Stored with the order.")] = (
        "customer changed their mind"
    )


# What a request without a body says.
UNEXPLAINED = CancelIn()


class MoneyOut(ResponseBody):
    minor_units: int
    currency: str


class LineOut(ResponseBody):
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
    order_id: str
    customer_id: str
    status: Status
    reason: str
    coordination: Coordination
    lines: list[LineOut]
    total: MoneyOut
    ship_to: AddressOut
    placed_at: datetime
    updated_at: datetime
    version: int
    parked_reason: str


# Accepted, or done already.
PLACED = answers(202, 201, model=OrderOut, headers=[POSITION, LOCATION, *RATE])
CANCELLED = answers(202, 200, model=OrderOut, headers=[POSITION, LOCATION])


class OrderPageOut(ResponseBody):
    orders: list[OrderOut]
    next_page_token: str


class HistoryEventOut(ResponseBody):
    version: int
    type: str
    data: dict[str, Any]
    recorded_at: datetime


class HistoryOut(ResponseBody):
    order_id: str
    events: list[HistoryEventOut]


class TimelineEntryOut(ResponseBody):
    at: datetime
    service: str
    description: str
    step: str
    attempt: int
    detail: str
    kind: EntryKind


class HoldIntervalOut(ResponseBody):
    description: str
    service: str
    since: datetime
    until: datetime | None


class TimelineOut(ResponseBody):
    order_id: str
    trace_id: str
    coordination: Coordination
    state: str
    waits_for: str
    waits_since: datetime | None
    entries: list[TimelineEntryOut]
    holds: list[HoldIntervalOut]


async def customer_id(order: OrderIn) -> str:
    """Return the customer of a new order, which is the key of its rate limit."""
    return order.customer_id


def router(application: Application, queries: Queries, timelines: Timelines, order_rate: RatePolicy) -> APIRouter:
    """Create the public routes of the order service."""
    routes = APIRouter(prefix="/v1", tags=["orders"], route_class=Route)
    rate_limited = Depends(rate_limit(order_rate, key=customer_id))
    normal, sheddable = Depends(priority(Priority.NORMAL)), Depends(priority(Priority.SHEDDABLE))

    @routes.post("/orders", status_code=202, responses=PLACED, dependencies=[rate_limited])
    async def place_order(
        request: Request,
        response: Response,
        order: OrderIn,
        key: Annotated[str, Depends(idempotency_key)],
        prefer: Prefer = "",
    ) -> OrderOut:
        """Accepts an order durably and answers 202; with `Prefer: wait=N` answers 201 once the order has ended."""
        wanted = Wanted(
            order.customer_id,
            [Line(line.sku, line.quantity) for line in order.lines],
            order.card_token,
            _address(order.ship_to),
            order.coordination,
        )
        written = await application.place(wanted, _caller_request(request, order, key, prefer))
        response.status_code = 201 if written.order.decided else 202
        return _accepted(request, response, written)

    @routes.get("/orders/{order_id}", responses=READ, dependencies=[normal])
    async def get_order(
        response: Response,
        order_id: OrderId,
        as_of: Annotated[
            str, Query(max_length=40, description="a version (3) or an instant (2026-01-31T12:00:00Z)")
        ] = "",
        after: After = "",
    ) -> OrderOut:
        """The order now, or as it was."""
        least = parse_position(after)
        view, position = await (_as_of(queries, order_id, as_of) if as_of else queries.get(order_id, least))
        response.headers[DOCKYARD_POSITION] = str(position)
        return OrderOut.model_validate(view)

    @routes.get("/orders", responses=READ, dependencies=[sheddable])
    async def list_orders(
        response: Response,
        customer: Customer = "",
        page_size: Annotated[int, Query(ge=1, le=PAGE_SIZE_MAX)] = 50,
        page_token: PageToken = "",
        after: After = "",
    ) -> OrderPageOut:
        """Orders, newest first."""
        before = decode_page_token(page_token, "orders", customer)
        page, position = await queries.page(customer, page_size, before, parse_position(after))
        response.headers[DOCKYARD_POSITION] = str(position)
        next_page_token = encode_page_token(page.next_before, "orders", customer)
        return OrderPageOut(orders=OrderOut.from_each(page.orders), next_page_token=next_page_token)

    @routes.get("/orders/{order_id}/history", responses=READ, dependencies=[sheddable])
    async def order_history(order_id: OrderId, response: Response) -> HistoryOut:
        """Every event of the order, oldest first."""
        recorded = await queries.events(order_id)
        events = [
            HistoryEventOut(version=one.version, type=one.type, data=json.loads(one.data), recorded_at=one.recorded_at)
            for one in recorded
        ]
        response.headers[DOCKYARD_POSITION] = str(recorded[-1].position)
        return HistoryOut(order_id=order_id, events=events)

    @routes.get("/orders/{order_id}/timeline", responses=READ, dependencies=[sheddable])
    async def order_timeline(order_id: OrderId, response: Response) -> TimelineOut:
        """What every service did for the order and when, in every style, and what an unfinished one waits for."""
        timeline, position = await timelines.of(order_id)
        response.headers[DOCKYARD_POSITION] = str(position)
        return TimelineOut.model_validate(timeline)

    @routes.post("/orders/{order_id}/cancel", status_code=202, responses=CANCELLED)
    async def cancel_order(
        request: Request,
        response: Response,
        order_id: OrderId,
        key: Annotated[str, Depends(idempotency_key)],
        cancel: CancelIn = UNEXPLAINED,
        prefer: Prefer = "",
    ) -> OrderOut:
        """Asks for the order to be taken back, unless the parcel has left: 202, or 200 once it is cancelled."""
        written = await application.cancel(order_id, cancel.reason, _caller_request(request, cancel, key, prefer))
        response.status_code = 200 if written.order.status is Status.CANCELLED else 202
        return _accepted(request, response, written)

    return routes


def _caller_request(request: Request, body: Body, key: str, prefer: str) -> CallerRequest:
    return CallerRequest(key, fingerprint(request.method, route_path(request.scope), body), prefer_wait(prefer))


async def _as_of(queries: Queries, order_id: str, as_of: str) -> tuple[OrderView, int]:
    if as_of.isascii() and as_of.isdecimal():
        return await queries.as_of(order_id, version=check_version(int(as_of)))
    try:
        time = datetime.fromisoformat(as_of)
    except ValueError:
        raise refuse({"as_of": "is a version or an ISO 8601 instant"}) from None
    return await queries.as_of(order_id, time=check_instant(time))


def _accepted(request: Request, response: Response, written: Written) -> OrderOut:
    """Set the headers of an accepted write, and return the order as it was written."""
    response.headers[DOCKYARD_POSITION] = str(written.order.position)
    response.headers["Location"] = f"{request.scope.get('root_path', '')}/v1/orders/{written.order.order_id}"
    return OrderOut.model_validate(view_of(written.order))


def _address(address: AddressIn) -> Address:
    return Address(address.name, address.street, address.city, address.postcode, address.zone)
