"""Tests the Cassandra store for carts on three nodes. They need Java, so the stage `cassandra` runs this file."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import cast

import msgspec
import pytest

from cart.cassandra import MAX_ROWS, CassandraCartStore, open_store
from cart.domain import Cart, Edit
from cart.service import CartSettings
from cart.store import CartKey, CartStore, Consistency
from dockyard import InDoubtError, Transaction, UnavailableError
from dockyard.clock import IdGenerator, SystemClock
from dockyard.errors import StartupError
from lab.drill.cassandra_cluster import CassandraCluster, CassandraNode, run_cassandra
from tests.framework.with_shop.cart.cart_store import (
    MAX_CARTS,
    QUORUM,
    WITH_LAMP,
    Abandon,
    CartStoreConformance,
    DeleteCustomer,
)

ONE, ALL = Consistency.ONE, Consistency.ALL
WITH_MUG = Cart().apply([Edit("laptop", {}, "mug", 1)])


def connect(
    node: CassandraNode, *, pinned: bool
) -> AbstractAsyncContextManager[CassandraCartStore]:
    settings = CartSettings.model_construct(
        cassandra_hosts=[node.address],
        cassandra_pinned=pinned,
        cassandra_timeout_seconds=60,
        max_carts_per_customer=MAX_CARTS,
    )
    return open_store(settings, IdGenerator(SystemClock()).new)


@pytest.fixture(scope="module")
def cluster() -> Iterator[CassandraCluster]:
    with run_cassandra() as cluster:
        asyncio.run(cluster.start())
        yield cluster


@pytest.fixture
async def store(cluster: CassandraCluster) -> AsyncIterator[CartStore]:
    async with connect(cluster.nodes[0], pinned=False) as store:
        yield store


@pytest.fixture
def delete_customer(store: CartStore) -> DeleteCustomer:
    return partial(store.delete_customer, cast(Transaction, None))  # Cassandra does not use it.


@pytest.fixture
def key(request: pytest.FixtureRequest) -> CartKey:
    return CartKey("ada", request.node.name)


@pytest.fixture
def abandon(cluster: CassandraCluster) -> Abandon:
    async def expire_cells(key: CartKey) -> None:
        """Do what the time to live does."""
        for node in cluster.nodes:
            for row in await node.query(f"SELECT row_id FROM {select_cart(key)}", own_data=True):  # noqa: S608
                await node.query(
                    f"DELETE cart FROM {select_cart(key)} AND row_id = '{row.row_id}'",
                    own_data=True,
                )

    return expire_cells


def select_cart(key: CartKey) -> str:
    return f"cart.versions WHERE customer_id = '{key.customer_id}' AND cart_id = '{key.cart_id}'"


async def fill(store: CassandraCartStore, key: CartKey) -> None:
    """Add so many empty rows that the next read compacts the cart."""
    await asyncio.gather(*(store.save(key, Cart(), ALL) for _ in range(MAX_ROWS)))


class TestCassandraCartStore(CartStoreConformance):
    pass


async def test_compaction_keeps_a_row_that_it_did_not_read(
    cluster: CassandraCluster, key: CartKey
) -> None:
    """An old write has reached a quorum, but not the node that the compaction reads from."""
    first, *others = cluster.nodes
    values = f"'ada', '{key.cart_id}', 'old', 0x{msgspec.json.encode(WITH_MUG).hex()}"
    for node in others:
        await node.query(
            f"INSERT INTO cart.versions (customer_id, cart_id, row_id, cart) VALUES ({values}) USING TIMESTAMP 1",  # noqa: S608
            own_data=True,
        )
    async with connect(first, pinned=True) as store:
        await store.save(key, WITH_LAMP, ALL)
        await fill(store, key)

        assert await store.load(key, ONE) == WITH_LAMP
        assert len(await first.query(f"SELECT row_id FROM {select_cart(key)}", own_data=True)) == 1  # noqa: S608
        assert await store.load(key, ALL) == WITH_LAMP.merge(WITH_MUG)


async def test_a_cart_in_use_keeps_the_items_of_its_expired_rows(
    store: CassandraCartStore, key: CartKey, abandon: Abandon
) -> None:
    both = WITH_LAMP.merge(WITH_MUG)
    await store.save(key, WITH_LAMP, ALL)
    await abandon(key)
    await store.save(key, both, ALL)
    assert await store.load(key, QUORUM) == both


async def test_no_read_sees_half_a_compaction(store: CassandraCartStore, key: CartKey) -> None:
    """After the first compaction, only the merged row has the lamp."""
    await store.save(key, WITH_LAMP, ALL)
    for _ in range(100):
        await fill(store, key)
        levels = [ONE, QUORUM] * 4
        assert await asyncio.gather(*(store.load(key, level) for level in levels)) == [
            WITH_LAMP
        ] * len(levels)
        assert await store.load(key, ONE) == WITH_LAMP


async def test_a_frozen_node_stops_only_requests_that_need_all_nodes(
    cluster: CassandraCluster, key: CartKey
) -> None:
    async with connect(cluster.nodes[0], pinned=True) as store:
        with cluster.freeze(cluster.nodes[2]):
            await store.save(key, WITH_LAMP, QUORUM)
            assert await store.load(key, QUORUM) == WITH_LAMP
            with pytest.raises(UnavailableError):
                await store.load(key, ALL)
            with pytest.raises(InDoubtError):
                await store.save(key, WITH_MUG, ALL)
    await cluster.wait_for_gossip(cluster.nodes[2], "UP")


async def test_the_startup_fails_without_a_node(cluster: CassandraCluster) -> None:
    with pytest.raises(StartupError, match="cannot use Cassandra"):
        async with connect(cluster.spare, pinned=False):
            pass
