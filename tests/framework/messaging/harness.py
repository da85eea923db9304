"""Test harness for messaging: an outbox, a relay, a broker, and two consumer groups that insert a row per event."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from functools import partial
from typing import Any

import asyncpg
from sqlalchemy import text

from dockyard import Service, ServiceSettings
from dockyard.clock import Clock, SystemClock
from dockyard.context.framework_context import FrameworkContext, open_context
from dockyard.context.safeguards import ALL_SAFEGUARDS
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.connection import Connection
from dockyard.messaging.consumer import OFFSET_RESYNC_INTERVAL_SECONDS, Consumer
from dockyard.messaging.event_envelopes import DeliveredEvent, OutgoingEvent
from dockyard.messaging.outbox import INSERT_EVENTS, to_insert_params
from dockyard.messaging.redis_streams import STREAM_PREFIX, RedisStreamsBroker
from dockyard.messaging.relay import RECONCILE_INTERVAL_SECONDS, OutboxRelay
from dockyard.messaging.topics import Topic, stream_for
from dockyard.network.redis_client import open_redis
from tests.support import kept_connections
from tests.support.fakes.manual_clock import ManualClock
from tests.support.jobs import run_jobs
from tests.support.server_processes import NAMESPACE
from tests.support.timeouts import with_test_timeouts
from tests.support.tokens import AUTH_SETTINGS
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

PREFIX = STREAM_PREFIX.format(NAMESPACE)
TOPIC = Topic("trips", events=[], publishers=["trips"], subscribers=["hotels", "flights"])
SOURCE = "/services/trips"
HOTELS_GROUP, FLIGHTS_GROUP = "hotels-trips", "flights-trips"
GROUPS = (HOTELS_GROUP, FLIGHTS_GROUP)

EFFECTS_DDL = """
    CREATE TABLE effects (
        number bigint GENERATED ALWAYS AS IDENTITY, consumer_group text, event_id text, subject text)
"""
INSERT_EFFECT = text(
    "INSERT INTO effects (consumer_group, event_id, subject) VALUES (:consumer_group, :event_id, :subject)"
)

ServiceFactory = Callable[[str], Awaitable[tuple[Service[ServiceSettings], ServiceSettings]]]


class InstantSleepClock(ManualClock):
    """Fake clock whose `sleep` advances the time and returns immediately."""

    async def sleep(self, seconds: float) -> None:
        self.advance(seconds)
        await asyncio.sleep(0)


def stream_key(subject: str) -> str:
    """Return the key of the Redis stream that carries the events of one subject (ordering key, such as a trip id)."""
    return PREFIX + stream_for(TOPIC.name, SOURCE, subject)


class MessagingHarness:
    """Test harness with an outbox relay and two consumer groups on one database, which a test drives step by step."""

    def __init__(self, context: FrameworkContext, redis_url: str, stack: AsyncExitStack) -> None:
        self.context, self._stack = context, stack
        self.url = context.settings.database_url
        self.clock = InstantSleepClock()
        self.database = context.database
        self.broker = RedisStreamsBroker.open(redis_url, NAMESPACE)
        self.redis = open_redis(redis_url)
        # The ids of the events whose handler raises, and a hook that runs before each event is applied.
        self.poison: set[str] = set()
        self.before_apply: Callable[[Connection, DeliveredEvent], Any] = no_op
        self.relay = self.new_relay()
        self.consumers = {group: self.new_consumer(group) for group in GROUPS}

    @classmethod
    async def open(cls, url: str, redis_url: str) -> MessagingHarness:
        options = with_test_timeouts(**AUTH_SETTINGS)
        settings, stack = (
            ServiceSettings(database_url=url, http_port=1, admin_http_port=1, **options),
            AsyncExitStack(),
        )
        context = await stack.enter_async_context(
            open_context("test", settings, SystemClock(), ALL_SAFEGUARDS)
        )
        return cls(context, redis_url, stack)

    def new_relay(
        self, clock: Clock | None = None, broker: RedisStreamsBroker | None = None
    ) -> OutboxRelay:
        return OutboxRelay(
            self.database, broker or self.broker, "trips", [TOPIC], clock or self.clock
        )

    def new_consumer(self, group: str, clock: Clock | None = None) -> Consumer:
        async def apply(unit: UnitOfWork, deliveries: Sequence[DeliveredEvent]) -> None:
            for delivery in deliveries:
                await self.before_apply(unit.connection, delivery)
                if delivery.id in self.poison:
                    raise ValueError(f"cannot process {delivery.id}")
                values = {
                    "consumer_group": group,
                    "event_id": delivery.id,
                    "subject": delivery.subject,
                }
                await unit.connection.execute(INSERT_EFFECT, values)

        return Consumer(
            self.context,
            self.broker,
            TOPIC,
            group.removesuffix("-trips"),
            apply,
            clock or self.clock,
        )

    async def send(self, *events: tuple[str, str]) -> None:
        """Add test events, each an (event id, ordering key) pair, to the outbox in one transaction."""
        async with self.database.transaction() as connection:
            await connection.execute(
                INSERT_EVENTS, to_insert_params([make_event(*event) for event in events])
            )

    async def publish(self) -> None:
        """Publish the outbox to Redis until the relay is idle, after it has checked Redis for lost events."""
        self.clock.advance(RECONCILE_INTERVAL_SECONDS)
        await run_until_idle(self.relay.step)

    async def consume(self, *groups: str) -> None:
        """Run the named consumer groups (by default, all) until they are idle, then retry their deferred messages."""
        for group in groups or GROUPS:
            await run_until_idle(partial(self.consumers[group].step, 0))
            self.clock.advance(OFFSET_RESYNC_INTERVAL_SECONDS)
            await self.consumers[group].step(0)  # reports the offsets to the broker
            await run_until_idle(partial(run_jobs, self.context, f"event:{group}"))

    async def deliver(self, *groups: str) -> None:
        """Publish all outbox events and consume them, in two rounds so that republished events also arrive."""
        for _ in range(2):
            await self.publish()
            await self.consume(*groups)

    async def effects(self, group: str = HOTELS_GROUP) -> list[str]:
        rows = await self.rows(
            "SELECT event_id FROM effects WHERE consumer_group = $1 ORDER BY number", group
        )
        return [str(row[0]) for row in rows]

    async def effects_on(self, subject: str, group: str = HOTELS_GROUP) -> list[str]:
        query = "SELECT event_id FROM effects WHERE consumer_group = $1 AND subject = $2 ORDER BY number"
        return [str(row[0]) for row in await self.rows(query, group, subject)]

    async def deferred_ids(self, *, dead_lettered: bool) -> list[str]:
        """Return the event ids of the dead letters, or of the messages that wait for a retry, oldest first."""
        query = "SELECT attributes->>'id' FROM dockyard.jobs WHERE parked = $1 ORDER BY id"
        return [str(row[0]) for row in await self.rows(query, dead_lettered)]

    async def rows(self, query: str, *values: Any) -> list[asyncpg.Record]:
        return await kept_connections.fetch(self.url, query, *values)

    async def close(self) -> None:
        await self.redis.aclose()
        await self.broker.close()
        await self._stack.aclose()


async def run_until_idle(step: Callable[[], Awaitable[int]]) -> None:
    """Call a relay's or consumer's `step` function until it reports that it did no work."""
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while await step():
            pass


def make_event(id_: str, subject: str) -> OutgoingEvent:
    return OutgoingEvent(
        id_, TOPIC.name, "Test", SOURCE, subject, datetime(2026, 1, 31, tzinfo=UTC), "", b"data"
    )


def numbered_events(count: int, subject: str = "trip_1", after: int = 0) -> list[tuple[str, str]]:
    """Return `count` test events as (event id, ordering key) pairs, with the ids e01, e02 and so on."""
    return [(f"e{number:02}", subject) for number in range(after + 1, after + count + 1)]


def ids(events: Collection[tuple[str, str]]) -> list[str]:
    return [id_ for id_, _ in events]


async def no_op(connection: Connection, delivery: DeliveredEvent) -> None:
    pass


@asynccontextmanager
async def writer_connection(harness: MessagingHarness) -> AsyncIterator[asyncpg.Connection]:
    """Yield a separate database connection for a concurrent outbox writer, and close it when the block ends."""
    connection = await asyncpg.connect(harness.url)
    try:
        yield connection
    finally:
        await connection.close()
