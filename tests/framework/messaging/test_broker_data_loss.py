"""Tests that every event is still applied exactly once and in order after the Redis broker loses data."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random  # noqa: TID251  (seeded, so runs are reproducible)
from typing import Any

import pytest
from redis.asyncio import Redis

from dockyard.errors import UnavailableError
from dockyard.messaging.redis_streams import METADATA_PREFIX
from tests.framework.messaging.harness import (
    GROUPS,
    HOTELS_GROUP,
    PREFIX,
    MessagingHarness,
    ids,
    numbered_events,
    stream_key,
)
from tests.support.server_processes import NAMESPACE

DataLossInjector = Callable[[Redis], Awaitable[object]]
STREAM_KEY = stream_key("trip_1")
METADATA_KEY = STREAM_KEY.replace(PREFIX, METADATA_PREFIX.format(NAMESPACE))


async def _restore_old_snapshot(redis: Redis) -> None:
    """Simulate restoring Redis from an old snapshot whose stream contains only the first event."""
    entries: Any = await redis.xrange(STREAM_KEY, count=1)
    await redis.flushdb()
    for entry, fields in entries:
        await redis.xadd(STREAM_KEY, fields, id=entry)


async def _add_foreign_entry(redis: Redis) -> None:
    """Simulate another program that adds an unrelated entry to the Redis stream that carries the test's events."""
    await redis.xadd(STREAM_KEY, {"hello": "world"})


async def _occupy_next_id(redis: Redis) -> None:
    """Simulate another program that takes the Redis stream entry id that the next event needs."""
    await redis.xadd(STREAM_KEY, {"hello": "world"}, id="6-0")


async def _overwrite_with_strings(redis: Redis) -> None:
    await redis.set(STREAM_KEY, "hello")
    await redis.set(METADATA_KEY, "world")


LOSSES: dict[str, DataLossInjector] = {
    "everything": lambda redis: redis.flushdb(),
    "stream": lambda redis: redis.delete(STREAM_KEY),
    "metadata": lambda redis: redis.delete(METADATA_KEY),
    "all-entries": lambda redis: redis.xtrim(STREAM_KEY, maxlen=0, approximate=False),
    "older-entries": lambda redis: redis.xtrim(STREAM_KEY, maxlen=1, approximate=False),
    "first-entry": lambda redis: redis.xdel(STREAM_KEY, "1-0"),
    "middle-entry": lambda redis: redis.xdel(STREAM_KEY, "3-0"),
    "newest-entry": lambda redis: redis.xdel(STREAM_KEY, "5-0"),
    "old-snapshot-restored": _restore_old_snapshot,
    "foreign-entry-added": _add_foreign_entry,
    "next-id-taken": _occupy_next_id,
    "highest-id-taken": lambda redis: redis.xadd(STREAM_KEY, {"id": "x"}, id=f"{2**64 - 1}-0"),
    "wrong-key-type": _overwrite_with_strings,
}


@pytest.mark.sweep_except("everything", "older-entries", "next-id-taken")
@pytest.mark.parametrize("loss", LOSSES)
async def test_recovers_from_loss_while_one_group_is_down(
    loss: str, harness: MessagingHarness
) -> None:
    await harness.send(*numbered_events(5))
    await harness.publish()
    await harness.consume(HOTELS_GROUP)
    await LOSSES[loss](harness.redis)
    await harness.send(*numbered_events(2, after=5))
    await harness.publish()
    await harness.consume(HOTELS_GROUP)
    # Enough rounds for the relay to purge every event that it considers consumed.
    for _ in range(3):
        await harness.publish()
    await harness.deliver()
    for group in GROUPS:
        assert await harness.effects(group) == ids(numbered_events(7)), group
    assert await harness.deferred_ids(dead_lettered=True) == []


@pytest.mark.sweep_except("stream", "middle-entry", "old-snapshot-restored")
@pytest.mark.parametrize("loss", LOSSES)
async def test_recovers_from_loss_between_two_reconciliations(
    loss: str, harness: MessagingHarness
) -> None:
    """Check that no event is lost or repeated if Redis loses data between two of the outbox relay's checks."""
    await harness.send(*numbered_events(5))
    await harness.publish()
    await LOSSES[loss](harness.redis)
    await harness.send(*numbered_events(2, after=5))
    for _ in range(2):  # The second step must not skip events that the first could not append.
        await harness.relay.step()
    with suppress(UnavailableError):  # Can be raised until the relay has reconciled the stream.
        await harness.consume(HOTELS_GROUP)
    await harness.deliver()
    for group in GROUPS:
        assert await harness.effects(group) == ids(numbered_events(7)), group


@pytest.mark.sweep_except("everything", "newest-entry", "wrong-key-type")
@pytest.mark.parametrize("loss", LOSSES)
async def test_recovers_from_loss_without_new_events(loss: str, harness: MessagingHarness) -> None:
    await harness.send(*numbered_events(5))
    await harness.publish()
    await LOSSES[loss](harness.redis)
    await harness.deliver()
    for group in GROUPS:
        assert await harness.effects(group) == ids(numbered_events(5)), group


@pytest.mark.sweep_except("everything", "metadata", "highest-id-taken")
@pytest.mark.parametrize("loss", LOSSES)
async def test_recovers_from_loss_after_everything_was_purged(
    loss: str, harness: MessagingHarness
) -> None:
    """Check that an outbox relay with nothing to publish still repairs a Redis stream that has lost data."""
    await harness.send(*numbered_events(5))
    for _ in range(3):
        await harness.deliver()
    await LOSSES[loss](harness.redis)
    await harness.publish()
    info = (await harness.broker.describe_streams({STREAM_KEY.removeprefix(PREFIX): []}))[
        STREAM_KEY.removeprefix(PREFIX)
    ]
    assert (info.last, info.is_intact(info.writer, 5, 5)) == (5, True)
    await harness.send(*numbered_events(2, after=5))
    await harness.deliver()
    for group in GROUPS:
        assert await harness.effects(group) == ids(numbered_events(7)), group


async def test_a_restored_consumer_dead_letters_the_purged_range_and_continues(
    harness: MessagingHarness,
) -> None:
    await harness.send(*numbered_events(4))
    await harness.deliver()
    await harness.rows(
        "UPDATE dockyard.inbox SET number = 1 WHERE consumer_group = $1 AND number = 4",
        HOTELS_GROUP,
    )
    await harness.redis.delete(STREAM_KEY)
    harness.consumers[HOTELS_GROUP] = harness.new_consumer(HOTELS_GROUP)
    await harness.send(*numbered_events(2, after=4))
    await harness.deliver()
    assert await harness.effects() == ids(numbered_events(6))
    ((error,),) = await harness.rows("SELECT error FROM dockyard.jobs WHERE parked")
    assert error.startswith("messages 2 to 4 of trips:trips:")


async def test_a_running_consumer_replays_messages_after_a_database_restore(
    harness: MessagingHarness,
) -> None:
    await harness.send(*numbered_events(4))
    await harness.deliver(HOTELS_GROUP)
    await harness.rows(
        "UPDATE dockyard.inbox SET number = 1 WHERE consumer_group = $1 AND number = 4",
        HOTELS_GROUP,
    )
    await harness.rows("DELETE FROM effects WHERE event_id <> 'e01'")
    await harness.send(*numbered_events(2, after=4))
    await harness.deliver(HOTELS_GROUP)
    assert await harness.effects() == ids(numbered_events(6))
    assert await harness.deferred_ids(dead_lettered=True) == []


async def test_a_new_group_starts_at_the_oldest_retained_event(harness: MessagingHarness) -> None:
    await harness.send(*numbered_events(4))
    await harness.deliver()
    await harness.rows("DELETE FROM dockyard.inbox WHERE consumer_group = $1", HOTELS_GROUP)
    await harness.rows("DELETE FROM effects")
    await harness.redis.delete(STREAM_KEY)
    harness.consumers[HOTELS_GROUP] = harness.new_consumer(HOTELS_GROUP)
    await harness.send(*numbered_events(2, after=4))
    await harness.deliver()
    assert await harness.effects() == ["e05", "e06"]
    assert await harness.deferred_ids(dead_lettered=True) == []


@pytest.mark.parametrize("new_events", [3, 6, 20])
async def test_a_restored_publisher_loses_no_new_events(
    new_events: int, harness: MessagingHarness
) -> None:
    """Check that no new event is lost after the publisher's database is restored from an old backup.

    This holds even if the publisher writes as many events as it lost, or more, before the relay notices.
    """
    await harness.send(*numbered_events(9))
    await harness.deliver()
    await harness.rows(
        "UPDATE dockyard.outbox_streams SET last_number = 3, consumed_up_to = 3 WHERE last_number = 9"
    )
    harness.relay = harness.new_relay()
    await harness.send(*numbered_events(new_events, after=9))
    for _ in range(2):
        await harness.deliver()
    for group in GROUPS:
        assert await harness.effects(group) == ids(numbered_events(9 + new_events))


async def test_a_new_database_ignores_stale_offsets_in_the_broker(
    harness: MessagingHarness,
) -> None:
    """Check that no event is skipped when a recreated database meets stale consumer offsets in Redis."""
    await harness.send(*numbered_events(5))
    await harness.deliver()
    for table in ("dockyard.outbox_streams", "dockyard.inbox", "effects"):
        await harness.rows(f"DELETE FROM {table}")  # noqa: S608  (a constant)
    harness.relay, harness.consumers = (
        harness.new_relay(),
        {group: harness.new_consumer(group) for group in GROUPS},
    )
    await harness.send(*numbered_events(6))
    await harness.deliver(HOTELS_GROUP)
    assert len(await harness.rows("SELECT FROM dockyard.outbox")) == 6
    await harness.deliver()
    for group in GROUPS:
        assert await harness.effects(group) == ids(numbered_events(6))


@pytest.mark.parametrize("seed", range(4))
async def test_random_losses_still_deliver_once_and_in_order(
    seed: int, harness: MessagingHarness
) -> None:
    """Check that events apply once and in order while Redis loses random data and relays and consumers restart."""
    rng = Random(seed)  # noqa: S311
    relays = [harness.new_relay(), harness.new_relay()]
    consumers = [harness.new_consumer(group) for group in GROUPS * 2]
    subjects = [f"trip_{number}" for number in range(6)]
    sent: list[tuple[str, str]] = []

    async def random_step() -> None:
        match rng.randrange(10):
            case 0 | 1 | 2:
                count = rng.randrange(1, 9)
                events = [
                    (f"e{len(sent) + offset:03}", rng.choice(subjects)) for offset in range(count)
                ]
                await harness.send(*events)
                sent.extend(events)
            case 3 | 4:
                harness.clock.advance(rng.choice([0, 3]))
                await rng.choice(relays).step()
            case 5 | 6 | 7:
                await rng.choice(consumers).step(0)
            case 8:
                await _lose_random_data(harness.redis, rng)
            case 9:
                relays[rng.randrange(2)] = harness.new_relay()
                index = rng.randrange(len(consumers))
                consumers[index] = harness.new_consumer((GROUPS * 2)[index])

    for _ in range(150):
        await random_step()
    for _ in range(2):
        await harness.deliver()
    for group in GROUPS:
        for subject in subjects:
            assert await harness.effects_on(subject, group) == [
                id_ for id_, event_subject in sent if event_subject == subject
            ]


async def _lose_random_data(redis: Redis, rng: Random) -> None:
    keys = sorted(await redis.keys())
    key = rng.choice(keys) if keys else b"none"
    match rng.randrange(4):
        case 0:
            await redis.flushdb()
        case 1:
            await redis.delete(key)
        case _ if await redis.type(key) == b"stream":
            entries: Any = await redis.xrange(key)
            if entries:
                await redis.xdel(
                    key, *rng.sample([entry for entry, _ in entries], min(2, len(entries)))
                )
