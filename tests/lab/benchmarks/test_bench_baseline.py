"""Test that the plain SQL benchmark of `dockyard bench --baseline` gives results and leaves no tables behind."""

import os

import asyncpg

from dockyard.clock import SystemClock
from lab.load.sql_baseline import DDL_BY_SERVICE, measure_baseline
from tests.support.temp_databases import DatabaseFactory


async def test_baseline_is_measured_and_leaves_no_tables(make_database: DatabaseFactory) -> None:
    urls = {name: await make_database(name) for name in DDL_BY_SERVICE}
    result = await measure_baseline(urls, os.getpid(), 4, 0.2, SystemClock())
    assert result.orders_per_s > 0 and result.p50_ms > 0 and result.cpu_ms_per_order > 0
    for url in urls.values():
        connection = await asyncpg.connect(url)
        assert (
            await connection.fetchval(
                "SELECT count(*) FROM pg_namespace WHERE nspname = 'dockyard_baseline'"
            )
            == 0
        )
        await connection.close()
