"""Tests that a replica holds only a bounded size of sagas, and still runs and lists them all."""

from datetime import UTC, datetime

from msgspec.structs import replace

from dockyard.db.database import Database
from dockyard.saga.log.interface import SagaInstance
from dockyard.saga.log.postgres import PostgresSagaLog, insert_sagas
from tests.framework.guarantees.simulation.fake_participant import run_until_idle
from tests.framework.saga.unit.scheduler_harness import running_scheduler

LARGE = {"text": "x" * 1024 * 1024}


async def test_large_sagas_wait_for_room_and_then_run_in_order():
    async with running_scheduler() as harness:
        proceed = harness.shop.pause("deduct.do")
        instances = [replace(harness.instance(f"o{n:02}"), input=LARGE) for n in range(30)]
        harness.memory_log.start(instances)
        harness.scheduler.offer(instances)
        await run_until_idle()
        assert list(harness.scheduler.drivers) == [f"o{n:02}" for n in range(8)]

        # No time passes, so the end of a saga must start the next.
        proceed.set()
        for _ in range(10):
            await run_until_idle()
        assert [saga_id for saga_id, _ in harness.stopped] == [f"o{n:02}" for n in range(30)]


async def test_a_list_reads_a_few_large_sagas_at_a_time(make_database, monkeypatch):
    database = Database(await make_database("saga-log", seed_sql=("SELECT 1",)), 1, "test")
    log = PostgresSagaLog(database)
    ids = [f"o{n}" for n in range(10)]
    now = datetime(2026, 3, 1, tzinfo=UTC)
    instances = [SagaInstance(saga_id, "trip", 1, LARGE, "", now) for saga_id in ids]
    async with database.transaction() as connection:
        await insert_sagas(connection, instances)

    reads, load = [], log.load
    monkeypatch.setattr(log, "load", lambda page: reads.append(len(page)) or load(page))
    found = [stored.instance.saga_id async for stored in log.load_each([*ids, "unknown"])]
    await database.close()

    assert sorted(found) == ids
    assert reads == [4, 4, 2]
