"""Tests that a schedule runs once for each due time, despite replicas, restarts, outages and summer time."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

import asyncpg
import pytest

from dockyard import RejectedError, Service, Transaction
from dockyard.clock import SystemClock
from dockyard.timers.schedules import Schedule
from tests.framework.timers.reminders import INSERT_SENT, SEED_SQL
from tests.support.running_service import RunningService, rows, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until

YEARLY = "0 3 1 1 *"
SELECT_DUE = "SELECT scheduled_at FROM dockyard.jobs"
SELECT_WAITING = (
    "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
)
# As a replica does when it stores the next of several missed runs.
MAKE_DUE = "UPDATE dockyard.jobs SET scheduled_at = clock_timestamp(), due_at = clock_timestamp()"


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("reports", seed_sql=SEED_SQL)


async def report(tx: Transaction, due_at: datetime) -> None:
    await tx.connection.execute(INSERT_SENT, {"key": tx.id, "note": str(due_at.year)})
    if due_at.year == 2022:
        raise RejectedError("there is nothing to report")


@asynccontextmanager
async def replica(
    url: str, cron: str = YEARLY, now: datetime | None = None
) -> AsyncIterator[RunningService]:
    service: Service[Any] = Service("reports")
    service.schedule(cron, timezone="Europe/Berlin")(report)
    clock = SystemClock()
    if now is not None:
        vars(clock)["now"] = lambda: now
    async with run_service(service, url, clock=clock, background_tasks=True) as running:
        await until(lambda: rows(url, SELECT_DUE))
        yield running


async def test_replicas_catch_up_with_each_missed_time_once_and_in_order(url: str) -> None:
    async with replica(url, now=datetime(2020, 6, 1, tzinfo=UTC)), replica(url), replica(url):
        await until(lambda: rows(url, f"{SELECT_DUE} WHERE scheduled_at > clock_timestamp()"))
    ((next_at,),) = await rows(url, SELECT_DUE)
    years = [year for year in range(2021, next_at.year) if year != 2022]
    assert await rows(url, "TABLE sent") == [
        (f"{year}-01-01T03:00:00+01:00", str(year)) for year in years
    ]


async def test_only_a_release_with_other_times_moves_the_next_run(url: str) -> None:
    async with replica(url, now=datetime(2100, 6, 1, tzinfo=UTC)):
        pass
    async with replica(url, now=datetime(2200, 6, 1, tzinfo=UTC)):
        await until(lambda: rows(url, "SELECT FROM dockyard.jobs_id_seq WHERE last_value > 1"))
    assert await rows(url, SELECT_DUE) == [(datetime(2101, 1, 1, 2, tzinfo=UTC),)]
    async with replica(url, "0 3 1 7 *", now=datetime(2100, 6, 1, tzinfo=UTC)):
        await until(lambda: rows(url, f"{SELECT_DUE} WHERE scheduled_at = '2100-07-01 01:00Z'"))


async def test_a_release_with_other_times_and_a_late_clock_repeats_no_run(url: str) -> None:
    async with replica(url):
        scheduled = await rows(url, SELECT_DUE)

    # For this replica, the next time is one at which the previous release has already run.
    async with replica(url, "0 3 1 1,7 *", now=datetime(2020, 12, 1, tzinfo=UTC)):
        await until(lambda: rows(url, "SELECT FROM dockyard.jobs_id_seq WHERE last_value > 1"))

    assert await rows(url, "TABLE sent") == []
    assert await rows(url, SELECT_DUE) == scheduled


async def test_a_release_with_other_times_keeps_a_run_that_became_due_while_it_waited(
    url: str,
) -> None:
    async with replica(url, now=datetime(2100, 6, 1, tzinfo=UTC)):
        pass

    async with AsyncExitStack() as stack:
        old_replica = await asyncpg.connect(url)
        stack.push_async_callback(old_replica.close)
        async with old_replica.transaction():
            await old_replica.execute("SELECT FROM dockyard.jobs FOR UPDATE")
            await stack.enter_async_context(replica(url, "0 3 1 7 *"))
            await until(lambda: rows(url, SELECT_WAITING))
            await old_replica.execute(MAKE_DUE)

        await until(lambda: rows(url, "TABLE sent"))

    assert await rows(url, "SELECT note FROM sent") == [("2101",)]


@pytest.mark.parametrize(
    ("cron", "start", "expected"),
    [
        ("30 2 * * *", "2026-03-28T12:00Z", ["03-29 01:00", "03-30 00:30"]),
        ("30 2 * * *", "2026-10-24T12:00Z", ["10-25 00:30", "10-26 01:30"]),
        ("30 2 * * *", "2026-10-25T01:10Z", ["10-26 01:30"]),
        ("30 * * * *", "2026-10-24T23:45Z", ["10-25 00:30", "10-25 01:30", "10-25 02:30"]),
    ],
)
def test_a_change_of_summer_time_neither_drops_nor_repeats_a_run(
    cron: str, start: str, expected: list[str]
) -> None:
    schedule, time = (
        Schedule(report, cron, "Europe/Berlin", "", None),
        datetime.fromisoformat(start),
    )
    assert [f"{(time := schedule._next_after(time)):%m-%d %H:%M}" for _ in expected] == expected
    assert time.utcoffset() == timedelta()


@pytest.mark.parametrize(
    ("cron", "timezone"), [("daily", "UTC"), ("0 0 31 2 *", "UTC"), (YEARLY, "Berlin")]
)
def test_a_mistake_is_refused_at_the_declaration(cron: str, timezone: str) -> None:
    with pytest.raises(
        ValueError, match="the schedule report needs a cron expression and an IANA time zone"
    ):
        Service("reports").schedule(cron, timezone=timezone)(report)
