"""Tests that ids sort in byte order in every service, even if the database has a natural-language collation.

The test databases use such a collation if the server supports one.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import asyncpg
import pytest

from dockyard.db.database import Database
from dockyard.eventsourcing.projector import Projector
from dockyard.runtime.clock import SystemClock
from dockyard.saga.postgres_log import PostgresSagaLog
from inventory.main import service as inventory
from inventory.products import list_products
from order.adapters import order_projection
from order.adapters.admin_queries import PostgresAdminQueries
from order.adapters.queries import PostgresOrderQueries
from order.saga import INPUT_TYPES, SAGAS
from shipping.main import service as shipping
from shipping.queries import list_carriers
from shop.service_names import SERVICE_NAMES
from tests.conftest import DatabaseFactory
from tests.running_service import run_service
from tests.shop_system import migrations_of
from tests.waiting import WAIT_TIMEOUT_SECONDS

# A natural-language collation sorts these differently: it interleaves cases and puts punctuation first.
IDS = ("ord_A", "ord_Z-1", "ord_Z.1", "ord_Za", "ord_a", "ord_b_1", "ord_b1")
PAGE_SIZE = 3
# Statements that insert one row per id into each paginated table.
ROWS = {
    "order": (
        """
        INSERT INTO order_view VALUES ($1, 'ada', 'pending', '', 'naive', '[]', 1, 'EUR',
          '{"name": "", "street": "", "city": "", "postcode": "", "zone": ""}', now(), now(), 1)
        """,
        """
        INSERT INTO operator_actions
        VALUES (replace($1, 'ord', 'act'), $1, '', 'tx', 'retry', '', 'olga', 'rain', '', '', false, now())
        """,
    ),
    "inventory": ("INSERT INTO products VALUES ($1, 'Lamp', 1, 'EUR', 0, 0, 0, 0, 1)",),
    "shipping": ("INSERT INTO carriers VALUES ($1, 'Gull Post')",),
}

PageFetcher = Callable[[str], Awaitable[tuple[list[str], str]]]


async def seed_database(make_database: DatabaseFactory, service: str) -> str:
    url = await make_database(service, migrations_of(service))
    connection = await asyncpg.connect(url)
    for statement in ROWS[service]:
        await connection.executemany(statement, [(item,) for item in IDS])
    await connection.close()
    return url


@asynccontextmanager
async def seeded_database(make_database: DatabaseFactory, service: str) -> AsyncIterator[Database]:
    database = Database.open(await seed_database(make_database, service), 2, "test")
    yield database
    await database.close()


async def fetch_all_pages(page: PageFetcher) -> list[str]:
    """Follow the page tokens and return the items of all pages."""
    result, next_token = await page("")
    while next_token:
        more, next_token = await page(next_token)
        result += more
    return result


async def test_orders_are_paged_newest_first(make_database: DatabaseFactory) -> None:
    async with seeded_database(make_database, "order") as database:
        clock = SystemClock()
        queries = PostgresOrderQueries(
            database,
            Projector(database, order_projection.PROJECTION_NAME, ["Order"], order_projection.apply_events, clock),
            catch_up_timeout_seconds=WAIT_TIMEOUT_SECONDS,
        )

        def orders(customer: str) -> PageFetcher:
            async def page(before: str) -> tuple[list[str], str]:
                result, _ = await queries.list_orders(customer, PAGE_SIZE, before)
                return [order.order_id for order in result.orders], result.next_before

            return page

        assert await fetch_all_pages(orders("")) == await fetch_all_pages(orders("ada")) == sorted(IDS, reverse=True)
        reader = PostgresAdminQueries(database, SAGAS, PostgresSagaLog(database, INPUT_TYPES), queries, clock)

        async def transactions(after: str) -> tuple[list[str], str]:
            result = await reader.list_unfinished("", PAGE_SIZE, after)
            return [item.transaction_id for item in result.transactions], result.next_after

        async def actions(before: str) -> tuple[list[str], str]:
            result = await reader.list_actions("", PAGE_SIZE, before)
            return [item.action_id.replace("act", "ord") for item in result.actions], result.next_before

        assert await fetch_all_pages(transactions) == sorted(IDS)
        assert await fetch_all_pages(actions) == sorted(IDS, reverse=True)


async def test_products_are_paged_by_sku(make_database: DatabaseFactory) -> None:
    async with run_service(inventory, await seed_database(make_database, "inventory")):

        async def products(after: str) -> tuple[list[str], str]:
            result, next_token = await list_products(after, PAGE_SIZE)
            return [item.sku for item in result], next_token

        assert await fetch_all_pages(products) == sorted(IDS)


async def test_carriers_are_paged_by_id(make_database: DatabaseFactory) -> None:
    async with run_service(shipping, await seed_database(make_database, "shipping")):

        async def carriers(after: str) -> tuple[list[str], str]:
            result, next_token = await list_carriers(after, PAGE_SIZE)
            return [carrier.carrier_id for carrier in result], next_token

        assert await fetch_all_pages(carriers) == sorted(IDS)


@pytest.mark.parametrize("service", SERVICE_NAMES)
async def test_every_text_column_declares_byte_order(shared_database: DatabaseFactory, service: str) -> None:
    """Check that every text column is declared `COLLATE "C"`, which pages, cursors and lock order rely on."""
    connection = await asyncpg.connect(await shared_database(migrations_of(service)))
    undeclared = await connection.fetch(
        """
        SELECT table_name, column_name FROM information_schema.columns
         WHERE table_schema = current_schema() AND data_type = 'text' AND collation_name IS DISTINCT FROM 'C'
        """
    )
    await connection.close()

    assert undeclared == []
