"""Tests that the load generators sign in as many customers, and stop at once if a service refuses a token."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from itertools import islice

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey

from dockyard.clock import SystemClock
from dockyard.errors import DockyardError, PermissionDeniedError, UnauthenticatedError
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.remote_deployment import RemoteDeployment
from lab.drill.failover_load_client import FailoverLoadClient
from lab.load.closed_loop import LoadResults, open_http_clients, run_closed_loop
from lab.load.open_loop import OpenLoopLoadGenerator
from lab.load.order_generator import GeneratedOrder, generate_orders
from lab.load.tokens import sign_tokens
from tests.lab.load.unit.stub_orders import HOST, StubHttpResponse, stub_order_service
from tests.support.tokens import ISSUER
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

CLOCK = SystemClock()
TOKEN = "the-token"

Address = tuple[str, int]
Orders = Iterator[GeneratedOrder]


async def closed_loop(address: Address, orders: Orders) -> None:
    with open_http_clients([address], 1, CLOCK) as clients:
        await run_closed_loop(clients, orders, CLOCK, LoadResults())


async def open_loop(address: Address, orders: Orders) -> None:
    generator = OpenLoopLoadGenerator(address, orders, CLOCK)
    try:
        await generator.run(orders_per_s=1 / WAIT_TIMEOUT_SECONDS, seconds=2 * WAIT_TIMEOUT_SECONDS)
    finally:
        generator.close()


async def failover(address: Address, orders: Orders) -> None:
    await FailoverLoadClient({"order": address}, orders, CLOCK).run(1, asyncio.Event())


@pytest.mark.parametrize(
    ("status", "error"), [(401, UnauthenticatedError), (403, PermissionDeniedError)]
)
@pytest.mark.parametrize("generate_load", [closed_loop, open_loop, failover])
async def test_first_refused_token_ends_the_run(
    generate_load: Callable[[Address, Orders], Awaitable[None]],
    status: int,
    error: type[DockyardError],
) -> None:
    requests: list[bytes] = []

    def refuse(request: bytes) -> StubHttpResponse:
        requests.append(request)
        return status, {"detail": "wrong key"}

    orders = generate_orders("run", [TOKEN])
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), stub_order_service(refuse) as port:
        with pytest.raises(ExceptionGroup) as raised:
            await generate_load((HOST, port), orders)
    assert raised.group_contains(error, match=f"HTTP {status}.*wrong key")
    (request,) = requests
    assert f"Authorization: Bearer {TOKEN}\r\n".encode() in request


def test_each_customer_has_its_own_token_without_scopes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKYARD_TOKEN", TOKEN)
    tokens = sign_tokens(RemoteDeployment({}, development_key=ISSUER.private_key))
    orders = [*islice(generate_orders("run", tokens.customers), 100)]
    key = ECKey.import_key(ISSUER.public_key)
    claims = [jwt.decode(token, key).claims for token in {order.token for order in orders}]
    assert len({item["sub"] for item in claims}) == len(claims) > 50
    assert {item["scope"] for item in claims} == {""}
    assert orders[0].token not in repr([orders[0], tokens])


def test_platform_without_a_development_key_cannot_be_load_tested() -> None:
    with pytest.raises(HostEnvironmentError, match="cannot use DOCKYARD_TOKEN"):
        sign_tokens(RemoteDeployment({}))
