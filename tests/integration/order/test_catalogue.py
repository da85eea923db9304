"""A product that was created a moment ago can be ordered: its owner is asked before anybody is refused."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest
import pytest_asyncio

from dockyard_contracts.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from dockyard_contracts.kernel.v1 import kernel_pb2
from libs.edge.grpc_client import channel
from libs.kernel.errors import Unavailable
from libs.resilience.peer import Peer
from libs.runtime.clock import SystemClock
from services.inventory.entrypoints.grpc import InventoryServicer
from services.order.adapters.catalogue import CatalogueLookup, keep
from services.order.domain import ORCHESTRATED
from tests.conftest import MakeDatabase
from tests.integration.edge.serving import closed_port, serve_grpc
from tests.integration.inventory.running_inventory import MIGRATIONS as INVENTORY
from tests.integration.inventory.running_inventory import RunningInventory, create, open_inventory
from tests.integration.order.running_orders import RunningOrders
from tests.waiting import HANGS_SECONDS

SERVICE = inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name
# Orders at once, and the calls for which they are few enough.
ORDERS = 200
CALLS_MAX = 5
# Only bounds a hang.


class Inventory(InventoryServicer):
    """The real one, with a doorkeeper who counts."""

    def __init__(self, inventory: RunningInventory) -> None:
        super().__init__(inventory.application, SystemClock())
        self.inventory = inventory
        self.calls = 0
        self.asked = asyncio.Event()
        self.may_answer = asyncio.Event()
        self.may_answer.set()

    async def ListProducts(self, request: inventory_pb2.ListProductsRequest, context: Any) -> Any:
        self.calls += 1
        self.asked.set()
        await self.may_answer.wait()
        return await super().ListProducts(request, context)


@pytest_asyncio.fixture
async def inventory(make_database: MakeDatabase) -> AsyncIterator[Inventory]:
    async with open_inventory(await make_database("inventory", INVENTORY)) as inventory:
        yield Inventory(inventory)


@asynccontextmanager
async def looking(
    orders: RunningOrders, inventory: Inventory, ask_seconds: float = HANGS_SECONDS
) -> AsyncIterator[CatalogueLookup]:
    def add(server: grpc.aio.Server) -> None:
        inventory_pb2_grpc.add_InventoryServiceServicer_to_server(inventory, server)

    async with serve_grpc(SERVICE, add) as (_, peer):
        lookup = CatalogueLookup(orders.database, Peer("inventory", peer), ask_seconds=ask_seconds)
        yield lookup
        await lookup.drain()


async def test_a_product_that_the_copy_lacks_is_asked_for_and_can_be_ordered(
    orders: RunningOrders, inventory: Inventory
) -> None:
    await inventory.inventory.execute(create("new", price=700, kite=5))
    async with looking(orders, inventory) as lookup:
        await lookup.complete(["lamp", "kite"])
        await lookup.complete(["kite"])
    order = await orders.place("o1", ORCHESTRATED, "kite")
    assert (order.status, order.total.minor_units, inventory.calls) == ("pending", 1400, 1)


async def test_a_product_that_does_not_exist_is_refused_and_may_exist_a_moment_later(
    orders: RunningOrders, inventory: Inventory
) -> None:
    async with looking(orders, inventory) as lookup:
        await lookup.complete(["kite"])
        order = await orders.place("o1", ORCHESTRATED, "kite")
        assert f"{order.status} {order.reason}" == "rejected unknown-product"
        await inventory.inventory.execute(create("new", kite=5))
        await lookup.complete(["kite"])
    assert (await orders.place("o2", ORCHESTRATED, "kite")).status == "pending"


async def test_nobody_is_refused_while_inventory_cannot_be_asked(orders: RunningOrders) -> None:
    with closed_port() as port:
        async with channel(f"127.0.0.1:{port}") as peer:
            lookup = CatalogueLookup(orders.database, Peer("inventory", peer))
            with pytest.raises(Unavailable):
                await lookup.complete(["kite"])
            await lookup.complete(["lamp", "rum"])
            await lookup.drain()


async def test_nobody_waits_long_for_an_inventory_that_does_not_answer(
    orders: RunningOrders, inventory: Inventory
) -> None:
    inventory.may_answer.clear()
    async with looking(orders, inventory, ask_seconds=0.05) as lookup:
        with pytest.raises(Unavailable):
            await lookup.complete(["kite"])
        inventory.may_answer.set()


async def test_orders_for_known_products_do_not_wait_for_those_for_others(
    orders: RunningOrders, inventory: Inventory
) -> None:
    inventory.may_answer.clear()
    async with looking(orders, inventory) as lookup, asyncio.TaskGroup() as group:
        unknown = group.create_task(lookup.complete(["kite"]))
        await inventory.asked.wait()
        await lookup.complete(["lamp"])
        assert not unknown.done()
        inventory.may_answer.set()


async def test_many_orders_for_what_does_not_exist_cost_few_calls(orders: RunningOrders, inventory: Inventory) -> None:
    inventory.may_answer.clear()
    async with looking(orders, inventory) as lookup, asyncio.TaskGroup() as group:
        group.create_task(lookup.complete(["first"]))
        await inventory.asked.wait()
        waiting = [group.create_task(lookup.complete([f"sku-{number}", "same"])) for number in range(ORDERS)]
        # Until all of them wait for inventory, which a known product shows: the copy is looked into in turns.
        await lookup.complete(["rum"])
        inventory.may_answer.set()
        await asyncio.gather(*waiting)
    assert inventory.calls <= CALLS_MAX


async def test_an_answer_that_is_no_newer_than_the_copy_changes_nothing(orders: RunningOrders) -> None:
    old = inventory_pb2.Product(sku="lamp", price=kernel_pb2.Money(minor_units=1, currency="EUR"), revision=1)
    async with orders.database.transaction() as connection:
        await keep(connection, [old])
    assert (await orders.place("o1", ORCHESTRATED, "lamp")).total.minor_units == 2 * 4900


async def test_a_price_that_changed_since_it_was_read_is_what_an_order_pays(orders: RunningOrders) -> None:
    before = await orders.place("ord_1", ORCHESTRATED)
    await orders.rows("UPDATE catalogue SET price_minor = 5000 WHERE sku = 'lamp'")
    changed = [await orders.place(f"ord_{number}", ORCHESTRATED) for number in (2, 3, 4)]
    assert [order.total.minor_units for order in (before, *changed)] == [9800, 10_000, 10_000, 10_000]


async def test_an_order_pays_the_price_at_the_time_it_is_placed(orders: RunningOrders, inventory: Inventory) -> None:
    async with looking(orders, inventory) as lookup:
        await lookup.complete(["lamp"])
    await orders.rows("UPDATE catalogue SET price_minor = 5000 WHERE sku = 'lamp'")
    assert (await orders.place("o1", ORCHESTRATED, "lamp")).total.minor_units == 2 * 5000
