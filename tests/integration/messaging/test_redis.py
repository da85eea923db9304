"""What a real Redis does to a service: its settings at the start, and connections that it cuts."""

import asyncio

import pytest
from redis.asyncio import Redis

from libs.kernel.errors import CannotStart
from libs.messaging.redis_streams import RedisStreamsBroker
from libs.runtime.clock import SystemClock
from tests.integration.messaging.post import STOCK, Post, ids, numbered
from tests.waiting import until

POLICY = "maxmemory-policy"


@pytest.mark.parametrize(("policy", "refused"), [("allkeys-lru", True), ("volatile-lru", False), ("noeviction", False)])
async def test_one_that_may_drop_streams_is_refused_with_what_to_set(
    policy: str, refused: bool, clean_redis: str
) -> None:
    redis, broker = Redis.from_url(clean_redis), RedisStreamsBroker.open(clean_redis)
    before = str((await redis.config_get(POLICY))[POLICY])
    try:
        await redis.config_set(POLICY, policy)
        if refused:
            with pytest.raises(CannotStart, match="set maxmemory-policy to noeviction"):
                await broker.check()
        else:
            await broker.check()
    finally:
        await redis.config_set(POLICY, before)
        await redis.aclose()
        await broker.close()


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
