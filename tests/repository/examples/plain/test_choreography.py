"""Tests of `examples/plain/choreography.py`. `make plain-choreography` shows the first one."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass

import httpx
import pytest
import pytest_asyncio

from tests.repository.examples.plain.event_stream import EventStream, open_stream, wait_for_relay
from tests.repository.examples.plain.system import Process, System, say
from tests.support.waiting import until

SERVICES = ("order", "inventory", "payment")
CONFIRMED = ["OrderPlaced", "StockDeducted", "CardCharged"]
DECLINED = ["OrderPlaced", "StockDeducted", "CardDeclined", "StockReturned"]
OUT_OF_STOCK = ["OrderPlaced", "StockMissing"]


@dataclass
class Shop:
    order: Process
    inventory: Process
    payment: Process
    stream: EventStream

    async def settle(self) -> None:
        """Wait until no order is pending, and every event has been sent and acknowledged."""

        async def is_settled() -> bool:
            drained = [await self.stream.is_drained(name) for name in SERVICES]
            return all(drained) and "pending" not in await self.statuses()

        await until(is_settled)
        services = (self.order, self.inventory, self.payment)
        await asyncio.gather(*(wait_for_relay(service.database) for service in services))
        await until(is_settled)

    async def history(self, order_id: int) -> list[str]:
        """Return the types of an order's events. An event that was sent twice counts once."""
        events = {event["id"]: event for event in await self.stream.events()}
        return [event["type"] for event in events.values() if event["data"]["id"] == order_id]

    async def statuses(self) -> list[str]:
        return await self.order.database.column("SELECT status FROM orders ORDER BY id")

    async def lamps(self) -> list[int]:
        return await self.inventory.database.column("SELECT lamps FROM stock")

    async def charges(self) -> list[int]:
        return await self.payment.database.column("SELECT cents FROM charges")


@pytest_asyncio.fixture
async def shop(system: System) -> AsyncIterator[Shop]:
    async with open_stream(system) as stream:
        order, inventory, payment = await start_services(system)
        yield Shop(order, inventory, payment, stream)


async def start_services(system: System) -> list[Process]:
    starts = (system.start(name, f"choreography:{name}_app") for name in SERVICES)
    return [await start for start in starts]


async def place(order: Process, key: str, lamps: int = 1, card: str = "ok") -> httpx.Response:
    body = {"lamps": lamps, "card": card}
    headers = {"Idempotency-Key": key}
    return await order.request_until_answered("POST", "/orders", json=body, headers=headers)


async def test_demonstration(shop: Shop) -> None:
    say("The shop has ten lamps. Ada orders two, and her app sends the request twice.")
    await place(shop.order, "a", lamps=2)
    await place(shop.order, "a", lamps=2)

    say("Her next order has a declined card, and the last one asks for too many lamps.")
    await place(shop.order, "b", card="declined")
    await place(shop.order, "c", lamps=50)
    await shop.settle()

    say("No service gave a command. Each event caused the next one:\n")
    histories = [await shop.history(order_id) for order_id in (1, 2, 3)]
    for order_id, history in enumerate(histories, start=1):
        print(f"    order {order_id}:", " -> ".join(history))

    await shop.order.database.show("orders")
    await shop.inventory.database.show("stock")
    await shop.payment.database.show("charges")

    assert histories == [CONFIRMED, DECLINED, OUT_OF_STOCK]
    assert await shop.statuses() == ["confirmed", "rejected", "rejected"]
    assert await shop.lamps() == [8]
    assert await shop.charges() == [9998]


@pytest.mark.parametrize(
    ("name", "card", "kills"),
    [("order", "ok", 6), ("inventory", "declined", 8), ("payment", "ok", 4)],
)
async def test_a_kill_at_any_commit_neither_loses_nor_repeats_a_step(
    shop: Shop, name: str, card: str, kills: int
) -> None:
    victim: Process = getattr(shop, name)

    async for round_number in victim.kill_at_each_commit():
        response = await place(shop.order, str(round_number), card=card)
        await shop.settle()

        history = await shop.history(response.json()["id"])
        assert history == (CONFIRMED if card == "ok" else DECLINED)

    rounds = kills + 1
    sold = rounds if card == "ok" else 0
    assert victim.kills == kills
    assert await shop.statuses() == ["confirmed" if sold else "rejected"] * rounds
    assert await shop.lamps() == [10 - sold]
    assert await shop.charges() == [4999] * sold


async def test_events_that_arrive_again_in_reverse_order_change_nothing(shop: Shop) -> None:
    await place(shop.order, "a")
    await place(shop.order, "b", card="declined")
    await shop.settle()

    await shop.stream.add(*reversed(await shop.stream.events()))
    await shop.settle()

    assert [await shop.history(1), await shop.history(2)] == [CONFIRMED, DECLINED]
    assert await shop.statuses() == ["confirmed", "rejected"]
    assert await shop.lamps() == [9]
    assert await shop.charges() == [4999]


async def test_two_replicas_of_each_service_sell_each_lamp_once(system: System, shop: Shop) -> None:
    other_order, _, _ = await start_services(system)

    replicas = (shop.order, other_order)
    await asyncio.gather(*(place(order, str(key)) for key in range(15) for order in replicas))
    await shop.settle()

    assert sorted(await shop.statuses()) == ["confirmed"] * 10 + ["rejected"] * 5
    assert await shop.lamps() == [0]
    assert await shop.charges() == [4999] * 10


async def test_an_order_is_pending_until_a_stopped_service_returns(shop: Shop) -> None:
    await shop.payment.kill()
    await place(shop.order, "a")

    assert (await place(shop.order, "a", lamps=2)).status_code == 409
    assert (await shop.order.http.get("/orders/1")).json() == {"id": 1, "status": "pending"}
    assert (await shop.order.http.get("/orders/2")).status_code == 404

    await shop.payment.start()
    await shop.settle()

    assert (await shop.order.http.get("/orders/1")).json() == {"id": 1, "status": "confirmed"}
