"""Events are read in one order and none is skipped; only who writes events holds a reader back."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from random import Random  # noqa: TID251  (drawn from a seed)
from typing import Any, cast

import pytest

from libs.eventsourcing.store import Append, Appended, NewEvent, PostgresEventStore, WrongVersion
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from tests.conftest import MakeDatabase
from tests.integration.eventsourcing.streams import NOON, add, make_schema, seen, session, stretch, written
from tests.transactions import rolled_back

WRITERS = 6
TRANSACTIONS = 60
PREPARED = "PREPARE TRANSACTION 'doubtful'"


async def test_a_slower_writer_holds_the_reader_back_and_is_never_skipped(url: str, database: Database) -> None:
    await add(database, "early")
    async with session(url, written("slow")) as slow:
        await add(database, "quick")
        assert await seen(database) == ["early 1"]
        await slow.execute("COMMIT")
    assert await seen(database) == ["early 1", "slow 1", "quick 1"]


class Interrupted:
    """A reader's connection on which something happens once, behind its first statement."""

    def __init__(self, connection: Connection, event: Callable[[], Awaitable[object]]) -> None:
        self._connection = connection
        self._events = iter([event])

    async def execute(self, *statement: Any) -> Any:
        found = await self._connection.execute(*statement)
        for event in self._events:
            await event()
        return found

    async def scalar(self, *statement: Any) -> Any:
        return await self._connection.scalar(*statement)


async def test_who_commits_while_a_reader_reads_is_not_skipped(url: str, database: Database) -> None:
    await add(database, "early")
    async with session(url, written("slow")) as slow, database.read() as connection:
        await add(database, "quick")
        interrupted = Interrupted(connection, lambda: slow.execute("COMMIT"))
        first = await PostgresEventStore(cast(Connection, interrupted)).read_after(0, 1000)
    found = [f"{event.stream_id} {event.version}" for event in first.events]
    assert found + await seen(database, first.reached) == ["early 1", "slow 1", "quick 1"]


async def test_a_writer_that_gives_up_leaves_a_gap_that_nobody_waits_at(url: str, database: Database) -> None:
    async with session(url, written("regretted")) as regretful:
        await add(database, "quick")
        assert await seen(database) == []
        await regretful.execute("ROLLBACK")
    assert await seen(database) == ["quick 1"]
    async with session(url, written("regretted")) as regretful:
        await regretful.execute("ROLLBACK")
    found = await stretch(database)
    assert found.reached == found.settled == found.newest == 3


async def test_whoever_began_first_and_wrote_last_comes_last(url: str, database: Database) -> None:
    """Its transaction has the lowest id of all."""
    async with session(url, "SELECT pg_current_xact_id()") as patient:
        await add(database, "a")
        await add(database, "a", after=1)
        await patient.execute(written("a", 3))
        await patient.execute("COMMIT")
    assert await seen(database) == ["a 1", "a 2", "a 3"]


@pytest.mark.parametrize("rest", ["", PREPARED])
async def test_open_and_prepared_transactions_that_write_no_event_hold_nobody_back(
    url: str, database: Database, rest: str
) -> None:
    work = ("CREATE TABLE elsewhere (n int)", "INSERT INTO elsewhere VALUES (1)", "SELECT pg_advisory_xact_lock(0)")
    async with session(url, *work, *filter(None, [rest])) as other:
        await add(database, "quick")
        assert await seen(database) == ["quick 1"]
        await other.execute("ROLLBACK PREPARED 'doubtful'" if rest else "ROLLBACK")


async def test_a_prepared_writer_holds_the_reader_back_until_it_is_decided(url: str, database: Database) -> None:
    async with session(url, written("doubtful"), PREPARED) as coordinator:
        await add(database, "quick")
        assert await seen(database) == []
        await coordinator.execute("COMMIT PREPARED 'doubtful'")
    assert await seen(database) == ["doubtful 1", "quick 1"]


async def test_writers_of_another_database_hold_nobody_back(make_database: MakeDatabase, database: Database) -> None:
    other = await make_database("other")
    await make_schema(other)
    async with session(other, written("elsewhere")):
        await add(database, "quick")
        assert await seen(database) == ["quick 1"]


async def test_a_reader_that_stops_anywhere_goes_on_behind_what_it_read(database: Database) -> None:
    for name in "abcde":
        await add(database, name)
    two = await stretch(database, limit=2)
    assert [event.stream_id for event in two.events] == ["a", "b"]
    assert await seen(database, two.reached) == ["c 1", "d 1", "e 1"]


@dataclass
class Ledger:
    """What writers have committed, by stream and version."""

    committed: set[tuple[str, int]] = field(default_factory=set)
    writing: int = WRITERS


@pytest.mark.parametrize("seed", range(3))
async def test_no_reader_misses_what_many_write_at_once(database: Database, seed: int) -> None:
    """Transactions of different lengths, some of which give up, and a reader that stops anywhere all the time."""
    ledger = Ledger()
    async with asyncio.TaskGroup() as group:
        for number in range(WRITERS):
            group.create_task(write(database, ledger, number, drawn(seed * WRITERS + number)))
        reader = group.create_task(read(database, ledger, drawn(seed)))
    found = reader.result()
    assert len(found) == len(set(found))
    assert set(found) == ledger.committed
    latest: dict[str, int] = {}
    for stream_id, version in found:
        assert version == latest.get(stream_id, 0) + 1
        latest[stream_id] = version


def drawn(seed: int) -> Random:
    return Random(seed)  # noqa: S311


async def write(database: Database, ledger: Ledger, number: int, chance: Random) -> None:
    """Own streams, and at the end of a transaction perhaps one that all writers want."""
    for turn in range(TRANSACTIONS):
        wanted = [(f"{number}-{turn}-{part}", 0) for part in range(chance.randint(1, 3))]
        if chance.random() < 0.5:
            wanted.append(("common", sum(stream_id == "common" for stream_id, _ in ledger.committed)))
        added: set[tuple[str, int]] = set()
        commits = chance.random() >= 0.2
        async with database.transaction() if commits else rolled_back(database) as connection:
            for stream_id, version in wanted:
                event = NewEvent("Placed", b"{}", NOON)
                (outcome,) = await PostgresEventStore(connection).append([Append(stream_id, version, [event])])
                if isinstance(outcome, Appended):
                    added.add((stream_id, version + 1))
        if commits:
            ledger.committed |= added
    ledger.writing -= 1


async def read(database: Database, ledger: Ledger, chance: Random) -> list[tuple[str, int]]:
    found: list[tuple[str, int]] = []
    position = 0
    while True:
        all_written = not ledger.writing
        part = await stretch(database, position, chance.randint(1, 20))
        found += [(event.stream_id, event.version) for event in part.events]
        position = part.reached
        if all_written and position == part.newest:
            return found


async def test_many_streams_are_appended_at_once_and_a_stale_one_refuses_itself_alone(database: Database) -> None:
    await add(database, "a")
    event = NewEvent("Confirmed", b"{}", NOON)
    async with database.transaction() as connection:
        store = PostgresEventStore(connection)
        outcomes = await store.append(
            [Append("a", 1, [event, event]), Append("b", 0, [event]), Append("c", 5, [event])]
        )
        streams = await store.load(["a", "b", "c"])
    assert [type(outcome) for outcome in outcomes] == [Appended, Appended, WrongVersion]
    assert {name: [one.version for one in events] for name, events in streams.items()} == {"a": [1, 2, 3], "b": [1]}
    newest = {name: events[-1].position for name, events in streams.items()}
    assert [outcome.position for outcome in outcomes if isinstance(outcome, Appended)] == [newest["a"], newest["b"]]


async def test_a_stream_that_moved_on_is_not_appended_to(database: Database) -> None:
    await add(database, "a")
    for version, expected in ((1, Appended), (1, WrongVersion), (0, WrongVersion), (2, Appended)):
        assert isinstance(await add(database, "a", after=version), expected)
