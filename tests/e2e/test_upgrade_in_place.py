"""Tests that the shop upgrades the databases of an earlier version, and finishes the orders in them.

`earlier_databases/` has the output of `pg_dump --inserts` from a shop at framework revision `v2`. It was taken while
shipping did not respond. Never regenerate these files with newer code.
"""

import asyncio
from pathlib import Path
from urllib.parse import urlsplit

import asyncpg
import pytest

from dockyard.runtime.clock import SystemClock
from dockyard_cli.local.options import PlatformOptions
from shop.audit.runner import audit_databases
from tests.conftest import PlatformFactory
from tests.shop_system import SHOP
from tests.temp_databases import TempDatabaseManager
from tests.waiting import WAIT_TIMEOUT_SECONDS

# The dumps get older every day, and their records must not be purged.
KEEP_RECORDS = {"idempotency_key_retention_days": 3650, "transaction_history_retention_days": 3650}
DUMPS = {path.stem: path.read_text() for path in (Path(__file__).parent / "earlier_databases").glob("*.sql")}


async def count_pending_orders(url: str) -> int:
    connection = await asyncpg.connect(url)
    try:
        return int(await connection.fetchval("SELECT count(*) FROM order_view WHERE status = 'pending'"))
    finally:
        await connection.close()


async def execute(url: str, statements: str) -> None:
    connection = await asyncpg.connect(url)
    try:
        await connection.execute(statements)
    finally:
        await connection.close()


@pytest.mark.sweep
def test_unfinished_orders_of_an_earlier_version_finish(
    start_platform: PlatformFactory, administrator: TempDatabaseManager
) -> None:
    with start_platform(PlatformOptions(provision_only=True, migrate=False), spawn=True) as platform:
        urls, redis_url = platform.database_urls, platform.redis_url
        for service, dump in DUMPS.items():
            # That version had one role, which owned everything.
            role = urlsplit(urls[service]).username
            asyncio.run(execute(administrator.url, f"ALTER DATABASE {role} OWNER TO {role}"))
            admin_url = urlsplit(administrator.url)._replace(path=f"/{role}").geturl()
            asyncio.run(execute(admin_url, f"GRANT ALL ON SCHEMA public TO {role}"))
            asyncio.run(execute(urls[service], dump))
        assert asyncio.run(count_pending_orders(urls["order"])) == 3
        platform.down()

        environ = {name: service.to_environ(KEEP_RECORDS) for name, service in SHOP.services.items()}
        options = PlatformOptions(postgres_url=administrator.url, redis_url=redis_url, environ=environ)
        platform.up(options, stop_with_parent=True)

        report = asyncio.run(audit_databases(urls, SystemClock(), WAIT_TIMEOUT_SECONDS, print))
        assert (report.settled, report.violations) == (True, ())
        assert asyncio.run(count_pending_orders(urls["order"])) == 0
        with pytest.raises(asyncpg.InsufficientPrivilegeError):
            asyncio.run(execute(urls["payment"], "DELETE FROM postings"))
