"""The order service over REST."""

from datetime import datetime
from typing import Annotated, Any, Literal

import msgspec
from fastapi import APIRouter, Depends, Header, Query, Request, Response
from pydantic import BaseModel, Field

from libs.edge.admission import waited_seconds
from libs.edge.bodies import Body, PageToken, Route, limits, optional
from libs.edge.http import DOCKYARD_AFTER, DOCKYARD_POSITION, fingerprint, idempotency_key, prefer_wait
from libs.edge.openapi import AnswerHeader, answers
from libs.edge.page_tokens import PAGE_SIZE_MAX, decode_page_token, encode_page_token
from libs.eventsourcing.position import parse_position
from libs.kernel.errors import TooOften
from libs.kernel.fields import check_instant, check_version, refuse
from services.order.application import Application, Wanted
from services.order.application import Request as CallerRequest
from services.order.domain import COORDINATIONS, LINES_MAX, ORCHESTRATED, QUANTITY_MAX, Address, Line, Status
from services.order.handlers import Written
from services.order.read_model import OrderView, Queries, Timelines, view_of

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
LOCATION = AnswerHeader("Location", "the order's address", "^/v1/orders/[A-Za-z0-9._:-]+$")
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


class MoneyOut(BaseModel):
    minor_units: int
    currency: str


class LineOut(BaseModel):
    sku: str
    quantity: int
    unit_price: MoneyOut | None


class OrderOut(BaseModel):
    order_id: str
    customer_id: str
    status: Status
    reason: str
    coordination: Coordination
    lines: list[LineOut]
    total: MoneyOut
    ship_to: AddressIn
    placed_at: datetime
    updated_at: datetime
    version: int
    parked_reason: str


# Accepted, or done already.
PLACED = answers(202, 201, model=OrderOut, headers=[POSITION, LOCATION, *RATE])
CANCELLED = answers(202, 200, model=OrderOut, headers=[POSITION, LOCATION])


class OrderPageOut(BaseModel):
    orders: list[OrderOut]
    next_page_token: str


class HistoryEventOut(BaseModel):
    version: int
    type: str
    data: dict[str, Any]
    recorded_at: datetime


class HistoryOut(BaseModel):
    order_id: str
    events: list[HistoryEventOut]


class TimelineEntryOut(BaseModel):
    at: datetime
    service: str
    what: str
    step: str
    attempt: int
    detail: str
    kind: Literal["event", "log", "message", "effect", "unavailable", "forgotten"]


class KeptOut(BaseModel):
    what: str
    service: str
    since: datetime
    until: datetime | None


class TimelineOut(BaseModel):
    order_id: str
    trace_id: str
    coordination: Coordination
    state: str
    waits_for: str
    waits_since: datetime | None
    entries: list[TimelineEntryOut]
    kept: list[KeptOut]


class _Customer(msgspec.Struct):
    """What of an order says whose it is."""

    customer_id: str


class ImpatientCustomers:
    """Those who order too often, were told so, and do not wait."""

    def __init__(self, application: Application) -> None:
        self._application = application
        self._decode = msgspec.json.Decoder(_Customer).decode

    @property
    def are_any(self) -> bool:
        return self._application.refuses_customers

    def caller(self, body: bytes) -> str:
        try:
            return self._decode(body).customer_id
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
            return ""  # what is wrong with it is said where orders are read

    def refusal(self, caller: str) -> TooOften | None:
        return self._application.refusal(caller)


def router(application: Application, queries: Queries, timelines: Timelines) -> APIRouter:
    """The routes of the order service. Bodies go out as encoded bytes: the models above describe them."""
    routes = APIRouter(prefix="/v1", tags=["orders"], route_class=Route)

    @routes.post("/orders", status_code=202, responses=PLACED)
    async def place_order(
        request: Request,
        order: OrderIn,
        key: Annotated[str, Depends(idempotency_key)],
        prefer: Prefer = "",
    ) -> Response:
        """Accepts an order durably and answers 202; with `Prefer: wait=N` answers 201 once the order has ended."""
        wanted = Wanted(
            order.customer_id,
            [Line(line.sku, line.quantity) for line in order.lines],
            order.card_token,
            _address(order.ship_to),
            order.coordination,
        )
        placed = await application.place(wanted, _caller_request(request, order, key, prefer))
        response = _accepted(placed.written, 201 if placed.written.order.decided else 202)
        response.headers.update(placed.rate.fields)
        return response

    @routes.get("/orders/{order_id}", response_model=OrderOut, responses=READ)
    async def get_order(
        order_id: OrderId,
        as_of: Annotated[
            str, Query(max_length=40, description="a version (3) or an instant (2026-01-31T12:00:00Z)")
        ] = "",
        after: After = "",
    ) -> Response:
        """The order now, or as it was."""
        least = parse_position(after)
        if as_of:
            then, position = await _as_of(queries, order_id, as_of)
            return _json(then, position=position)
        view, position = await queries.get(order_id, least)
        return _json(view, position=position)

    @routes.get("/orders", response_model=OrderPageOut, responses=READ)
    async def list_orders(
        customer: Customer = "",
        page_size: Annotated[int, Query(ge=1, le=PAGE_SIZE_MAX)] = 50,
        page_token: PageToken = "",
        after: After = "",
    ) -> Response:
        """Orders, newest first."""
        before = decode_page_token(page_token, "orders", customer)
        page, position = await queries.page(customer, page_size, before, parse_position(after))
        body = {"orders": page.orders, "next_page_token": encode_page_token(page.next_before, "orders", customer)}
        return _json(body, position=position)

    @routes.get("/orders/{order_id}/history", response_model=HistoryOut, responses=READ)
    async def order_history(order_id: OrderId) -> Response:
        """Every event of the order, oldest first."""
        recorded = await queries.events(order_id)
        events = [
            {
                "version": event.version,
                "type": event.type,
                "data": msgspec.Raw(event.data.encode()),
                "recorded_at": event.recorded_at,
            }
            for event in recorded
        ]
        return _json({"order_id": order_id, "events": events}, position=recorded[-1].position)

    @routes.get("/orders/{order_id}/timeline", response_model=TimelineOut, responses=READ)
    async def order_timeline(order_id: OrderId) -> Response:
        """What every service did for the order and when, in every style, and what an unfinished one waits for."""
        timeline, position = await timelines.of(order_id)
        return _json(timeline, position=position)

    @routes.post("/orders/{order_id}/cancel", status_code=202, responses=CANCELLED)
    async def cancel_order(
        request: Request,
        order_id: OrderId,
        key: Annotated[str, Depends(idempotency_key)],
        cancel: CancelIn = UNEXPLAINED,
        prefer: Prefer = "",
    ) -> Response:
        """Asks for the order to be taken back, unless the parcel has left: 202, or 200 once it is cancelled."""
        written = await application.cancel(order_id, cancel.reason, _caller_request(request, cancel, key, prefer))
        return _accepted(written, 200 if written.order.status.value == "cancelled" else 202)

    return routes


def _caller_request(request: Request, body: Body, key: str, prefer: str) -> CallerRequest:
    wait_seconds = max(prefer_wait(prefer) - waited_seconds(request.scope), 0.0)
    return CallerRequest(key, fingerprint(request.method, request.scope["path"], body), wait_seconds)


async def _as_of(queries: Queries, order_id: str, as_of: str) -> tuple[OrderView, int]:
    if as_of.isascii() and as_of.isdecimal():
        return await queries.as_of(order_id, version=check_version(int(as_of)))
    try:
        time = datetime.fromisoformat(as_of)
    except ValueError:
        raise refuse({"as_of": "is a version or an ISO 8601 instant"}) from None
    return await queries.as_of(order_id, time=check_instant(time))


def _accepted(written: Written, status_code: int) -> Response:
    return _json(
        view_of(written.order),
        status_code=status_code,
        position=written.order.position,
        location=f"/v1/orders/{written.order.order_id}",
    )


def _json(body: Any, *, position: int, status_code: int = 200, location: str = "") -> Response:
    """An answer with the position that its body covers: a read after that shows the same, or newer."""
    response = Response(msgspec.json.encode(body), status_code=status_code, media_type="application/json")
    response.headers[DOCKYARD_POSITION] = str(position)
    if location:
        response.headers["Location"] = location
    return response


def _address(address: AddressIn) -> Address:
    return Address(address.name, address.street, address.city, address.postcode, address.zone)
