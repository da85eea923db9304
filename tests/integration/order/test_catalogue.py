"""Tests that the order service's product catalogue fetches locally missing products from the inventory service."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
import pytest_asyncio

from dockyard.errors import UnavailableError
from order.domain import ORCHESTRATED
from order.products.catalogue import catalogue
from shop.events.v1.events_pb2 import ProductListed
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.kernel.v1 import kernel_pb2
from shop.topics import CATALOGUE
from tests.conftest import DatabaseFactory
from tests.integration.order.harness import MIGRATIONS, OrderHarness, open_orders
from tests.support.event_delivery import deliver
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

# This many concurrent orders must cause at most `CALLS_MAX` calls to the inventory service.
CONCURRENT_ORDERS = 200
CALLS_MAX = 5


class GatedInventoryServicer(inventory_pb2_grpc.InventoryServiceServicer):
    """A fake inventory service that counts `ListProducts` calls and blocks them while `gate` is cleared."""

    def __init__(self) -> None:
        self.prices = {"lamp": 100, "rope": 100}
        self.calls = 0
        self.called = asyncio.Event()
        self.gate = asyncio.Event()
        self.gate.set()

    async def ListProducts(self, request: inventory_pb2.ListProductsRequest, context: Any) -> Any:
        self.calls += 1
        self.called.set()
        await self.gate.wait()
        products = [
            inventory_pb2.Product(sku=sku, price=kernel_pb2.Money(minor_units=price, currency="EUR"), revision=1)
            for sku, price in self.prices.items()
            if sku in request.skus
        ]
        return inventory_pb2.ListProductsResponse(products=products)


@pytest_asyncio.fixture
async def inventory() -> GatedInventoryServicer:
    return GatedInventoryServicer()  # type: ignore[abstract]  # ListProducts is enough here


@pytest_asyncio.fixture
async def orders(
    make_database: DatabaseFactory, inventory: GatedInventoryServicer, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[OrderHarness]:
    monkeypatch.setattr("order.products.catalogue.INVENTORY_TIMEOUT_SECONDS", WAIT_TIMEOUT_SECONDS)
    server = grpc.aio.server()
    inventory_pb2_grpc.add_InventoryServiceServicer_to_server(inventory, server)
    peers = {"inventory": f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"}
    await server.start()
    async with open_orders(await make_database("order", MIGRATIONS), peers=peers) as orders:
        yield orders
    await server.stop(0)


async def total_of_new_order(orders: OrderHarness, sku: str) -> int:
    return (await orders.repository.get(await orders.place(ORCHESTRATED, sku))).total.minor_units


async def test_missing_product_is_fetched_once_it_exists(
    orders: OrderHarness, inventory: GatedInventoryServicer
) -> None:
    await catalogue().ensure_loaded(["kite"])
    assert await orders.status(await orders.place(ORCHESTRATED, "kite")) == "rejected unknown-product"
    inventory.prices["kite"] = 700
    await catalogue().ensure_loaded(["lamp", "kite"])
    await catalogue().ensure_loaded(["kite"])
    assert (await total_of_new_order(orders, "kite"), inventory.calls) == (1400, 2)


async def test_only_a_missing_product_needs_inventory(make_database: DatabaseFactory) -> None:
    async with open_orders(await make_database("order", MIGRATIONS)):
        with pytest.raises(UnavailableError):
            await catalogue().ensure_loaded(["kite"])
        await catalogue().ensure_loaded(["lamp", "rum"])


@pytest.mark.usefixtures("orders")
async def test_fetch_times_out_when_inventory_does_not_respond(
    inventory: GatedInventoryServicer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("order.products.catalogue.INVENTORY_TIMEOUT_SECONDS", 0.05)
    inventory.gate.clear()
    with pytest.raises(UnavailableError):
        await catalogue().ensure_loaded(["kite"])
    inventory.gate.set()


@pytest.mark.usefixtures("orders")
async def test_fetches_are_batched_and_do_not_delay_known_products(inventory: GatedInventoryServicer) -> None:
    inventory.gate.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(catalogue().ensure_loaded(["first"]))
        await inventory.called.wait()
        for number in range(CONCURRENT_ORDERS):
            group.create_task(catalogue().ensure_loaded([f"sku-{number}", "same"]))
        # Local lookups are batched in order, so when this one returns, all the tasks are waiting for inventory.
        await group.create_task(catalogue().ensure_loaded(["rum"]))
        inventory.gate.set()
    assert inventory.calls <= CALLS_MAX


async def test_an_order_pays_the_price_of_the_newest_revision(orders: OrderHarness) -> None:
    await catalogue().ensure_loaded(["lamp"])
    totals = [await total_of_new_order(orders, "lamp")]
    for revision, price in ((3, 5000), (2, 1)):
        listed = ProductListed(sku="lamp", price=kernel_pb2.Money(minor_units=price, currency="EUR"), revision=revision)
        await deliver(orders.service, CATALOGUE, ("lamp", listed))
        totals.append(await total_of_new_order(orders, "lamp"))
    assert totals == [9800, 10_000, 10_000]
