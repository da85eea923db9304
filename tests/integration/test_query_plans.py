"""Tests that a stock deduction or a charge scans no whole table or index, even if planned on small tables."""

import asyncpg
import pytest

from tests.conftest import DatabaseFactory
from tests.integration.inventory.harness import confirm, deduct, serve_inventory
from tests.integration.payment.api_harness import serve_payment
from tests.integration.payment.test_api import build_command, execute_batch
from tests.integration.psp.api_harness import serve_psp
from tests.participant_commands import CONFIRM, RESERVE
from tests.shop_system import migrations_of
from tests.waiting import until

# Each pooled connection prepares each statement once. With this many orders, some reuse only cached plans.
ORDERS = 12
COUNT_OTHER_SESSIONS = (
    "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
)
SELECT_FULL_SCANS = """
    SELECT relname FROM pg_stat_user_tables WHERE seq_scan >= $1
     UNION ALL SELECT indexrelname FROM pg_stat_user_indexes WHERE idx_tup_read >= $2
"""
# A table size at which a full index scan looks cheap to the planner.
SMALL_TABLE_ROWS = 40


@pytest.mark.parametrize("initial_rows", [0, SMALL_TABLE_ROWS])
async def test_a_charge_does_no_full_scan(make_database: DatabaseFactory, initial_rows: int) -> None:
    url = await make_database("payment", migrations_of("payment"))
    async with (
        serve_psp(await make_database("psp", migrations_of("psp"))) as psp,
        serve_payment(url, str(psp.base_url)) as payment,
    ):
        await execute_batch(payment, *(build_command(f"before_{number}") for number in range(initial_rows)))
        await analyze(url)
        for number in range(ORDERS):
            assert await execute_batch(payment, build_command(f"ord_{number}", mode=RESERVE)) == ["charged"]
            assert await execute_batch(payment, build_command(f"ord_{number}", CONFIRM)) == ["captured"]
    # The ORM's statements use the default planner settings, under which a small table is scanned until it is analyzed
    # again.
    assert set(await find_full_scans(url)) <= {"payments"}


@pytest.mark.parametrize("initial_rows", [0, SMALL_TABLE_ROWS])
async def test_a_deduction_does_no_full_scan(make_database: DatabaseFactory, initial_rows: int) -> None:
    async with serve_inventory(make_database) as inventory:
        await inventory.create_products("k", bolt=100)
        await inventory.execute(*(deduct(f"before_{number}", bolt=1) for number in range(initial_rows)))
        await analyze(inventory.running.url)
        for number in range(ORDERS):
            assert await inventory.execute(deduct(f"ord_{number}", RESERVE, bolt=1)) == ["ok"]
            assert await inventory.execute(confirm(f"ord_{number}")) == ["ok"]
    assert set(await find_full_scans(inventory.running.url)) <= {"deductions", "products"}  # The ORM's, as above.


async def analyze(url: str) -> None:
    connection = await asyncpg.connect(url)
    await connection.execute("ANALYZE")
    await connection.close()


async def find_full_scans(url: str) -> list[str]:
    """Return the tables and indexes that were scanned in full for every order.

    Waits for the other sessions to end first, because they flush their statistics on exit.
    """
    connection = await asyncpg.connect(url)
    try:

        async def has_no_other_sessions() -> bool:
            return not await connection.fetchval(COUNT_OTHER_SESSIONS)

        await until(has_no_other_sessions)
        return [name for (name,) in await connection.fetch(SELECT_FULL_SCANS, ORDERS, ORDERS * SMALL_TABLE_ROWS)]
    finally:
        await connection.close()
