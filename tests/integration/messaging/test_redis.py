"""The relay and a consumer while Redis closes their connections."""

import asyncio

from libs.runtime.clock import SystemClock
from tests.integration.messaging.post import STOCK, Post, ids, numbered
from tests.waiting import until


async def test_loops_outlive_every_connection_that_is_cut(post: Post) -> None:
    relay, reader = post.new_relay(SystemClock()), post.new_reader(STOCK, SystemClock())
    async with asyncio.TaskGroup() as group:
        loops = [group.create_task(relay.run()), group.create_task(reader.run())]
        for after in range(10):
            await post.send(*numbered(1, after=after))
            await post.redis.client_kill_filter(_type="normal", skipme=True)
        await until(lambda: post.rows("SELECT FROM effects OFFSET 9"))
        assert not any(loop.done() for loop in loops)
        for loop in loops:
            loop.cancel()
    assert await post.effects() == ids(numbered(10))
