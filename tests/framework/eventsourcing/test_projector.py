"""Tests that the projector applies each event to a read model once, in order, and quarantines failing streams."""

import asyncio
import secrets
from collections.abc import Sequence

import pytest
import pytest_asyncio
from asyncpg import UndefinedTableError
from sqlalchemy import text

from dockyard.clock import SystemClock, wait_for_event
from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import InvalidRequestError, UnavailableError
from dockyard.eventsourcing import projector as projection
from dockyard.eventsourcing import sources
from dockyard.eventsourcing.projector import Projector
from dockyard.eventsourcing.store import StoredEvent
from dockyard.telemetry import metrics, names
from tests.framework.eventsourcing.event_store_helpers import (
    append_events,
    execute_all,
    insert_event_sql,
    open_transaction,
)
from tests.support.fakes.manual_clock import ManualClock
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

TABLE = """
    CREATE TABLE shown (number bigint GENERATED ALWAYS AS IDENTITY, stream_id text, version int,
                        weight int CHECK (weight < 1000), UNIQUE (stream_id, version))
"""
INSERT_ROW = text(
    "INSERT INTO shown (stream_id, version, weight) VALUES (:stream_id, :version, :weight)"
)
SELECT_ROWS = text("SELECT stream_id || ' ' || version FROM shown ORDER BY number")
SELECT_BLOCKED = (
    "SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid))"
)


class SampleProjection:
    """Test projection that inserts one read model row per event.

    It fails on an unknown event type, and on "Heavy" and "Immense" events, whose weights the table cannot store.
    """

    def __init__(self, database: Database, *known_types: str, is_leader: bool = True) -> None:
        self.database = database
        self.known_types = {"Placed", "Confirmed", *known_types}
        self.is_unavailable = False
        self.projector = Projector(
            database,
            "shown",
            sources.OwnEvents(["Trip"]),
            self.apply,
            SystemClock(),
            lambda: is_leader,
            quarantine=True,
        )

    async def apply(self, connection: Connection, events: Sequence[StoredEvent]) -> None:
        for event in events:
            weight = {"Heavy": 5000, "Immense": 2**70}.get(event.type, 1)
            assert weight > 1 or event.type in self.known_types, event.type
            values = {"stream_id": event.stream_id, "version": event.version, "weight": weight}
            await connection.execute(INSERT_ROW, values)
        if self.is_unavailable:
            raise UnavailableError("the read model is unavailable")

    async def rows(self) -> list[str]:
        async with self.database.read() as connection:
            return list((await connection.execute(SELECT_ROWS)).column())

    async def quarantined(self) -> dict[str, int]:
        """Return the number of attempts for each event stream that was quarantined because an event failed to apply."""
        async with self.database.read() as connection:
            result = await connection.execute(
                text("SELECT stream_id, attempts FROM dockyard.quarantined_streams")
            )
            return {row[0]: row[1] for row in result}


@pytest_asyncio.fixture
async def sample(url: str, database: Database) -> SampleProjection:
    await execute_all(url, TABLE)
    return SampleProjection(database)


async def set_retry_time(database: Database, *, hours: int = 0) -> None:
    """Schedule the projector's next retry of every quarantined (failed) event stream for `hours` from now."""
    async with database.read() as connection:
        await connection.execute(
            text(
                "UPDATE dockyard.quarantined_streams SET retry_at = now() + make_interval(hours => :hours)"
            ),
            {"hours": hours},
        )


async def test_read_model_and_checkpoint_commit_together(
    database: Database, sample: SampleProjection
) -> None:
    await append_events(database, "a")
    sample.is_unavailable = True
    with pytest.raises(UnavailableError):
        await sample.projector.step()
    assert (await sample.rows(), await sample.quarantined()) == ([], {})
    sample.is_unavailable = False
    await sample.projector.step()
    assert await sample.rows() == ["a 1"]
    # A new process resumes from the checkpoint.
    restarted = SampleProjection(database)
    assert not await restarted.projector.step()
    assert restarted.projector.position == 1


async def test_a_follower_applies_events_only_when_the_leader_stalls(
    database: Database, sample: SampleProjection
) -> None:
    follower = SampleProjection(database, is_leader=False)
    await append_events(database, "a")
    assert await follower.projector.step()
    await append_events(database, "b")
    await sample.projector.step()
    await append_events(database, "c")
    assert not await follower.projector.step()
    assert (await sample.rows(), follower.projector.position) == (["a 1", "b 1"], 2)
    # The leader has not advanced since the follower's last poll.
    assert await follower.projector.step()
    assert await sample.rows() == ["a 1", "b 1", "c 1"]


async def test_a_follower_reports_no_lag_while_the_leader_keeps_up(
    database: Database, sample: SampleProjection
) -> None:
    clock = ManualClock()
    follower = Projector(
        database,
        "shown",
        sources.OwnEvents(["Trip"]),
        sample.apply,
        clock,
        lambda: False,
        quarantine=True,
    )
    await append_events(database, "a")
    await follower.step()
    await append_events(database, "b")
    clock.advance(3600)
    await sample.projector.step()
    assert not await follower.step()
    for component in ("projection shown", "quarantined streams of shown"):
        assert (
            metrics.REGISTRY.get_sample_value(names.METRIC_LAG_SECONDS, {"component": component})
            == 0
        )


async def test_a_follower_that_takes_over_drains_the_backlog(
    database: Database, sample: SampleProjection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sources, "MAX_BATCH_SIZE", 1)
    monkeypatch.setattr(projection, "IDLE_POLL_INTERVAL_SECONDS", 10 * WAIT_TIMEOUT_SECONDS)
    follower = SampleProjection(database, is_leader=False)
    for stream_id in "abc":
        await append_events(database, stream_id)

    async def all_applied() -> bool:
        return len(await sample.rows()) == 3

    async with asyncio.TaskGroup() as group:
        running = group.create_task(follower.projector.run())
        await until(all_applied)
        running.cancel()


async def test_a_follower_applies_events_at_once_for_a_waiting_request(
    database: Database, sample: SampleProjection, monkeypatch: pytest.MonkeyPatch
) -> None:
    sleeping, wait = asyncio.Event(), wait_for_event

    async def wait_and_signal(event: asyncio.Event, seconds: float) -> None:
        sleeping.set()
        await wait(event, 10 * WAIT_TIMEOUT_SECONDS)

    monkeypatch.setattr(projection, "wait_for_event", wait_and_signal)
    follower = SampleProjection(database, is_leader=False)
    await append_events(database, "a")
    await follower.projector.step()
    async with asyncio.TaskGroup() as group:
        running = group.create_task(follower.projector.run())
        await sleeping.wait()
        # The leader advances, but not to the requested position.
        await append_events(database, "b")
        await sample.projector.step()
        await append_events(database, "c")
        assert await follower.projector.wait_for(3, WAIT_TIMEOUT_SECONDS)
        running.cancel()


async def test_projector_waits_for_a_slow_writer_and_passes_a_gap(
    url: str, database: Database, sample: SampleProjection
) -> None:
    async with open_transaction(url, insert_event_sql("slow")) as slow:
        await append_events(database, "quick")
        assert not await sample.projector.step()
        await slow.execute("ROLLBACK")
    await sample.projector.step()
    assert (await sample.rows(), sample.projector.position) == (["quick 1"], 2)


async def test_an_unknown_event_quarantines_only_its_stream(
    database: Database, sample: SampleProjection
) -> None:
    await append_events(database, "a")
    await append_events(database, "broken", "Placed", "Teleported")
    await append_events(database, "b")
    await sample.projector.step()
    assert await sample.rows() == ["a 1", "b 1"]
    await append_events(database, "broken", "Confirmed", after=2)
    await append_events(database, "a", after=1)
    await sample.projector.step()
    assert await sample.rows() == ["a 1", "b 1", "a 2"]
    assert list(await sample.quarantined()) == ["broken"]


async def test_data_rejected_by_the_database_quarantines_only_its_stream(
    url: str, database: Database, sample: SampleProjection
) -> None:
    await execute_all(url, "CREATE INDEX ON shown (stream_id, stream_id)")
    too_long_for_the_index = secrets.token_hex(1000)
    events = {"a": "Heavy", "b": "Immense", too_long_for_the_index: "Placed", "c": "Placed"}
    for stream_id, event_type in events.items():
        await append_events(database, stream_id, event_type)
    await sample.projector.step()
    assert (await sample.rows(), await sample.quarantined()) == (
        ["c 1"],
        {"a": 1, "b": 1, too_long_for_the_index: 1},
    )


async def test_a_failing_stream_does_not_reorder_the_events_of_the_others(
    database: Database, sample: SampleProjection
) -> None:
    await append_events(database, "a")
    await append_events(database, "broken", "Teleported")
    await append_events(database, "b")
    await append_events(database, "broken", after=1)
    await append_events(database, "a", after=1)
    await sample.projector.step()
    assert await sample.rows() == ["a 1", "b 1", "a 2"]


async def test_a_replica_that_waited_for_the_checkpoint_sees_a_new_quarantine(
    url: str, database: Database, sample: SampleProjection
) -> None:
    await sample.projector.step()
    await append_events(database, "broken", "Teleported", "Confirmed")
    quarantine_the_first_event = """
        UPDATE dockyard.projections SET sequence = 1;
        INSERT INTO dockyard.quarantined_streams (projection, stream_id, reason, from_position, retry_at)
        VALUES ('shown', 'broken', 'a bug', 1, now() + interval '1 day')
    """
    async with (
        open_transaction(url, quarantine_the_first_event) as other,
        asyncio.TaskGroup() as group,
    ):
        group.create_task(sample.projector.step())
        await until(lambda: other.fetch(SELECT_BLOCKED))
        await other.execute("COMMIT")
    assert await sample.rows() == []


async def test_a_quarantined_stream_resumes_in_order_once_it_can_be_applied(
    database: Database, sample: SampleProjection
) -> None:
    await append_events(database, "broken", "Placed", "Teleported")
    await sample.projector.step()
    await append_events(database, "broken", after=2)
    await set_retry_time(database)
    await sample.projector.step()
    assert (await sample.rows(), await sample.quarantined()) == ([], {"broken": 2})
    sample.known_types.add("Teleported")
    await set_retry_time(database, hours=1)
    await sample.projector.step()
    assert await sample.rows() == [], "the retry is not due yet"
    await set_retry_time(database)
    await sample.projector.step()
    assert (await sample.rows(), await sample.quarantined()) == (
        ["broken 1", "broken 2", "broken 3"],
        {},
    )
    await append_events(database, "broken", after=3)
    await sample.projector.step()
    assert (await sample.rows())[-1] == "broken 4"


async def test_quarantined_streams_are_retried_at_startup(
    database: Database, sample: SampleProjection
) -> None:
    await append_events(database, "broken", "Teleported")
    for _ in range(3):
        await set_retry_time(database)
        await sample.projector.step()
    newer = SampleProjection(database, "Teleported")
    await newer.projector.step()
    assert (await newer.rows(), await newer.quarantined()) == (["broken 1"], {})


async def test_a_missing_table_quarantines_no_stream(
    url: str, database: Database, sample: SampleProjection
) -> None:
    await append_events(database, "a")
    await execute_all(url, "ALTER TABLE shown RENAME TO hidden")
    with pytest.raises(UndefinedTableError):
        await sample.projector.step()
    await execute_all(url, "ALTER TABLE hidden RENAME TO shown")
    assert await sample.quarantined() == {}
    await sample.projector.step()
    assert await sample.rows() == ["a 1"]


async def test_concurrent_projectors_apply_each_event_once(
    database: Database, sample: SampleProjection
) -> None:
    other = SampleProjection(database)
    for number in range(20):
        await append_events(database, f"s{number}")
        await asyncio.gather(sample.projector.step(), other.projector.step())
    assert await sample.rows() == [f"s{number} 1" for number in range(20)]


async def test_wait_for_returns_when_the_position_is_reached(
    database: Database, sample: SampleProjection
) -> None:
    await append_events(database, "a")
    assert not await sample.projector.wait_for(1, 0.01)
    async with asyncio.TaskGroup() as group:
        waiting = group.create_task(sample.projector.wait_for(1, 60))
        running = group.create_task(sample.projector.run())
        assert await waiting
        running.cancel()
    assert await sample.rows() == ["a 1"]
    with pytest.raises(InvalidRequestError) as raised:
        await sample.projector.check_position(2, 1)
    assert raised.value.code == "position-invalid"


async def test_quarantined_streams_are_reported_as_metrics(
    database: Database, sample: SampleProjection
) -> None:
    await append_events(database, "broken", "Teleported")
    await sample.projector.step()
    await sample.projector.step()

    def metric_value(metric: str, component: str) -> float:
        return metrics.REGISTRY.get_sample_value(metric, {"component": component}) or 0.0

    assert metric_value(names.METRIC_PARKED_ITEMS, "quarantined streams of shown") == 1
    assert metric_value(names.METRIC_LAG_SECONDS, "quarantined streams of shown") > 0
    lag_seconds = metrics.REGISTRY.get_sample_value(
        names.METRIC_LAG_SECONDS, {"component": "projection shown"}
    )
    assert lag_seconds is not None and lag_seconds < 30
