"""Tests that a read model stays readable during a rebuild, and that the result matches the events."""

import asyncio
import signal
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, nullcontext

import asyncpg
import httpx
import pytest
from sqlalchemy import MetaData, func, insert, select

from dockyard import ConflictError, RecordedEvent
from dockyard.db import Connection
from dockyard.db.schema import migrate
from dockyard.eventsourcing import sources
from dockyard.eventsourcing.projection import Projection, for_each_batch
from dockyard.eventsourcing.rebuild import (
    AFTER_BATCH,
    AFTER_START,
    AFTER_SWAP,
    BEFORE_SWAP,
    RebuildProgress,
)
from dockyard.process import failpoints
from tests.framework.eventsourcing.event_store_helpers import open_transaction
from tests.framework.eventsourcing.rebuilds import SELECT_SCHEMAS, SELECT_TRIPS, book, rebuild
from tests.framework.eventsourcing.trips import Base, Trip, TripRow, TripService, run_trips
from tests.support.forked_service import EXIT_TIMEOUT_SECONDS, context
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

# Small, so that a few trips fill several batches.
BATCH_SIZE = 7


@pytest.fixture(autouse=True)
def small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sources, "MAX_BATCH_SIZE", BATCH_SIZE)


@asynccontextmanager
async def long_running_read(trips: TripService) -> AsyncIterator[None]:
    async with open_transaction(trips.url, "SELECT FROM trip_rows"):
        yield


async def test_rebuild_under_concurrent_writes_matches_the_events_and_does_not_disturb_readers(
    trips: TripService,
) -> None:
    expected = await book(trips, "a", 6)
    positions: list[int] = []

    async def read() -> None:
        while True:
            async with trips.service.session() as session:
                count, position = (
                    await session.execute(select(func.count(TripRow.id), trips.view.checkpoint))
                ).one()
            assert count >= 6
            positions.append(position)

    async with asyncio.TaskGroup() as group:
        reader, writer = group.create_task(read()), group.create_task(book(trips, "b", 12))
        rebuilds = 0
        while rebuilds < 2 or not writer.done():
            rebuilds += 1
            await asyncio.gather(
                rebuild(trips.view, f"key {rebuilds}"), rebuild(trips.counts, f"key {rebuilds}")
            )
        reader.cancel()
    await trips.counts.catch_up(timeout_seconds=WAIT_TIMEOUT_SECONDS)
    assert positions == sorted(positions)
    assert await trips.rows(SELECT_TRIPS) == expected + writer.result()
    assert await trips.rows("SELECT count FROM event_counts") == [(18,)] * 3


def _rebuild_until_killed(url: str, failpoint: str) -> None:
    sources.MAX_BATCH_SIZE = BATCH_SIZE
    failpoints.arm(failpoint)

    async def run() -> None:
        async with run_trips(url, background_tasks=False) as trips:
            await rebuild(trips.view)

    asyncio.run(run())


@pytest.mark.sweep_except("rebuild.after-batch,rebuild.after-batch")
@pytest.mark.parametrize(
    "failpoint", [AFTER_START, f"{AFTER_BATCH},{AFTER_BATCH}", BEFORE_SWAP, AFTER_SWAP]
)
async def test_killed_rebuild_keeps_the_old_read_model_and_resumes(
    trips: TripService, failpoint: str
) -> None:
    expected = await book(trips, "a", 6)
    await trips.rows("UPDATE trip_rows SET status = 'old'")
    process = context.Process(
        target=_rebuild_until_killed, args=(trips.url, failpoint), daemon=True
    )
    process.start()
    await asyncio.to_thread(process.join, EXIT_TIMEOUT_SECONDS)
    assert process.exitcode == -signal.SIGKILL
    assert await trips.rows("SELECT DISTINCT status FROM trip_rows") == [
        ("confirmed" if failpoint == AFTER_SWAP else "old",)
    ]
    if AFTER_BATCH in failpoint:
        assert await trips.rows(
            "SELECT sequence FROM rebuilding_trip_view.dockyard_projections"
        ) == [(2 * BATCH_SIZE,)]
    await rebuild(trips.view)
    assert (await trips.rows(SELECT_TRIPS), await trips.rows(SELECT_SCHEMAS)) == (expected, [])


async def test_rebuild_repairs_a_corrupt_read_model(trips: TripService) -> None:
    assert await rebuild(trips.view, "empty") == RebuildProgress(
        True, position=0, newest=0, quarantined_streams=0
    )
    expected = await book(trips, "a", 3)
    await trips.rows("DELETE FROM stop_rows WHERE trip_id = 'a00'")
    await trips.rows("UPDATE trip_rows SET status = 'lost'")
    await trips.rows(
        "INSERT INTO dockyard.quarantined_streams (projection, stream_id, reason, retry_at)"
        " VALUES ('trip_view', 'a01', 'a bug', now() + interval '1 day')"
    )
    await rebuild(trips.view)
    assert await trips.rows("SELECT FROM dockyard.quarantined_streams") == []
    expected += await book(trips, "b", 1)
    assert await trips.rows(SELECT_TRIPS) == expected


@pytest.mark.sweep
async def test_second_rebuild_conflicts_until_the_first_is_abandoned(trips: TripService) -> None:
    async with long_running_read(trips):
        assert not (await trips.view.rebuild("first")).is_done
        with pytest.raises(ConflictError) as raised:
            await trips.view.rebuild("second")
        assert raised.value.code == "rebuild-running"
        await trips.rows(
            "UPDATE rebuilding_trip_view.rebuild_run SET last_progress_at = now() - interval '1 minute'"
        )
        assert not (await trips.view.rebuild("second")).is_done
        with pytest.raises(ConflictError):
            await trips.view.rebuild("first")
    await rebuild(trips.view, "second")


async def test_a_new_rebuild_keeps_no_rows_of_an_abandoned_one(trips: TripService) -> None:
    expected = await book(trips, "a", 3)
    async with long_running_read(trips):
        assert not (await trips.view.rebuild("before the fix")).is_done
    await trips.rows("UPDATE rebuilding_trip_view.trip_rows SET status = 'written by a bug'")
    await trips.rows(
        "UPDATE rebuilding_trip_view.rebuild_run SET last_progress_at = now() - interval '1 minute'"
    )

    await rebuild(trips.view, "after the fix")

    assert await trips.rows(SELECT_TRIPS) == expected


@pytest.mark.sweep
async def test_requests_with_one_key_share_one_rebuild(trips: TripService) -> None:
    expected = await book(trips, "a", 10)
    await asyncio.gather(*(rebuild(trips.view) for _ in range(4)))
    assert (await trips.rows(SELECT_TRIPS), await trips.rows(SELECT_SCHEMAS)) == (expected, [])
    table = await trips.rows("SELECT 'trip_rows'::regclass::oid")
    assert (await trips.view.rebuild("a key")).is_done
    assert await trips.rows("SELECT 'trip_rows'::regclass::oid") == table


async def test_rebuild_never_moves_the_position_backwards(url: str) -> None:
    async with run_trips(url, background_tasks=False) as trips:
        await trips.request("a")
        await trips.rows("INSERT INTO dockyard.projections VALUES ('trip_view', 99)")
        assert not (await trips.view.rebuild("a key")).is_done
        assert await trips.rows("SELECT sequence FROM dockyard.projections") == [(99,)]


async def test_rebuilt_tables_keep_their_definition_also_after_a_migration_in_between(
    trips: TripService,
) -> None:
    definition = """
        SELECT relname, reloptions::text, relacl::text,
               ARRAY(SELECT indexdef FROM pg_indexes WHERE tablename = relname AND schemaname = 'public' ORDER BY 1),
               ARRAY(SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = pg_class.oid ORDER BY 1),
               ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = pg_class.oid ORDER BY attnum),
               pg_get_serial_sequence('stop_rows', 'number')
          FROM pg_class WHERE oid IN ('trip_rows'::regclass, 'stop_rows'::regclass) ORDER BY relname
    """
    expected = await book(trips, "a", 1)
    async with long_running_read(trips):
        assert not (await trips.view.rebuild("a key")).is_done
    await trips.rows("ALTER TABLE trip_rows ADD COLUMN nights int, SET (fillfactor = 80)")
    await trips.rows("GRANT SELECT ON trip_rows TO PUBLIC")
    before = await trips.rows(definition)
    await rebuild(trips.view)
    assert (await trips.rows(definition), await trips.rows(SELECT_TRIPS)) == (before, expected)


async def test_rebuild_reports_objects_that_depend_on_a_table(trips: TripService) -> None:
    await trips.rows("CREATE VIEW report AS SELECT status, count(*) FROM trip_rows GROUP BY status")
    with pytest.raises(ConflictError, match=r"report depends on table public\.trip_rows"):
        await rebuild(trips.view)


async def test_rebuild_finds_the_tables_in_the_schema_of_the_role(
    make_database: DatabaseFactory,
) -> None:
    url = await make_database("events")
    connection = await asyncpg.connect(url)
    await connection.execute("CREATE SCHEMA AUTHORIZATION CURRENT_USER")
    await connection.close()
    await migrate(url)
    async with run_trips(url) as trips:
        expected = await book(trips, "a", 2)
        await trips.rows("UPDATE trip_rows SET status = 'damaged'")

        await rebuild(trips.view)

        assert await trips.rows(SELECT_TRIPS) == expected
        assert await trips.rows("SELECT FROM pg_tables WHERE schemaname = 'public'") == []


@pytest.mark.parametrize("uses_session", [True, False])
async def test_rebuild_of_a_table_with_an_explicit_schema(uses_session: bool, url: str) -> None:
    table = Base.metadata.tables["event_counts"].to_metadata(MetaData(), schema="Reports")

    async def apply(connection: Connection, events: Sequence[RecordedEvent]) -> None:
        if uses_session:
            await connection.session.execute(insert(table).values(type="any", count=len(events)))
        else:
            await connection.run("""INSERT INTO "Reports".event_counts VALUES ('any', 1)""")

    async with run_trips(url, background_tasks=False) as trips:
        await trips.request("t1")
        await trips.rows("INSERT INTO event_counts VALUES ('any', 99)")
        await trips.rows('CREATE SCHEMA "Reports"')
        await trips.rows('ALTER TABLE event_counts SET SCHEMA "Reports"')
        projection = Projection(
            "qualified",
            Trip,
            [table],
            apply,
            for_each_batch(apply, None),
            lambda: trips.service.registry.context,
        )
        with (
            nullcontext()
            if uses_session
            else pytest.raises(ConflictError, match="used a live table")
        ):
            await rebuild(projection)

        assert await trips.rows('SELECT count FROM "Reports".event_counts') == [
            (1 if uses_session else 99,)
        ]


async def test_admin_api_lists_and_rebuilds_projections(
    trips: TripService, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    await book(trips, "a", 1)
    progress = {"position": 3, "newest": 3, "quarantined_streams": 0}
    async with httpx.AsyncClient(
        transport=httpx.ASGITransport(trips.service.admin_app), base_url="http://t"
    ) as admin:
        admin.headers.update(bearer("rita", "operator:read"))
        listed = (await admin.get("/v1/projections")).json()["projections"]
        assert ([item["name"] for item in listed], listed[0]) == (
            ["trip_view", "counts"],
            {"name": "trip_view", "publisher": None, "stopped_at": None, **progress},
        )
        admin.headers["Idempotency-Key"] = "a-key"
        assert (await admin.post("/v1/projections/counts/rebuild")).status_code == 403
        admin.headers.update(bearer("olga", "operator"))
        while not (body := (await admin.post("/v1/projections/counts/rebuild")).json())["is_done"]:
            pass
        assert body == {"is_done": True, **progress}
        assert (await admin.post("/v1/projections/unknown/rebuild")).status_code == 404
    assert {
        vars(record)["operator"] for record in caplog.records if "operator" in vars(record)
    } == {"olga"}
