"""Tests that outbox events sent through Redis apply once and in order, with any number of replicas."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from functools import partial

import pytest
from asyncpg import UndefinedTableError

from dockyard.clock import SystemClock
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.connection import Connection
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.messaging.broker import NO_SHIFT, NumberShift
from dockyard.messaging.consumer import CONFLICT_BACKOFF_SECONDS, Consumer
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.relay import MAX_UNREAD_EVENTS
from dockyard.messaging.topics import PARTITIONS
from tests.framework.messaging.harness import (
    FLIGHTS_GROUP,
    HOTELS_GROUP,
    TOPIC,
    InstantSleepClock,
    MessagingHarness,
    ids,
    numbered_events,
    run_until_idle,
    stream_key,
)
from tests.support.server_processes import NAMESPACE
from tests.support.waiting import until


async def test_a_stale_second_relay_causes_no_duplicates(harness: MessagingHarness) -> None:
    frozen = harness.new_relay()
    await harness.send(*numbered_events(3))
    await frozen.step()
    await harness.deliver()
    await harness.send(*numbered_events(3, after=3))
    await harness.deliver()
    await harness.send(*numbered_events(1, after=6))
    # Its cached state predates everything that the other relay has published and purged.
    await frozen.step()
    await harness.deliver()
    assert await harness.effects() == ids(numbered_events(7))


async def test_a_relay_paused_during_a_stream_reset_misnumbers_no_event(
    harness: MessagingHarness,
) -> None:
    """Check that events apply once and in order when a paused outbox relay resets a Redis stream to a stale offset."""

    class PauseBeforeResetBroker(RedisStreamsBroker):
        async def reset_stream(
            self, stream: str, writer: str, after: int, shift: NumberShift = NO_SHIFT
        ) -> None:
            if pending:
                await pending.pop()
            await super().reset_stream(stream, writer, after, shift)

    async def run_other_replicas() -> None:
        await harness.deliver()
        await harness.send(*numbered_events(5, after=6))
        await harness.deliver(HOTELS_GROUP)

    pending: list[Awaitable[None]] = []
    frozen = harness.new_relay(broker=PauseBeforeResetBroker(harness.redis, NAMESPACE))
    await harness.send(*numbered_events(3))
    await harness.deliver()
    await harness.send(*numbered_events(3, after=3))
    await harness.redis.flushall()
    pending.append(run_other_replicas())
    await frozen.step()
    assert not pending, "the relay did not reset the stream"
    await run_until_idle(frozen.step)
    await harness.deliver()
    assert (
        await harness.effects(FLIGHTS_GROUP) == await harness.effects() == ids(numbered_events(11))
    )


async def test_alternating_relays_publish_without_delay(harness: MessagingHarness) -> None:
    """Check that two outbox relays that take turns each publish a new event in their next step.

    Each step of a choreographed saga waits for the previous event, so publishing delays add up.
    """
    other = harness.new_relay()
    for relay, event in ((harness.relay, 1), (other, 2), (harness.relay, 3), (other, 4)):
        await harness.send(*numbered_events(1, after=event - 1))
        await relay.step()
        await run_until_idle(partial(harness.consumers[HOTELS_GROUP].step, 0.01))
        assert await harness.effects() == ids(numbered_events(event))


async def test_a_lagging_replica_does_not_reapply_consumed_messages(
    harness: MessagingHarness,
) -> None:
    replica = harness.new_consumer(HOTELS_GROUP)
    await replica.step(0.01)  # caches the group's offsets
    await harness.send(*numbered_events(5))
    await harness.deliver()
    await harness.send(*numbered_events(2, after=5))
    await harness.publish()
    await run_until_idle(partial(replica.step, 0.01))
    await harness.deliver()
    assert await harness.effects() == ids(numbered_events(7))


class SleepRecordingClock(InstantSleepClock):
    """Fake clock that returns from each sleep immediately and records the requested duration."""

    def __init__(self) -> None:
        super().__init__()
        self.sleeps: list[float] = []

    async def sleep(self, seconds: float) -> None:
        self.sleeps.append(seconds)
        await super().sleep(seconds)


async def test_a_replica_backs_off_after_losing_a_claim(harness: MessagingHarness) -> None:
    """Check that a consumer replica backs off when another replica has already claimed its messages.

    Without the backoff, every replica would read and apply each message, and all but one would roll back.
    """
    clock = SleepRecordingClock()
    replica = harness.new_consumer(HOTELS_GROUP, clock)
    await replica.step(0.01)
    await harness.send(*numbered_events(5))
    await harness.publish()
    await harness.consume()
    await replica._run_once()
    assert clock.sleeps == [CONFLICT_BACKOFF_SECONDS]
    await harness.send(*numbered_events(2, after=5))
    await harness.publish()
    await replica._run_once()
    assert clock.sleeps == [CONFLICT_BACKOFF_SECONDS], (
        "a replica must not back off without a conflict"
    )
    assert await harness.effects() == ids(numbered_events(7))


async def test_a_replica_that_made_progress_does_not_back_off(harness: MessagingHarness) -> None:
    """Check that a consumer replica that has just made progress does not back off when another claims its messages.

    The other replica may be backing off, so this one must continue.
    """
    clock = SleepRecordingClock()
    replica = harness.new_consumer(HOTELS_GROUP, clock)
    await replica.step(0)
    await harness.send(*numbered_events(2))
    await harness.publish()
    await replica._run_once()
    await harness.send(*numbered_events(2, after=2))
    await harness.publish()
    await harness.consume()
    await replica._run_once()
    assert clock.sleeps == []
    await replica._run_once()
    assert clock.sleeps == [], "the replica must have refreshed its offsets"


async def test_concurrent_replicas_apply_each_message_once(harness: MessagingHarness) -> None:
    events = [(f"e{number:03}", f"trip_{number % 20}") for number in range(400)]
    await harness.send(*events)
    await harness.publish()
    replica = harness.new_consumer(HOTELS_GROUP)

    async with asyncio.TaskGroup() as group:
        group.create_task(run_until_idle(partial(replica.step, 0.01)))
        group.create_task(run_until_idle(partial(harness.consumers[HOTELS_GROUP].step, 0.01)))
    await harness.deliver()
    assert sorted(await harness.effects()) == ids(events)


async def test_a_lost_database_connection_causes_no_reordering_or_duplicates(
    harness: MessagingHarness,
) -> None:
    """Check that messages apply once and in order when the consumer loses its database connection mid-batch."""
    terminate_sql = (
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'test'"
    )
    times = iter(range(2))

    async def disconnect_twice(connection: Connection, delivery: DeliveredEvent) -> None:
        if next(times, None) is not None:
            await harness.rows(terminate_sql)

    harness.before_apply = disconnect_twice
    await harness.send(*numbered_events(2))
    await harness.publish()
    await harness.send(*numbered_events(2, after=2))
    for _ in range(10):
        with suppress(UnavailableError, InDoubtError):
            await harness.deliver(HOTELS_GROUP)
    assert await harness.effects() == ids(numbered_events(4))
    assert await harness.deferred_ids(dead_lettered=True) == []


async def test_a_batch_that_cannot_be_applied_or_deferred_is_read_again(
    harness: MessagingHarness,
) -> None:
    await harness.send(*numbered_events(2))
    await harness.publish()
    await harness.rows("ALTER TABLE dockyard.jobs RENAME TO hidden")
    with pytest.raises(UndefinedTableError):
        await harness.consumers[HOTELS_GROUP].step(0.01)
    await harness.rows("ALTER TABLE dockyard.hidden RENAME TO jobs")
    await harness.send(*numbered_events(2, after=2))
    await harness.deliver(HOTELS_GROUP)
    assert await harness.effects() == ids(numbered_events(4))


async def test_the_error_of_a_batch_is_not_copied_to_other_subjects(
    harness: MessagingHarness,
) -> None:
    """An erasure of one subject would not find its data in the error of another."""
    harness.poison.add("of-ada")
    await harness.send(("of-ada", "ada"), *((f"e{number}", f"bob{number}") for number in range(8)))
    await harness.publish()
    await harness.consumers[HOTELS_GROUP].step(0.01)
    errors = [
        error
        for (error,) in await harness.rows("SELECT error FROM dockyard.jobs WHERE key <> 'ada'")
    ]
    assert set(errors) == {""}


async def test_a_failed_batch_accepts_no_more_writes(harness: MessagingHarness) -> None:
    """A task that outlives the handler could otherwise write to the transaction that defers the batch."""
    units: list[UnitOfWork] = []

    async def fail(unit: UnitOfWork, deliveries: object) -> None:
        units.append(unit)
        raise ValueError("cannot process")

    consumer = Consumer(harness.context, harness.broker, TOPIC, "hotels", fail, harness.clock)
    await consumer.step(0)
    await harness.send(*numbered_events(2))
    await harness.publish()
    await consumer.step(0.01)
    assert [unit.is_closed for unit in units] == [True]


async def test_unread_events_in_the_broker_are_bounded_per_stream(
    harness: MessagingHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    share = 10
    monkeypatch.setattr("dockyard.messaging.relay.MAX_UNREAD_EVENTS", share * PARTITIONS)
    assert share < MAX_UNREAD_EVENTS
    await harness.send(*numbered_events(25), ("other", "trip_2"))
    await harness.publish()
    assert stream_key("trip_1") != stream_key("trip_2")
    assert (
        await harness.redis.xlen(stream_key("trip_1")),
        await harness.redis.xlen(stream_key("trip_2")),
    ) == (
        share,
        1,
    )
    for _ in range(3):
        await harness.deliver()
    assert await harness.effects_on("trip_1") == ids(numbered_events(25))


async def test_relay_and_consumer_survive_killed_connections(harness: MessagingHarness) -> None:
    relay, consumer = (
        harness.new_relay(SystemClock()),
        harness.new_consumer(HOTELS_GROUP, SystemClock()),
    )
    await consumer.step(
        0
    )  # Events that a consumer finds at its start go to a job, and no job runs here.
    async with asyncio.TaskGroup() as group:
        loops = [group.create_task(relay.run()), group.create_task(consumer.run())]
        for after in range(10):
            await harness.send(*numbered_events(1, after=after))
            await harness.redis.client_kill_filter(_type="normal", skipme=True)
        await until(lambda: harness.rows("SELECT FROM effects OFFSET 9"))
        assert not any(loop.done() for loop in loops)
        for loop in loops:
            loop.cancel()
    assert await harness.effects() == ids(numbered_events(10))
