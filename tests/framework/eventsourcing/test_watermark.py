"""Tests that event store readers skip no event and wait only for open transactions that append events."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from random import Random  # noqa: TID251  (seeded, so runs are reproducible)
from typing import Any, cast

import pytest

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.eventsourcing.store import AppendRequest, NewEvent, PostgresEventStore
from tests.framework.eventsourcing.event_store_helpers import (
    NOON,
    append_events,
    insert_event_sql,
    open_transaction,
    read_page,
    visible_events,
)
from tests.support.temp_databases import DatabaseFactory, rolled_back

WRITERS = 6
TRANSACTIONS = 60
PREPARE_SQL = "PREPARE TRANSACTION 'prepared'"


class AfterQueryHookConnection:
    """Test wrapper for a database connection that runs a callback once, after the first `execute`."""

    def __init__(self, connection: Connection, callback: Callable[[], Awaitable[object]]) -> None:
        self._connection = connection
        self._callbacks = iter([callback])

    async def execute(self, *statement: Any) -> Any:
        result = await self._connection.execute(*statement)
        for callback in self._callbacks:
            await callback()
        return result

    async def scalar(self, *statement: Any) -> Any:
        return await self._connection.scalar(*statement)


async def test_a_commit_during_a_read_is_not_skipped(url: str, database: Database) -> None:
    await append_events(database, "early")
    async with (
        open_transaction(url, insert_event_sql("slow")) as slow,
        database.read() as connection,
    ):
        await append_events(database, "quick")
        interrupted = AfterQueryHookConnection(connection, lambda: slow.execute("COMMIT"))
        first = await PostgresEventStore(cast(Connection, interrupted)).read_after(0, 1000)
    result = [f"{event.stream_id} {event.version}" for event in first.events]
    assert result + await visible_events(database, first.reached) == [
        "early 1",
        "slow 1",
        "quick 1",
    ]


async def test_readers_pass_the_gap_left_by_a_rollback(url: str, database: Database) -> None:
    async with open_transaction(url, insert_event_sql("rolled-back")) as aborted:
        await append_events(database, "quick")
        assert await visible_events(database) == []
        await aborted.execute("ROLLBACK")
    assert await visible_events(database) == ["quick 1"]
    async with open_transaction(url, insert_event_sql("rolled-back")) as aborted:
        await aborted.execute("ROLLBACK")
    result = await read_page(database)
    assert result.reached == result.settled == result.newest == 3


async def test_events_follow_write_order_not_transaction_start_order(
    url: str, database: Database
) -> None:
    """Check that events are read in write order when the transaction with the lowest id writes last."""
    async with open_transaction(url, "SELECT pg_current_xact_id()") as oldest:
        await append_events(database, "a")
        await append_events(database, "a", after=1)
        await oldest.execute(insert_event_sql("a", 3))
        await oldest.execute("COMMIT")
    assert await visible_events(database) == ["a 1", "a 2", "a 3"]


@pytest.mark.parametrize("prepare_sql", ["", PREPARE_SQL])
async def test_transactions_without_events_do_not_block_readers(
    url: str, database: Database, prepare_sql: str
) -> None:
    work = (
        "CREATE TABLE elsewhere (n int)",
        "INSERT INTO elsewhere VALUES (1)",
        "SELECT pg_advisory_xact_lock(0)",
    )
    async with open_transaction(url, *work, *filter(None, [prepare_sql])) as other:
        await append_events(database, "quick")
        assert await visible_events(database) == ["quick 1"]
        await other.execute("ROLLBACK PREPARED 'prepared'" if prepare_sql else "ROLLBACK")


async def test_a_prepared_writer_blocks_readers_until_it_commits(
    url: str, database: Database
) -> None:
    async with open_transaction(url, insert_event_sql("prepared"), PREPARE_SQL) as coordinator:
        await append_events(database, "quick")
        assert await visible_events(database) == []
        await coordinator.execute("COMMIT PREPARED 'prepared'")
    assert await visible_events(database) == ["prepared 1", "quick 1"]


async def test_writers_in_another_database_do_not_block_readers(
    make_database: DatabaseFactory, database: Database
) -> None:
    other = await make_database("other", seed_sql=["SELECT 1"])
    async with open_transaction(other, insert_event_sql("elsewhere")):
        await append_events(database, "quick")
        assert await visible_events(database) == ["quick 1"]


async def test_a_reader_resumes_after_a_partial_page(database: Database) -> None:
    for name in "abcde":
        await append_events(database, name)
    page = await read_page(database, limit=2)
    assert [event.stream_id for event in page.events] == ["a", "b"]
    assert await visible_events(database, page.reached) == ["c 1", "d 1", "e 1"]


@dataclass
class ConcurrentWritersState:
    """State shared by a test's concurrent event writers: the committed events and how many writers still run."""

    committed: set[tuple[str, int]] = field(default_factory=set)
    active_writers: int = WRITERS


@pytest.mark.sweep_except("0")
@pytest.mark.parametrize("seed", range(3))
async def test_a_reader_misses_no_event_of_concurrent_writers(
    database: Database, seed: int
) -> None:
    """Check that a polling reader misses no event while concurrent writers commit and roll back at random."""
    progress = ConcurrentWritersState()
    async with asyncio.TaskGroup() as group:
        for number in range(WRITERS):
            group.create_task(
                write(database, progress, number, seeded_rng(seed * WRITERS + number))
            )
        reader = group.create_task(read(database, progress, seeded_rng(seed)))
    result = reader.result()
    assert len(result) == len(set(result))
    assert set(result) == progress.committed
    latest: dict[str, int] = {}
    for stream_id, version in result:
        assert version == latest.get(stream_id, 0) + 1
        latest[stream_id] = version


def seeded_rng(seed: int) -> Random:
    return Random(seed)  # noqa: S311


async def write(
    database: Database, progress: ConcurrentWritersState, number: int, rng: Random
) -> None:
    """Run one test writer's transactions, which append events and roll back at random, and record the commits.

    Each transaction appends to new event streams and, half of the time, to one stream shared by all writers.
    """
    for iteration in range(TRANSACTIONS):
        appends = [(f"{number}-{iteration}-{part}", 0) for part in range(rng.randint(1, 3))]
        if rng.random() < 0.5:
            appends.append(
                ("common", sum(stream_id == "common" for stream_id, _ in progress.committed))
            )
        added: set[tuple[str, int]] = set()
        commits = rng.random() >= 0.2
        async with database.transaction() if commits else rolled_back(database) as connection:
            for stream_id, version in appends:
                event = NewEvent("Placed", b"{}", NOON)
                if await PostgresEventStore(connection).append(
                    [AppendRequest("Trip", stream_id, version, [event])]
                ):
                    added.add((stream_id, version + 1))
        if commits:
            progress.committed |= added
    progress.active_writers -= 1


async def read(
    database: Database, progress: ConcurrentWritersState, rng: Random
) -> list[tuple[str, int]]:
    result: list[tuple[str, int]] = []
    position = 0
    while True:
        all_written = not progress.active_writers
        page = await read_page(database, position, rng.randint(1, 20))
        result += [(event.stream_id, event.version) for event in page.events]
        position = page.reached
        if all_written and position == page.newest:
            return result


async def test_a_version_conflict_in_a_batch_affects_only_its_stream(database: Database) -> None:
    await append_events(database, "a")
    event = NewEvent("Confirmed", b"{}", NOON)
    async with database.transaction() as connection:
        store = PostgresEventStore(connection)
        positions = await store.append(
            [
                AppendRequest("Trip", "a", 1, [event, event]),
                AppendRequest("Trip", "b", 0, [event]),
                AppendRequest("Trip", "c", 5, [event]),
            ],
        )
        streams = await store.load("Trip", ["a", "b", "c"])
    assert {name: [item.version for item in events] for name, events in streams.items()} == {
        "a": [1, 2, 3],
        "b": [1],
    }
    assert positions == {("Trip", name): events[-1].position for name, events in streams.items()}
    assert [await append_events(database, "b", after=version) for version in (1, 1, 0, 2)] == [
        True,
        False,
        False,
        True,
    ]
