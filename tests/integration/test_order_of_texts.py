"""Identifiers sort by their bytes in every service, also where the database sorts as people do.

The tests' databases do, unless the server cannot.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import asyncpg
import pytest

from dockyard.local.services import at_offset
from libs.eventsourcing.projection import Projector
from libs.participant.prepared import Prepared
from libs.runtime.clock import Ids, SystemClock
from libs.runtime.database import Database
from libs.saga.postgres_log import PostgresSagaLog
from libs.topology import NAMES
from services.inventory.adapters.queries import InventoryQueries
from services.order.adapters import view
from services.order.adapters.operations import OperationsReader
from services.order.adapters.queries import OrderQueries
from services.order.saga import INPUTS, SAGAS
from services.psp.adapters.postgres import PostgresCharges
from services.shipping.adapters.queries import ShippingQueries
from tests.conftest import MakeDatabase
from tests.waiting import HANGS_SECONDS

SERVICES = at_offset(0)
# People put capitals beside small letters, and punctuation before both.
IDS = ("ord_A", "ord_Z-1", "ord_Z.1", "ord_Za", "ord_a", "ord_b_1", "ord_b1")
FEW = 3
# What every page is about, one row for each id.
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
    "psp": (
        """
        INSERT INTO charges (charge_id, key, reference, amount_minor, currency, capture, status)
        VALUES ($1, $1, 'r', 1, 'EUR', true, 'captured')
        """,
    ),
}

Page = Callable[[str], Awaitable[tuple[list[str], str]]]


@asynccontextmanager
async def filled(make_database: MakeDatabase, service: str) -> AsyncIterator[Database]:
    url = await make_database(service, SERVICES[service].migrations)
    connection = await asyncpg.connect(url)
    for statement in ROWS[service]:
        await connection.executemany(statement, [(one,) for one in IDS])
    await connection.close()
    database = Database.open(url, 2, "test")
    yield database
    await database.close()


async def walked(page: Page) -> list[str]:
    """Everything, a few at a time."""
    found, following = await page("")
    while following:
        more, following = await page(following)
        found += more
    return found


async def test_orders_are_paged_newest_first(make_database: MakeDatabase) -> None:
    async with filled(make_database, "order") as database:
        clock = SystemClock()
        queries = OrderQueries(
            database, Projector(database, view.VIEW_NAME, view.apply, clock), patience_seconds=HANGS_SECONDS
        )

        def orders(customer: str) -> Page:
            async def page(before: str) -> tuple[list[str], str]:
                found, _ = await queries.page(customer, FEW, before)
                return [order.order_id for order in found.orders], found.next_before

            return page

        assert await walked(orders("")) == await walked(orders("ada")) == sorted(IDS, reverse=True)
        reader = OperationsReader(database, SAGAS, PostgresSagaLog(database, INPUTS), queries, clock)

        async def transactions(after: str) -> tuple[list[str], str]:
            found = await reader.page("", FEW, after)
            return [one.transaction_id for one in found.transactions], found.next_after

        async def actions(before: str) -> tuple[list[str], str]:
            found = await reader.actions("", FEW, before)
            return [one.action_id.replace("act", "ord") for one in found.actions], found.next_before

        assert await walked(transactions) == sorted(IDS)
        assert await walked(actions) == sorted(IDS, reverse=True)


async def test_products_are_paged_by_sku(make_database: MakeDatabase) -> None:
    async with filled(make_database, "inventory") as database:
        queries = InventoryQueries(database, Prepared(database, "inventory"))

        async def products(after: str) -> tuple[list[str], str]:
            found, following = await queries.page(after, FEW)
            return [one.sku for one in found], following

        assert await walked(products) == sorted(IDS)


async def test_carriers_are_paged_by_id(make_database: MakeDatabase) -> None:
    async with filled(make_database, "shipping") as database:
        queries = ShippingQueries(database, Prepared(database, "shipping"))

        async def carriers(after: str) -> tuple[list[str], str]:
            found, following = await queries.carriers(after, FEW)
            return [carrier_id for carrier_id, _, _ in found], following

        assert await walked(carriers) == sorted(IDS)


async def test_charges_are_paged_by_id(make_database: MakeDatabase) -> None:
    async with filled(make_database, "psp") as database:
        memory = PostgresCharges(database, Ids(SystemClock()))

        async def charges(after: str) -> tuple[list[str], str]:
            found, following = await memory.page("", after, FEW)
            return [one.charge_id for one in found], following

        assert await walked(charges) == sorted(IDS)


@pytest.mark.parametrize("service", NAMES)
async def test_every_text_column_declares_byte_order(shared_database: MakeDatabase, service: str) -> None:
    """Pages, cursors and lock order rely on it. Write `text COLLATE "C"` in the migration."""
    connection = await asyncpg.connect(await shared_database(SERVICES[service].migrations))
    undeclared = await connection.fetch(
        """
        SELECT table_name, column_name FROM information_schema.columns
         WHERE table_schema = current_schema() AND data_type = 'text' AND collation_name IS DISTINCT FROM 'C'
        """
    )
    await connection.close()

    assert undeclared == []
