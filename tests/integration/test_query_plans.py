"""Tests that a stock deduction, charge or booking scans no whole table or index, even if planned on small tables."""

from pathlib import Path
from typing import Any

import asyncpg
import pytest

from tests.conftest import DatabaseFactory
from tests.integration.inventory.harness import confirm, deduct, serve_inventory
from tests.integration.participant.participant_adapters import PARTICIPANT_ADAPTERS
from tests.participant_commands import RESERVE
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


each_participant = pytest.mark.parametrize(
    "opened", PARTICIPANT_ADAPTERS, ids=lambda open_participant: open_participant.__name__.removeprefix("open_")
)


@each_participant
async def test_a_step_does_no_full_scan_even_if_planned_on_small_tables(
    opened: Any, make_database: DatabaseFactory
) -> None:
    urls = []

    async def make_and_record(name: str, migrations: Path | None = None) -> str:
        urls.append(await make_database(name, migrations))
        return urls[-1]

    for initial_rows in (0, SMALL_TABLE_ROWS):
        # The second round plans every statement with statistics of tables that have a few rows.
        async with opened(make_and_record) as participant:
            for number in range(initial_rows):
                await participant.do(transaction_id=f"before_{number}")
            await analyze(urls[-1])
            for number in range(ORDERS):
                await participant.do(transaction_id=f"ord_{number}")
        assert await find_full_scans(urls[-1]) == []


@pytest.mark.parametrize("initial_rows", [0, SMALL_TABLE_ROWS])
async def test_a_deduction_does_no_full_scan(make_database: DatabaseFactory, initial_rows: int) -> None:
    async with serve_inventory(make_database) as inventory:
        await inventory.create_products("k", bolt=100)
        await inventory.execute(*(deduct(f"before_{number}", bolt=1) for number in range(initial_rows)))
        await analyze(inventory.running.url)
        for number in range(ORDERS):
            assert await inventory.execute(deduct(f"ord_{number}", RESERVE, bolt=1)) == ["ok"]
            assert await inventory.execute(confirm(f"ord_{number}")) == ["ok"]
    assert await find_full_scans(inventory.running.url) == []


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
