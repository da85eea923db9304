"""A graceful degradation test: while inventory is down, products are served stale and orders stay pending."""

import signal

import asyncpg
import grpc
import pytest

from dockyard.clock import SystemClock
from dockyard_cli.local.polling import wait_until
from shop.order.v1 import products_pb2, products_pb2_grpc
from tests.support.platform_client import PlatformClient
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

pytestmark = pytest.mark.xdist_group("shared-platform")


async def wait_for_stock_copy(shop: PlatformClient, lamps: int) -> None:
    """Wait until the order service's cached stock level of the lamp product equals `lamps`.

    An earlier cached value may reflect an order that was still in flight.
    """
    connection = await asyncpg.connect(shop.platform.database_urls["order"])
    query = "SELECT available = $1 FROM catalogue WHERE sku = 'lamp'"
    await until(lambda: connection.fetchval(query, lamps))
    await connection.close()


def get_availability(shop: PlatformClient, sku: str = "lamp") -> tuple[int | None, bool, bool]:
    """Return a product's available stock, whether it is marked stale, and whether it has an `Age` header."""
    response = shop.get("order", f"/v1/products/{sku}")
    assert response.status_code == 200, response.text
    headers = response.headers
    return (
        response.json()["available"],
        headers.get("Dockyard-Stale") == "true",
        int(headers.get("Age", -1)) >= 0,
    )


async def get_product_over_grpc(shop: PlatformClient) -> products_pb2.GetProductResponse:
    async with grpc.aio.insecure_channel(shop.platform.services["order"].grpc_address) as channel:
        stub = products_pb2_grpc.ProductServiceStub(channel)
        response: products_pb2.GetProductResponse = await stub.GetProduct(
            products_pb2.GetProductRequest(sku="lamp")
        )
        return response


@pytest.mark.sweep_except("stopped")
@pytest.mark.parametrize("failure", ["frozen", "stopped"])
async def test_products_are_served_stale_while_inventory_is_down(
    shop: PlatformClient, failure: str
) -> None:
    async def is_fresh_over_grpc() -> bool:
        return not (await get_product_over_grpc(shop)).stale

    available = shop.get("inventory", "/v1/products/lamp").json()["on_hand"]
    await wait_for_stock_copy(shop, available)
    assert wait_until(
        lambda: get_availability(shop) == (available, False, False),
        SystemClock(),
        WAIT_TIMEOUT_SECONDS,
    )
    await until(is_fresh_over_grpc)

    pending_order = {}
    if failure == "stopped":
        shop.platform.stop("inventory")
    else:
        shop.platform.kill("inventory", signal.SIGSTOP)
    try:
        assert get_availability(shop) == (available, True, True)
        response = await get_product_over_grpc(shop)
        assert (response.product.available, response.stale, response.HasField("age")) == (
            available,
            True,
            True,
        )
        assert shop.get("order", "/v1/products/kite").status_code == 503, (
            "an uncached product may still exist"
        )
        if failure == "stopped":
            pending_order = shop.place(wait=1, lines={"rope": 1}).json()
            assert pending_order["status"] == "pending"
    finally:
        if failure == "stopped":
            shop.platform.restart("inventory")
        else:
            shop.platform.kill("inventory", signal.SIGCONT)
    if pending_order:
        shop.wait_for_status(pending_order["order_id"], "confirmed")
    assert wait_until(
        lambda: get_availability(shop) == (available, False, False),
        SystemClock(),
        WAIT_TIMEOUT_SECONDS,
    )
