"""Blocking access to the database of the Node stock service."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import asyncpg

from tests.support.running_service import rows
from tests.support.temp_databases import TempDatabaseManager
from tests.support.waiting import eventually

COUNT_LOCK_WAITERS = """
    SELECT count(*) FROM pg_stat_activity
     WHERE datname = current_database() AND application_name = 'stock' AND wait_event_type = 'Lock'
"""
END_CONNECTIONS = """
    SELECT pg_terminate_backend(pid) FROM pg_stat_activity
     WHERE datname = current_database() AND application_name = 'stock'
"""


class StockDatabase:
    """A new, empty database. The administrator drops it when the session ends."""

    def __init__(self, administrator: TempDatabaseManager) -> None:
        self._run = administrator.run_sync
        name = self._run(administrator.create_database("stock", None, ()))
        self.url = administrator.url_for(name)

    def rows(self, query: str, *values: Any) -> list[tuple[Any, ...]]:
        return self._run(rows(self.url, query, *values))

    def run_script(self, script: str) -> None:
        with self._connect() as connection:
            self._run(connection.execute(script))

    def add(self, sku: str, available: int) -> None:
        self.rows("INSERT INTO stock (sku, available) VALUES ($1, $2)", sku, available)

    def levels(self, sku: str) -> tuple[int, ...]:
        """Return the available, the held and the sold quantity."""
        (row,) = self.rows("SELECT available, held, sold FROM stock WHERE sku = $1", sku)
        return row

    @contextmanager
    def blocking_writes(self) -> Iterator[None]:
        """Stop each request between its barrier and its effect, until the block ends."""
        with self._connect() as connection:
            self._run(connection.execute("BEGIN; LOCK TABLE stock IN EXCLUSIVE MODE"))
            yield

    def wait_for_blocked_requests(self, count: int) -> None:
        def assert_blocked() -> None:
            ((waiters,),) = self.rows(COUNT_LOCK_WAITERS)
            assert waiters >= count, f"only {waiters} of {count} requests are blocked"

        eventually(assert_blocked)

    def end_service_connections(self) -> None:
        self.rows(END_CONNECTIONS)

    @contextmanager
    def _connect(self) -> Iterator[asyncpg.Connection[asyncpg.Record]]:
        connection = self._run(asyncpg.connect(self.url))
        try:
            yield connection
        finally:
            self._run(connection.close())
