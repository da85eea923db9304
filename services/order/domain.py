"""The event-sourced order aggregate: pure functions that turn commands into events and events into state.

pending ──confirm──▶ confirmed ──ship──▶ shipped
   ├──reject──▶ rejected(reason)  │
   └──cancel──▶ cancelled ◀───────┘

See event sourcing in docs/patterns.md.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from dockyard.errors import ConflictError, InvalidRequestError, RejectedError
from shop.money import MINOR_UNITS_MAX, Money, total

LINES_MAX = 100  # Bounds the rows that one order creates in each service.
QUANTITY_MAX = 10_000  # With MINOR_UNITS_MAX, keeps a total within 64 bits.
ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE, NAIVE = "orchestrated", "choreographed", "tcc", "twophase", "naive"
COORDINATIONS = (ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE, NAIVE)
UNKNOWN_PRODUCT = "unknown-product"
MIXED_CURRENCIES = "mixed-currencies"
TOTAL_TOO_LARGE = "total-too-large"
CANCEL_REQUESTED = "cancel-requested"
# A checkout without a coordinator counts as abandoned after this long without progress. By then, all calls of a naive
# checkout have completed or timed out.
ABANDONED_AFTER_SECONDS = 60.0
# The format of customer ids and SKUs, which other services also use.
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
    """An order line with the unit price at the time of ordering, which is None for an unknown product."""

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
    """The command to place an order. `card` is the card token, encrypted for payment and bound to this order."""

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
    """Event that marks a pending order's checkout as aborted, so that the order can no longer be confirmed."""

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
    """The state of an order, rebuilt from its events.

    Attributes:
        version: The number of events applied.
        cancel_requested: The reason of the customer's cancellation request, or "".
        abort_code: The error code with which the checkout was aborted, or "".
        position: The global event store position of the last event, or 0 until that event is stored. A reader that has
            reached this position sees this version or a newer one.
        card: The encrypted card token. Set only while the order is being placed; the event store does not contain it.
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
    abort_code: str = ""
    position: int = 0
    card: str = ""

    @property
    def is_decided(self) -> bool:
        """True if the order's checkout has finished, so that the order is no longer pending."""
        return self.status is not OrderStatus.PENDING


def create_order(event: OrderPlaced) -> Order:
    """Create the initial state of an order from its `OrderPlaced` event."""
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
    """Apply one event to an order and return the new state. A transition not in `TRANSITIONS` is a bug."""
    target = TRANSITIONS[order.status].get(type(event))
    assert target is not None, f"{type(event).__name__} cannot follow {order.status} in {order.order_id}"
    changed = replace(order, status=target, updated_at=event.at, version=order.version + 1, position=0)
    match event:
        case OrderRejected(reason=reason) | OrderCancelled(reason=reason):
            return replace(changed, reason=reason)
        case CancelRequested(reason=reason):
            return replace(changed, cancel_requested=reason)
        case CheckoutAborted(code=code):
            return replace(changed, abort_code=code)
        case CancelRejected():
            return replace(changed, cancel_requested="")
        case _:
            return changed


def fold(events: Iterable[OrderEvent]) -> Order:
    """Rebuild an order by applying all of its events, oldest first."""
    stream = iter(events)
    first = next(stream)
    assert isinstance(first, OrderPlaced), f"an order's first event must be OrderPlaced, not {type(first).__name__}"
    order = create_order(first)
    for event in stream:
        assert not isinstance(event, OrderPlaced), f"{order.order_id} was placed twice"
        order = evolve(order, event)
    return order


def validate_place_order(command: PlaceOrder) -> PlaceOrder:
    """Validate the lines, identifiers and coordination mode of a new order, and return the command.

    Raises:
        InvalidRequestError: If any of them is invalid.
    """
    if not command.lines:
        raise InvalidRequestError("an order must have at least one line")
    if len(command.lines) > LINES_MAX:
        raise InvalidRequestError(f"an order must have at most {LINES_MAX} lines, not {len(command.lines)}")
    for field, name in (("customer_id", command.customer_id), *(("sku", line.sku) for line in command.lines)):
        if not IDENTIFIER_PATTERN.fullmatch(name):
            raise InvalidRequestError(f"{field} must be 1 to 64 characters from A-Z a-z 0-9 . _ : -, not {name[:64]!r}")
    for line in command.lines:
        if not 1 <= line.quantity <= QUANTITY_MAX:
            raise InvalidRequestError(f"quantity of {line.sku} must be 1 to {QUANTITY_MAX}, not {line.quantity}")
    if len({line.sku for line in command.lines}) != len(command.lines):
        raise InvalidRequestError("each product may appear in one line only; combine the quantities")
    if command.coordination not in COORDINATIONS:
        raise InvalidRequestError(
            f"coordination must be one of {', '.join(COORDINATIONS)}, not {command.coordination!r}"
        )
    return command


def place(command: PlaceOrder, prices: Mapping[str, Money]) -> tuple[OrderPlaced] | tuple[OrderPlaced, OrderRejected]:
    """Price a new order and return `OrderPlaced`, followed by `OrderRejected` if it cannot be priced."""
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
    """Return an error code and message if the order lines have no valid total, otherwise None."""
    unknown = [line.sku for line in lines if line.unit_price is None]
    if unknown:
        return UNKNOWN_PRODUCT, f"not in the catalogue: {', '.join(unknown)}"
    if len(currencies) > 1:
        return MIXED_CURRENCIES, f"the products are priced in different currencies: {', '.join(currencies)}"
    if sum(line.unit_price.minor_units * line.quantity for line in lines if line.unit_price) > MINOR_UNITS_MAX:
        return TOTAL_TOO_LARGE, f"the total exceeds {MINOR_UNITS_MAX} minor units"
    return None


def _compute_total(lines: Sequence[PricedLine], currency: str) -> Money:
    return total((line.unit_price * line.quantity for line in lines if line.unit_price), currency)


def confirm(order: Order, at: datetime) -> OrderConfirmed | None:
    """Return the event that confirms a pending order, or None if the order is already confirmed.

    Raises:
        RejectedError: If the checkout was aborted, or the order is rejected, cancelled or being cancelled.
    """
    if order.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED}:
        return None
    if order.cancel_requested:
        raise RejectedError("the customer requested cancellation before the order was confirmed", code=CANCEL_REQUESTED)
    if order.abort_code:
        raise RejectedError("the checkout was aborted before the order was confirmed", code=order.abort_code)
    if order.status is not OrderStatus.PENDING:
        raise RejectedError(f"the order is {order.status}", code=f"order-{order.status}")
    return OrderConfirmed(at)


def abort_checkout(order: Order, code: str, message: str, at: datetime) -> CheckoutAborted | None:
    """Return the event that aborts a pending order's checkout, or None if it is already aborted.

    Raises:
        ConflictError: If the order is already decided.
    """
    if order.is_decided:
        raise ConflictError(f"the order is {order.status}", code=f"order-{order.status}")
    return None if order.abort_code or order.cancel_requested else CheckoutAborted(code, message, at)


def close_unconfirmed(order: Order, reason: str, message: str, at: datetime) -> OrderRejected | OrderCancelled | None:
    """Return the final event of a pending order whose checkout has been compensated.

    The order is cancelled if the customer requested that, and otherwise rejected. Returns None if it already is either.
    """
    if order.status in {OrderStatus.REJECTED, OrderStatus.CANCELLED}:
        return None
    assert order.status is OrderStatus.PENDING, f"{order.order_id} is {order.status} and must not be compensated"
    if order.cancel_requested:
        return OrderCancelled(order.cancel_requested, at)
    return OrderRejected(reason, message, at)


def request_cancel(order: Order, reason: str, at: datetime) -> CancelRequested | None:
    """Return the event that requests an order's cancellation, or None if it is already requested or done.

    Raises:
        ConflictError: If the order is shipped or rejected, or its naive checkout is abandoned.
    """
    if _is_abandoned(order, at):
        raise ConflictError(
            "this naive checkout was abandoned and cannot be cancelled; an operator must run `dockyard tx close`",
            code="abandoned",
        )
    if order.status is OrderStatus.CANCELLED or order.cancel_requested:
        return None
    if order.status is OrderStatus.SHIPPED:
        raise ConflictError("the order has already been shipped and cannot be cancelled", code="already-shipped")
    if order.status is OrderStatus.REJECTED:
        raise ConflictError("the order was rejected, so there is nothing to cancel", code="already-rejected")
    return CancelRequested(reason, at)


def _is_abandoned(order: Order, at: datetime) -> bool:
    return (
        order.coordination == NAIVE
        and not order.is_decided
        and at - order.updated_at > timedelta(seconds=ABANDONED_AFTER_SECONDS)
    )


def cancel(order: Order, at: datetime) -> OrderCancelled | None:
    """Return the event that cancels a confirmed order after compensation, or None if already cancelled."""
    if order.status is OrderStatus.CANCELLED:
        return None
    assert order.status is OrderStatus.CONFIRMED, f"{order.order_id} is {order.status}"
    return OrderCancelled(order.cancel_requested, at)


def reject_cancel(order: Order, reason: str, at: datetime) -> CancelRejected | None:
    """Return the event that rejects a decided order's cancellation request, or None if there is no request.

    A cancellation is rejected if the parcel was dispatched before the booking could be cancelled.
    """
    return CancelRejected(reason, at) if order.cancel_requested and order.is_decided else None


def ship(order: Order, shipment_id: str, at: datetime) -> OrderShipped | None:
    """Return the event that marks a confirmed order as shipped, or None if it is already shipped.

    Raises:
        RejectedError: If the order is pending, rejected or cancelled.
    """
    if order.status is OrderStatus.SHIPPED:
        return None
    if order.status is not OrderStatus.CONFIRMED:
        raise RejectedError(
            f"a shipment was dispatched for an order that is {order.status}", code=f"order-{order.status}"
        )
    return OrderShipped(shipment_id, at)
