"""Test helpers that append events to the PostgreSQL event store and read them back."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime

import asyncpg

from dockyard.db.database import Database
from dockyard.eventsourcing.position import START_POSITION
from dockyard.eventsourcing.store import AppendRequest, EventPage, NewEvent, PostgresEventStore

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


async def execute_all(url: str, *statements: str) -> None:
    connection = await asyncpg.connect(url)
    for statement in statements:
        await connection.execute(statement)
    await connection.close()


async def append_events(database: Database, stream_id: str, *types: str, after: int = 0) -> bool:
    """Append one event per type name to an event store stream, and return whether it was at version `after`."""
    async with database.transaction() as connection:
        events = [NewEvent(type_, b"{}", NOON) for type_ in types or ("Placed",)]
        positions = await PostgresEventStore(connection).append(
            [AppendRequest("Trip", stream_id, after, events)]
        )
    return bool(positions)


async def read_page(
    database: Database, after: int = START_POSITION, limit: int = 1000
) -> EventPage:
    async with database.read() as connection:
        return await PostgresEventStore(connection).read_after(after, limit)


async def visible_events(database: Database, after: int = START_POSITION) -> list[str]:
    """Return the stream id and version of each event that an event store reader sees after position `after`."""
    return [
        f"{event.stream_id} {event.version}" for event in (await read_page(database, after)).events
    ]


@asynccontextmanager
async def open_transaction(url: str, *statements: str) -> AsyncIterator[asyncpg.Connection]:
    """Open a transaction on a separate connection, run the statements, and leave it uncommitted."""
    connection = await asyncpg.connect(url)
    try:
        await connection.execute("BEGIN")
        for statement in statements:
            await connection.execute(statement)
        yield connection
    finally:
        await connection.close()


def insert_event_sql(stream_id: str, version: int = 1) -> str:
    """Return an SQL statement that inserts one test event into the event store's table."""
    return (
        "INSERT INTO dockyard.events (stream_id, version, type, data, traceparent, recorded_at, stream_type)"  # noqa: S608  (test constants)
        f" VALUES ('{stream_id}', {version}, 'Placed', '{{}}', '', now(), 'Trip')"
    )
