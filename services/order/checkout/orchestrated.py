"""The checkout as an orchestrated saga: the order service calls each step, and compensates them after a rejection."""

from collections.abc import Sequence
from typing import Any, Self

import msgspec

from dockyard import Saga, SagaRun, Transaction
from dockyard.grpc import to_message
from dockyard.saga import PendingStep
from order.domain import ErasableAddress, Order, OrderLine
from order.limits.customers import is_too_large_to_wait
from order.service import orders
from shop.actions import BOOK_SHIPMENT, CHARGE, CONFIRMATION_URL, DEDUCT_STOCK
from shop.inventory.v1.inventory_pb2 import DeductStock
from shop.money import Money
from shop.payment.v1.payment_pb2 import ChargeCard
from shop.shipping.v1.shipping_pb2 import BookShipment


class CheckoutInput(msgspec.Struct, frozen=True):
    """The input of a checkout. The address and `card`, the encrypted card token, are erased when the saga ends."""

    customer_id: str
    lines: tuple[OrderLine, ...]
    amount: Money
    ship_to: ErasableAddress
    card: str = ""
    cannot_wait: bool = False

    @classmethod
    def of(cls, order: Order, card: str) -> Self:
        lines = tuple(OrderLine(line.sku, line.quantity) for line in order.lines)
        return cls(order.customer_id, lines, order.total, order.ship_to, card, is_too_large_to_wait(order))

    def stock_request(self) -> DeductStock:
        return to_message(DeductStock, lines=self.lines)

    def charge_request(self) -> ChargeCard:
        return to_message(
            ChargeCard, account_id=self.customer_id, amount=self.amount, card=self.card, cannot_wait=self.cannot_wait
        )

    def shipment_request(self) -> BookShipment:
        return to_message(BookShipment, address=self.ship_to, parcels=1)


CHECKOUT = Saga(
    "checkout",
    input=CheckoutInput,
    sensitive=["card"],
    concurrency_max=100_000,  # Admission control and `SAGAS_IN_FLIGHT_MAX` limit the checkouts.
    first_step="place-order",
    group_commit=True,
)


async def ask_customer(tx: Transaction, run: SagaRun[CheckoutInput], pending: PendingStep) -> None:
    """Show the page on which the customer confirms the payment (3-D Secure). The saga waits meanwhile."""
    order = await tx.load(Order, run.id)
    order.request_payment_confirmation(pending.details[CONFIRMATION_URL], pending.until, tx.now)


CHECKOUT.step(DEDUCT_STOCK, lambda run: run.input.stock_request())
CHECKOUT.step(CHARGE, lambda run: run.input.charge_request(), on_pending=ask_customer)
# Shipping comes last, so that its most contended rows, the carriers' daily capacity, are held for the shortest time.
CHECKOUT.step(BOOK_SHIPMENT, lambda run: run.input.shipment_request())


@CHECKOUT.pivot
async def confirm_order(tx: Transaction, run: SagaRun[CheckoutInput]) -> None:
    (await tx.load(Order, run.id)).confirm(tx.now)


@CHECKOUT.on_abort
async def abort_checkout(tx: Transaction, run: SagaRun[CheckoutInput]) -> None:
    (await tx.load(Order, run.id)).abort_checkout(run.failure.code, run.failure.message, tx.now)


@CHECKOUT.on_failure
async def reject_order(tx: Transaction, run: SagaRun[CheckoutInput]) -> None:
    (await tx.load(Order, run.id)).close_unconfirmed(run.failure.code, run.failure.message, tx.now)


@CHECKOUT.prefetch
async def load_orders(tx: Transaction, runs: Sequence[SagaRun[Any]]) -> None:
    await orders.prefetch(tx, [run.id for run in runs])
