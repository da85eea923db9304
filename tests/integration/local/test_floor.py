"""The yardstick of `dockyard bench --baseline` measures something, and leaves nothing behind."""

import os

import asyncpg

from dockyard.load.floor import TABLES, run_floor
from libs.runtime.clock import SystemClock
from tests.conftest import MakeDatabase


async def test_four_bare_commits_are_measured_and_leave_no_table(make_database: MakeDatabase) -> None:
    urls = {name: await make_database(name) for name in TABLES}
    found = await run_floor(urls, os.getpid(), 4, 0.2, SystemClock())
    assert found.orders_per_s > 0 and found.p50_ms > 0 and found.cpu_ms_per_order > 0
    for url in urls.values():
        connection = await asyncpg.connect(url)
        assert await connection.fetchval("SELECT count(*) FROM pg_namespace WHERE nspname = 'dockyard_floor'") == 0
        await connection.close()
