"""While inventory is away products are shown as they were, and said to be old; but nobody reserves what may be gone."""

import signal
from collections.abc import Iterator

import asyncpg
import grpc
import pytest

from dockyard.local.options import Options
from dockyard.local.waiting import wait_until
from dockyard_contracts.order.v1 import products_pb2, products_pb2_grpc
from libs.runtime.clock import SystemClock
from tests.conftest import StartPlatform
from tests.e2e.conftest import opened
from tests.e2e.shop import Shop
from tests.waiting import HANGS_SECONDS, until


@pytest.fixture(scope="module")
def own(start_platform: StartPlatform) -> Iterator[Shop]:
    with start_platform(Options()) as platform, opened(platform) as shop:
        yield shop


async def copied(shop: Shop, lamps: int) -> None:
    """Wait until the order service has copied this stock of lamps. An earlier copy may show an order in flight."""
    connection = await asyncpg.connect(shop.platform.database_urls["order"])
    known = "SELECT available = $1 FROM catalogue WHERE sku = 'lamp'"
    await until(lambda: connection.fetchval(known, lamps))
    await connection.close()


def shown(shop: Shop, sku: str = "lamp") -> tuple[int | None, bool, bool]:
    """How many the order service says there are, whether that is stale, and whether it says how old it is."""
    answer = shop.get("order", f"/v1/products/{sku}")
    assert answer.status_code == 200, answer.text
    headers = answer.headers
    return answer.json()["available"], headers.get("Dockyard-Stale") == "true", int(headers.get("Age", -1)) >= 0


async def asked_over_grpc(shop: Shop) -> products_pb2.GetProductResponse:
    async with grpc.aio.insecure_channel(shop.platform.services["order"].grpc_address) as peer:
        stub = products_pb2_grpc.ProductServiceStub(peer)
        answer: products_pb2.GetProductResponse = await stub.GetProduct(products_pb2.GetProductRequest(sku="lamp"))
        return answer


@pytest.mark.parametrize("how", ["silent", "gone"])
async def test_without_inventory_products_are_shown_and_not_reserved(own: Shop, how: str) -> None:
    async def is_fresh_over_grpc() -> bool:
        return not (await asked_over_grpc(own)).stale

    available = own.get("inventory", "/v1/products/lamp").json()["on_hand"]
    await copied(own, available)
    assert wait_until(lambda: shown(own) == (available, False, False), SystemClock(), HANGS_SECONDS)
    await until(is_fresh_over_grpc)

    waiting = {}
    if how == "gone":
        own.platform.stop("inventory")
    else:
        own.platform.kill("inventory", signal.SIGSTOP)
    try:
        assert shown(own) == (available, True, True)
        answer = await asked_over_grpc(own)
        assert (answer.product.available, answer.stale, answer.HasField("age")) == (available, True, True)
        assert own.get("order", "/v1/products/kite").status_code == 503, "it may exist"
        if how == "gone":
            waiting = own.place(wait=1, lines={"rope": 1}).json()
            assert waiting["status"] == "pending"
    finally:
        if how == "gone":
            own.platform.restart("inventory")
        else:
            own.platform.kill("inventory", signal.SIGCONT)
    if waiting:
        own.eventually(waiting["order_id"], "confirmed")
    assert wait_until(lambda: shown(own) == (available, False, False), SystemClock(), HANGS_SECONDS)
