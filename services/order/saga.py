"""The order service's saga definitions: checkout (orchestrated saga, TCC, two-phase commit) and cancellation.

All definitions use the same effect names. A participant deduplicates commands by order id and effect name, so a failed
checkout and a cancellation cannot both refund the same order.
"""

from collections.abc import Mapping

import msgspec

from libs.kernel.money import Money
from libs.saga.definition import Command, Kind, MakeCommand, Retry, Saga, Step
from libs.saga.effect import Effect
from libs.saga.tcc import try_confirm_cancel
from libs.saga.two_phase import two_phase
from services.order.domain import ORCHESTRATED, TCC, TWO_PHASE, Address, Line, Order

# Tries that a participant who is there may fail before an operator is asked: they span more than a minute.
PATIENT = Retry(attempts_max=60, first_delay_seconds=0.1, delay_seconds_max=2.0)
# Before the pivot giving up is cheap, and others may wait for what is held: about 20 seconds when a participant is
# gone, 100 when every attempt times out, and at most 190 when an outage and failures follow each other.
BOUNDED = Retry(attempts_max=14, first_delay_seconds=0.1, delay_seconds_max=2.0)
# A saga keeps nothing locked, so it can wait for who is away. Meanwhile few new orders are taken (`lookout.py`).
PATIENCE_SECONDS = 600.0


class Checkout(msgspec.Struct, frozen=True):
    """All a checkout needs to know about its order. `card` is sealed for payment, and forgotten when the saga ends."""

    order_id: str
    customer_id: str
    lines: tuple[Line, ...]
    amount: Money
    ship_to: Address
    card: str = ""


class Cancellation(msgspec.Struct, frozen=True):
    order_id: str


class DeductStock(msgspec.Struct, frozen=True):
    lines: tuple[Line, ...]


class ChargeCard(msgspec.Struct, frozen=True):
    account_id: str
    amount: Money
    card: str


class BookShipment(msgspec.Struct, frozen=True):
    address: Address


def checkout_of(order: Order) -> Checkout:
    """What the checkout of an order starts with that is being placed."""
    return Checkout(
        order_id=order.order_id,
        customer_id=order.customer_id,
        lines=tuple(Line(line.sku, line.quantity) for line in order.lines),
        amount=order.total,
        card=order.card,
        ship_to=order.ship_to,
    )


def _own(command: str) -> MakeCommand:
    """A step of the order itself, which needs no mode."""
    return lambda saga, _: Command("order", command, saga.order_id)


def _order_id(saga: Checkout | Cancellation) -> str:
    return saga.order_id


DEDUCT_STOCK = Effect("deduct-stock", "stock", "inventory", lambda checkout: DeductStock(checkout.lines), _order_id)
CHARGE = Effect(
    "charge",
    "payment",
    "payment",
    lambda checkout: ChargeCard(checkout.customer_id, checkout.amount, checkout.card),
    _order_id,
)
BOOK_SHIPMENT = Effect(
    "book-shipment", "shipment", "shipping", lambda checkout: BookShipment(checkout.ship_to), _order_id
)
# In this order they are had one after another: the rows everybody wants, the carriers' days, last and so for the
# shortest time.
EFFECTS = (DEDUCT_STOCK, CHARGE, BOOK_SHIPMENT)

# Placing the order already happened, in the commit that started the checkout; its undo closes the order.
PLACE_ORDER = Step("place-order", do=_own("accept-order"), undo=_own("reject-order"), retry=PATIENT)
# Refused only when the customer asked to cancel first; once it is done nothing is ever undone.
CONFIRM_ORDER = _own("confirm-order")

CHECKOUT = Saga(
    "checkout",
    steps=(
        PLACE_ORDER,
        *(Step(one.name, do=one.do(), undo=one.undo(), retry=BOUNDED) for one in EFFECTS),
        Step("confirm-order", do=CONFIRM_ORDER, kind=Kind.PIVOT, retry=PATIENT),
    ),
    patience_seconds=PATIENCE_SECONDS,
)
# Everything is held at once; what the customer sees happens after the decision, or never.
CHECKOUT_TCC = try_confirm_cancel(
    "checkout-tcc", PLACE_ORDER, EFFECTS, CONFIRM_ORDER, patience=BOUNDED, outcome=PATIENT
)
CHECKOUT_TWO_PHASE = two_phase("checkout-twophase", PLACE_ORDER, EFFECTS, CONFIRM_ORDER, vote=BOUNDED, outcome=PATIENT)

CANCELLATION = Saga(
    "cancellation",
    steps=(
        Step("request-cancel", do=_own("accept-order"), undo=_own("reject-cancel"), retry=PATIENT),
        # Refused when the parcel has left: then the order stays and its customer is told.
        Step("cancel-booking", do=BOOK_SHIPMENT.undo(), kind=Kind.PIVOT, retry=PATIENT),
        Step("refund", do=CHARGE.undo(), kind=Kind.RETRIABLE, retry=PATIENT),
        Step("restock", do=DEDUCT_STOCK.undo(), kind=Kind.RETRIABLE, retry=PATIENT),
        Step("mark-cancelled", do=_own("mark-cancelled"), kind=Kind.RETRIABLE, retry=PATIENT),
    ),
)

# The styles that a coordinator runs; the other two have none.
CHECKOUTS = {ORCHESTRATED: CHECKOUT, TCC: CHECKOUT_TCC, TWO_PHASE: CHECKOUT_TWO_PHASE}
SAGAS = {saga.name: saga for saga in (*CHECKOUTS.values(), CANCELLATION)}
# What each saga starts with, as its log reads it back.
INPUTS: Mapping[str, type] = {
    **{saga.name: Checkout for saga in CHECKOUTS.values()},
    CANCELLATION.name: Cancellation,
}


def checkout_id(order_id: str) -> str:
    """The checkout of an order is known by the order's own id."""
    return order_id


def cancellation_id(order_id: str, version: int) -> str:
    """An order may be asked to be cancelled again after a refusal: each request is its own saga."""
    return f"{order_id}/cancel/{version}"
