"""Conformance tests for the stores (memory, PostgreSQL) of the expiring leases that track live replicas."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest
import pytest_asyncio
from sqlalchemy import text

from dockyard.clock import SystemClock
from dockyard.cluster.lease_store import LEASE_LOST, LeaseStore, Member
from dockyard.cluster.postgres_lease_store import PostgresLeaseStore
from dockyard.db.database import Database
from dockyard.errors import UnavailableError
from tests.support.fakes.lease_store import MemoryLeaseStore
from tests.support.waiting import until

MakeDatabase = Callable[..., Awaitable[str]]
TTL_SECONDS = 2.0


@pytest_asyncio.fixture(params=["memory", "postgres"])
async def store(
    request: pytest.FixtureRequest, make_database: MakeDatabase
) -> AsyncIterator[LeaseStore]:
    if request.param == "memory":
        yield MemoryLeaseStore(SystemClock(), TTL_SECONDS)
        return
    database = Database(await make_database("leases", seed_sql=("SELECT 1",)), 2, "test")
    yield PostgresLeaseStore(database, TTL_SECONDS)
    await database.close()


async def test_each_token_is_higher_than_all_before(store: LeaseStore) -> None:
    first = await store.acquire("a")
    await store.release(first)
    second, third = await store.acquire("a"), await store.acquire("b")
    assert 0 < first < second < third


async def test_renew_returns_all_live_members(store: LeaseStore) -> None:
    a, b = await store.acquire("a"), await store.acquire("b")
    assert (
        list(await store.renew(a)) == list(await store.renew(b)) == [Member(a, "a"), Member(b, "b")]
    )
    await store.release(b)
    assert list(await store.renew(a)) == [Member(a, "a")]


async def test_released_lease_cannot_be_renewed(store: LeaseStore) -> None:
    a, b = await store.acquire("a"), await store.acquire("b")
    await store.renew(a)
    await store.release(b)
    await store.release(b)
    with pytest.raises(UnavailableError) as error:
        await store.renew(b)
    assert error.value.code == LEASE_LOST


async def test_expired_lease_cannot_be_renewed(store: LeaseStore) -> None:
    expiring, alive = await store.acquire("expiring"), await store.acquire("alive")

    async def is_alone() -> bool:
        return list(await store.renew(alive)) == [Member(alive, "alive")]

    await until(is_alone)
    with pytest.raises(UnavailableError) as error:
        await store.renew(expiring)
    assert error.value.code == LEASE_LOST


@pytest.mark.real_timeouts
async def test_renewed_lease_outlasts_its_ttl(store: LeaseStore) -> None:
    token, clock = await store.acquire("a"), SystemClock()
    started_at = clock.monotonic()
    while clock.monotonic() < started_at + 1.5 * store.ttl_seconds:
        assert [member.token for member in await store.renew(token)] == [token]
        await asyncio.sleep(store.ttl_seconds / 8)


async def test_dead_member_is_dropped_after_the_database_clock_is_set_back(
    make_database: MakeDatabase,
) -> None:
    database = Database(await make_database("leases", seed_sql=("SELECT 1",)), 2, "test")
    store = PostgresLeaseStore(database, TTL_SECONDS)
    _, alive = await store.acquire("dead"), await store.acquire("alive")
    # Moving every expiry into the future has the same effect as setting the clock back.
    async with database.transaction() as connection:
        await connection.execute(
            text("UPDATE dockyard.replica_leases SET expires_at = expires_at + interval '1 hour'")
        )
    for _ in range(2):
        assert list(await store.renew(alive)) == [Member(alive, "alive")]
    await database.close()
