"""The order service's saga definitions: checkout (orchestrated saga, TCC, two-phase commit) and cancellation.

All definitions use the same effect names. A participant deduplicates commands by order id and effect name, so a failed
checkout and a cancellation cannot both refund the same order.
"""

from collections.abc import Mapping

import msgspec

from libs.kernel.money import Money
from libs.saga.definition import Command, CommandFactory, RetryPolicy, Saga, Step, StepKind
from libs.saga.remote_action import RemoteAction
from libs.saga.tcc import build_tcc_saga
from libs.saga.two_phase_commit import build_two_phase_saga
from services.order.domain import ORCHESTRATED, TCC, TWO_PHASE, Address, Order, OrderLine

# Tries that a participant who is there may fail before an operator is asked: they span more than a minute.
LONG_RETRY = RetryPolicy(attempts_max=60, first_delay_seconds=0.1, delay_seconds_max=2.0)
# Before the pivot giving up is cheap, and others may wait for what is held: about 20 seconds when a participant is
# gone, 100 when every attempt times out, and at most 190 when an outage and failures follow each other.
SHORT_RETRY = RetryPolicy(attempts_max=14, first_delay_seconds=0.1, delay_seconds_max=2.0)
# A saga keeps nothing locked, so it can wait for who is away. Meanwhile few new orders are taken (`lookout.py`).
OUTAGE_TOLERANCE_SECONDS = 600.0


class CheckoutInput(msgspec.Struct, frozen=True):
    """All a checkout needs to know about its order. `card` is sealed for payment, and forgotten when the saga ends."""

    order_id: str
    customer_id: str
    lines: tuple[OrderLine, ...]
    amount: Money
    ship_to: Address
    card: str = ""


class CancellationInput(msgspec.Struct, frozen=True):
    order_id: str


class DeductStock(msgspec.Struct, frozen=True):
    lines: tuple[OrderLine, ...]


class ChargeCard(msgspec.Struct, frozen=True):
    account_id: str
    amount: Money
    card: str


class BookShipment(msgspec.Struct, frozen=True):
    address: Address


def to_checkout_input(order: Order) -> CheckoutInput:
    """What the checkout of an order starts with that is being placed."""
    return CheckoutInput(
        order_id=order.order_id,
        customer_id=order.customer_id,
        lines=tuple(OrderLine(line.sku, line.quantity) for line in order.lines),
        amount=order.total,
        card=order.card,
        ship_to=order.ship_to,
    )


def _local_command(command: str) -> CommandFactory:
    """A step of the order itself, which needs no mode."""
    return lambda saga_input, _: Command("order", command, saga_input.order_id)


def _get_order_id(saga_input: CheckoutInput | CancellationInput) -> str:
    return saga_input.order_id


DEDUCT_STOCK = RemoteAction(
    "deduct-stock", "stock", "inventory", lambda checkout: DeductStock(checkout.lines), _get_order_id
)
CHARGE = RemoteAction(
    "charge",
    "payment",
    "payment",
    lambda checkout: ChargeCard(checkout.customer_id, checkout.amount, checkout.card),
    _get_order_id,
)
BOOK_SHIPMENT = RemoteAction(
    "book-shipment", "shipment", "shipping", lambda checkout: BookShipment(checkout.ship_to), _get_order_id
)
# In this order they are had one after another: the rows everybody wants, the carriers' days, last and so for the
# shortest time.
REMOTE_ACTIONS = (DEDUCT_STOCK, CHARGE, BOOK_SHIPMENT)

# Placing the order already happened, in the commit that started the checkout; its undo closes the order.
PLACE_ORDER = Step(
    "place-order", do=_local_command("accept-order"), undo=_local_command("reject-order"), retry=LONG_RETRY
)
# Refused only when the customer asked to cancel first; once it is done nothing is ever undone.
CONFIRM_ORDER = _local_command("confirm-order")

CHECKOUT = Saga(
    "checkout",
    steps=(
        PLACE_ORDER,
        *(Step(action.name, do=action.do(), undo=action.undo(), retry=SHORT_RETRY) for action in REMOTE_ACTIONS),
        Step("confirm-order", do=CONFIRM_ORDER, kind=StepKind.PIVOT, retry=LONG_RETRY),
    ),
    outage_wait_seconds=OUTAGE_TOLERANCE_SECONDS,
)
# Everything is held at once; what the customer sees happens after the decision, or never.
CHECKOUT_TCC = build_tcc_saga(
    "checkout-tcc", PLACE_ORDER, REMOTE_ACTIONS, CONFIRM_ORDER, try_retry=SHORT_RETRY, completion_retry=LONG_RETRY
)
CHECKOUT_TWO_PHASE = build_two_phase_saga(
    "checkout-twophase",
    PLACE_ORDER,
    REMOTE_ACTIONS,
    CONFIRM_ORDER,
    prepare_retry=SHORT_RETRY,
    completion_retry=LONG_RETRY,
)

CANCELLATION = Saga(
    "cancellation",
    steps=(
        Step(
            "request-cancel", do=_local_command("accept-order"), undo=_local_command("reject-cancel"), retry=LONG_RETRY
        ),
        # Refused when the parcel has left: then the order stays and its customer is told.
        Step("cancel-booking", do=BOOK_SHIPMENT.undo(), kind=StepKind.PIVOT, retry=LONG_RETRY),
        Step("refund", do=CHARGE.undo(), kind=StepKind.RETRIABLE, retry=LONG_RETRY),
        Step("restock", do=DEDUCT_STOCK.undo(), kind=StepKind.RETRIABLE, retry=LONG_RETRY),
        Step("mark-cancelled", do=_local_command("mark-cancelled"), kind=StepKind.RETRIABLE, retry=LONG_RETRY),
    ),
)

# The styles that a coordinator runs; the other two have none.
CHECKOUT_SAGAS = {ORCHESTRATED: CHECKOUT, TCC: CHECKOUT_TCC, TWO_PHASE: CHECKOUT_TWO_PHASE}
SAGAS = {saga.name: saga for saga in (*CHECKOUT_SAGAS.values(), CANCELLATION)}
# What each saga starts with, as its log reads it back.
INPUT_TYPES: Mapping[str, type] = {
    **{saga.name: CheckoutInput for saga in CHECKOUT_SAGAS.values()},
    CANCELLATION.name: CancellationInput,
}


def checkout_saga_id(order_id: str) -> str:
    """The checkout of an order is known by the order's own id."""
    return order_id


def cancellation_saga_id(order_id: str, version: int) -> str:
    """An order may be asked to be cancelled again after a refusal: each request is its own saga."""
    return f"{order_id}/cancel/{version}"
