"""Tests that a page of stored events has a bound in bytes, and that its readers still get every event."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import pytest
from sqlalchemy import text

from dockyard import Aggregate, RecordedEvent, Service
from dockyard.db.connection import Connection
from dockyard.eventsourcing import loading
from dockyard.eventsourcing.store import MAX_PAGE_BYTES, PostgresEventStore
from tests.framework.eventsourcing.faulty_projection import SCHEMA, Seen
from tests.framework.eventsourcing.rebuilds import rebuild
from tests.framework.eventsourcing.trips import TripService
from tests.support.running_service import rows, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

MIB = 1024 * 1024
# PostgreSQL compresses the large ones, so their stored size says nothing.
CITIES = ["Oslo"] * 5 + ["x" * MIB] * 10 + ["Riga"] * 2
# A page ends with the event that fills it.
MAX_READ_BYTES = MAX_PAGE_BYTES + MIB + 1000
INSERT_SEEN = text("INSERT INTO seen VALUES (:position)")


@dataclass(frozen=True)
class Written:
    text: str


class Diary(Aggregate, events=[Written]):
    length: int = 0

    def apply(self, event: Written) -> None:
        self.length += len(event.text)


class CachedDiary(Diary, events=[Written], snapshot_every=100):
    pass


class Draft(Diary, events=[Written], snapshot_every=1):
    """An aggregate whose snapshot is larger than its last event."""

    longest: str = ""

    def apply(self, event: Written) -> None:
        super().apply(event)
        self.longest = max(self.longest, event.text, key=len)


@pytest.fixture
def read_sizes(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Collect the size of the text in each statement's result."""
    sizes: list[int] = []
    execute = Connection.execute

    async def measure(*args: Any, **options: Any) -> Any:
        result = await execute(*args, **options)
        sizes.append(sum(len(value) for row in result for value in row if isinstance(value, str)))
        return result

    monkeypatch.setattr(Connection, "execute", measure)
    return sizes


async def write(service: Service[Any], diary: Diary, texts: Sequence[str]) -> None:
    async with service.transaction() as tx:
        tx.add(diary)
        for entry in texts:
            diary.record(Written(entry))


async def test_a_page_ends_when_events_become_large(trips: TripService) -> None:
    await trips.request("t1", *CITIES)

    async with trips.context.database.read() as connection:
        store = PostgresEventStore(connection)
        page = await store.read_after(0, 500)
        of_stream = await store.load_versions("Trip", "t1", 0, 100)

    assert [event.version for event in page.events] == list(range(1, 11))
    assert page.reached == page.events[-1].position
    assert of_stream == page.events


async def test_no_reader_misses_an_event_behind_a_short_page(
    trips: TripService, monkeypatch: pytest.MonkeyPatch
) -> None:
    await trips.request("t1", *CITIES)
    lengths = [(len(city),) for city in CITIES]

    await trips.view.catch_up(timeout_seconds=WAIT_TIMEOUT_SECONDS)
    assert await trips.rows("SELECT length(city) FROM stop_rows ORDER BY number") == lengths
    await rebuild(trips.view)
    assert await trips.rows("SELECT length(city) FROM stop_rows ORDER BY number") == lengths

    followed = trips.trips.follow("t1", bool, WAIT_TIMEOUT_SECONDS)
    assert [event.version async for event in followed] == list(range(1, len(CITIES) + 2))

    monkeypatch.setattr(loading, "PAGE_SIZE", 6)
    await trips.rows("DELETE FROM dockyard.snapshots")
    assert [stop.city for stop in (await trips.trips.get("t1")).stops] == CITIES


@pytest.mark.parametrize("cls", [Diary, CachedDiary])
async def test_an_aggregate_is_loaded_in_pages(
    url: str, read_sizes: list[int], cls: type[Diary]
) -> None:
    service: Service[Any] = Service("diaries")
    diaries = service.repository(cls)

    async with run_service(service, url):
        await write(service, cls("d1"), CITIES)
        current = await diaries.get("d1")
        past = await diaries.get("d1", version=16)

    assert (current.version, current.length) == (17, len("".join(CITIES)))
    assert (past.version, past.length) == (16, len("".join(CITIES[:16])))
    assert max(read_sizes) <= MAX_READ_BYTES


async def test_an_operator_reads_a_history_in_pages(url: str, read_sizes: list[int]) -> None:
    service: Service[Any] = Service("diaries")
    service.repository(Diary)

    async with run_service(service, url) as running:
        await write(service, Diary("d1"), [*CITIES, *["Bern"] * 100])
        headers = bearer("olga", "operator:events")
        history = (await running.admin_http.get("/v1/aggregates/d1", headers=headers)).json()

    assert [item["version"] for item in history["versions"]] == list(range(18, 118))
    assert history["versions"][-1]["state"]["length"] == len("".join(CITIES)) + 400
    assert max(read_sizes) <= MAX_READ_BYTES


@pytest.mark.parametrize("cls", [Diary, Draft])
async def test_aggregates_that_are_loaded_together_share_the_bound(
    url: str, read_sizes: list[int], cls: type[Diary]
) -> None:
    service: Service[Any] = Service("diaries")
    diaries = service.repository(cls)
    ids = [f"d{number}" for number in range(10)]

    async with run_service(service, url):
        for diary_id in ids:
            await write(service, cls(diary_id), ["x" * MIB, "y"])

        async with service.transaction() as tx:
            await diaries.prefetch(tx, ["absent", *ids, "missing"])
            read_count = len(read_sizes)
            lengths = [(await tx.load(cls, diary_id)).length for diary_id in ids]
            assert len(read_sizes) == read_count

    assert lengths == [MIB + 1] * len(ids)
    assert max(read_sizes) <= MAX_READ_BYTES


async def test_a_quarantined_stream_is_retried_in_pages_and_no_event_is_applied_twice(
    make_database: DatabaseFactory, read_sizes: list[int]
) -> None:
    url = await make_database("diaries", seed_sql=SCHEMA.split(";"))
    service: Service[Any] = Service("diaries")
    failing_versions = {1, 16}

    @service.batch_projection(of=Diary, tables=[Seen], quarantine=True)
    async def positions(connection: Connection, events: Sequence[RecordedEvent]) -> None:
        for event in events:
            assert event.version not in failing_versions
            await connection.execute(INSERT_SEEN, {"position": event.position})

    async def has_applied(count: int) -> bool:
        await rows(url, "UPDATE dockyard.quarantined_streams SET retry_at = now()")
        return await rows(url, "SELECT count(*) FROM seen") == [(count,)]

    async with run_service(service, url, background_tasks=True):
        await write(service, Diary("d1"), CITIES)
        await positions.catch_up(timeout_seconds=WAIT_TIMEOUT_SECONDS)

        failing_versions.remove(1)
        await until(lambda: has_applied(13))
        failing_versions.remove(16)
        await until(lambda: has_applied(len(CITIES)))

    assert await rows(url, "TABLE dockyard.quarantined_streams") == []
    assert max(read_sizes) <= MAX_READ_BYTES
