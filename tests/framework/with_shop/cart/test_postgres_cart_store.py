"""The conformance suite for stores of carts, on PostgreSQL."""

from collections.abc import AsyncIterator
from datetime import timedelta
from functools import partial

import pytest

from cart.main import service
from cart.parts import store as open_store
from cart.store import CartKey, CartStore
from tests.framework.with_shop.cart.cart_store import (
    ALL,
    MAX_CARTS,
    WITH_LAMP,
    Abandon,
    CartStoreConformance,
    DeleteCustomer,
)
from tests.support.running_service import RunningService, describe, run_service, together
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until


async def age(running: RunningService, key: CartKey, days: int) -> None:
    """Move a cart's last edit into the past, and wait until the purge has left no items in it."""
    is_cart = "(customer_id, cart_id) = ($1, $2)"
    await running.rows(
        f"UPDATE carts SET edited_at = now() - $3::interval WHERE {is_cart}",  # noqa: S608
        *key,
        timedelta(days),
    )

    async def is_purged() -> bool:
        return not await running.rows(
            f"SELECT FROM carts WHERE {is_cart} AND state::text LIKE '%lamp%'", *key
        )

    await until(is_purged)


class TestPostgres(CartStoreConformance):
    @pytest.fixture
    async def running(self, make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
        async with run_service(
            service,
            await make_database("cart", service.migrations),
            background_tasks=True,
            peers={"order": "http://127.0.0.1:1"},
            max_carts_per_customer=MAX_CARTS,
            idempotency_key_retention_days=1e-9,  # Makes the purges frequent.
        ) as running:
            yield running

    @pytest.fixture
    def store(self, running: RunningService) -> CartStore:
        return open_store()

    @pytest.fixture
    def abandon(self, running: RunningService) -> Abandon:
        return partial(age, running, days=30)

    @pytest.fixture
    def delete_customer(self, store: CartStore) -> DeleteCustomer:
        async def delete(customer_id: str) -> None:
            async with service.transaction() as tx:
                await store.delete_customer(tx, customer_id)

        return delete

    async def test_concurrent_new_carts_stop_exactly_at_the_limit(
        self, store: CartStore, key: CartKey
    ) -> None:
        keys = [key._replace(cart_id=str(number)) for number in range(8)]
        outcomes = await together(*(store.update(new, WITH_LAMP.merge, ALL) for new in keys))
        assert sorted(map(describe, outcomes)) == ["done"] * MAX_CARTS + ["too-many-carts"] * (
            8 - MAX_CARTS
        )

    async def test_items_are_kept_for_a_month_and_summaries_for_a_year(
        self, running: RunningService, store: CartStore
    ) -> None:
        for days in (29, 359, 360):
            await store.update(CartKey("ada", str(days)), WITH_LAMP.merge, ALL)
        await running.rows(
            "UPDATE carts SET edited_at = now() - cart_id::int * interval '24 hours'"
        )

        async def is_purged() -> bool:
            carts = await running.rows("SELECT cart_id, is_expired FROM carts ORDER BY cart_id")
            return carts == [("29", False), ("359", True)]

        await until(is_purged)
