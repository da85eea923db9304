"""The plans that PostgreSQL chooses for the queries of a service that runs in the test's process."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from json import loads
from typing import Any

import asyncpg
from sqlalchemy import Engine, event

# PostgreSQL plans a statement for its parameters at first, and may later cache one plan for all parameters.
PLAN_CACHE_MODES = ("force_custom_plan", "force_generic_plan")


@dataclass(frozen=True)
class Query:
    sql: str
    parameters: Sequence[object]


@dataclass(frozen=True)
class TableAccess:
    """The indexes and the number of rows that a query has read from a table, including discarded rows."""

    indexes: set[str]
    rows: int


@contextmanager
def record_queries(table: str) -> Iterator[list[Query]]:
    """Collect the queries on a table that SQLAlchemy sends during the block."""
    queries: list[Query] = []

    def record(_connection: object, _cursor: object, sql: str, parameters: Any, *_: object) -> None:
        if f"FROM {table}" in sql:
            queries.append(Query(sql, parameters))

    event.listen(Engine, "before_cursor_execute", record)
    try:
        yield queries
    finally:
        event.remove(Engine, "before_cursor_execute", record)


async def explain(url: str, table: str, queries: Sequence[Query]) -> list[TableAccess]:
    """Run each query under `EXPLAIN ANALYZE`, with a custom and with a generic plan."""
    accesses = []
    connection = await asyncpg.connect(url)
    try:
        for query in queries:
            await connection.execute(f"PREPARE explained AS {query.sql}")
            arguments = ", ".join(f"$value${value}$value$" for value in query.parameters)

            for mode in PLAN_CACHE_MODES:
                await connection.execute(f"SET plan_cache_mode = {mode}")
                output = await connection.fetchval(
                    f"EXPLAIN (ANALYZE, FORMAT JSON) EXECUTE explained({arguments})"
                )
                accesses.append(_summarise(loads(output)[0]["Plan"], table))

            await connection.execute("DEALLOCATE explained")
    finally:
        await connection.close()
    return accesses


def _summarise(plan: dict[str, Any], table: str) -> TableAccess:
    scans = [node for node in _walk(plan) if node.get("Relation Name") == table]
    indexes = {node["Index Name"] for scan in scans for node in _walk(scan) if "Index Name" in node}
    rows = sum(
        (scan["Actual Rows"] + scan.get("Rows Removed by Filter", 0)) * scan["Actual Loops"]
        for scan in scans
    )
    return TableAccess(indexes, round(rows))


def _walk(node: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield node
    for child in node.get("Plans", ()):
        yield from _walk(child)
