"""A test that the outbox relay and a consumer keep working while Redis closes their connections."""

import asyncio

from dockyard.runtime.clock import SystemClock
from tests.integration.messaging.harness import HOTELS_GROUP, MessagingHarness, ids, numbered_events
from tests.waiting import until


async def test_relay_and_consumer_survive_killed_connections(harness: MessagingHarness) -> None:
    relay, consumer = harness.new_relay(SystemClock()), harness.new_consumer(HOTELS_GROUP, SystemClock())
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
