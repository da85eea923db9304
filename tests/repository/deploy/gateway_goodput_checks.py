"""Tests of the shop behind its gateway, with a flood and a noisy client. The stage `gateway-overload` runs them."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack, closing
from dataclasses import replace
from itertools import islice
from statistics import mean

import httpx
import pytest
import uvloop

from dockyard.resilience.admission import QUIET_SECONDS
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.system import HOST
from lab.drill.environment import DrillEnvironment
from lab.load.goodput import count_goodput_by_second, steady_goodput
from lab.load.open_loop import (
    OpenLoopLoadGenerator,
    RequestSample,
    count_outcomes,
    raise_open_file_limit,
)
from lab.load.order_generator import GeneratedOrder
from lab.runner import start_runner
from tests.repository.deploy.checkout_files import ROOT
from tests.repository.deploy.local_gateway import (
    GATEWAY_REFUSAL,
    TIMEOUT_SECONDS,
    LocalGateway,
    run_gateway,
)

LOAD_FACTOR = 10
FLOOD_SECONDS = 35
MIN_GOODPUT_SHARE = 0.6
CANCELLED_ORDERS = 10
NOISY_CONNECTIONS = 4
NOISY_ORDERS_PER_CONNECTION = 200


@pytest.fixture(scope="module")
def shop() -> Iterator[DrillEnvironment]:
    raise_open_file_limit()
    # The noisy client uses this quota up at once. The customers of the flood take turns, and stay within it.
    options = PlatformOptions(store_traces=False).with_settings(
        "order", rate_limit_orders_per_10s=10
    )

    with start_runner(options, lambda platform: DrillEnvironment(platform, None)) as environment:
        yield environment


@pytest.fixture
def gateway(
    shop: DrillEnvironment, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LocalGateway]:
    _, port = shop.addresses["order"]
    directory = tmp_path_factory.mktemp("gateway")

    with run_gateway(ROOT / "deploy/gateway/envoy.yaml", "order-http", port, directory) as running:
        yield running


def connect(gateway: LocalGateway) -> httpx.AsyncClient:
    return httpx.AsyncClient(base_url=gateway.url, timeout=TIMEOUT_SECONDS, trust_env=False)


async def place(
    client: httpx.AsyncClient, order: GeneratedOrder, wait_seconds: int = 10
) -> httpx.Response:
    headers = {
        "Authorization": f"Bearer {order.token}",
        "Idempotency-Key": order.key,
        "Prefer": f"wait={wait_seconds}",
    }
    return await client.post("/v1/orders", json=order.body, headers=headers)


def describe(response: httpx.Response) -> str:
    """Return `ok`, `gateway-refusal`, or else the code of the problem."""
    if response.is_success:
        return "ok"
    if GATEWAY_REFUSAL in response.text:
        return "gateway-refusal"
    return str(response.json()["code"])


async def run_noisy_client(
    shop: DrillEnvironment, gateway: LocalGateway
) -> tuple[Counter[str], Counter[str]]:
    """Return the outcomes of one customer's excess and invalid orders, and of the other customers' orders."""
    noisy_token = shop.tokens.customers[0]
    noisy: Counter[str] = Counter()
    others: Counter[str] = Counter()

    async def make_noise() -> None:
        for order in islice(shop.generate_orders(), NOISY_ORDERS_PER_CONNECTION):
            for body in (order.body, {}):
                response = await place(
                    client, replace(order, token=noisy_token, body=body), wait_seconds=0
                )
                noisy[describe(response)] += 1

    # The customers share their connections, and thus Envoy's worker threads, each of which counts on its own.
    async with connect(gateway) as client, asyncio.TaskGroup() as group:
        noise = [group.create_task(make_noise()) for _ in range(NOISY_CONNECTIONS)]

        for order in shop.generate_orders():
            if all(task.done() for task in noise):
                break
            if order.token != noisy_token:
                response = await place(client, order)
                others[describe(response)] += 1

    return noisy, others


async def read_and_cancel(client: httpx.AsyncClient, placed: httpx.Response) -> list[str]:
    """Read an order and cancel it, and return both outcomes."""
    order_id = placed.raise_for_status().json()["order_id"]
    headers = {
        "Authorization": placed.request.headers["Authorization"],
        "Idempotency-Key": f"cancel-{order_id}",
    }

    read = await client.get(f"/v1/orders/{order_id}", headers=headers)
    cancelled = await client.post(f"/v1/orders/{order_id}/cancel", headers=headers)
    return [f"read {describe(read)}", f"cancel {describe(cancelled)}"]


async def run_flood(
    shop: DrillEnvironment, gateway: LocalGateway, orders_per_second: float
) -> tuple[Sequence[RequestSample], Counter[str]]:
    """Return the samples of a flood of orders, and the outcomes of the reads and cancellations during it."""
    generator = OpenLoopLoadGenerator((HOST, gateway.port), shop.generate_orders(), shop.clock)
    probes = []

    async with AsyncExitStack() as stack, connect(gateway) as client, asyncio.TaskGroup() as group:
        stack.callback(generator.close)
        earlier_orders = [
            await place(client, order) for order in islice(shop.generate_orders(), CANCELLED_ORDERS)
        ]
        flood = group.create_task(generator.run(orders_per_second, FLOOD_SECONDS))

        for placed in earlier_orders:
            await shop.clock.sleep(FLOOD_SECONDS / (CANCELLED_ORDERS + 1))
            probes.append(group.create_task(read_and_cancel(client, placed)))

    return flood.result(), Counter(outcome for probe in probes for outcome in probe.result())


async def run_normal_load(shop: DrillEnvironment, orders_per_second: float) -> None:
    with closing(shop.create_load_generator()) as generator:
        await generator.run(orders_per_second, QUIET_SECONDS)


def test_a_noisy_client_causes_no_refusal_of_the_others(
    shop: DrillEnvironment, gateway: LocalGateway
) -> None:
    noisy, others = uvloop.run(run_noisy_client(shop, gateway))
    print(f"\nthe noisy client: {dict(noisy)}\nthe others: {dict(others)}")

    assert noisy["rate-limited"] > noisy["ok"]
    assert noisy["invalid-request"] > noisy["ok"]
    assert noisy["gateway-refusal"] == 0
    assert others.keys() == {"ok"}


def test_the_shop_keeps_its_goodput_at_ten_times_its_capacity(
    shop: DrillEnvironment, gateway: LocalGateway
) -> None:
    capacity_before = uvloop.run(shop.measure_capacity())
    samples, probes = uvloop.run(run_flood(shop, gateway, LOAD_FACTOR * capacity_before))
    # Until shedding has ended, the limit is low, and the measurement would understate the capacity.
    uvloop.run(run_normal_load(shop, capacity_before / 2))
    capacity_after = uvloop.run(shop.measure_capacity())

    by_second = count_goodput_by_second(samples, FLOOD_SECONDS)
    goodput = steady_goodput(by_second)
    share = goodput / mean([capacity_before, capacity_after])

    print(f"\ncapacity: {capacity_before:.0f} orders/s before, {capacity_after:.0f} after")
    print(f"goodput: {goodput:.0f} orders/s, {share:.0%} of the capacity")
    print(f"by second: {by_second}")
    print(
        "orders:",
        ", ".join(f"{count} {outcome}" for outcome, count in count_outcomes(samples).items()),
    )
    print(f"reads and cancellations: {dict(probes)}")

    assert probes.keys() == {"read ok", "cancel ok"}
    assert share >= MIN_GOODPUT_SHARE
