"""Customers of every style keep ordering while something is taken away; afterwards everything is as it should be.

Every order is one that nothing is wrong with. Each fault asks the same of the platform: every order ends, nobody was
refused unless somebody was away whom the order needed, the audit finds nothing, and no process ended by what its peers
did. DOCKYARD_FAULT_SECONDS makes each of them last longer than it does by default; `make soak` does.
"""

import asyncio
import re
import signal
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import asyncpg
import httpx
import pytest

from dockyard.local.options import Options
from dockyard.local.platform import Platform
from dockyard.local.ports import free_port
from dockyard.local.vitals import ask
from dockyard.local.waiting import pause, wait_until
from libs.runtime.clock import SystemClock
from libs.topology import HOST, PARTICIPANTS
from services.order.choreography import DEADLINE_SECONDS
from tests.conftest import own_offset
from tests.disks import full, small_disk
from tests.e2e.shop import fresh_key
from tests.faults.faulty_platform import SECONDS, FaultyPlatform, Trade
from tests.forked import Forked
from tests.integration.coordination.trial import HONEST, Broken, Wanted
from tests.waiting import HANGS_SECONDS

ORDERS_MIN = 10
QUIET_SECONDS = 120.0

# All on one platform.
pytestmark = pytest.mark.xdist_group("faults")

Fault = Callable[[FaultyPlatform], None]


def passes(seconds: float) -> None:
    """Lets the fault last: here time itself is what the test is about."""
    until = SystemClock().monotonic() + seconds
    while SystemClock().monotonic() < until:
        pause()


def some_end(trade: Trade, more: int = ORDERS_MIN) -> None:
    """Returns when so many more orders have ended: the platform is at work."""
    wanted = len(trade.ended) + more
    if not wait_until(lambda: len(trade.ended) >= wanted, SystemClock(), QUIET_SECONDS):
        raise Broken(f"only {len(trade.ended)} of {wanted} orders ended within {QUIET_SECONDS:.0f} s")


def everything_is_well(faulty: FaultyPlatform, trade: Trade) -> None:
    """Raises Broken."""
    left = {order["order_id"]: order["parked_reason"] for order in trade.ended if order["parked_reason"]}
    if left:
        raise Broken(f"parked: {left}")
    faulty.trial.check_all(trade.order_ids)


def nobody_was_refused(trade: Trade, but: str = "") -> None:
    if refused := trade.refused(but):
        raise Broken(f"refused although nothing was wrong with them: {dict(refused)}")


# What may be done to the platform without anybody being refused for it.


def connections_to_redis_reset(faulty: FaultyPlatform) -> None:
    for _ in range(10):
        faulty.network.reset("redis")
        passes(SECONDS / 10)


def connections_to_postgres_reset(faulty: FaultyPlatform) -> None:
    for _ in range(5):
        faulty.network.reset("postgres")
        passes(SECONDS / 5)


def redis_emptied_again_and_again(faulty: FaultyPlatform) -> None:
    for _ in range(3):
        faulty.trial.redis.flushdb()
        passes(SECONDS / 3)


def redis_emptied_while_a_reader_is_away(faulty: FaultyPlatform) -> None:
    with faulty.network.cut("redis", of=["shipping"]):
        passes(SECONDS / 2)
        faulty.trial.redis.flushdb()
        # Longer than the relays need to look at what the others have read.
        passes(max(SECONDS, 5))


def redis_partly_lost(faulty: FaultyPlatform) -> None:
    """One stream is deleted, another one trimmed, single entries of a third are deleted."""
    redis: Any = faulty.trial.redis
    for _ in range(3):
        streams = sorted(key for key in redis.scan_iter() if redis.type(key) == b"stream")
        for at, stream in enumerate(streams):
            if at % 3 == 0:
                redis.delete(stream)
            elif at % 3 == 1:
                redis.xtrim(stream, maxlen=1, approximate=False)
            else:
                for entry, _ in redis.xrange(stream)[::2]:
                    redis.xdel(stream, entry)
        passes(SECONDS / 3)


def redis_away(faulty: FaultyPlatform) -> None:
    with faulty.network.cut("redis"):
        passes(SECONDS)


def redis_silent(faulty: FaultyPlatform) -> None:
    with faulty.network.frozen("redis"):
        passes(SECONDS)


HARMLESS: tuple[Fault, ...] = (
    connections_to_redis_reset,
    connections_to_postgres_reset,
    redis_emptied_again_and_again,
    redis_emptied_while_a_reader_is_away,
    redis_partly_lost,
    redis_away,
    redis_silent,
)


# Messages were lost here once, and nobody knew.
EVERY_DAY = (redis_emptied_while_a_reader_is_away, redis_partly_lost)

# A choreographed checkout goes by the broker, and every participant has to read it: one that cannot go on is given up
# at its deadline. The other styles need the broker for nothing that their customers wait for.
NO_WAY_FOR_MESSAGES = (redis_emptied_while_a_reader_is_away, redis_away, redis_silent)


@pytest.mark.parametrize(
    "fault",
    [pytest.param(one, marks=() if one in EVERY_DAY else pytest.mark.sweep) for one in HARMLESS],
    ids=lambda fault: fault.__name__,
)
def test_nobody_notices(fault: Fault, faulty: FaultyPlatform) -> None:
    before = faulty.pids()
    with faulty.trading() as trade:
        some_end(trade)
        fault(faulty)
        some_end(trade)
    assert faulty.pids() == before, "a process ended by what its peers did"
    nobody_was_refused(
        trade, "choreographed" if fault in NO_WAY_FOR_MESSAGES and SECONDS > DEADLINE_SECONDS / 2 else ""
    )
    everything_is_well(faulty, trade)


# Somebody is away whom the orders need: they may be refused for it, honestly, and none is lost.


@pytest.mark.sweep
@pytest.mark.parametrize("service", PARTICIPANTS)
def test_a_participant_cannot_be_reached(service: str, faulty: FaultyPlatform) -> None:
    before = faulty.pids()
    with faulty.trading() as trade:
        some_end(trade)
        with faulty.network.cut(service):
            passes(SECONDS)
        some_end(trade)
    assert faulty.pids() == before
    everything_is_well(faulty, trade)


@pytest.mark.sweep
def test_orders_wait_for_a_card_processor_that_is_down(faulty: FaultyPlatform) -> None:
    """Payment soon leaves it alone, and nobody is refused or parked for that."""
    payment = faulty.platform.admin_urls["payment"]

    def is_left_alone() -> bool:
        told = ask(payment)
        return told is not None and told.breakers["card processor"] == "open"

    trial = faulty.trial
    with faulty.network.cut("psp"):
        bodies = [trial.shop.body(lines={"lamp": 1}, customer=f"customer-{number}") for number in range(2 * ORDERS_MIN)]
        wanted = [Wanted(fresh_key("waits"), body) for body in bodies]
        for one in wanted:
            trial.place(one)
        assert wait_until(is_left_alone, SystemClock(), QUIET_SECONDS)
        passes(SECONDS)
    trade = Trade(wanted, [trial.ending(one) for one in wanted])
    nobody_was_refused(trade)
    everything_is_well(faulty, trade)
    assert wait_until(lambda: not is_left_alone(), SystemClock(), QUIET_SECONDS)


@pytest.mark.sweep
@pytest.mark.parametrize("service", [*PARTICIPANTS, "order", "psp"])
def test_a_process_stands_still(service: str, faulty: FaultyPlatform) -> None:
    with faulty.trading() as trade:
        some_end(trade)
        faulty.trial.services[service].signal(signal.SIGSTOP)
        try:
            passes(SECONDS)
        finally:
            faulty.trial.services[service].signal(signal.SIGCONT)
        some_end(trade)
    everything_is_well(faulty, trade)


@pytest.mark.sweep
def test_the_disk_is_full(server_directory: Path) -> None:
    """Of the databases, of Redis and of the logs: nothing can be written down, and nothing that was is lost."""
    with small_disk(server_directory / "faulty", megabytes=600) as disk:
        platform = Platform.open(disk / "home")
        platform.up(Options(provide_only=True, port_offset=own_offset()), tethered=True)
        faulty = FaultyPlatform(platform, SECONDS)
        try:
            faulty.open()
            before = faulty.pids()
            with faulty.trading() as trade:
                some_end(trade)
                with full(disk):
                    passes(SECONDS)
                some_end(trade)
            assert faulty.pids() == before
            everything_is_well(faulty, trade)
        finally:
            faulty.close()
            platform.down()


def test_every_process_is_killed_in_turn(faulty: FaultyPlatform) -> None:
    with faulty.trading() as trade:
        for service in faulty.trial.services:
            some_end(trade, 4)
            faulty.trial.restart(service)
        some_end(trade)
    nobody_was_refused(trade)
    everything_is_well(faulty, trade)


def has_executed(url: str) -> bool:
    """Whether a participant has had commands."""
    metrics = httpx.get(f"{url}/metrics", timeout=HANGS_SECONDS, trust_env=False).text
    return re.search(r'code="OK",method="[^"]+/Execute"} [1-9]', metrics) is not None


@pytest.mark.sweep
def test_participants_run_twice_and_one_of_each_dies(faulty: FaultyPlatform) -> None:
    """As in a cluster: the order service finds both processes by one address, and they take turns."""
    others = {name: other_process(faulty, name) for name in PARTICIPANTS}
    try:
        faulty.trial.restart("order", **{f"{name}_address": address for name, (_, address) in others.items()})
        with faulty.trading() as trade:
            for name, (other, _) in others.items():
                if not wait_until(partial(has_executed, other.url), SystemClock(), QUIET_SECONDS):
                    raise Broken(f"the other process of {name} has nothing to do")
            for other, _ in others.values():
                other.kill()
            some_end(trade)
    finally:
        for other, _ in others.values():
            other.kill()
        faulty.trial.restart("order")
    nobody_was_refused(trade)
    everything_is_well(faulty, trade)


def other_process(faulty: FaultyPlatform, service: str) -> tuple[Forked, str]:
    """A second process of this service, and the address of both."""
    own = faulty.platform.environment(service)
    ports = {name: str(free_port()) for name in ("http_port", "grpc_port", "admin_http_port", "admin_grpc_port")}
    url = f"http://{HOST}:{ports['admin_http_port']}"
    other = Forked(service, own, url, faulty.platform.home.log(f"{service}-other"))
    other.start(**ports)
    first = own[f"DOCKYARD_{service.upper()}_GRPC_PORT"]
    return other, f"ipv4:{HOST}:{first},{HOST}:{ports['grpc_port']}"


@pytest.mark.sweep
@pytest.mark.parametrize("minutes", [10, -10])
def test_the_clock_of_a_service_is_wrong(minutes: int, faulty: FaultyPlatform) -> None:
    for service in ("payment", "order"):
        faulty.trial.services[service].ahead_seconds = minutes * 60
        faulty.trial.restart(service)
        try:
            with faulty.trading() as trade:
                some_end(trade)
        finally:
            faulty.trial.services[service].ahead_seconds = 0
            faulty.trial.restart(service)
        nobody_was_refused(trade)
        everything_is_well(faulty, trade)


@pytest.mark.sweep
def test_a_prepared_transaction_is_left_behind(faulty: FaultyPlatform) -> None:
    """Nobody will ever decide on it; it keeps a product from those who want that one, and nothing from anybody else."""
    faulty.trial.list_product("kept", on_hand=1)
    prepare = ("BEGIN", "UPDATE products SET name = 'Kept' WHERE sku = 'kept'", "PREPARE TRANSACTION 'left behind'")
    asyncio.run(said(faulty, *prepare))
    try:
        with faulty.trading() as trade:
            some_end(trade, 3 * ORDERS_MIN)
        nobody_was_refused(trade)
    finally:
        asyncio.run(said(faulty, "ROLLBACK PREPARED 'left behind'"))
    everything_is_well(faulty, trade)


async def said(faulty: FaultyPlatform, *statements: str) -> None:
    """Tells inventory's database these, on one connection."""
    connection = await asyncpg.connect(faulty.platform.database_urls["inventory"])
    try:
        for statement in statements:
            await connection.execute(statement)
    finally:
        await connection.close()


def test_every_style_at_once_wants_one_product(faulty: FaultyPlatform) -> None:
    with faulty.trading([style for style in HONEST for _ in range(2)], customers=12, products=["lamp"]) as trade:
        some_end(trade, 5 * ORDERS_MIN)
    nobody_was_refused(trade)
    everything_is_well(faulty, trade)
