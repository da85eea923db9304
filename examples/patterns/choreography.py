"""A choreographed saga: no coordinator sends commands. Each service reacts to the other's events."""

from fastapi import Security
from pydantic import BaseModel, Field
from sqlalchemy import Column, Integer, MetaData, Table, Text

from dockyard import IdempotencyKey, RejectedError, Service, Topic, Transaction, authenticate


class OrderPlaced(BaseModel):
    sku: str = Field(max_length=64)
    quantity: int = Field(ge=1, le=100)
    card_token: str = Field(max_length=64)


class CardCharged(BaseModel):
    pass


class CardDeclined(BaseModel):
    sku: str
    quantity: int


# Each service normally has its own package and database. They share only the topics and their events.
order, payment = Service("order"), Service("payment")
ORDERS = Topic("orders", events=[OrderPlaced], publishers=["order"], subscribers=["payment"])
PAYMENTS = Topic("payments", events=[CardCharged, CardDeclined], publishers=["payment"], subscribers=["order"])
order.publishes(ORDERS)
payment.publishes(PAYMENTS)
stock = Table("stock", MetaData(), Column("sku", Text, primary_key=True), Column("available", Integer))
shipments = Table("shipments", stock.metadata, Column("order_id", Text, primary_key=True))


@order.command()  # One transaction for each idempotency key. It returns None or a model, or raises `RejectedError`.
async def place_order(tx: Transaction, event: OrderPlaced) -> None:
    # One UPDATE both checks and deducts, so concurrent orders cannot oversell.
    update = stock.update().where(stock.c.sku == event.sku).values(available=stock.c.available - event.quantity)
    if not await tx.session.scalar(update.where(stock.c.available >= event.quantity).returning(stock.c.sku)):
        raise RejectedError(f"{event.sku} is out of stock", code="out-of-stock")
    tx.publish(ORDERS, event, key=tx.new_id("order"))  # Subscribers get the key as `tx.id`.


@payment.subscribe(ORDERS, OrderPlaced)
async def charge(tx: Transaction, event: OrderPlaced) -> None:
    # Publish a rejection, do not raise it: an error is retried, and the other service would never learn of it.
    if event.card_token == "tok_declined":  # A stand-in. Never call a real provider inside a transaction.
        tx.publish(PAYMENTS, CardDeclined(sku=event.sku, quantity=event.quantity), key=tx.id)
    else:
        tx.publish(PAYMENTS, CardCharged(), key=tx.id)


@order.subscribe(PAYMENTS, CardCharged)
async def ship(tx: Transaction, event: CardCharged) -> None:
    await tx.session.execute(shipments.insert().values(order_id=tx.id))


@order.subscribe(PAYMENTS, CardDeclined)  # The compensation. It takes effect once, even if the event arrives twice.
async def restock(tx: Transaction, event: CardDeclined) -> None:
    update = stock.update().where(stock.c.sku == event.sku).values(available=stock.c.available + event.quantity)
    await tx.session.execute(update)


@order.app.post("/orders", status_code=202, dependencies=[Security(authenticate)])
async def post_order(body: OrderPlaced, key: IdempotencyKey) -> None:
    await place_order(body, key=key)
