"""Fault injection tests: customers keep ordering in every coordination mode while a dependency fails.

All orders are valid. After each fault, every order must finish, the audit must pass, and no process may have crashed
because of a peer. An order may be rejected only if a service that it needed was unavailable. DOCKYARD_FAULT_SECONDS
sets the duration of each fault, which the stage `soak` increases.
"""

import asyncio
import json
import re
import signal
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import asyncpg
import httpx
import pytest

from dockyard.clock import SystemClock
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.polling import pause, wait_until
from dockyard_cli.local.status import fetch_health
from order.service import CHOREOGRAPHY_DEADLINE_SECONDS
from shop.service_names import PARTICIPANTS
from tests.framework.guarantees.checkout.harness import (
    SAFE_COORDINATIONS,
    ContractViolationError,
    OrderSubmission,
)
from tests.framework.guarantees.faults.faulty_platform import (
    FAULT_SECONDS,
    BackgroundOrderResults,
    FaultyPlatform,
)
from tests.support.disk_full_helpers import fill_disk, small_disk
from tests.support.platform_client import fresh_key
from tests.support.port_ranges import private_port_offset
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

MIN_ORDERS = 10
CONTENTION_BURSTS = 6
PROGRESS_TIMEOUT_SECONDS = 120.0

# These tests share one platform.
pytestmark = pytest.mark.xdist_group("faults")

Fault = Callable[[FaultyPlatform], None]


def sample_one(sampled: object, cases: Iterable[object]) -> list[object]:
    """Mark the cases of one kind of fault, so that CI runs `sampled` and the stage `sweep` runs the others."""
    return [
        pytest.param(case, marks=() if case == sampled else pytest.mark.sweep) for case in cases
    ]


def hold_fault(seconds: float) -> None:
    """Sleep for `seconds` while an injected fault is active. There is no condition to poll."""
    deadline = SystemClock().monotonic() + seconds
    while SystemClock().monotonic() < deadline:
        pause()


def wait_for_orders(traffic: BackgroundOrderResults, count: int = MIN_ORDERS) -> None:
    """Wait until `count` more orders have finished, which shows that the platform is making progress."""
    target = len(traffic.finished) + count
    if not wait_until(
        lambda: len(traffic.finished) >= target, SystemClock(), PROGRESS_TIMEOUT_SECONDS
    ):
        raise ContractViolationError(
            f"only {len(traffic.finished)} of {target} orders finished within {PROGRESS_TIMEOUT_SECONDS:.0f} s"
        )


def assert_consistent(faulty: FaultyPlatform, traffic: BackgroundOrderResults) -> None:
    """Raise `ContractViolationError` if an order is parked for an operator or the services' data is inconsistent."""
    parked = {
        order["order_id"]: order["parked_reason"]
        for order in traffic.finished
        if order["parked_reason"]
    }
    if parked:
        raise ContractViolationError(f"parked: {parked}")
    faulty.harness.check_all(traffic.order_ids)


def assert_no_rejections(traffic: BackgroundOrderResults, except_mode: str = "") -> None:
    if rejections := traffic.count_rejections(except_mode):
        raise ContractViolationError(f"valid orders were rejected: {dict(rejections)}")


# Faults that must not cause any order to be rejected.


def connections_to_redis_reset(faulty: FaultyPlatform) -> None:
    for _ in range(10):
        faulty.network.reset("redis")
        hold_fault(FAULT_SECONDS / 10)


def connections_to_postgres_reset(faulty: FaultyPlatform) -> None:
    for _ in range(5):
        faulty.network.reset("postgres")
        hold_fault(FAULT_SECONDS / 5)


def redis_flushed_repeatedly(faulty: FaultyPlatform) -> None:
    for _ in range(3):
        faulty.harness.redis.flushdb()
        hold_fault(FAULT_SECONDS / 3)


def redis_flushed_while_a_consumer_is_down(faulty: FaultyPlatform) -> None:
    with faulty.network.cut("redis", sources=["shipping"]):
        hold_fault(FAULT_SECONDS / 2)
        faulty.harness.redis.flushdb()
        # Longer than the interval at which the relays check the consumers' progress.
        hold_fault(max(FAULT_SECONDS, 5))


def redis_partly_lost(faulty: FaultyPlatform) -> None:
    """Damage the Redis streams: delete a third of them, trim another third, and delete entries from the rest."""
    redis: Any = faulty.harness.redis
    for _ in range(3):
        streams = sorted(key for key in redis.scan_iter() if redis.type(key) == b"stream")
        for index, stream in enumerate(streams):
            if index % 3 == 0:
                redis.delete(stream)
            elif index % 3 == 1:
                redis.xtrim(stream, maxlen=1, approximate=False)
            else:
                for entry, _ in redis.xrange(stream)[::2]:
                    redis.xdel(stream, entry)
        hold_fault(FAULT_SECONDS / 3)


def redis_unreachable(faulty: FaultyPlatform) -> None:
    with faulty.network.cut("redis"):
        hold_fault(FAULT_SECONDS)


def redis_unresponsive(faulty: FaultyPlatform) -> None:
    with faulty.network.freeze("redis"):
        hold_fault(FAULT_SECONDS)


TRANSPARENT_FAULTS: tuple[Fault, ...] = (
    connections_to_redis_reset,
    connections_to_postgres_reset,
    redis_flushed_repeatedly,
    redis_flushed_while_a_consumer_is_down,
    redis_partly_lost,
    redis_unreachable,
    redis_unresponsive,
)


# A choreographed checkout needs the broker and is aborted if an outage outlasts its deadline. In the other modes, an
# order's outcome does not depend on the broker.
BROKER_OUTAGES = (redis_flushed_while_a_consumer_is_down, redis_unreachable, redis_unresponsive)


@pytest.mark.sweep_except(
    "connections_to_postgres_reset", "redis_partly_lost", "redis_unresponsive"
)
@pytest.mark.parametrize("fault", TRANSPARENT_FAULTS, ids=lambda fault: fault.__name__)
def test_orders_are_unaffected_by_the_fault(fault: Fault, faulty: FaultyPlatform) -> None:
    before = faulty.pids()
    with faulty.run_traffic() as traffic:
        wait_for_orders(traffic)
        fault(faulty)
        wait_for_orders(traffic)
    assert faulty.pids() == before, "a service crashed because of the fault"
    assert_no_rejections(
        traffic,
        "choreographed"
        if fault in BROKER_OUTAGES and FAULT_SECONDS > CHOREOGRAPHY_DEADLINE_SECONDS / 2
        else "",
    )
    assert_consistent(faulty, traffic)


# Outages of a service that orders need. Orders may be rejected, but none may be lost.


@pytest.mark.parametrize("service", sample_one("inventory", PARTICIPANTS))
def test_stays_consistent_while_a_participant_is_unreachable(
    service: str, faulty: FaultyPlatform
) -> None:
    before = faulty.pids()
    with faulty.run_traffic() as traffic:
        wait_for_orders(traffic)
        with faulty.network.cut(service):
            hold_fault(FAULT_SECONDS)
        wait_for_orders(traffic)
    assert faulty.pids() == before
    assert_consistent(faulty, traffic)


def test_orders_wait_while_the_payment_provider_is_down(faulty: FaultyPlatform) -> None:
    """Check that a payment provider outage opens the circuit breaker, and that all orders still get confirmed."""
    payment = faulty.platform.admin_urls["payment"]

    def is_breaker_open() -> bool:
        health = fetch_health(payment)
        return health is not None and health.breakers["psp"] == "open"

    harness = faulty.harness
    with faulty.network.cut("psp"):
        body = harness.shop.body(lines={"lamp": 1})
        requests = [
            OrderSubmission(fresh_key("waits"), body, f"customer-{number}")
            for number in range(2 * MIN_ORDERS)
        ]
        for item in requests:
            harness.place(item)
        assert wait_until(is_breaker_open, SystemClock(), PROGRESS_TIMEOUT_SECONDS)
        hold_fault(FAULT_SECONDS)
    traffic = BackgroundOrderResults(requests, [harness.place_and_wait(item) for item in requests])
    assert_no_rejections(traffic)
    assert_consistent(faulty, traffic)
    assert wait_until(lambda: not is_breaker_open(), SystemClock(), PROGRESS_TIMEOUT_SECONDS)


@pytest.mark.parametrize("service", sample_one("payment", [*PARTICIPANTS, "order", "psp"]))
def test_stays_consistent_while_a_process_is_frozen(service: str, faulty: FaultyPlatform) -> None:
    with faulty.run_traffic() as traffic:
        wait_for_orders(traffic)
        faulty.harness.services[service].signal(signal.SIGSTOP)
        try:
            hold_fault(FAULT_SECONDS)
        finally:
            faulty.harness.services[service].signal(signal.SIGCONT)
        wait_for_orders(traffic)
    assert_consistent(faulty, traffic)


@pytest.mark.sweep
def test_stays_consistent_while_the_disk_is_full(server_directory: Path) -> None:
    """Check that orders stay consistent and no service crashes while the disk of PostgreSQL, Redis and logs is full."""
    with small_disk(server_directory / "faulty", megabytes=600) as disk:
        platform = LocalPlatform.open(disk / "home")
        platform.up(
            PlatformOptions(provision_only=True, port_offset=private_port_offset()),
            stop_with_parent=True,
        )
        faulty = FaultyPlatform(platform, FAULT_SECONDS)
        try:
            faulty.open()
            before = faulty.pids()
            with faulty.run_traffic() as traffic:
                wait_for_orders(traffic)
                with fill_disk(disk):
                    hold_fault(FAULT_SECONDS)
                wait_for_orders(traffic)
            assert faulty.pids() == before
            assert_consistent(faulty, traffic)
        finally:
            faulty.close()
            platform.down()


def test_no_order_is_lost_when_each_process_is_killed(faulty: FaultyPlatform) -> None:
    with faulty.run_traffic() as traffic:
        for service in faulty.harness.services:
            wait_for_orders(traffic, 4)
            faulty.harness.restart(service)
        wait_for_orders(traffic)
    assert_no_rejections(traffic)
    assert_consistent(faulty, traffic)


def has_executed(url: str) -> bool:
    """Return whether a service's metrics show that it has served a successful `Execute` gRPC call for checkouts."""
    metrics = httpx.get(f"{url}/metrics", timeout=WAIT_TIMEOUT_SECONDS, trust_env=False).text
    return re.search(r'code="OK",method="[^"]+/Execute"} [1-9]', metrics) is not None


def test_orders_continue_when_one_replica_of_each_participant_dies(faulty: FaultyPlatform) -> None:
    """Check that no order is rejected when one of two replicas of inventory, payment and shipping is killed.

    As in a cluster, one address resolves to both replicas, and the order service balances between them.
    """
    others = {name: faulty.harness.start_second_replica(name) for name in PARTICIPANTS}
    try:
        faulty.harness.restart(
            "order", peers=json.dumps({name: address for name, (_, address) in others.items()})
        )
        with faulty.run_traffic() as traffic:
            for name, (other, _) in others.items():
                if not wait_until(
                    partial(has_executed, other.url), SystemClock(), PROGRESS_TIMEOUT_SECONDS
                ):
                    raise ContractViolationError(
                        f"the second replica of {name} received no commands"
                    )
            for other, _ in others.values():
                other.kill()
            wait_for_orders(traffic)
    finally:
        for other, _ in others.values():
            other.kill()
        faulty.harness.restart("order")
    assert_no_rejections(traffic)
    assert_consistent(faulty, traffic)


@pytest.mark.parametrize("minutes", sample_one(10, [10, -10]))
def test_orders_succeed_despite_clock_skew(minutes: int, faulty: FaultyPlatform) -> None:
    for service in ("payment", "order"):
        faulty.harness.services[service].clock_offset_seconds = minutes * 60
        faulty.harness.restart(service)
        try:
            with faulty.run_traffic() as traffic:
                wait_for_orders(traffic)
        finally:
            faulty.harness.services[service].clock_offset_seconds = 0
            faulty.harness.restart(service)
        assert_no_rejections(traffic)
        assert_consistent(faulty, traffic)


def test_an_orphaned_prepared_transaction_blocks_no_other_product(faulty: FaultyPlatform) -> None:
    """Check that an abandoned prepared transaction that locks one product does not block orders for the others."""
    faulty.harness.create_product("locked", on_hand=1)
    prepare = (
        "BEGIN",
        "UPDATE products SET name = 'Locked' WHERE sku = 'locked'",
        "PREPARE TRANSACTION 'orphan'",
    )
    asyncio.run(execute_in_inventory(faulty, *prepare))
    try:
        with faulty.run_traffic() as traffic:
            wait_for_orders(traffic, 3 * MIN_ORDERS)
        assert_no_rejections(traffic)
    finally:
        asyncio.run(execute_in_inventory(faulty, "ROLLBACK PREPARED 'orphan'"))
    assert_consistent(faulty, traffic)


async def execute_in_inventory(faulty: FaultyPlatform, *statements: str) -> None:
    """Run SQL statements in the inventory database, on one connection."""
    connection = await asyncpg.connect(faulty.platform.database_urls["inventory"])
    try:
        for statement in statements:
            await connection.execute(statement)
    finally:
        await connection.close()


def test_all_coordination_modes_can_contend_for_one_product(faulty: FaultyPlatform) -> None:
    """Check that bursts of orders in all modes for one product are confirmed.

    Each burst waits for the previous one. Under a continuous stream, whether an order gets the lock before its deadline
    depends on the speed of the machine. See docs/explanation/guarantees.md.
    """
    harness, results = faulty.harness, BackgroundOrderResults()
    for _ in range(CONTENTION_BURSTS):
        requests = [
            harness.make_request(mode, lines={"lamp": 1})
            for mode in SAFE_COORDINATIONS
            for _ in range(2)
        ]
        with ThreadPoolExecutor(len(requests)) as customers:
            results.finished.extend(customers.map(harness.place_and_wait, requests))
    assert_no_rejections(results)
    assert_consistent(faulty, results)
