"""Tests that a failing message is retried or dead-lettered, and blocks only messages with its ordering key."""

import asyncio
from functools import partial

import pytest
from sqlalchemy import text

from dockyard.db.connection import Connection
from dockyard.errors import UnavailableError
from dockyard.messaging.event_envelopes import DeliveredEvent
from tests.framework.messaging.harness import (
    HOTELS_GROUP,
    MessagingHarness,
    ids,
    numbered_events,
    run_until_idle,
    writer_connection,
)
from tests.support.jobs import run_jobs

TOUCH = text("UPDATE subjects SET touched = 1 WHERE subject = :subject")


@pytest.mark.parametrize("poisoned", ["e1", "e2"])
async def test_a_poison_message_is_dead_lettered_and_blocks_only_its_subject(
    harness: MessagingHarness, poisoned: str
) -> None:
    harness.poison = {poisoned}
    await harness.send(("e1", "trip_1"), ("e2", "trip_1"), ("e3", "trip_2"), ("e4", "trip_1"))
    await harness.deliver(HOTELS_GROUP)
    await harness.send(("e5", "trip_1"), ("e6", "trip_2"))
    await harness.deliver(HOTELS_GROUP)
    assert await harness.deferred_ids(dead_lettered=True) == [poisoned]
    assert await harness.effects_on("trip_2") == ["e3", "e6"]
    expected = ["e1", "e2", "e4", "e5"]
    assert (
        await harness.effects_on("trip_1")
        + [poisoned, *await harness.deferred_ids(dead_lettered=False)]
        == expected
    )


async def test_deferred_messages_of_a_subject_are_applied_in_order(
    harness: MessagingHarness,
) -> None:
    harness.poison = {"e01"}
    await harness.send(*numbered_events(3))
    await harness.deliver(HOTELS_GROUP)
    harness.poison = set()
    await harness.rows("UPDATE dockyard.jobs SET parked = false")
    await harness.send(*numbered_events(2, after=3))
    await harness.deliver(HOTELS_GROUP)
    assert await harness.effects() == ids(numbered_events(5))
    assert await harness.rows("SELECT FROM dockyard.jobs") == []


@pytest.mark.real_timeouts
async def test_a_locked_subject_is_deferred_while_the_group_continues(
    harness: MessagingHarness,
) -> None:
    await harness.rows("CREATE TABLE subjects (subject text PRIMARY KEY, touched int)")
    await harness.rows("INSERT INTO subjects VALUES ('trip_1'), ('trip_2')")

    async def touch(connection: Connection, delivery: DeliveredEvent) -> None:
        await connection.execute(TOUCH, {"subject": delivery.subject})

    harness.before_apply = touch
    async with writer_connection(harness) as prepared:
        await prepared.execute("BEGIN")
        await prepared.execute("UPDATE subjects SET touched = 2 WHERE subject = 'trip_1'")
        await prepared.execute("PREPARE TRANSACTION 'in-doubt'")
        await harness.send(("e1", "trip_1"), ("e2", "trip_2"), ("e3", "trip_1"))
        await harness.publish()
        consumer = harness.consumers[HOTELS_GROUP]
        await run_until_idle(partial(consumer.step, 0.01))
        await run_jobs(harness.context)
        assert await harness.rows("SELECT FROM dockyard.jobs WHERE failures > 0") == []
        assert await harness.effects() == ["e2"]
        assert await harness.deferred_ids(dead_lettered=False) == ["e1", "e3"]
        await prepared.execute("COMMIT PREPARED 'in-doubt'")
    await harness.deliver(HOTELS_GROUP)
    assert await harness.effects() == ["e2", "e1", "e3"]


@pytest.mark.real_timeouts
async def test_only_one_replica_of_a_group_waits_for_a_locked_row_with_a_batch(
    harness: MessagingHarness,
) -> None:
    await harness.rows("CREATE TABLE subjects (subject text PRIMARY KEY, touched int)")
    await harness.rows("INSERT INTO subjects VALUES ('trip_1')")
    attempts = []

    async def touch(connection: Connection, delivery: DeliveredEvent) -> None:
        attempts.append(delivery.id)
        await connection.execute(TOUCH, {"subject": delivery.subject})

    harness.before_apply = touch
    consumers = [harness.consumers[HOTELS_GROUP], harness.new_consumer(HOTELS_GROUP)]
    for consumer in consumers:
        await consumer.step(0.01)  # caches the group's offsets
    async with writer_connection(harness) as lock_holder:
        await lock_holder.execute("BEGIN")
        await lock_holder.execute("UPDATE subjects SET touched = 2")
        await harness.send(("e1", "trip_1"), ("e2", "trip_1"))
        await harness.publish()
        async with asyncio.TaskGroup() as group:
            for consumer in consumers:
                group.create_task(run_until_idle(partial(consumer.step, 0.01)))
        assert attempts == ["e1"]
        assert await harness.deferred_ids(dead_lettered=False) == ["e1", "e2"]
        await lock_holder.execute("ROLLBACK")
    await harness.deliver(HOTELS_GROUP)
    assert await harness.effects() == ["e1", "e2"]


async def test_transient_failures_never_dead_letter_a_message(harness: MessagingHarness) -> None:
    times = iter(range(20))

    async def fail_unavailable(connection: Connection, delivery: DeliveredEvent) -> None:
        if next(times, None) is not None:
            raise UnavailableError("retry later")

    harness.before_apply = fail_unavailable
    await harness.send(("e1", "trip_1"))
    await harness.deliver(HOTELS_GROUP)
    assert await harness.deferred_ids(dead_lettered=True) == []
    assert await harness.effects() == ["e1"]


async def test_deferred_messages_are_retried_in_one_transaction(harness: MessagingHarness) -> None:
    """Check that deferred messages with different ordering keys are retried in one database transaction.

    A contended row may be free only briefly.
    """
    transactions: list[str] = []

    async def fail_first_attempt(connection: Connection, delivery: DeliveredEvent) -> None:
        transactions.append(str(await connection.scalar(text("SELECT pg_current_xact_id()::text"))))
        if len(transactions) == 1:
            raise UnavailableError("the row is locked")

    harness.before_apply = fail_first_attempt
    events = [(f"e{number}", f"trip_{number}") for number in range(5)]
    await harness.send(*events)
    await harness.publish()
    consumer = harness.consumers[HOTELS_GROUP]
    await run_until_idle(partial(consumer.step, 0.01))
    assert sorted(await harness.deferred_ids(dead_lettered=False)) == ids(events)
    await run_jobs(harness.context)
    assert sorted(await harness.effects()) == ids(events)
    assert len(set(transactions[1:])) == 1
