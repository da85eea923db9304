"""Queries beside the code under test. They reuse their connections, because opening one costs more than a query."""

from typing import Any

import asyncpg

# The idle connections to each database of the current test, by URL.
_idle: dict[str, list[asyncpg.Connection]] = {}


def keep(url: str) -> None:
    """Reuse the connections to `url` until `close` is called. All queries must then run in one event loop."""
    _idle[url] = []


async def close(url: str) -> None:
    for connection in _idle.pop(url, ()):
        await connection.close()


async def fetch(url: str, query: str, *values: Any) -> list[asyncpg.Record]:
    """Run a statement on a connection that nothing else uses meanwhile, and return its records."""
    idle = _idle.get(url)
    # A cached statement would become invalid when a test alters its table.
    connection = idle.pop() if idle else await asyncpg.connect(url, statement_cache_size=0)
    is_reusable = False
    try:
        records = list(await connection.fetch(query, *values))
        is_reusable = url in _idle
        return records
    finally:
        if is_reusable:
            _idle[url].append(connection)
        else:
            await connection.close()
