"""Tests that a trip's events are delivered in lock order, and an open transaction delays only its own events."""

import asyncio
from typing import Any

from tests.framework.messaging.harness import (
    MessagingHarness,
    ids,
    make_event,
    numbered_events,
    writer_connection,
)
from tests.support.event_delivery import insert_into_outbox
from tests.support.waiting import until


async def write(connection: Any, id_: str, subject: str) -> None:
    """Lock the row of an event's subject (ordering key), then add the event to the outbox, as every writer must."""
    await connection.execute("SELECT FROM subjects WHERE subject = $1 FOR UPDATE", subject)
    await insert_into_outbox(connection, make_event(id_, subject))


async def create_subjects(harness: MessagingHarness, *names: str) -> None:
    await harness.rows("CREATE TABLE subjects (subject text PRIMARY KEY, touched int)")
    await harness.rows("INSERT INTO subjects SELECT unnest($1::text[])", list(names))


async def test_events_follow_lock_order_not_transaction_start_order(
    harness: MessagingHarness,
) -> None:
    await create_subjects(harness, "trip_1", "other")
    async with writer_connection(harness) as early, writer_connection(harness) as late:
        await early.execute("BEGIN")
        await early.execute(
            "UPDATE subjects SET touched = 1 WHERE subject = 'other'"
        )  # assigns the transaction id
        await late.execute("BEGIN")
        await write(late, "first", "trip_1")
        async with asyncio.TaskGroup() as group:
            group.create_task(write(early, "second", "trip_1"))
            await until(lambda: harness.rows("SELECT FROM pg_locks WHERE NOT granted"))
            await late.execute("COMMIT")
        await early.execute("COMMIT")
    await harness.deliver()
    assert await harness.effects() == ["first", "second"]


async def test_an_event_that_commits_late_is_not_skipped(harness: MessagingHarness) -> None:
    await create_subjects(harness, "trip_1", "trip_2")
    async with writer_connection(harness) as slow:
        await slow.execute("BEGIN")
        await write(slow, "slow", "trip_2")
        await harness.send(*numbered_events(3))
        await harness.deliver()
        assert await harness.effects() == ids(numbered_events(3))
        await slow.execute("COMMIT")
    await harness.deliver()
    assert await harness.effects() == [*ids(numbered_events(3)), "slow"]


async def test_a_prepared_transaction_delays_only_its_own_events(harness: MessagingHarness) -> None:
    await create_subjects(harness, "trip_1", "trip_2")
    async with writer_connection(harness) as prepared:
        await prepared.execute("BEGIN")
        await write(prepared, "prepared", "trip_2")
        await prepared.execute("PREPARE TRANSACTION 'in-doubt'")
        await harness.send(*numbered_events(3))
        await harness.deliver()
        assert await harness.effects() == ids(numbered_events(3))
        await prepared.execute("COMMIT PREPARED 'in-doubt'")
    await harness.deliver()
    assert await harness.effects() == [*ids(numbered_events(3)), "prepared"]


async def test_concurrent_numbering_has_no_gaps_or_duplicates(harness: MessagingHarness) -> None:
    await harness.relay.step()
    await harness.send(*numbered_events(300))

    async def assign_numbers() -> None:
        async with writer_connection(harness) as connection:
            while await connection.fetchval("SELECT dockyard.assign_outbox_numbers(7)"):
                pass

    async with asyncio.TaskGroup() as group:
        for _ in range(4):
            group.create_task(assign_numbers())
    rows = await harness.rows("SELECT number, event_id FROM dockyard.outbox ORDER BY number")
    assert [tuple(row) for row in rows] == list(enumerate(ids(numbered_events(300)), start=1))
