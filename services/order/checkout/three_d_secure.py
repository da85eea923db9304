"""The hook that runs when the checkout's saga begins to wait for the customer's confirmation (3-D Secure)."""

from dockyard import SagaRun, Transaction
from dockyard.saga import PendingStep
from order.domain import Order
from shop.actions import CONFIRMATION_URL
from shop.checkout import Checkout


async def ask_customer(tx: Transaction, run: SagaRun[Checkout], pending: PendingStep) -> None:
    """Show the page on which the customer confirms the payment."""
    order = await tx.load(Order, run.id)
    order.request_payment_confirmation(pending.details[CONFIRMATION_URL], pending.until, tx.now)
