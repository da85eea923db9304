"""An order's life, decided: commands in, events out, nothing else.

pending ──confirm──▶ confirmed ──ship──▶ shipped
   ├──reject──▶ rejected(reason)  │
   └──cancel──▶ cancelled ◀───────┘
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import ConflictError, InvalidRequestError, RejectedError
from libs.kernel.money import MINOR_UNITS_MAX, Money, total

LINES_MAX = 100  # bounds one order's rows in every service
QUANTITY_MAX = 10_000  # with MINOR_UNITS_MAX it keeps a total inside 64 bits
ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE, NAIVE = "orchestrated", "choreographed", "tcc", "twophase", "naive"
COORDINATIONS = (ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE, NAIVE)
UNKNOWN_PRODUCT = "unknown-product"
MIXED_CURRENCIES = "mixed-currencies"
TOTAL_TOO_LARGE = "total-too-large"
CANCEL_REQUESTED = "cancel-requested"
# A checkout that nobody coordinates is taken for abandoned when nothing happened to it for so long. A naive one is
# over, one way or the other, within its calls' deadlines.
ABANDONED_AFTER_SECONDS = 60.0
# Customers and products are known to other services by names of this kind.
IDENTIFIER_PATTERN = re.compile(r"[A-Za-z0-9._:-]{1,64}")


class OrderStatus(StrEnum):
    PENDING = "pending"
    CONFIRMED = "confirmed"
    SHIPPED = "shipped"
    REJECTED = "rejected"
    CANCELLED = "cancelled"


class OrderLine(msgspec.Struct, frozen=True):
    sku: str
    quantity: int


class PricedLine(msgspec.Struct, frozen=True):
    """A line at the price of the moment it was ordered; no price when the product was unknown."""

    sku: str
    quantity: int
    unit_price: Money | None


class Address(msgspec.Struct, frozen=True):
    name: str
    street: str
    city: str
    postcode: str
    zone: str


class PlaceOrder(msgspec.Struct, frozen=True):
    """`card` is the card's token as only payment can read it, and only for this order."""

    order_id: str
    customer_id: str
    lines: tuple[OrderLine, ...]
    card: str
    ship_to: Address
    coordination: str
    at: datetime


class OrderPlaced(msgspec.Struct, frozen=True):
    order_id: str
    customer_id: str
    lines: tuple[PricedLine, ...]
    total: Money
    ship_to: Address
    coordination: str
    at: datetime


class OrderConfirmed(msgspec.Struct, frozen=True):
    at: datetime


class OrderRejected(msgspec.Struct, frozen=True):
    reason: str
    message: str
    at: datetime


class CancelRequested(msgspec.Struct, frozen=True):
    reason: str
    at: datetime


class CheckoutAborted(msgspec.Struct, frozen=True):
    """The checkout is given up before it was confirmed: nothing can confirm the order any more."""

    code: str
    message: str
    at: datetime


class CancelRejected(msgspec.Struct, frozen=True):
    reason: str
    at: datetime


class OrderCancelled(msgspec.Struct, frozen=True):
    reason: str
    at: datetime


class OrderShipped(msgspec.Struct, frozen=True):
    shipment_id: str
    at: datetime


OrderChangeEvent = (
    OrderConfirmed | OrderRejected | CancelRequested | CheckoutAborted | CancelRejected | OrderCancelled | OrderShipped
)
OrderEvent = OrderPlaced | OrderChangeEvent

# Stored in the event store and shown by the API. These names must not follow a class rename.
EVENT_NAMES: Mapping[type[OrderEvent], str] = {
    OrderPlaced: "OrderPlaced",
    OrderConfirmed: "OrderConfirmed",
    OrderRejected: "OrderRejected",
    CancelRequested: "CancelRequested",
    CheckoutAborted: "CheckoutAborted",
    CancelRejected: "CancelRejected",
    OrderCancelled: "OrderCancelled",
    OrderShipped: "OrderShipped",
}
EVENT_TYPES: tuple[type[OrderEvent], ...] = tuple(EVENT_NAMES)

TRANSITIONS: Mapping[OrderStatus, Mapping[type[OrderChangeEvent], OrderStatus]] = {
    OrderStatus.PENDING: {
        OrderConfirmed: OrderStatus.CONFIRMED,
        OrderRejected: OrderStatus.REJECTED,
        CancelRequested: OrderStatus.PENDING,
        CheckoutAborted: OrderStatus.PENDING,
        OrderCancelled: OrderStatus.CANCELLED,
    },
    OrderStatus.CONFIRMED: {
        OrderShipped: OrderStatus.SHIPPED,
        CancelRequested: OrderStatus.CONFIRMED,
        CancelRejected: OrderStatus.CONFIRMED,
        OrderCancelled: OrderStatus.CANCELLED,
    },
    OrderStatus.SHIPPED: {CancelRejected: OrderStatus.SHIPPED},
    OrderStatus.REJECTED: {},
    OrderStatus.CANCELLED: {},
}


class Order(msgspec.Struct, frozen=True):
    """What the events so far add up to. `version` counts them.

    `position` is the newest one's place among the events of all orders, once it is stored: whoever has read up to there
    knows the order like this, or newer. `card` is known while the order is being placed: no event keeps it.
    """

    order_id: str
    customer_id: str
    status: OrderStatus
    reason: str
    coordination: str
    lines: tuple[PricedLine, ...]
    total: Money
    ship_to: Address
    placed_at: datetime
    updated_at: datetime
    version: int
    cancel_requested: str = ""
    withdrawn: str = ""
    position: int = 0
    card: str = ""

    @property
    def is_decided(self) -> bool:
        """The checkout is over, one way or the other."""
        return self.status is not OrderStatus.PENDING


def create_order(event: OrderPlaced) -> Order:
    """The order its first event makes."""
    return Order(
        order_id=event.order_id,
        customer_id=event.customer_id,
        status=OrderStatus.PENDING,
        reason="",
        coordination=event.coordination,
        lines=event.lines,
        total=event.total,
        ship_to=event.ship_to,
        placed_at=event.at,
        updated_at=event.at,
        version=1,
    )


def evolve(order: Order, event: OrderChangeEvent) -> Order:
    """The order after one more event; a pair missing from the table is a bug."""
    target = TRANSITIONS[order.status].get(type(event))
    assert target is not None, f"{type(event).__name__} cannot follow {order.status} in {order.order_id}"
    changed = replace(order, status=target, updated_at=event.at, version=order.version + 1, position=0)
    match event:
        case OrderRejected(reason=reason) | OrderCancelled(reason=reason):
            return replace(changed, reason=reason)
        case CancelRequested(reason=reason):
            return replace(changed, cancel_requested=reason)
        case CheckoutAborted(code=code):
            return replace(changed, withdrawn=code)
        case CancelRejected():
            return replace(changed, cancel_requested="")
        case _:
            return changed


def fold(events: Iterable[OrderEvent]) -> Order:
    """The order these events, all of one order and oldest first, add up to."""
    stream = iter(events)
    first = next(stream)
    assert isinstance(first, OrderPlaced), f"an order opens with OrderPlaced, not {type(first).__name__}"
    order = create_order(first)
    for event in stream:
        assert not isinstance(event, OrderPlaced), f"{order.order_id} was placed twice"
        order = evolve(order, event)
    return order


def validate_place_order(command: PlaceOrder) -> PlaceOrder:
    """The command, if it is one a shop could ever fulfil; raises Invalid otherwise."""
    if not command.lines:
        raise InvalidRequestError("an order has at least one line")
    if len(command.lines) > LINES_MAX:
        raise InvalidRequestError(f"an order has at most {LINES_MAX} lines, not {len(command.lines)}")
    for field, name in (("customer_id", command.customer_id), *(("sku", line.sku) for line in command.lines)):
        if not IDENTIFIER_PATTERN.fullmatch(name):
            raise InvalidRequestError(f"{field} has 1 to 64 letters, digits or ._:- and is not {name[:64]!r}")
    for line in command.lines:
        if not 1 <= line.quantity <= QUANTITY_MAX:
            raise InvalidRequestError(f"quantity of {line.sku} must be 1 to {QUANTITY_MAX}, not {line.quantity}")
    if len({line.sku for line in command.lines}) != len(command.lines):
        raise InvalidRequestError("each product appears in one line only; add the quantities up")
    if command.coordination not in COORDINATIONS:
        raise InvalidRequestError(
            f"coordination must be one of {', '.join(COORDINATIONS)}, not {command.coordination!r}"
        )
    return command


def place(command: PlaceOrder, prices: Mapping[str, Money]) -> tuple[OrderPlaced] | tuple[OrderPlaced, OrderRejected]:
    """Accepts the order at today's prices, or accepts and rejects it in one breath when it cannot be priced."""
    lines = tuple(PricedLine(line.sku, line.quantity, prices.get(line.sku)) for line in command.lines)
    currencies = sorted({line.unit_price.currency for line in lines if line.unit_price})
    currency = currencies[0] if currencies else "EUR"
    rejection = _find_pricing_error(lines, currencies)
    placed = OrderPlaced(
        order_id=command.order_id,
        customer_id=command.customer_id,
        lines=lines,
        total=Money(0, currency) if rejection else _compute_total(lines, currency),
        ship_to=command.ship_to,
        coordination=command.coordination,
        at=command.at,
    )
    return (placed, OrderRejected(*rejection, command.at)) if rejection else (placed,)


def _find_pricing_error(lines: Sequence[PricedLine], currencies: Sequence[str]) -> tuple[str, str] | None:
    """The reason and a sentence about it, where the lines have no total."""
    unknown = [line.sku for line in lines if line.unit_price is None]
    if unknown:
        return UNKNOWN_PRODUCT, f"not in the catalogue: {', '.join(unknown)}"
    if len(currencies) > 1:
        return MIXED_CURRENCIES, f"prices in {', '.join(currencies)}"
    if sum(line.unit_price.minor_units * line.quantity for line in lines if line.unit_price) > MINOR_UNITS_MAX:
        return TOTAL_TOO_LARGE, f"it costs more than {MINOR_UNITS_MAX} minor units"
    return None


def _compute_total(lines: Sequence[PricedLine], currency: str) -> Money:
    return total((line.unit_price * line.quantity for line in lines if line.unit_price), currency)


def confirm(order: Order, at: datetime) -> OrderConfirmed | None:
    """Confirms a pending order; nothing when it already is. Refuses one whose checkout was given up."""
    if order.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED}:
        return None
    if order.cancel_requested:
        raise RejectedError("the customer asked to cancel first", code=CANCEL_REQUESTED)
    if order.withdrawn:
        raise RejectedError("the checkout was given up before", code=order.withdrawn)
    if order.status is not OrderStatus.PENDING:
        raise RejectedError(f"the order is {order.status}", code=f"order-{order.status}")
    return OrderConfirmed(at)


def abort_checkout(order: Order, code: str, message: str, at: datetime) -> CheckoutAborted | None:
    """Gives up the checkout of a pending order; nothing when that was done before. Raises Conflict if it has ended."""
    if order.is_decided:
        raise ConflictError(f"the order is {order.status}", code=f"order-{order.status}")
    return None if order.withdrawn or order.cancel_requested else CheckoutAborted(code, message, at)


def close_unconfirmed(order: Order, reason: str, message: str, at: datetime) -> OrderRejected | OrderCancelled | None:
    """Ends a pending order whose effects were all undone: cancelled if its customer asked for it, else rejected."""
    if order.status in {OrderStatus.REJECTED, OrderStatus.CANCELLED}:
        return None
    assert order.status is OrderStatus.PENDING, f"{order.order_id} is {order.status}: its effects must not be undone"
    if order.cancel_requested:
        return OrderCancelled(order.cancel_requested, at)
    return OrderRejected(reason, message, at)


def request_cancel(order: Order, reason: str, at: datetime) -> CancelRequested | None:
    """Asks for the order to be taken back; nothing when that was asked before or already happened.

    Raises Conflict where nobody would do it.
    """
    if _is_abandoned(order, at):
        raise ConflictError(
            "its calls ended without a decision and nobody takes them back: an operator ends it, `dockyard tx close`",
            code="abandoned",
        )
    if order.status is OrderStatus.CANCELLED or order.cancel_requested:
        return None
    if order.status is OrderStatus.SHIPPED:
        raise ConflictError("the parcel has left", code="already-shipped")
    if order.status is OrderStatus.REJECTED:
        raise ConflictError("the order was rejected, there is nothing to cancel", code="already-rejected")
    return CancelRequested(reason, at)


def _is_abandoned(order: Order, at: datetime) -> bool:
    return (
        order.coordination == NAIVE
        and not order.is_decided
        and at - order.updated_at > timedelta(seconds=ABANDONED_AFTER_SECONDS)
    )


def cancel(order: Order, at: datetime) -> OrderCancelled | None:
    """Ends a confirmed order whose effects were all taken back."""
    if order.status is OrderStatus.CANCELLED:
        return None
    assert order.status is OrderStatus.CONFIRMED, f"{order.order_id} is {order.status}"
    return OrderCancelled(order.cancel_requested, at)


def reject_cancel(order: Order, reason: str, at: datetime) -> CancelRejected | None:
    """The order stays: the parcel had left before the cancellation reached it."""
    return CancelRejected(reason, at) if order.cancel_requested and order.is_decided else None


def ship(order: Order, shipment_id: str, at: datetime) -> OrderShipped | None:
    """Notes that the parcel left; nothing when it was noted before."""
    if order.status is OrderStatus.SHIPPED:
        return None
    if order.status is not OrderStatus.CONFIRMED:
        raise RejectedError(f"a parcel left for an order that is {order.status}", code=f"order-{order.status}")
    return OrderShipped(shipment_id, at)
