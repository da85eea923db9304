"""Query plans: a step scans no whole table or index, even if it was planned while the tables were small."""

from pathlib import Path
from typing import Any

import asyncpg
import pytest

from tests.conftest import MakeDatabase
from tests.integration.participant.subjects import SUBJECTS
from tests.waiting import until

# Each connection of a pool prepares each statement once: one of so many orders meets only what is prepared.
ORDERS = 12
OTHERS = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
READ_WHOLE = """
    SELECT relname FROM pg_stat_user_tables WHERE seq_scan >= $1
     UNION ALL SELECT indexrelname FROM pg_stat_user_indexes WHERE idx_tup_read >= $2
"""
# Rows for which reading a whole index looks cheap.
FEW = 40


each_participant = pytest.mark.parametrize("opened", SUBJECTS, ids=lambda opened: opened.__name__.removeprefix("open_"))


@each_participant
async def test_a_step_reads_no_table_whole_whenever_it_was_planned(opened: Any, make_database: MakeDatabase) -> None:
    urls = []

    async def noted(name: str, migrations: Path | None = None) -> str:
        urls.append(await make_database(name, migrations))
        return urls[-1]

    for begins_with in (0, FEW):
        # The second time each statement is planned anew, for tables that look as if they always had a few rows.
        async with opened(noted) as subject:
            for number in range(begins_with):
                await subject.do(transaction_id=f"before_{number}")
            await analysed(urls[-1])
            for number in range(ORDERS):
                await subject.do(transaction_id=f"ord_{number}")
        assert await read_whole(urls[-1]) == []


async def analysed(url: str) -> None:
    connection = await asyncpg.connect(url)
    await connection.execute("ANALYZE")
    await connection.close()


async def read_whole(url: str) -> list[str]:
    """What each order read from one end to the other; found when all who used the database have gone."""
    connection = await asyncpg.connect(url)
    try:

        async def all_gone() -> bool:
            return not await connection.fetchval(OTHERS)

        await until(all_gone)
        return [name for (name,) in await connection.fetch(READ_WHOLE, ORDERS, ORDERS * FEW)]
    finally:
        await connection.close()
