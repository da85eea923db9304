"""The order service's saga definitions: checkout (orchestrated saga, TCC, two-phase commit) and cancellation.

All definitions use the same effect names. A participant deduplicates commands by order id and effect name, so a failed
checkout and a cancellation cannot both refund the same order. See docs/coordination.md.
"""

from collections.abc import Mapping

import msgspec

from dockyard.grpc.protobuf_mapping import to_message
from dockyard.saga.definition import CommandFactory, RetryPolicy, SagaCommand, SagaPlan, Step, StepKind
from dockyard.saga.remote_action import RemoteAction
from dockyard.saga.tcc import build_tcc_saga
from dockyard.saga.two_phase_commit import build_two_phase_saga
from order.domain import ORCHESTRATED, TCC, TWO_PHASE, Address, Order, OrderLine
from shop import actions
from shop.inventory.v1.inventory_pb2 import DeductStock
from shop.kernel.v1 import kernel_pb2
from shop.money import Money
from shop.payment.v1.payment_pb2 import ChargeCard
from shop.shipping.v1.shipping_pb2 import BookShipment

# For steps that must succeed. A reachable participant may fail for more than a minute before the saga is parked.
LONG_RETRY = RetryPolicy(attempts_max=60, first_delay_seconds=0.1, delay_seconds_max=2.0)
# Before the pivot, aborting is cheap and other orders may be waiting for the held resources. The attempts last about 20
# seconds if a participant is down, 100 if each times out, and at most 190 if failures follow an outage.
SHORT_RETRY = RetryPolicy(attempts_max=14, first_delay_seconds=0.1, delay_seconds_max=2.0)
# An orchestrated saga holds no locks, so it can wait this long for an unavailable participant. Backpressure limits new
# orders in the meantime (see `adapters/backlog_queries.py`).
OUTAGE_TOLERANCE_SECONDS = 600.0


class CheckoutSagaInput(msgspec.Struct, frozen=True):
    """The input of a checkout saga. `card` is the encrypted card token, which is erased when the saga ends."""

    order_id: str
    customer_id: str
    lines: tuple[OrderLine, ...]
    amount: Money
    ship_to: Address
    card: str = ""


class CancellationSagaInput(msgspec.Struct, frozen=True):
    order_id: str


def to_checkout_input(order: Order) -> CheckoutSagaInput:
    """Build a checkout saga's input from an order that is being placed and so still has its card token."""
    return CheckoutSagaInput(
        order_id=order.order_id,
        customer_id=order.customer_id,
        lines=tuple(OrderLine(line.sku, line.quantity) for line in order.lines),
        amount=order.total,
        card=order.card,
        ship_to=order.ship_to,
    )


def _local_command(command: str) -> CommandFactory:
    """Return a factory for a saga command that the order service executes itself, such as `confirm-order`."""
    return lambda _id, saga_input, _: SagaCommand("order", command, saga_input.order_id)


def _get_order_id(saga_input: CheckoutSagaInput | CancellationSagaInput) -> str:
    return saga_input.order_id


def _deduction_request(checkout: CheckoutSagaInput) -> DeductStock:
    return DeductStock(lines=[kernel_pb2.Line(sku=line.sku, quantity=line.quantity) for line in checkout.lines])


def _charge_request(checkout: CheckoutSagaInput) -> ChargeCard:
    amount = kernel_pb2.Money(minor_units=checkout.amount.minor_units, currency=checkout.amount.currency)
    return ChargeCard(account_id=checkout.customer_id, amount=amount, card=checkout.card)


def _booking_request(checkout: CheckoutSagaInput) -> BookShipment:
    return BookShipment(address=to_message(kernel_pb2.Address, checkout.ship_to), parcels=1)


DEDUCT_STOCK = RemoteAction(actions.DEDUCT_STOCK, _deduction_request, _get_order_id)
CHARGE = RemoteAction(actions.CHARGE, _charge_request, _get_order_id)
BOOK_SHIPMENT = RemoteAction(actions.BOOK_SHIPMENT, _booking_request, _get_order_id)
# Execution order. Shipping comes last so that its most contended rows, the carriers' daily capacity, are held for the
# shortest time.
REMOTE_ACTIONS = (DEDUCT_STOCK, CHARGE, BOOK_SHIPMENT)

# The action is a no-op, because the commit that starts the saga stores the order. The compensation closes the order.
PLACE_ORDER = Step(
    "place-order", do=_local_command("accept-order"), undo=_local_command("reject-order"), retry=LONG_RETRY
)
# The pivot. It is rejected if the checkout was aborted or cancelled first. After it, the checkout never compensates.
CONFIRM_ORDER = _local_command("confirm-order")

CHECKOUT = SagaPlan(
    "checkout",
    steps=(
        PLACE_ORDER,
        *(Step(action.name, do=action.do(), undo=action.undo(), retry=SHORT_RETRY) for action in REMOTE_ACTIONS),
        Step("confirm-order", do=CONFIRM_ORDER, kind=StepKind.PIVOT, retry=LONG_RETRY),
    ),
    outage_wait_seconds=OUTAGE_TOLERANCE_SECONDS,
)
# Reserves at all participants concurrently. The effects that a customer sees happen only after the decision.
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

CANCELLATION = SagaPlan(
    "cancellation",
    steps=(
        Step(
            "request-cancel", do=_local_command("accept-order"), undo=_local_command("reject-cancel"), retry=LONG_RETRY
        ),
        # Rejected if the parcel has been dispatched. The cancellation then fails and the order is kept.
        Step("cancel-booking", do=BOOK_SHIPMENT.undo(), kind=StepKind.PIVOT, retry=LONG_RETRY),
        Step("refund", do=CHARGE.undo(), kind=StepKind.RETRIABLE, retry=LONG_RETRY),
        Step("restock", do=DEDUCT_STOCK.undo(), kind=StepKind.RETRIABLE, retry=LONG_RETRY),
        Step("mark-cancelled", do=_local_command("mark-cancelled"), kind=StepKind.RETRIABLE, retry=LONG_RETRY),
    ),
)

# The coordination modes that run as sagas. Choreographed and naive checkouts have no coordinator.
CHECKOUT_SAGAS = {ORCHESTRATED: CHECKOUT, TCC: CHECKOUT_TCC, TWO_PHASE: CHECKOUT_TWO_PHASE}
SAGAS = {saga.name: saga for saga in (*CHECKOUT_SAGAS.values(), CANCELLATION)}
# The type into which the saga log decodes each saga's input.
INPUT_TYPES: Mapping[str, type] = {
    **{saga.name: CheckoutSagaInput for saga in CHECKOUT_SAGAS.values()},
    CANCELLATION.name: CancellationSagaInput,
}


def checkout_saga_id(order_id: str) -> str:
    """Return the id of an order's checkout saga, which is the order id itself."""
    return order_id


def cancellation_saga_id(order_id: str, version: int) -> str:
    """Return the id of a cancellation saga, which includes the order's version.

    A customer may request cancellation again after a rejection, and each request gets its own saga.
    """
    return f"{order_id}/cancel/{version}"
