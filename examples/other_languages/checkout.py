"""A service that sells the stock of a Node service, in a saga or with try-confirm-cancel (TCC)."""

from typing import Literal

import httpx
from fastapi import Security
from pydantic import BaseModel, Field

from dockyard import (
    Action,
    ExternalCall,
    IdempotencyKey,
    RejectedError,
    Saga,
    SagaRun,
    Service,
    ServiceSettings,
    Transaction,
    authenticate,
)


# These limits are those of the stock service, so that it never responds with 400.
class Item(BaseModel):
    sku: str = Field(pattern=r"^[A-Za-z0-9_-]{1,64}$")
    quantity: int = Field(ge=1, le=100)


class Order(BaseModel):
    item: Item
    card_token: str = Field(max_length=64)
    protocol: Literal["saga", "tcc"] = "saga"


class CheckoutSettings(ServiceSettings):
    stock_secret: str = Field(repr=False)


def add_secret(request: httpx.Request) -> httpx.Request:
    request.headers["Authorization"] = f"Bearer {service.settings.stock_secret}"
    return request


service = Service("checkout", settings=CheckoutSettings)
stock = service.http_client("stock", auth=add_secret)

SELL_STOCK = Action("checkout", "sell-stock", request=Item, result=Item)


async def send(operation: str, call: ExternalCall, item: Item) -> None:
    # All operations of a step have the same `action_key`, so they meet at one row of the barrier.
    response = await stock().put(f"/sales/{call.action_key}/{operation}", json=item.model_dump())

    if response.status_code == 409 and response.json()["state"] == "rejected":
        raise RejectedError(f"{item.sku} is out of stock", code="out-of-stock")
    response.raise_for_status()


@service.external_action(
    SELL_STOCK, key_lifetime=None, concurrent_attempts=True, service_clients_only=True
)
async def sell(call: ExternalCall, item: Item) -> Item:
    await send("execute", call, item)
    return item


@sell.compensate
async def put_back(call: ExternalCall, item: Item) -> None:
    await send("compensate", call, item)


@sell.try_
async def hold(call: ExternalCall, item: Item) -> Item:
    await send("try", call, item)
    return item


@sell.confirm
async def confirm(call: ExternalCall, item: Item) -> None:
    await send("confirm", call, item)


@sell.cancel
async def cancel(call: ExternalCall, item: Item) -> None:
    await send("cancel", call, item)


@sell.cancel_in_doubt
async def cancel_in_doubt(call: ExternalCall, item: Item) -> None:
    await send("cancel", call, item)


checkout = Saga("checkout", input=Order)
checkout.step(SELL_STOCK, lambda run: run.input.item)


@checkout.pivot
async def pay(tx: Transaction, run: SagaRun[Order]) -> None:
    # A stand-in. A real card gets its own step.
    if run.input.card_token == "tok_declined":
        raise RejectedError("the card was declined", code="card-declined")


tcc_checkout = checkout.as_tcc()
sagas = service.coordinator(checkout, tcc_checkout)


@service.app.post("/orders", dependencies=[Security(authenticate)])
async def place_order(order: Order, key: IdempotencyKey) -> dict[str, str]:
    saga = tcc_checkout if order.protocol == "tcc" else checkout
    status = await sagas.run(saga, order, key=key)
    return {"id": status.saga_id, "state": status.state}
