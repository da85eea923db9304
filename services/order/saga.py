"""The order service's sagas: the checkout (as a saga, as TCC and as a two-phase commit) and the cancellation.

`undo` sends the keys of the checkout's steps, so a failed checkout and a cancellation cannot both refund the same
order. See docs/coordination.md.
"""

from collections.abc import Sequence
from typing import Any, Self

import msgspec

from dockyard import Saga, SagaRun, Transaction
from dockyard.grpc import to_message
from dockyard.saga import PendingStep
from order.admin import UncoordinatedCheckouts
from order.customers import is_too_large_to_wait
from order.domain import ORCHESTRATED, TCC, TWO_PHASE, ErasableAddress, Order, OrderLine
from order.erasure_saga import ERASURE, ErasureInput, record_progress
from order.service import orders, service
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


class CancellationInput(msgspec.Struct, frozen=True):
    """The input of a cancellation, which needs only the order id in the saga's id."""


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


# TCC reserves at all participants at once. The effects that a customer sees happen only after the decision.
CHECKOUT_TCC = CHECKOUT.as_tcc(parallel=True)
CHECKOUT_TWO_PHASE = CHECKOUT.as_two_phase()
# The coordination modes that run as sagas. Choreographed and naive checkouts have no coordinator.
CHECKOUT_SAGAS = {ORCHESTRATED: CHECKOUT, TCC: CHECKOUT_TCC, TWO_PHASE: CHECKOUT_TWO_PHASE}

CANCELLATION = Saga("cancellation", input=CancellationInput, first_step="request-cancel")
# Rejected if the parcel has been dispatched. The cancellation then fails and the order is kept.
CANCELLATION.undo(BOOK_SHIPMENT, name="cancel-booking", pivot=True)
CANCELLATION.undo(CHARGE, name="refund")
CANCELLATION.undo(DEDUCT_STOCK, name="restock")


@CANCELLATION.local()
async def mark_cancelled(tx: Transaction, run: SagaRun[CancellationInput]) -> None:
    (await tx.load(Order, run.id)).cancel(tx.now)


@CANCELLATION.on_failure
async def reject_cancel(tx: Transaction, run: SagaRun[CancellationInput]) -> None:
    (await tx.load(Order, run.id)).reject_cancel(run.failure.code, run.failure.message, tx.now)


@ERASURE.local()
async def finish_erasure(tx: Transaction, run: SagaRun[ErasureInput]) -> None:
    if next_saga := await record_progress(tx, run):
        sagas.start(tx, ERASURE, *next_saga)


sagas = service.coordinator(*CHECKOUT_SAGAS.values(), CANCELLATION, ERASURE, transactions=UncoordinatedCheckouts())
