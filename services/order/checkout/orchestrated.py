"""Orchestrated saga: the order service calls each step of a checkout, and compensates the steps after a rejection.

    Service         inventory        payment             shipping               order
    Step            deduct stock ──▶ charge the card ──▶ book a shipment ─────▶ confirm the order
    Compensation    restock ◀─────── refund ◀─────────── cancel the booking

Each step commits in its own service's database, so no transaction can roll all of them back. If a step is rejected, as
for a declined card, the earlier steps are compensated in reverse order. After any other failure, the step gets 14
attempts, or ten minutes in an outage. If it still fails, it may have had an effect, so it is compensated too.

The command `place_order` starts the saga in the transaction that stores the order, and the client gets a pending order.
The coordinator logs each step's result before it begins the next, so after a crash any replica continues from the log.
A step that is sent twice takes effect once. Each participant has its step and the compensation in `checkout_step.py`.
"""

from dockyard import Saga, SagaRun, Transaction
from order.checkout import tuning
from order.checkout.three_d_secure import ask_customer
from order.domain import Order
from order.limits.customers import is_too_large_to_wait
from shop.actions import BOOK_SHIPMENT, CHARGE, DEDUCT_STOCK
from shop.checkout import Checkout
from shop.orders import OrderLine

# The saga's input is stored. `sensitive` erases the card token from it when the saga ends.
# The other options are only for speed and for names in logs.
CHECKOUT = Saga("checkout", input=Checkout, sensitive=["card"], **tuning.SAGA_OPTIONS)

# Each step is a gRPC call to one participant. Its function builds the request from the saga's input.
CHECKOUT.step(DEDUCT_STOCK, lambda run: run.input.stock_request())
# If the customer must confirm the payment (3-D Secure), the saga calls `ask_customer`, and waits.
CHECKOUT.step(CHARGE, lambda run: run.input.charge_request(), on_pending=ask_customer)
# Shipping comes last, so that its most contended rows, the carriers' daily capacity, are held for the shortest time.
CHECKOUT.step(BOOK_SHIPMENT, lambda run: run.input.shipment_request())


@CHECKOUT.pivot
async def confirm_order(tx: Transaction, run: SagaRun[Checkout]) -> None:
    """Confirm the order, whose id is the saga's. This is the point of no return: the saga compensates nothing after it.

    If the customer has cancelled meanwhile, `confirm` rejects, and every step is compensated.
    """
    order = await tx.load(Order, run.id)
    order.confirm(tx.now)


@CHECKOUT.on_failure
async def reject_order(tx: Transaction, run: SagaRun[Checkout]) -> None:
    """End the order as rejected or cancelled. This runs last, after the compensations."""
    order = await tx.load(Order, run.id)
    order.close_unconfirmed(run.failure.code, run.failure.message, tx.now)


@CHECKOUT.on_abort
async def abort_checkout(tx: Transaction, run: SagaRun[Checkout]) -> None:
    """Record that the checkout was stopped from outside, as by an operator, so that the order cannot be confirmed."""
    order = await tx.load(Order, run.id)
    order.abort_checkout(run.failure.code, run.failure.message, tx.now)


def build_checkout(order: Order, card: str) -> Checkout:
    """Return the input of a new order's checkout, in any mode. `card` is the encrypted card token."""
    return Checkout(
        customer_id=order.customer_id,
        lines=tuple(OrderLine(line.sku, line.quantity) for line in order.lines),
        amount=order.total,
        ship_to=order.ship_to,
        card=card,
        # A large order may not hold its stock while it waits for 3-D Secure.
        cannot_wait=is_too_large_to_wait(order),
    )
