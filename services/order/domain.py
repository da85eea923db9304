"""Event sourcing: an order is stored as the events that have happened to it, and its state is derived from them.

    pending ──confirm──▶ confirmed ──ship──▶ shipped
       │                        │ cancel
       ├──cancel──▶ cancelled ◀─┘
       └──reject──▶ rejected(reason)

A handler changes an order in three steps:

1. `await tx.load(Order, order_id)` reads the order's events, and rebuilds its state by passing each to `apply`.
2. A method such as `order.confirm(tx.now)` checks the rules, and calls `record` with a new event, which applies it too.
3. The commit appends that event to the table `dockyard.events`, as the order's next version. If another transaction
   has appended first, the handler runs again on the new state.

The events are the order's history: applying only the first few gives an earlier state. This file has the events, then
the aggregate `Order`, and does no I/O.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime
from enum import StrEnum
from typing import Any, get_args

import msgspec

from dockyard import Aggregate, ConflictError, RejectedError, event
from shop.coordination_modes import CoordinationMode
from shop.fields import CUSTOMER_ID, check_lines, invalid_field_error
from shop.money import MAX_MINOR_UNITS, Money
from shop.orders import Address, ErasableAddress, OrderLine

ORDER_ID_PREFIX = "ord"
MAX_LINES = 100  # Bounds the rows that one order creates in each service.
MAX_QUANTITY = 10_000  # With MAX_MINOR_UNITS, keeps a total within 64 bits.
ORCHESTRATED = CoordinationMode.ORCHESTRATED.value
COORDINATIONS = tuple(mode.value for mode in CoordinationMode)
UNKNOWN_PRODUCT = "unknown-product"
MIXED_CURRENCIES = "mixed-currencies"
TOTAL_TOO_LARGE = "total-too-large"
CANCEL_REQUESTED = "cancel-requested"


class PricedLine(msgspec.Struct, frozen=True):
    """An order line with the unit price at the time of ordering, which is None for an unknown product."""

    sku: str
    quantity: int
    unit_price: Money | None


# `@event` gives the name under which an event is stored, so that the class can be renamed.
@event("OrderPlaced")
class OrderPlaced(msgspec.Struct, frozen=True):
    """The first stored event of an order. The events in this file are the order's history, and not messages.

    Messages have the same name: `events_pb2.OrderPlaced` announces the order on the topic `orders`, and a
    choreographed checkout starts with its own `OrderPlaced`.
    """

    order_id: str
    customer_id: str
    lines: tuple[PricedLine, ...]
    total: Money
    ship_to: ErasableAddress
    coordination: str
    at: datetime


@event("PaymentConfirmationRequested")
class PaymentConfirmationRequested(msgspec.Struct, frozen=True):
    url: str
    expires_at: datetime
    at: datetime


@event("OrderConfirmed")
class OrderConfirmed(msgspec.Struct, frozen=True):
    at: datetime


@event("OrderRejected")
class OrderRejected(msgspec.Struct, frozen=True):
    reason: str
    message: str
    at: datetime


@event("CancelRequested")
class CancelRequested(msgspec.Struct, frozen=True):
    reason: str
    at: datetime


@event("CheckoutAborted")
class CheckoutAborted(msgspec.Struct, frozen=True):
    """Event that marks a pending order's checkout as aborted, so that the order can no longer be confirmed."""

    code: str
    message: str
    at: datetime


def _split_reason(data: dict[str, Any]) -> dict[str, Any]:
    """Convert version 1 of `CancelRejected`, whose `reason` was an error code without a message."""
    return {"code": data["reason"], "message": "", "at": data["at"]}


# A stored event is never migrated. An upcaster converts its old version each time that it is loaded.
@event("CancelRejected", version=2, upcasters={1: _split_reason})
class CancelRejected(msgspec.Struct, frozen=True):
    code: str
    message: str
    at: datetime


@event("OrderCancelled")
class OrderCancelled(msgspec.Struct, frozen=True):
    reason: str
    at: datetime


@event("OrderShipped")
class OrderShipped(msgspec.Struct, frozen=True):
    shipment_id: str
    at: datetime


OrderEvent = (
    OrderPlaced
    | PaymentConfirmationRequested
    | OrderConfirmed
    | OrderRejected
    | CancelRequested
    | CheckoutAborted
    | CancelRejected
    | OrderCancelled
    | OrderShipped
)


class OrderStatus(StrEnum):
    PENDING = "pending"
    CONFIRMED = "confirmed"
    SHIPPED = "shipped"
    REJECTED = "rejected"
    CANCELLED = "cancelled"


class PaymentConfirmation(msgspec.Struct, frozen=True):
    """The page on which the customer must confirm an order's payment (3-D Secure), and until when."""

    url: str
    expires_at: datetime


# The events that may follow each status. Any other is a bug.
ALLOWED_EVENTS: Mapping[OrderStatus, tuple[type[OrderEvent], ...]] = {
    OrderStatus.PENDING: (
        PaymentConfirmationRequested,
        OrderConfirmed,
        OrderRejected,
        CancelRequested,
        CheckoutAborted,
        OrderCancelled,
    ),
    OrderStatus.CONFIRMED: (OrderShipped, CancelRequested, CancelRejected, OrderCancelled),
    OrderStatus.SHIPPED: (CancelRejected,),
    OrderStatus.REJECTED: (),
    OrderStatus.CANCELLED: (),
}
# The events that change the status.
STATUS_AFTER: Mapping[type[OrderEvent], OrderStatus] = {
    OrderPlaced: OrderStatus.PENDING,
    OrderConfirmed: OrderStatus.CONFIRMED,
    OrderShipped: OrderStatus.SHIPPED,
    OrderRejected: OrderStatus.REJECTED,
    OrderCancelled: OrderStatus.CANCELLED,
}


# For speed, the state is saved as a snapshot after every four events. Loading then applies only the later events.
class Order(Aggregate, events=get_args(OrderEvent), snapshot_every=4):
    """An order. A method that changes it records events, and records none if it is called a second time.

    Attributes:
        ship_to: The delivery address, or None if the customer has been erased.
        reason: Why the order was rejected or cancelled, or "".
        cancel_requested: The reason of the customer's cancellation request, or "".
        abort_code: The error code with which the checkout was aborted, or "".
        payment_confirmation: What the order waits for, if anything. Any later event ends the wait.
        has_waited: True if the customer was asked to confirm the payment.
    """

    customer_id: str
    coordination: str
    lines: tuple[PricedLine, ...]
    total: Money
    ship_to: Address | None
    placed_at: datetime
    updated_at: datetime
    status: OrderStatus = OrderStatus.PENDING
    reason: str = ""
    cancel_requested: str = ""
    abort_code: str = ""
    payment_confirmation: PaymentConfirmation | None = None
    has_waited: bool = False

    def apply(self, event: OrderEvent) -> None:
        """Change the state for a new or stored event. No other method changes it, so a replay gives the same state."""
        allowed = ALLOWED_EVENTS[self.status] if self.version else (OrderPlaced,)
        assert isinstance(event, allowed), (
            f"{type(event).__name__} cannot follow {self.status} in {self.id}"
        )

        self.status = STATUS_AFTER.get(type(event), self.status)
        self.updated_at = event.at
        self.payment_confirmation = get_payment_confirmation(event)

        match event:
            case OrderPlaced():
                self.customer_id = event.customer_id
                self.coordination = event.coordination
                self.placed_at = event.at
                self.lines = event.lines
                self.total = event.total
                self.ship_to = event.ship_to
            case PaymentConfirmationRequested():
                self.has_waited = True
            case OrderRejected() | OrderCancelled():
                self.reason = event.reason
            case CancelRequested():
                self.cancel_requested = event.reason
            case CheckoutAborted():
                self.abort_code = event.code
            case CancelRejected():
                self.cancel_requested = ""

    @classmethod
    def place(
        cls, order_id: str, request: OrderRequest, prices: Mapping[str, Money], at: datetime
    ) -> Order:
        """Create an order at the given prices by SKU. It is rejected at once if it cannot be priced."""
        lines = tuple(
            PricedLine(line.sku, line.quantity, prices.get(line.sku)) for line in request.lines
        )
        currencies = sorted({line.unit_price.currency for line in lines if line.unit_price})
        minor_units = sum(
            line.unit_price.minor_units * line.quantity for line in lines if line.unit_price
        )

        rejection = _find_pricing_error(lines, currencies, minor_units)
        amount = Money(0 if rejection else minor_units, currencies[0] if currencies else "EUR")

        placed = OrderPlaced(
            order_id=order_id,
            customer_id=request.customer_id,
            lines=lines,
            total=amount,
            ship_to=request.ship_to,
            coordination=request.coordination,
            at=at,
        )

        order = cls(order_id)
        order.record(placed)
        if rejection:
            order.record(OrderRejected(*rejection, at))
        return order

    def request_payment_confirmation(self, url: str, expires_at: datetime, at: datetime) -> None:
        """Ask the customer to confirm the payment, unless the checkout has ended or is being compensated."""
        if not (self.is_decided or self.cancel_requested or self.abort_code or self.has_waited):
            self.record(PaymentConfirmationRequested(url, expires_at, at))

    def confirm(self, at: datetime) -> None:
        """Confirm a pending order.

        Raises:
            RejectedError: If the checkout was aborted, or the order is rejected, cancelled or being cancelled.
        """
        if self.is_fulfilled:
            return

        if self.cancel_requested:
            raise RejectedError(
                "the customer requested cancellation before the order was confirmed",
                code=CANCEL_REQUESTED,
            )
        if self.abort_code:
            raise RejectedError(
                "the checkout was aborted before the order was confirmed", code=self.abort_code
            )
        if self.is_decided:
            raise RejectedError(f"the order is {self.status}", code=f"order-{self.status}")

        self.record(OrderConfirmed(at))

    def abort_checkout(self, code: str, message: str, at: datetime) -> None:
        """Prevent the confirmation of a pending order. Raises `ConflictError` if the order is already decided."""
        if self.is_decided:
            raise ConflictError(f"the order is {self.status}", code=f"order-{self.status}")

        if not (self.abort_code or self.cancel_requested):
            self.record(CheckoutAborted(code, message, at))

    def close_unconfirmed(self, reason: str, message: str, at: datetime) -> None:
        """End an order whose checkout was compensated: cancel it if the customer requested that, or else reject it."""
        assert not self.is_fulfilled, f"{self.id} is {self.status} and must not be compensated"
        if self.is_decided:
            return

        if self.cancel_requested:
            self.record(OrderCancelled(self.cancel_requested, at))
        else:
            self.record(OrderRejected(reason, message, at))

    def request_cancel(self, reason: str, at: datetime) -> bool:
        """Record the customer's request to cancel, and return False if it was already requested or done.

        Raises:
            ConflictError: If the order is shipped or rejected.
        """
        if self.status is OrderStatus.CANCELLED or self.cancel_requested:
            return False

        if self.status is OrderStatus.SHIPPED:
            raise ConflictError(
                "the order has already been shipped and cannot be cancelled", code="already-shipped"
            )
        if self.status is OrderStatus.REJECTED:
            raise ConflictError(
                "the order was rejected, so there is nothing to cancel", code="already-rejected"
            )

        self.record(CancelRequested(reason, at))
        return True

    def cancel(self, at: datetime) -> None:
        """Cancel a confirmed order whose effects have been compensated."""
        if self.status is not OrderStatus.CANCELLED:
            assert self.status is OrderStatus.CONFIRMED, f"{self.id} is {self.status}"
            self.record(OrderCancelled(self.cancel_requested, at))

    def reject_cancel(self, code: str, message: str, at: datetime) -> None:
        """Reject the request to cancel a confirmed order, as when its parcel was dispatched first."""
        if self.cancel_requested and self.is_fulfilled:
            self.record(CancelRejected(code, message, at))

    def ship(self, shipment_id: str, at: datetime) -> None:
        """Mark a confirmed order as shipped. Raises `RejectedError` if it is pending, rejected or cancelled."""
        if not self.is_fulfilled:
            raise RejectedError(
                f"a shipment was dispatched for an order that is {self.status}",
                code=f"order-{self.status}",
            )

        if self.status is OrderStatus.CONFIRMED:
            self.record(OrderShipped(shipment_id, at))

    @property
    def order_id(self) -> str:
        """The id, under the name that the APIs and messages use."""
        return self.id

    @property
    def is_decided(self) -> bool:
        """True if the order's checkout has finished, so that the order is no longer pending."""
        return self.status is not OrderStatus.PENDING

    @property
    def is_in_progress(self) -> bool:
        """True if the shop works on the order: it is neither decided nor waiting for its customer."""
        return not self.is_decided and self.payment_confirmation is None

    @property
    def is_fulfilled(self) -> bool:
        """True if the order is confirmed or shipped."""
        return self.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED}

    @property
    def is_finished(self) -> bool:
        """True if no event can follow. A shipped order may still have to reject a request to cancel it."""
        if self.status is OrderStatus.SHIPPED:
            return not self.cancel_requested
        return self.status in {OrderStatus.REJECTED, OrderStatus.CANCELLED}


class OrderRequest(msgspec.Struct, frozen=True):
    """A customer's request to place an order.

    Raises:
        InvalidRequestError: If the lines, identifiers or coordination mode are invalid.
    """

    customer_id: str
    lines: tuple[OrderLine, ...]
    ship_to: Address
    coordination: str

    def __post_init__(self) -> None:
        CUSTOMER_ID.check("customer_id", self.customer_id)
        check_lines(self.lines, MAX_LINES, MAX_QUANTITY)

        if self.coordination not in COORDINATIONS:
            choices = ", ".join(COORDINATIONS)
            raise invalid_field_error(
                "coordination", f"must be one of {choices}, not {self.coordination!r}"
            )


def get_payment_confirmation(latest: OrderEvent) -> PaymentConfirmation | None:
    """Return the confirmation that an order waits for, given its latest event."""
    if isinstance(latest, PaymentConfirmationRequested):
        return PaymentConfirmation(latest.url, latest.expires_at)
    return None


def _find_pricing_error(
    lines: Sequence[PricedLine], currencies: Sequence[str], total: int
) -> tuple[str, str] | None:
    """Return an error code and message if the order lines have no valid total, otherwise None."""
    unknown = [line.sku for line in lines if line.unit_price is None]
    if unknown:
        return UNKNOWN_PRODUCT, f"not in the catalogue: {', '.join(unknown)}"
    if len(currencies) > 1:
        return (
            MIXED_CURRENCIES,
            f"the products are priced in different currencies: {', '.join(currencies)}",
        )
    if total > MAX_MINOR_UNITS:
        return TOTAL_TOO_LARGE, f"the total exceeds {MAX_MINOR_UNITS} minor units"
    return None
