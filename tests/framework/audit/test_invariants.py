"""Tests of `dockyard.audit` on databases that have only the framework's tables."""

from collections.abc import AsyncIterator

import asyncpg
import pytest
import pytest_asyncio
from sqlalchemy import text

from dockyard.audit import Databases, InFlight, Violation, audit, invariant, wait_until_settled
from dockyard.audit.findings import Finding
from dockyard.audit.scan import MAX_SCANS
from dockyard.errors import UnavailableError
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

INSERT_SAGA = """
    INSERT INTO dockyard.sagas
           (saga_id, saga, version, input, traceparent, started_at, updated_at, status, parked_reason)
    VALUES ('trp_1', 'book-trip', 1, '{}', '', now(), now() - interval '%s', '%s', 'hotels is down')
"""
INSERT_HOLD = """
    INSERT INTO dockyard.holds (transaction_id, step, action, coordinator, mode, fingerprint, result, expires_at)
    VALUES ('trp_1', 'reserve-room', 'reserve-room', 'trips', 'reserve', '', '', now() - interval '%s')
"""
INSERT_OFFSETS = """
    INSERT INTO dockyard.inbox (consumer_group, stream, number) VALUES ('trips-trips', 'trips:trips:0', 3);
    INSERT INTO dockyard.outbox_streams (stream, last_number, consumed_up_to) VALUES ('trips:trips:0', 5, %d)
"""


@pytest_asyncio.fixture
async def urls(make_database: DatabaseFactory) -> dict[str, str]:
    return {name: await make_database(name, seed_sql=["SELECT 1"]) for name in ("trips", "hotels")}


async def execute(url: str, *statements: str) -> None:
    connection = await asyncpg.connect(url)
    try:
        for statement in statements:
            await connection.execute(statement)
    finally:
        await connection.close()


async def test_invariant_compares_the_databases_of_two_services(urls: dict[str, str]) -> None:
    @invariant
    async def trips_have_a_room(db: Databases) -> AsyncIterator[Violation]:
        trips = await db["trips"].scalars(text("SELECT id FROM trips"))
        booked = await db["hotels"].scalars(text("SELECT trip_id FROM bookings"))
        for trip_id in set(trips) - set(booked):
            yield Violation(trip_id, "no room is booked")

    await execute(
        urls["trips"], "CREATE TABLE trips AS SELECT unnest('{trp_1,trp_2}'::text[]) AS id"
    )
    await execute(urls["hotels"], "CREATE TABLE bookings AS SELECT 'trp_1' AS trip_id")
    report = await audit(urls, [trips_have_a_room])
    assert report.violations == (Violation("trp_2", "no room is booked", rule="trips_have_a_room"),)
    assert report.settled and not report.warnings


async def test_invariant_cannot_write(urls: dict[str, str]) -> None:
    @invariant
    async def repairs(db: Databases) -> AsyncIterator[Violation]:
        await db["trips"].execute(text("DELETE FROM dockyard.sagas"))
        yield Violation("trp_1", "deleted")

    with pytest.raises(UnavailableError, match=r"invariant repairs failed.*read-only"):
        await audit(urls, [repairs])


async def test_unreachable_database_is_named() -> None:
    with pytest.raises(UnavailableError, match="cannot read the trips database"):
        await audit({"trips": "postgresql://nobody@127.0.0.1:1/trips"})


@pytest.mark.parametrize(
    ("scans", "expected"),
    [
        ([[]], []),
        ([["a"], []], []),
        ([["a"], ["a"]], ["a"]),
        ([["a"], ["b"], ["b"]], ["b"]),
        ([["a", str(number)] for number in range(MAX_SCANS)], ["a"]),
        ([["a", "in flight"], ["a", "in flight"], []], []),
    ],
)
async def test_violation_is_reported_if_two_settled_scans_find_it(
    scans: list[list[str]], expected: list[str]
) -> None:
    remaining = iter(scans)

    @invariant
    async def scripted(_: Databases) -> AsyncIterator[Finding]:
        for item in next(remaining):
            yield InFlight("work", 1) if item == "in flight" else Violation(item, "wrong")

    report = await audit({}, [scripted], builtin=False, settle_seconds=WAIT_TIMEOUT_SECONDS)
    assert ([violation.id for violation in report.violations], [*remaining]) == (expected, [])


@pytest.mark.parametrize(
    ("statement", "in_flight", "violations", "warnings"),
    [
        (INSERT_SAGA % ("1 s", "running"), ["sagas in trips"], [], []),
        (INSERT_SAGA % ("1 h", "compensating"), [], ["sagas_finish"], []),
        (INSERT_SAGA % ("1 h", "parked"), [], [], ["parked"]),
        (INSERT_SAGA % ("1 h", "ended"), [], [], []),
        (INSERT_HOLD % "-1 h", ["holds in trips"], [], []),
        (INSERT_HOLD % "1 h", [], ["holds_are_resolved"], []),
        (INSERT_OFFSETS % 3, ["messages in trips"], [], []),
        (INSERT_OFFSETS % 5, [], [], []),
    ],
    ids=["running", "stuck", "parked", "ended", "held", "expired", "unread", "unsubscribed"],
)
async def test_builtin_invariants_tell_stuck_work_from_work_in_flight(
    urls: dict[str, str],
    statement: str,
    in_flight: list[str],
    violations: list[str],
    warnings: list[str],
) -> None:
    await execute(urls["trips"], statement)
    report = await audit(urls, settle_seconds=0)
    assert [*report.in_flight] == in_flight
    assert [violation.rule for violation in report.violations] == violations
    assert [warning.kind for warning in report.warnings] == warnings


async def test_system_settles_when_messages_projections_and_prepared_transactions_are_done(
    urls: dict[str, str],
) -> None:
    await execute(
        urls["trips"],
        "INSERT INTO dockyard.outbox_streams (stream, last_number) VALUES ('trips:trips:0', 3)",
        "INSERT INTO dockyard.projections (name, sequence) VALUES ('trip_view', 0)",
        """
        INSERT INTO dockyard.events
               (stream_type, stream_id, version, type, schema_version, data, traceparent, recorded_at)
        VALUES ('Trip', 'trp_1', 1, 'TripRequested', 1, '{}', '', now())
        """,
    )
    await execute(
        urls["hotels"], "INSERT INTO dockyard.inbox VALUES ('hotels-trips', 'trips:trips:0', 1)"
    )
    await execute(urls["hotels"], "BEGIN", "PREPARE TRANSACTION 'audit-test'")
    try:
        with pytest.raises(TimeoutError) as raised:
            await wait_until_settled(urls, timeout_seconds=0)
    finally:
        await execute(urls["hotels"], "ROLLBACK PREPARED 'audit-test'")
    assert str(raised.value).endswith(
        "prepared transactions in hotels: 1, messages in hotels: 2, lagging projections in trips: 1"
    )
    await execute(urls["trips"], "UPDATE dockyard.projections SET sequence = 1")
    await execute(urls["hotels"], "UPDATE dockyard.inbox SET number = 3")
    await wait_until_settled(urls, timeout_seconds=0)


async def test_progress_is_reported_only_when_it_changes() -> None:
    counts = [2, 2, 1]

    @invariant
    async def draining(_: Databases) -> AsyncIterator[Finding]:
        if counts:
            yield InFlight("work", counts.pop(0))

    messages: list[str] = []
    await audit(
        {},
        [draining],
        builtin=False,
        settle_seconds=WAIT_TIMEOUT_SECONDS,
        on_progress=messages.append,
    )

    assert len(messages) == len(set(messages)) == 2


@pytest.mark.parametrize(
    ("overdue", "in_flight", "violations"),
    [
        ("-3 days", {}, []),
        ("1 second", {"sagas in trips": 1}, []),
        ("1 hour", {}, ["sagas_finish"]),
    ],
)
async def test_waiting_saga_and_its_hold_are_settled_until_it_should_wake_up(
    urls: dict[str, str], overdue: str, in_flight: dict[str, int], violations: list[str]
) -> None:
    set_deadline = f"UPDATE dockyard.sagas SET wake_at = now() - interval '{overdue}'"  # noqa: S608
    await execute(urls["trips"], INSERT_SAGA % ("30 days", "waiting"), set_deadline)
    await execute(urls["hotels"], INSERT_HOLD % "-4 days")

    report = await audit(urls, settle_seconds=0)

    assert (report.in_flight, [violation.rule for violation in report.violations]) == (
        in_flight,
        violations,
    )
