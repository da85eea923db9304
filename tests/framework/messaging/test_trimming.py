"""Tests that consumed events leave Redis, and that they do so before their outbox rows are deleted."""

from typing import Any

import pytest

from dockyard.errors import UnavailableError
from dockyard.messaging.redis_streams import RedisStreamsBroker
from tests.framework.messaging.harness import (
    GROUPS,
    HOTELS_GROUP,
    MessagingHarness,
    ids,
    numbered_events,
    stream_key,
)
from tests.support.server_processes import NAMESPACE

STREAM_KEY = stream_key("trip_1")


async def count_copies(harness: MessagingHarness) -> tuple[int, int]:
    """Return the number of entries in Redis and of rows in the outbox."""
    return await harness.redis.xlen(STREAM_KEY), len(
        await harness.rows("SELECT FROM dockyard.outbox")
    )


async def test_an_idle_stream_keeps_only_what_a_group_has_not_read(
    harness: MessagingHarness,
) -> None:
    await harness.send(*numbered_events(3))
    await harness.publish()
    await harness.consume()
    await harness.send(*numbered_events(2, after=3))
    await harness.deliver(HOTELS_GROUP)
    assert await count_copies(harness) == (2, 2)
    await harness.consume()
    await harness.publish()
    assert await count_copies(harness) == (0, 0)
    dump = await harness.redis.dump(STREAM_KEY)
    assert dump and b"trip_1" not in dump


class CrashingBroker(RedisStreamsBroker):
    """A broker whose `trim` fails, before or after it has taken effect."""

    takes_effect = False

    async def trim(self, offsets: Any) -> None:
        if self.takes_effect:
            await super().trim(offsets)
        raise UnavailableError("the process has crashed")


@pytest.mark.parametrize(("takes_effect", "entries"), [(False, 3), (True, 0)])
async def test_rows_outlive_their_entries_in_a_crash(
    harness: MessagingHarness, takes_effect: bool, entries: int
) -> None:
    await harness.send(*numbered_events(3))
    await harness.publish()
    await harness.consume()
    broker = CrashingBroker(harness.redis, NAMESPACE)
    broker.takes_effect = takes_effect
    with pytest.raises(UnavailableError):
        await harness.new_relay(broker=broker).step()
    assert await count_copies(harness) == (entries, 3)
    await harness.new_relay().step()
    assert await count_copies(harness) == (0, 0)


@pytest.mark.parametrize("is_restarted", [False, True], ids=["lagging-replica", "restarted-relay"])
async def test_entries_without_rows_are_removed(
    harness: MessagingHarness, is_restarted: bool
) -> None:
    await harness.send(*numbered_events(3))
    await harness.publish()
    await harness.consume()
    untrimmed: dict[Any, Any] = {
        key: await harness.redis.dump(key) for key in await harness.redis.keys()
    }
    await harness.publish()
    for key, value in untrimmed.items():
        await harness.redis.restore(key, 0, value, replace=True)
    assert await count_copies(harness) == (3, 0)
    if is_restarted:
        harness.relay = harness.new_relay()
    await harness.publish()
    assert await count_copies(harness) == (0, 0)


async def test_an_empty_stream_still_reveals_a_restored_publisher(
    harness: MessagingHarness,
) -> None:
    await harness.send(*numbered_events(4))
    await harness.deliver()
    assert await count_copies(harness) == (0, 0)
    await harness.rows(
        "UPDATE dockyard.outbox_streams SET last_number = 1, consumed_up_to = 1 WHERE last_number = 4"
    )
    await harness.send(*numbered_events(5, after=4))
    await harness.rows("SELECT dockyard.assign_outbox_numbers(100)")
    harness.relay = harness.new_relay()
    for _ in range(2):
        await harness.deliver()
    for group in GROUPS:
        assert await harness.effects(group) == ids(numbered_events(9))
