"""Tests of how the order service gets products from the inventory service, and lists them with and without it."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
import pytest_asyncio

from dockyard.errors import UnavailableError
from order.domain import ORCHESTRATED
from order.products.availability import availability
from order.products.catalogue import catalogue
from shop.events.v1.events_pb2 import ProductListed
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.kernel.v1 import kernel_pb2
from shop.order.v1 import products_pb2, products_pb2_grpc
from shop.topics import CATALOGUE
from tests.framework.with_shop.order.api_harness import open_api
from tests.framework.with_shop.order.harness import MIGRATIONS, OrderHarness, open_orders
from tests.support.event_delivery import deliver
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

# This many concurrent orders must cause at most `MAX_CALLS` calls to the inventory service.
CONCURRENT_ORDERS = 200
MAX_CALLS = 5


class GatedInventoryServicer(inventory_pb2_grpc.InventoryServiceServicer):
    """A fake inventory service that counts `ListProducts` calls and blocks them while `gate` is cleared."""

    def __init__(self) -> None:
        self.prices = {"lamp": 100, "rope": 100}
        self.on_hand = 7
        self.is_down = False
        self.calls = 0
        self.called = asyncio.Event()
        self.gate = asyncio.Event()
        self.gate.set()

    async def ListProducts(self, request: inventory_pb2.ListProductsRequest, context: Any) -> Any:
        self.calls += 1
        self.called.set()
        await self.gate.wait()
        if self.is_down:
            await context.abort(grpc.StatusCode.UNAVAILABLE, "inventory is down")
        if request.skus:
            products = [self._to_product(sku) for sku in self.prices if sku in request.skus]
            return inventory_pb2.ListProductsResponse(products=products)

        following = [
            self._to_product(sku) for sku in sorted(self.prices) if sku > request.after_sku
        ]
        token = "more" if len(following) > request.page_size else ""
        return inventory_pb2.ListProductsResponse(
            products=following[: request.page_size], next_page_token=token
        )

    def _to_product(self, sku: str) -> inventory_pb2.Product:
        price = kernel_pb2.Money(minor_units=self.prices[sku], currency="EUR")
        return inventory_pb2.Product(sku=sku, price=price, on_hand=self.on_hand, revision=1)


@pytest_asyncio.fixture
async def inventory() -> GatedInventoryServicer:
    return GatedInventoryServicer()  # type: ignore[abstract]  # ListProducts is enough here


@pytest_asyncio.fixture
async def orders(
    make_database: DatabaseFactory,
    inventory: GatedInventoryServicer,
    monkeypatch: pytest.MonkeyPatch,
) -> AsyncIterator[OrderHarness]:
    monkeypatch.setattr("order.products.catalogue.INVENTORY_TIMEOUT_SECONDS", WAIT_TIMEOUT_SECONDS)
    monkeypatch.setattr(
        "order.products.availability.INVENTORY_TIMEOUT_SECONDS", WAIT_TIMEOUT_SECONDS
    )
    monkeypatch.setattr("order.products.availability.PAGE_WAIT_SECONDS", WAIT_TIMEOUT_SECONDS)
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
    assert (
        await orders.status(await orders.place(ORCHESTRATED, "kite")) == "rejected unknown-product"
    )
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
async def test_fetches_are_batched_and_do_not_delay_known_products(
    inventory: GatedInventoryServicer,
) -> None:
    inventory.gate.clear()
    async with asyncio.TaskGroup() as group:
        group.create_task(catalogue().ensure_loaded(["first"]))
        await inventory.called.wait()
        for number in range(CONCURRENT_ORDERS):
            group.create_task(catalogue().ensure_loaded([f"sku-{number}", "same"]))
        # Local lookups are batched in order, so when this one returns, all the tasks are waiting for inventory.
        await group.create_task(catalogue().ensure_loaded(["rum"]))
        inventory.gate.set()
    assert inventory.calls <= MAX_CALLS


async def test_an_order_pays_the_price_of_the_newest_revision(orders: OrderHarness) -> None:
    await catalogue().ensure_loaded(["lamp"])
    totals = [await total_of_new_order(orders, "lamp")]
    for revision, price in ((3, 5000), (2, 1)):
        listed = ProductListed(
            sku="lamp", price=kernel_pb2.Money(minor_units=price, currency="EUR"), revision=revision
        )
        await deliver(orders.service, CATALOGUE, ("lamp", listed))
        totals.append(await total_of_new_order(orders, "lamp"))
    assert totals == [9800, 10_000, 10_000]


async def test_a_list_has_new_products_and_the_current_stock(
    orders: OrderHarness, inventory: GatedInventoryServicer
) -> None:
    await availability().refresh()
    inventory.prices["kite"] = 700  # Its event has not arrived.
    inventory.on_hand = 3

    async with open_api(orders) as api:
        first = await api.rest.client.get("/v1/products", params={"page_size": 2})
        request = products_pb2.ListProductsRequest(
            page_token=first.raise_for_status().json()["next_page_token"]
        )
        second = await products_pb2_grpc.ProductServiceStub(api.channel).ListProducts(request)

    assert [(item["sku"], item["available"]) for item in first.json()["products"]] == [
        ("kite", 3),
        ("lamp", 3),
    ]
    assert "Dockyard-Stale" not in first.headers and "Age" not in first.headers
    assert [(item.sku, item.available) for item in second.products] == [("rope", 3)]
    assert (second.next_page_token, second.stale, second.HasField("age")) == ("", False, False)


async def test_a_list_continues_from_the_cache_while_inventory_is_down(
    orders: OrderHarness, inventory: GatedInventoryServicer
) -> None:
    await catalogue().ensure_loaded(["rope"])
    await availability().refresh()

    async with open_api(orders) as api:
        first = await api.rest.client.get("/v1/products", params={"page_size": 1})
        token = first.raise_for_status().json()["next_page_token"]
        inventory.is_down = True
        second = await api.rest.client.get(
            "/v1/products", params={"page_size": 1, "page_token": token}
        )
        request = products_pb2.ListProductsRequest(page_token=token)
        rest = await products_pb2_grpc.ProductServiceStub(api.channel).ListProducts(request)

    assert [(item["sku"], item["available"]) for item in second.json()["products"]] == [("rope", 7)]
    assert second.json()["next_page_token"]
    assert second.headers["Dockyard-Stale"] == "true" and int(second.headers["Age"]) >= 0
    assert [(item.sku, item.HasField("available")) for item in rest.products] == [
        ("rope", True),
        ("rum", False),
    ]
    assert (rest.next_page_token, rest.stale, rest.HasField("age")) == ("", True, True)


@pytest.mark.usefixtures("orders")
async def test_concurrent_requests_for_a_page_share_calls(
    inventory: GatedInventoryServicer,
) -> None:
    await asyncio.gather(*(availability().list_page("", 50) for _ in range(CONCURRENT_ORDERS)))
    assert inventory.calls <= MAX_CALLS
