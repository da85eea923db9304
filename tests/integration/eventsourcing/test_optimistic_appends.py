"""Events that an optimistic transaction appends: as others see them, or none at all."""

import asyncio
from collections.abc import Sequence

import pytest

from libs.eventsourcing.store import Append, NewEvent, PostgresEventStore
from libs.runtime.connection import Overtaken
from libs.runtime.database import Database
from tests.integration.eventsourcing.streams import NOON, add, seen, session, stretch, written


async def append(database: Database, *streams: tuple[str, int], types: Sequence[str] = ("Placed",)) -> dict[str, int]:
    """Adds events of these types to streams that have so many; the positions of the newest."""
    events = [NewEvent(type_, b"{}", NOON) for type_ in types]
    async with database.optimistic() as connection:
        store = PostgresEventStore(connection)
        await store.append([Append(stream_id, after, events) for stream_id, after in streams])
        assert store.positions == {}
    return store.positions


async def test_its_events_have_numbers_once_they_are_there(database: Database) -> None:
    positions = await append(database, ("ord_1", 0), ("ord_2", 0), types=("Placed", "Confirmed"))
    newest = {event.stream_id: event.position for event in (await stretch(database)).events}
    assert positions == newest
    positions = await append(database, ("ord_1", 2), ("ord_3", 0))
    assert positions.keys() == {"ord_1", "ord_3"}
    assert min(positions.values()) > max(newest.values())
    assert await seen(database) == ["ord_1 1", "ord_1 2", "ord_2 1", "ord_2 2", "ord_1 3", "ord_3 1"]


@pytest.mark.parametrize("expected", [0, 1, 3])
async def test_a_stream_that_is_elsewhere_keeps_all_of_it_away(database: Database, expected: int) -> None:
    await add(database, "ord_1", "Placed", "Confirmed")
    with pytest.raises(Overtaken):
        await append(database, ("ord_1", expected), ("ord_2", 0))
    assert await seen(database) == ["ord_1 1", "ord_1 2"]


async def test_of_many_who_want_the_same_place_one_gets_it(database: Database) -> None:
    await add(database, "ord_1")
    outcomes = await asyncio.gather(*(append(database, ("ord_1", 1)) for _ in range(8)), return_exceptions=True)
    assert sum(isinstance(outcome, dict) for outcome in outcomes) == 1
    assert {type(outcome) for outcome in outcomes} == {dict, Overtaken}
    assert await seen(database) == ["ord_1 1", "ord_1 2"]


async def test_it_gives_way_rather_than_wait_for_one_stream_while_it_holds_another(url: str) -> None:
    """Whoever keeps the one may want the other next: a deadlock, which the server ends only after a second."""
    patient = Database.open(url, 1, "test", lock_timeout_ms=0)
    await add(patient, "ord_1")
    async with session(url, "INSERT INTO streams VALUES ('ord_2', 1)"):
        with pytest.raises(Overtaken, match="lock timeout"):
            await append(patient, ("ord_1", 1), ("ord_2", 0))
    await patient.close()


async def test_a_slower_writer_holds_readers_back_from_them(url: str, database: Database) -> None:
    async with session(url, written("slow")) as slow:
        await append(database, ("quick", 0))
        assert await seen(database) == []
        await slow.execute("COMMIT")
    assert await seen(database) == ["slow 1", "quick 1"]
