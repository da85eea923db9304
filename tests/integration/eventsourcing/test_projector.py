"""A view has every event once and in order, together with its position; what it cannot digest stops one stream only."""

import asyncio
from collections.abc import Sequence

import pytest
import pytest_asyncio
from asyncpg import UndefinedTableError
from sqlalchemy import text

from libs.eventsourcing import feeding, projection
from libs.eventsourcing.projection import Projector
from libs.eventsourcing.store import Recorded
from libs.kernel.errors import Invalid, Unavailable
from libs.runtime.clock import SystemClock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.telemetry import metrics, names
from tests.fakes.manual_clock import ManualClock
from tests.integration.eventsourcing.streams import add, run, session, written
from tests.waiting import HANGS_SECONDS, until

TABLE = """
    CREATE TABLE shown (number bigint GENERATED ALWAYS AS IDENTITY, stream_id text, version int,
                        weight int CHECK (weight < 1000), UNIQUE (stream_id, version))
"""
SHOW = text("INSERT INTO shown (stream_id, version, weight) VALUES (:stream_id, :version, :weight)")
SHOWN = text("SELECT stream_id || ' ' || version FROM shown ORDER BY number")
LAST = text("SELECT coalesce(max(version), 0) FROM shown WHERE stream_id = :stream_id")


class View:
    """Shows every event. Its table takes small weights, and it knows no more than these types of events."""

    def __init__(self, database: Database, *known: str, leads: bool = True) -> None:
        self.database = database
        self.known = {"Placed", "Confirmed", *known}
        self.is_away = False
        self.projector = Projector(database, "shown", self.apply, SystemClock(), lambda: leads)

    async def apply(self, connection: Connection, events: Sequence[Recorded]) -> None:
        for event in events:
            if event.version <= (await connection.scalar(LAST, {"stream_id": event.stream_id}) or 0):
                continue
            weight = {"Heavy": 5000, "Immense": 2**70}.get(event.type, 1)
            assert weight > 1 or event.type in self.known, event.type
            values = {"stream_id": event.stream_id, "version": event.version, "weight": weight}
            await connection.execute(SHOW, values)
        if self.is_away:
            raise Unavailable("the view is away")

    async def shows(self) -> list[str]:
        async with self.database.read() as connection:
            return list((await connection.execute(SHOWN)).column())

    async def aside(self) -> dict[str, int]:
        """The streams it goes on without, and how often each was tried."""
        async with self.database.read() as connection:
            rows = await connection.execute(text("SELECT stream_id, attempts FROM quarantined_streams"))
            return {row[0]: row[1] for row in rows}


@pytest_asyncio.fixture
async def view(url: str, database: Database) -> View:
    await run(url, TABLE)
    return View(database)


async def due(database: Database, *, hours: int = 0) -> None:
    """Whatever was set aside is to be tried then."""
    async with database.read() as connection:
        await connection.execute(
            text("UPDATE quarantined_streams SET retry_at = now() + make_interval(hours => :hours)"), {"hours": hours}
        )


async def test_a_view_shows_every_event_once_and_says_where_it_is(database: Database, view: View) -> None:
    await add(database, "a")
    await add(database, "b", "Placed", "Confirmed")
    assert await view.projector.step()
    assert not await view.projector.step()
    assert await view.shows() == ["a 1", "b 1", "b 2"]
    assert view.projector.position == 3


async def test_what_a_view_shows_and_how_far_it_is_are_one_commit(database: Database, view: View) -> None:
    await add(database, "a")
    view.is_away = True
    with pytest.raises(Unavailable):
        await view.projector.step()
    assert (await view.shows(), await view.aside()) == ([], {})
    view.is_away = False
    await view.projector.step()
    assert await view.shows() == ["a 1"]
    # Another process takes it up there and not before.
    again = View(database)
    assert not await again.projector.step()
    assert again.projector.position == 1


async def test_of_several_that_feed_a_view_one_does_it_and_the_others_see_to_it(database: Database, view: View) -> None:
    follower = View(database, leads=False)
    await add(database, "a")
    assert await follower.projector.step()
    await add(database, "b")
    await view.projector.step()
    await add(database, "c")
    assert not await follower.projector.step()
    assert (await view.shows(), follower.projector.position) == (["a 1", "b 1"], 2)
    # Since then nobody has gone on.
    assert await follower.projector.step()
    assert await view.shows() == ["a 1", "b 1", "c 1"]


async def test_a_view_that_somebody_else_feeds_is_not_behind(database: Database, view: View) -> None:
    clock = ManualClock()
    follower = Projector(database, "shown", view.apply, clock, lambda: False)
    await add(database, "a")
    await follower.step()
    await add(database, "b")
    clock.advance(3600)
    await view.projector.step()
    assert not await follower.step()
    for what in ("projection shown", "quarantined streams of shown"):
        assert metrics.REGISTRY.get_sample_value(names.METRIC_BEHIND_SECONDS, {"component": what}) == 0


async def test_who_stands_in_for_the_leader_goes_on_until_nothing_is_left(
    database: Database, view: View, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feeding, "BATCH_ROWS_MAX", 1)
    monkeypatch.setattr(projection, "IDLE_SECONDS", 10 * HANGS_SECONDS)
    follower = View(database, leads=False)
    for stream_id in "abc":
        await add(database, stream_id)

    async def are_shown() -> bool:
        return len(await view.shows()) == 3

    async with asyncio.TaskGroup() as group:
        running = group.create_task(follower.projector.run())
        await until(are_shown)
        running.cancel()


async def test_who_waits_for_an_event_waits_for_no_leader(
    database: Database, view: View, monkeypatch: pytest.MonkeyPatch
) -> None:
    sleeps, wait = asyncio.Event(), projection._set_within

    async def noted(event: asyncio.Event, seconds: float) -> None:
        sleeps.set()
        await wait(event, 10 * HANGS_SECONDS)

    monkeypatch.setattr(projection, "_set_within", noted)
    follower = View(database, leads=False)
    await add(database, "a")
    await follower.projector.step()
    async with asyncio.TaskGroup() as group:
        running = group.create_task(follower.projector.run())
        await sleeps.wait()
        # The leader goes on, but not as far as the reader wants.
        await add(database, "b")
        await view.projector.step()
        await add(database, "c")
        assert await follower.projector.wait_for(3, HANGS_SECONDS)
        running.cancel()


async def test_a_view_waits_for_a_slow_writer_and_passes_a_gap(url: str, database: Database, view: View) -> None:
    async with session(url, written("slow")) as slow:
        await add(database, "quick")
        assert not await view.projector.step()
        await slow.execute("ROLLBACK")
    await view.projector.step()
    assert (await view.shows(), view.projector.position) == (["quick 1"], 2)


async def test_an_event_that_a_view_does_not_know_stops_its_own_stream_only(database: Database, view: View) -> None:
    await add(database, "a")
    await add(database, "strange", "Placed", "Teleported")
    await add(database, "b")
    await view.projector.step()
    assert await view.shows() == ["a 1", "b 1"]
    await add(database, "strange", "Confirmed", after=2)
    await add(database, "a", after=1)
    await view.projector.step()
    assert await view.shows() == ["a 1", "b 1", "a 2"]
    assert list(await view.aside()) == ["strange"]


@pytest.mark.parametrize("weight", ["Heavy", "Immense"])
async def test_data_that_the_server_or_the_driver_refuses_stops_its_own_stream_only(
    database: Database, view: View, weight: str
) -> None:
    await add(database, "a", weight)
    await add(database, "b")
    await view.projector.step()
    assert (await view.shows(), await view.aside()) == (["b 1"], {"a": 1})


async def test_a_stream_that_was_set_aside_goes_on_in_order_once_it_can(database: Database, view: View) -> None:
    await add(database, "strange", "Placed", "Teleported")
    await view.projector.step()
    await add(database, "strange", after=2)
    await due(database)
    await view.projector.step()
    assert (await view.shows(), await view.aside()) == ([], {"strange": 2})
    view.known.add("Teleported")
    await due(database, hours=1)
    await view.projector.step()
    assert await view.shows() == [], "it is not due yet"
    await due(database)
    await view.projector.step()
    assert (await view.shows(), await view.aside()) == (["strange 1", "strange 2", "strange 3"], {})
    await add(database, "strange", after=3)
    await view.projector.step()
    assert (await view.shows())[-1] == "strange 4"


async def test_a_process_that_starts_tries_at_once_what_the_last_one_could_not(database: Database, view: View) -> None:
    await add(database, "strange", "Teleported")
    for _ in range(3):
        await due(database)
        await view.projector.step()
    newer = View(database, "Teleported")
    await newer.projector.step()
    assert (await newer.shows(), await newer.aside()) == (["strange 1"], {})


async def test_a_view_whose_table_is_missing_sets_nobody_aside(url: str, database: Database, view: View) -> None:
    await add(database, "a")
    await run(url, "ALTER TABLE shown RENAME TO hidden")
    with pytest.raises(UndefinedTableError):
        await view.projector.step()
    await run(url, "ALTER TABLE hidden RENAME TO shown")
    assert await view.aside() == {}
    await view.projector.step()
    assert await view.shows() == ["a 1"]


async def test_two_processes_feed_one_view_in_turns(database: Database, view: View) -> None:
    other = View(database)
    for number in range(20):
        await add(database, f"s{number}")
        await asyncio.gather(view.projector.step(), other.projector.step())
    assert await view.shows() == [f"s{number} 1" for number in range(20)]


async def test_whoever_waits_for_a_position_is_woken_when_the_view_has_it(database: Database, view: View) -> None:
    await add(database, "a")
    assert not await view.projector.wait_for(1, 0.01)
    async with asyncio.TaskGroup() as group:
        waiting = group.create_task(view.projector.wait_for(1, 60))
        running = group.create_task(view.projector.run())
        assert await waiting
        running.cancel()
    assert await view.shows() == ["a 1"]
    with pytest.raises(Invalid) as refused:
        await view.projector.wait_for(2, 0.01)
    assert refused.value.code == "position-invalid"


async def test_operators_see_how_many_streams_a_view_goes_on_without(database: Database, view: View) -> None:
    await add(database, "strange", "Teleported")
    await view.projector.step()
    await view.projector.step()

    def told(metric: str, what: str) -> float:
        return metrics.REGISTRY.get_sample_value(metric, {"component": what}) or 0.0

    assert told(names.METRIC_PARKED, "quarantined streams of shown") == 1
    assert told(names.METRIC_BEHIND_SECONDS, "quarantined streams of shown") > 0
    assert 0 < told(names.METRIC_BEHIND_SECONDS, "projection shown") < 30
