"""The Redis stream of `examples/plain/outbox.py`, as its tests and those of the choreography see it."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from redis.asyncio import Redis

from outbox import STREAM
from tests.repository.examples.plain.system import Database, System
from tests.support.waiting import until

HOUR_MS = 3_600_000


class EventStream:
    def __init__(self, redis: Redis) -> None:
        self.redis = redis

    async def events(self) -> list[dict[str, Any]]:
        messages: Any = await self.redis.xrange(STREAM)
        return [json.loads(fields["json"]) for _, fields in messages]

    async def add(self, *events: dict[str, Any]) -> None:
        """Append events in one step, as a relay would."""
        pipeline = self.redis.pipeline()
        for event in events:
            pipeline.xadd(STREAM, {"json": json.dumps(event)})
        await pipeline.execute()

    async def pending(self, group: str) -> dict[str, int]:
        """Return how often each unacknowledged message has been delivered."""
        entries: Any = await self.redis.xpending_range(STREAM, group, "-", "+", 1000)
        return {entry["message_id"]: entry["times_delivered"] for entry in entries}

    async def age(self, group: str, *message_ids: str) -> None:
        """Make unacknowledged messages an hour old, so that a consumer takes them over."""
        if message_ids:
            await self.redis.xclaim(
                STREAM, group, "dead", 0, list(message_ids), idle=HOUR_MS, justid=True
            )

    async def has_delivered_all(self, group: str) -> bool:
        if not await self.redis.exists(STREAM):
            return False

        stream: Any = await self.redis.xinfo_stream(STREAM)
        groups: Any = await self.redis.xinfo_groups(STREAM)
        last_ids = {found["name"]: found["last-delivered-id"] for found in groups}
        return bool(last_ids.get(group) == stream["last-generated-id"])

    async def drain(self, group: str) -> None:
        """Wait until a group has acknowledged every message, and bring its retries forward."""
        await until(lambda: self.is_drained(group))

    async def is_drained(self, group: str) -> bool:
        if not await self.has_delivered_all(group):
            return False

        pending = await self.pending(group)
        await self.age(group, *pending)
        return not pending


@asynccontextmanager
async def open_stream(system: System) -> AsyncIterator[EventStream]:
    async with Redis.from_url(system.environ["REDIS_URL"], decode_responses=True) as redis:
        yield EventStream(redis)


async def wait_for_relay(database: Database) -> None:
    """Wait until the outbox is empty, and the relay has survived its last commit or has restarted."""

    async def is_empty() -> bool:
        return not await database.rows("SELECT 1 FROM outbox")

    await until(is_empty)
    [emptied_at] = await database.column("SELECT clock_timestamp()")
    later_queries = """
        SELECT 1 FROM pg_stat_activity
        WHERE datname = current_database() AND pid <> pg_backend_pid() AND query_start > $1
    """
    await until(lambda: database.rows(later_queries, emptied_at))
