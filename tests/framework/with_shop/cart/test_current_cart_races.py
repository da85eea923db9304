"""Tests of the current cart while a request is paused, or a write to the store arrives late."""

import asyncio
from collections.abc import AsyncIterator, Callable

import pytest

from cart import current
from cart.domain import Cart
from cart.main import service
from cart.orders import OrderState
from cart.parts import store as open_store
from cart.store import CartKey, Consistency
from dockyard import InDoubtError
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory

QUORUM = Consistency.QUORUM


class Pause:
    """A place at which the next request stops until the test resumes it."""

    def __init__(self) -> None:
        self.is_armed = False
        self.reached = asyncio.Event()
        self.resumed = asyncio.Event()

    async def visit(self) -> None:
        if self.is_armed:
            self.is_armed = False
            self.reached.set()
            await self.resumed.wait()


class Shop:
    """A customer's view of the cart service, with a store that can delay writes and a fake order service."""

    def __init__(self, running: RunningService) -> None:
        self.running = running
        self.before_write = Pause()
        self.after_reading_order = Pause()
        self.orders: dict[str, OrderState] = {}
        self.delays_next_write = False
        self.delayed_write = Cart()

    async def load(self, key: CartKey, consistency: Consistency) -> Cart:
        return await open_store().load(key, consistency)

    async def update(
        self, key: CartKey, change: Callable[[Cart], Cart], consistency: Consistency
    ) -> Cart:
        await self.before_write.visit()
        if self.delays_next_write:
            # As in Cassandra, when a write has reached only a replica that the next reads miss.
            self.delays_next_write = False
            self.delayed_write = change(await self.load(key, consistency))
            raise InDoubtError("the cart was not confirmed")
        return await open_store().update(key, change, consistency)

    async def get_order(self, order_id: str, authorization: str) -> OrderState:
        await self.after_reading_order.visit()
        return self.orders[order_id]

    async def put(self, sku: str) -> dict:
        response = await self.running.http.put(
            f"/v1/current-cart/items/{sku}", json={"quantity": 1}
        )
        return response.json()

    async def get(self) -> dict:
        response = await self.running.http.get("/v1/current-cart")
        return response.raise_for_status().json()

    async def order(self, cart: dict, order_id: str, status: str) -> None:
        self.orders[order_id] = OrderState(status, dict.fromkeys(list_skus(cart), 1))
        await open_store().update(key_of(cart), Cart(order_id=order_id).merge, QUORUM)


def list_skus(cart: dict) -> list[str]:
    return [item["sku"] for item in cart["items"]]


def key_of(cart: dict) -> CartKey:
    return CartKey("ada", cart["cart_id"])


@pytest.fixture
async def shop(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Shop]:
    url = await make_database("cart", service.migrations)
    async with run_service(service, url, peers={"order": "http://127.0.0.1:1"}) as running:
        shop = Shop(running)
        monkeypatch.setattr(current, "store", lambda: shop)
        monkeypatch.setattr(current, "get_order", shop.get_order)
        monkeypatch.setattr(current, "ORDER_TIMEOUT_SECONDS", 60)
        yield shop


async def test_a_paused_request_does_not_return_rejected_items_twice(shop: Shop) -> None:
    await shop.order(await shop.put("lamp"), "ord_1", "rejected")
    shop.after_reading_order.is_armed = True

    async with asyncio.TaskGroup() as group:
        group.create_task(shop.get())
        await shop.after_reading_order.reached.wait()

        second = await shop.get()
        await shop.order(second, "ord_2", "confirmed")
        shop.after_reading_order.resumed.set()

    assert list_skus(second) == ["lamp"]
    assert list_skus(await shop.get()) == []


async def test_an_edit_that_is_paused_across_an_erasure_does_not_refill_the_cart(
    shop: Shop,
) -> None:
    erased = await shop.put("lamp")
    shop.before_write.is_armed = True

    async with asyncio.TaskGroup() as group:
        edit = group.create_task(shop.put("shade"))
        await shop.before_write.reached.wait()

        await shop.running.rows("DELETE FROM current_carts")
        await shop.running.rows("DELETE FROM carts")
        shop.before_write.resumed.set()

    assert edit.result() == await shop.get()
    assert edit.result()["cart_id"] != erased["cart_id"]
    assert (await shop.load(key_of(erased), QUORUM)).edits == ()


@pytest.mark.parametrize("acknowledged", ["bulb", "table"])
async def test_a_write_that_arrives_late_replaces_no_acknowledged_edit(
    shop: Shop, acknowledged: str
) -> None:
    cart = await shop.put("lamp")
    shop.delays_next_write = True
    assert (await shop.put("shade"))["code"] == "in-doubt"

    assert acknowledged in list_skus(await shop.put(acknowledged))
    await shop.update(key_of(cart), shop.delayed_write.merge, QUORUM)

    assert acknowledged in list_skus(await shop.get())
