"""Tests that the order service's product catalogue fetches locally missing products from the inventory service."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest
import pytest_asyncio

from dockyard.errors import UnavailableError
from dockyard.grpc.client import create_channel
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from order.adapters.catalogue import ReadThroughCatalogueLoader, upsert_products
from order.domain import ORCHESTRATED
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.kernel.v1 import kernel_pb2
from tests.integration.edge.servers import closed_port, serve_grpc
from tests.integration.order.harness import OrderHarness
from tests.waiting import WAIT_TIMEOUT_SECONDS

SERVICE = inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name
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


@asynccontextmanager
async def open_catalogue(
    orders: OrderHarness, inventory: GatedInventoryServicer, timeout_seconds: float = WAIT_TIMEOUT_SECONDS
) -> AsyncIterator[ReadThroughCatalogueLoader]:
    def add_servicers(server: grpc.aio.Server) -> None:
        inventory_pb2_grpc.add_InventoryServiceServicer_to_server(inventory, server)

    async with serve_grpc(SERVICE, add_servicers) as (_, grpc_channel):
        catalogue = ReadThroughCatalogueLoader(
            orders.database, GrpcServiceClient("inventory", grpc_channel), timeout_seconds=timeout_seconds
        )
        yield catalogue
        await catalogue.drain()


async def test_missing_product_is_fetched_and_can_be_ordered(
    orders: OrderHarness, inventory: GatedInventoryServicer
) -> None:
    inventory.prices["kite"] = 700
    async with open_catalogue(orders, inventory) as catalogue:
        await catalogue.ensure_loaded(["lamp", "kite"])
        await catalogue.ensure_loaded(["kite"])
    order = await orders.place("o1", ORCHESTRATED, "kite")
    assert (order.status, order.total.minor_units, inventory.calls) == ("pending", 1400, 1)


async def test_unknown_product_is_rejected_and_not_negatively_cached(
    orders: OrderHarness, inventory: GatedInventoryServicer
) -> None:
    async with open_catalogue(orders, inventory) as catalogue:
        await catalogue.ensure_loaded(["kite"])
        order = await orders.place("o1", ORCHESTRATED, "kite")
        assert f"{order.status} {order.reason}" == "rejected unknown-product"
        inventory.prices["kite"] = 700
        await catalogue.ensure_loaded(["kite"])
    assert (await orders.place("o2", ORCHESTRATED, "kite")).status == "pending"


async def test_missing_product_raises_unavailable_while_inventory_is_down(orders: OrderHarness) -> None:
    with closed_port() as port:
        async with create_channel(f"127.0.0.1:{port}") as grpc_channel:
            catalogue = ReadThroughCatalogueLoader(orders.database, GrpcServiceClient("inventory", grpc_channel))
            with pytest.raises(UnavailableError):
                await catalogue.ensure_loaded(["kite"])
            await catalogue.ensure_loaded(["lamp", "rum"])
            await catalogue.drain()


async def test_fetch_times_out_when_inventory_does_not_respond(
    orders: OrderHarness, inventory: GatedInventoryServicer
) -> None:
    inventory.gate.clear()
    async with open_catalogue(orders, inventory, timeout_seconds=0.05) as catalogue:
        with pytest.raises(UnavailableError):
            await catalogue.ensure_loaded(["kite"])
        inventory.gate.set()


async def test_cached_products_do_not_wait_for_a_fetch(orders: OrderHarness, inventory: GatedInventoryServicer) -> None:
    inventory.gate.clear()
    async with open_catalogue(orders, inventory) as catalogue, asyncio.TaskGroup() as group:
        unknown = group.create_task(catalogue.ensure_loaded(["kite"]))
        await inventory.called.wait()
        await catalogue.ensure_loaded(["lamp"])
        assert not unknown.done()
        inventory.gate.set()


async def test_fetches_of_unknown_products_are_batched(orders: OrderHarness, inventory: GatedInventoryServicer) -> None:
    inventory.gate.clear()
    async with open_catalogue(orders, inventory) as catalogue, asyncio.TaskGroup() as group:
        group.create_task(catalogue.ensure_loaded(["first"]))
        await inventory.called.wait()
        tasks = [
            group.create_task(catalogue.ensure_loaded([f"sku-{number}", "same"])) for number in range(CONCURRENT_ORDERS)
        ]
        # Local lookups are batched in order, so when this one returns, all the tasks are waiting for inventory.
        await catalogue.ensure_loaded(["rum"])
        inventory.gate.set()
        await asyncio.gather(*tasks)
    assert inventory.calls <= CALLS_MAX


async def test_upsert_ignores_a_revision_that_is_not_newer(orders: OrderHarness) -> None:
    old = inventory_pb2.Product(sku="lamp", price=kernel_pb2.Money(minor_units=1, currency="EUR"), revision=1)
    async with orders.database.transaction() as connection:
        await upsert_products(connection, [old])
    assert (await orders.place("o1", ORCHESTRATED, "lamp")).total.minor_units == 2 * 4900


async def test_later_orders_use_an_updated_price(orders: OrderHarness) -> None:
    before = await orders.place("ord_1", ORCHESTRATED)
    await orders.rows("UPDATE catalogue SET price_minor = 5000 WHERE sku = 'lamp'")
    changed = [await orders.place(f"ord_{number}", ORCHESTRATED) for number in (2, 3, 4)]
    assert [order.total.minor_units for order in (before, *changed)] == [9800, 10_000, 10_000, 10_000]


async def test_an_order_pays_the_price_at_the_time_it_is_placed(
    orders: OrderHarness, inventory: GatedInventoryServicer
) -> None:
    async with open_catalogue(orders, inventory) as catalogue:
        await catalogue.ensure_loaded(["lamp"])
    await orders.rows("UPDATE catalogue SET price_minor = 5000 WHERE sku = 'lamp'")
    assert (await orders.place("o1", ORCHESTRATED, "lamp")).total.minor_units == 2 * 5000
