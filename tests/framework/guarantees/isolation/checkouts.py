"""Three small checkout sagas that differ in how they change the stock. docs/explanation/isolation.md shows them."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import ExternalCall, RejectedError, Saga, SagaRun, Transaction
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

STOCK_DDL = "CREATE TABLE stock (sku text PRIMARY KEY, on_hand integer NOT NULL)"


class Base(DeclarativeBase):
    pass


class Stock(Base):
    __tablename__ = "stock"
    sku: Mapped[str] = mapped_column(primary_key=True)
    on_hand: Mapped[int]


@dataclass(frozen=True)
class Order:
    name: str
    quantity: int


@dataclass(frozen=True)
class Before:
    on_hand: int


Run = SagaRun[Order]
BookShipment = Callable[[Run], Awaitable[None]]


async def select_for_update(tx: Transaction) -> Stock:
    return await tx.session.get_one(Stock, "lamp", with_for_update=True)


def take(stock: Stock, quantity: int) -> Before:
    """Deduct a quantity, and return the stock from before the deduction."""
    if stock.on_hand < quantity:
        raise RejectedError(f"{stock.on_hand} on hand, {quantity} requested", code="out-of-stock")
    before = Before(stock.on_hand)
    stock.on_hand -= quantity
    return before


def add_shipping_step(saga: Saga[Order], book_shipment: BookShipment) -> None:
    @saga.external(name="book-shipment", compensate=False, timeout_seconds=WAIT_TIMEOUT_SECONDS)
    async def book(call: ExternalCall, run: Run) -> None:
        await book_shipment(run)


def restoring_checkout(book_shipment: BookShipment) -> Saga[Order]:
    """Declare a checkout with a bug: its compensation writes back the value that the step read."""
    saga = Saga("restoring", input=Order)

    @saga.local()
    async def deduct(tx: Transaction, run: Run) -> Before:
        return take(await select_for_update(tx), run.input.quantity)

    @deduct.compensate
    async def restore(tx: Transaction, run: Run, before: Before) -> None:
        stock = await select_for_update(tx)
        stock.on_hand = before.on_hand  # Wrong: overwrites every change since `deduct`.

    add_shipping_step(saga, book_shipment)
    return saga


def commutative_checkout(book_shipment: BookShipment) -> Saga[Order]:
    """Declare a checkout whose compensation adds the quantity back."""
    saga = Saga("commutative", input=Order)

    @saga.local()
    async def deduct(tx: Transaction, run: Run) -> Before:
        return take(await select_for_update(tx), run.input.quantity)

    @deduct.compensate
    async def restock(tx: Transaction, run: Run, before: Before) -> None:
        stock = await select_for_update(tx)
        stock.on_hand += run.input.quantity

    add_shipping_step(saga, book_shipment)
    return saga


def locking_checkout(book_shipment: BookShipment) -> Saga[Order]:
    """Declare the restoring checkout with a semantic lock, which keeps other sagas away until the outcome is known."""
    saga = Saga("locking", input=Order, one_per_key=True)

    @saga.local()
    async def deduct(tx: Transaction, run: Run) -> Before:
        return take(await select_for_update(tx), run.input.quantity)

    @deduct.compensate
    async def restore(tx: Transaction, run: Run, before: Before) -> None:
        stock = await select_for_update(tx)
        stock.on_hand = before.on_hand

    add_shipping_step(saga, book_shipment)
    return saga
