"""Tests that whatever a subscriber writes into its own keys, the other groups get each event once."""

import pytest

from dockyard.messaging.redis_streams import GROUP_KEYS, GROUP_PREFIX
from tests.framework.messaging.harness import (
    FLIGHTS_GROUP,
    GROUPS,
    HOTELS_GROUP,
    PREFIX,
    MessagingHarness,
    ids,
    numbered_events,
    stream_key,
)
from tests.support.server_processes import NAMESPACE

STREAM = stream_key("trip_1").removeprefix(PREFIX)


async def assert_hotels_got(harness: MessagingHarness, count: int) -> None:
    for _ in range(2):
        await harness.deliver(HOTELS_GROUP)
    assert await harness.effects(HOTELS_GROUP) == ids(numbered_events(count))
    assert await harness.deferred_ids(dead_lettered=True) == []


@pytest.mark.parametrize("claimed", [5, 6, 1000, 2**53, 2**70])
async def test_a_false_offset_does_not_affect_another_group(
    harness: MessagingHarness, claimed: int
) -> None:
    await harness.send(*numbered_events(3))
    await harness.deliver(HOTELS_GROUP)
    await harness.send(*numbered_events(2, after=3))
    await harness.publish()
    for factor in (1, 2, 3):  # The other group is down meanwhile.
        await harness.broker.commit_offsets(FLIGHTS_GROUP, {STREAM: claimed * factor})
        await harness.publish()
    await harness.send(*numbered_events(2, after=5))
    await assert_hotels_got(harness, 7)


async def test_keys_of_the_wrong_type_do_not_stop_the_publisher(harness: MessagingHarness) -> None:
    await harness.send(*numbered_events(3))
    for name in GROUP_KEYS:
        key = f"{GROUP_PREFIX.format(NAMESPACE)}{FLIGHTS_GROUP}:{STREAM}:{name}"
        await harness.redis.delete(key)
        await harness.redis.hset(key, "a", "b")
    await assert_hotels_got(harness, 3)


async def test_a_true_offset_reveals_a_restored_publisher_after_redis_was_emptied(
    harness: MessagingHarness,
) -> None:
    await harness.send(*numbered_events(9))
    await harness.deliver()
    await harness.rows(
        "UPDATE dockyard.outbox_streams SET last_number = 3, consumed_up_to = 3 WHERE last_number = 9"
    )
    await harness.redis.flushdb()
    harness.relay = harness.new_relay()
    await harness.send(*numbered_events(2, after=9))
    for _ in range(2):
        await harness.deliver()
    for group in GROUPS:
        assert await harness.effects(group) == ids(numbered_events(11))
