"""Transactional outbox and inbox: each confirmed order gets one shipment, whichever process dies.

`publish` adds an event to the table `outbox`, in the transaction of the change. The relay moves it
to a Redis stream, at least once. The consumer commits its id to `inbox` with the handler's writes.

Left out, and what would go wrong:

- Ordering. After a late commit or a retry, or with two replicas, an event can overtake another.
- Refilling Redis. An event that Redis loses before it is handled is gone. Use `appendonly yes`,
  `appendfsync always` and `maxmemory-policy noeviction`. A failover can still lose events.
- Dead letters. A handler that always fails is logged, and retried every 30 seconds without end.
- Concurrency. A consumer runs one handler at a time, for up to 10 seconds. Other events wait.
- A slow Redis. If 50 events take over 10 seconds to send, the relay repeats them without end.
- Outside effects. A handler can run twice. Only its writes through `session` take effect once.
- Purging. The stream and the inbox grow. Keep an inbox row for as long as its event can arrive.
"""

import asyncio
import json
import logging
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Annotated, Any

from fastapi import FastAPI, Path
from redis.asyncio import Redis, ResponseError
from sqlalchemy import BigInteger, Column, MetaData, Table, Text, func, select
from sqlalchemy.dialects.postgresql import JSONB, insert
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine

Json = dict[str, Any]
Sessions = async_sessionmaker[AsyncSession]
Handlers = dict[str, Callable[[AsyncSession, Json], Awaitable[None]]]

STREAM = "events"
TIMEOUT_SECONDS = 10
RETRY_MS = 30_000

# `attempt` sets the timeout.
redis = Redis.from_url(os.getenv("REDIS_URL", "redis://127.0.0.1"), socket_timeout=None)

outbox = Table(
    "outbox",
    MetaData(),
    Column("position", BigInteger, primary_key=True),
    Column("event_id", Text, nullable=False, server_default=func.gen_random_uuid()),
    Column("type", Text, nullable=False),
    Column("data", JSONB, nullable=False),
)

# A key is "group:event id". Each service that subscribes has this table in its own database.
inbox = Table("inbox", MetaData(), Column("key", Text, primary_key=True))


async def publish(session: AsyncSession, event_type: str, data: Json) -> None:
    """Add an event to the transaction of `session`. It is sent only if that commits."""
    await session.execute(outbox.insert().values(type=event_type, data=data))


async def relay(sessions: Sessions) -> None:
    """Move committed events from the outbox to the stream. Each replica may run a relay."""
    # A cursor would skip a row that commits late. The locks keep two relays from sending one row.
    oldest = select(outbox).order_by(outbox.c.position).limit(50).with_for_update(skip_locked=True)
    while True:
        async with attempt("relaying", pause_seconds=1), sessions.begin() as session:
            for row in await session.execute(oldest):
                # After a crash before the commit, the event is sent again with the same id.
                event = {"id": row.event_id, "type": row.type, "data": row.data}
                await redis.xadd(STREAM, {"json": json.dumps(event)})
                await session.execute(outbox.delete().where(outbox.c.position == row.position))

        await asyncio.sleep(0.1)


async def consume(sessions: Sessions, group: str, handlers: Handlers) -> None:
    """Handle the types in `handlers`, and drop the others. Give each service its own `group`."""
    cursor = "0-0"
    while True:
        messages = []
        async with attempt("reading the stream", pause_seconds=1):
            # A new or lost group starts at the first event. An existing group gives an error.
            with suppress(ResponseError):
                await redis.xgroup_create(STREAM, group, id="0", mkstream=True)

            # Take over a message that was read but not acknowledged in time, and read a new one.
            # Any replica may take over any message, so all can use one consumer name.
            cursor, messages, _ = await redis.xautoclaim(STREAM, group, "any", RETRY_MS, cursor, 1)
            new: Any = await redis.xreadgroup(group, "any", {STREAM: ">"}, count=1, block=100)
            messages += new[0][1] if new else []

        for message_id, fields in messages:
            async with attempt(f"handling message {message_id.decode()}", pause_seconds=0):
                await handle_once(sessions, group, handlers, json.loads(fields[b"json"]))
                # If this came before the commit, a crash between the two would lose the event.
                await redis.xack(STREAM, group, message_id)


async def handle_once(sessions: Sessions, group: str, handlers: Handlers, event: Json) -> None:
    if handler := handlers.get(event["type"]):
        # The inbox row commits with the handler's writes. A duplicate finds the row, and stops.
        claim = insert(inbox).values(key=f"{group}:{event['id']}").on_conflict_do_nothing()
        async with sessions.begin() as session:
            if await session.scalar(claim.returning(inbox.c.key)) is not None:
                await handler(session, event["data"])
                # Fails if the handler has caught an SQL error. COMMIT would roll back silently.
                await session.execute(select(1))


@asynccontextmanager
async def attempt(operation: str, pause_seconds: float) -> AsyncIterator[None]:
    """Limit the time of a block, and log its error, so that the loop around it continues."""
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            yield
    except Exception:
        logging.getLogger(__name__).exception("%s failed, and will be retried", operation)
        await asyncio.sleep(pause_seconds)


@asynccontextmanager
async def run_service(
    sessions: Sessions, tables: list[Table], *loops: Coroutine[Any, Any, None]
) -> AsyncIterator[None]:
    """Create the tables, and run the loops in the background. Use it as an app's lifespan."""
    async with sessions.begin() as session:
        connection = await session.connection()
        for table in tables:
            await connection.run_sync(table.create, checkfirst=True)

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(loop) for loop in loops]
        yield
        for task in tasks:
            task.cancel()


# One use: the order service confirms an order, and the shipping service books its shipment.

ORDER_URL = os.getenv("ORDER_DATABASE_URL", "postgresql+asyncpg:///order")
order_db = async_sessionmaker(create_async_engine(ORDER_URL))
confirmed = Table("confirmed", MetaData(), Column("order_id", Text, primary_key=True))
order_app = FastAPI(lifespan=lambda _: run_service(order_db, [confirmed, outbox], relay(order_db)))


@order_app.post("/orders/{order_id}/confirm", status_code=204)
async def confirm_order(order_id: Annotated[str, Path(max_length=64)]) -> None:
    confirm = insert(confirmed).values(order_id=order_id).on_conflict_do_nothing()
    async with order_db.begin() as session:
        if await session.scalar(confirm.returning(confirmed.c.order_id)) is not None:
            await publish(session, "OrderConfirmed", {"order_id": order_id})


async def book_shipment(session: AsyncSession, event: Json) -> None:
    await session.execute(shipments.insert().values(order_id=event["order_id"]))


SHIPPING_URL = os.getenv("SHIPPING_DATABASE_URL", "postgresql+asyncpg:///shipping")
shipping_db = async_sessionmaker(create_async_engine(SHIPPING_URL))
shipments = Table("shipments", MetaData(), Column("order_id", Text, nullable=False))
consumer = partial(consume, shipping_db, "shipping", {"OrderConfirmed": book_shipment})
shipping_app = FastAPI(lifespan=lambda _: run_service(shipping_db, [shipments, inbox], consumer()))
