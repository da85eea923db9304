"""Every store of leases keeps the promise of `libs.coordination.leases.Leases`."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

import pytest
import pytest_asyncio
from sqlalchemy import text

from dockyard.local.ports import free_port
from libs.coordination.etcd_leases import EtcdLeases
from libs.coordination.leases import LEASE_LOST, Leases, Member
from libs.coordination.postgres_leases import MEMBERS_DDL, PostgresLeases
from libs.kernel.errors import InDoubt, Unavailable
from libs.runtime.clock import SystemClock
from libs.runtime.database import Database
from tests.etcd import Etcd, find_etcd, running_etcd
from tests.fakes.leases import MemoryLeases
from tests.waiting import until

MakeDatabase = Callable[..., Awaitable[str]]
# As long as etcd lets none be shorter.
SECONDS = 2.0


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    if find_etcd() is None:
        pytest.skip("etcd is not installed")
    with running_etcd(tmp_path_factory.mktemp("etcd")) as running:
        yield running


@pytest_asyncio.fixture(params=["memory", "postgres", "etcd"])
async def leases(request: pytest.FixtureRequest, make_database: MakeDatabase) -> AsyncIterator[Leases]:
    if request.param == "memory":
        yield MemoryLeases(SystemClock(), SECONDS)
        return
    if request.param == "etcd":
        # Each test has members of its own.
        opened = EtcdLeases(f"{request.getfixturevalue('etcd').url}/{request.node.name}", SECONDS)
        yield opened
        await opened.close()
        return
    database = Database.open(await make_database("leases"), 2, "test")
    async with database.transaction() as connection:
        for statement in MEMBERS_DDL:
            await connection.execute(text(statement))
    yield PostgresLeases(database, SECONDS)
    await database.close()


async def test_each_token_is_higher_than_all_before(leases: Leases) -> None:
    first = await leases.join("a")
    await leases.leave(first)
    second, third = await leases.join("a"), await leases.join("b")
    assert 0 < first < second < third


async def test_who_renews_sees_all_that_hold_a_lease(leases: Leases) -> None:
    a, b = await leases.join("a"), await leases.join("b")
    assert list(await leases.renew(a)) == list(await leases.renew(b)) == [Member(a, "a"), Member(b, "b")]
    await leases.leave(b)
    assert list(await leases.renew(a)) == [Member(a, "a")]


async def test_who_left_or_was_sent_away_has_no_lease_any_more(leases: Leases) -> None:
    a, b = await leases.join("a"), await leases.join("b")
    await leases.renew(a)
    await leases.leave(b)
    await leases.leave(b)
    with pytest.raises(Unavailable) as error:
        await leases.renew(b)
    assert error.value.code == LEASE_LOST


async def test_a_lease_that_is_not_renewed_is_over_for_good(leases: Leases) -> None:
    silent, alive = await leases.join("silent"), await leases.join("alive")

    async def is_alone() -> bool:
        return list(await leases.renew(alive)) == [Member(alive, "alive")]

    await until(is_alone)
    with pytest.raises(Unavailable) as error:
        await leases.renew(silent)
    assert error.value.code == LEASE_LOST


async def test_a_lease_that_is_renewed_lasts(leases: Leases) -> None:
    token, clock = await leases.join("a"), SystemClock()
    began = clock.monotonic()
    while clock.monotonic() < began + 1.5 * leases.seconds:
        assert [one.token for one in await leases.renew(token)] == [token]
        await asyncio.sleep(leases.seconds / 8)


async def test_when_the_leader_is_lost_its_leases_last(etcd: Etcd) -> None:
    leases = EtcdLeases(f"{etcd.url}/leaderless", 6 * SECONDS)
    token = await leases.join("a")
    for _ in range(3):
        leader = etcd.leader()
        assert leader is not None
        etcd.kill(leader)

        async def renews() -> bool:
            try:
                return [one.token for one in await leases.renew(token)] == [token]
            except (Unavailable, InDoubt) as error:
                if error.code == LEASE_LOST:
                    raise
                return False

        await until(renews)
        etcd.start(leader)
        etcd.wait_ready()
    assert await leases.join("b") > token
    await leases.close()


async def test_who_asks_an_etcd_that_is_gone_hears_that_nothing_happened() -> None:
    leases = EtcdLeases(f"etcd://127.0.0.1:{free_port()},127.0.0.1:{free_port()}/order", SECONDS)
    with pytest.raises(Unavailable, match="no etcd of 2 answers"):
        await leases.join("a")
    await leases.close()


async def test_a_database_whose_clock_was_set_back_waits_for_nobody_who_is_lost(make_database: MakeDatabase) -> None:
    database = Database.open(await make_database("leases"), 2, "test")
    async with database.transaction() as connection:
        for statement in MEMBERS_DDL:
            await connection.execute(text(statement))
    leases = PostgresLeases(database, SECONDS)
    _, alive = await leases.join("lost"), await leases.join("alive")
    # All that it wrote before lies in its future now.
    async with database.transaction() as connection:
        await connection.execute(text("UPDATE replica_leases SET expires_at = expires_at + interval '1 hour'"))
    for _ in range(2):
        assert list(await leases.renew(alive)) == [Member(alive, "alive")]
    await database.close()
