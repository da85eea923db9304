"""Tests that ids sort in byte order in every service, even if the database has a natural-language collation.

The test databases use such a collation if the server supports one.
"""

from collections.abc import Awaitable, Callable

import asyncpg
import httpx
import pytest

from inventory.main import service as inventory
from inventory.queries import list_products
from shipping.main import service as shipping
from shipping.queries import list_carriers
from shop.service_names import SERVICE_NAMES
from tests.framework.with_shop.order.harness import open_orders
from tests.support.running_service import run_service
from tests.support.shop_system import migrations_of
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer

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
        INSERT INTO dockyard.operator_actions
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


async def fetch_all_pages(page: PageFetcher) -> list[str]:
    """Follow the page tokens and return the items of all pages."""
    result, next_token = await page("")
    while next_token:
        more, next_token = await page(next_token)
        result += more
    return result


async def test_orders_are_paged_newest_first(make_database: DatabaseFactory) -> None:
    url = await seed_database(make_database, "order")
    headers = bearer("sam", "staff", "operator")
    async with (
        open_orders(url) as orders,
        httpx.AsyncClient(
            transport=httpx.ASGITransport(orders.service.app), base_url="http://t", headers=headers
        ) as public,
        httpx.AsyncClient(
            transport=httpx.ASGITransport(orders.service.admin_app),
            base_url="http://t",
            headers=headers,
        ) as admin,
    ):

        async def list_ids(
            client: httpx.AsyncClient, path: str, key: str, **filters: str
        ) -> list[str]:
            async def page(token: str) -> tuple[list[str], str]:
                body = (
                    await client.get(
                        path, params={"page_size": PAGE_SIZE, "page_token": token, **filters}
                    )
                ).json()
                return [item[key] for item in body[path.rpartition("/")[2]]], body[
                    "next_page_token"
                ]

            return await fetch_all_pages(page)

        newest_first = sorted(IDS, reverse=True)
        assert await list_ids(public, "/v1/orders", "order_id") == newest_first
        assert await list_ids(public, "/v1/orders", "order_id", customer="ada") == newest_first
        assert await list_ids(admin, "/v1/transactions", "transaction_id") == sorted(IDS)
        actions = await list_ids(admin, "/v1/transactions/actions", "action_id")
        assert [action_id.replace("act", "ord") for action_id in actions] == newest_first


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
async def test_every_text_column_declares_byte_order(
    shared_database: DatabaseFactory, service: str
) -> None:
    """Check that every text column is declared `COLLATE "C"`, which pages, cursors and lock order rely on."""
    connection = await asyncpg.connect(await shared_database(migrations_of(service)))
    undeclared = await connection.fetch(
        """
        SELECT table_name, column_name FROM information_schema.columns
         WHERE table_schema IN ('public', 'dockyard') AND data_type = 'text' AND collation_name IS DISTINCT FROM 'C'
        """
    )
    await connection.close()

    assert undeclared == []
