"""The other services, as one of them meets them: they say something on the broker, or write it down to be said."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from google.protobuf.message import Message

from libs.choreography.events import order_of
from libs.messaging.event import OutgoingEvent
from libs.messaging.outbox import columns
from libs.messaging.redis_streams import RedisStreamsBroker
from libs.messaging.streams import stream_of
from services.inventory import choreography as inventory
from services.order import choreography as order
from services.payment import choreography as payment
from services.shipping import choreography as shipping
from tests.redis_keys import NAMESPACE

SPEAKERS: Mapping[str, str] = dict.fromkeys(order.BEGINS, "order") | {
    event: part.service
    for part in (inventory.PART, payment.PART, shipping.PART)
    for rule in part.rules
    for event in (rule.then, rule.refused)
    if event
}
AT = datetime(2026, 1, 31, 12, tzinfo=UTC)


def said(event: Message, id_: str = "") -> OutgoingEvent:
    """An event about a checkout, as the service that says such things would."""
    name = event.DESCRIPTOR.name
    return OutgoingEvent(
        id=id_ or f"evt-{order_of(event)}-{name}",
        topic="orders" if name == "OrderPlaced" else "checkouts",
        type=event.DESCRIPTOR.full_name,
        source=f"/services/{SPEAKERS[name]}",
        subject=order_of(event),
        time=AT,
        traceparent="",
        data=event.SerializeToString(),
    )


async def publish(redis_url: str, *events: OutgoingEvent) -> None:
    """As the relays of services would that do not run."""
    broker = RedisStreamsBroker.open(redis_url, NAMESPACE)
    try:
        for event in events:
            stream = stream_of(event.topic, event.source, event.subject)
            kept = (await broker.kept([stream])).get(stream)
            if kept is None:
                await broker.begin(stream, "tests", 0)
            await broker.add({stream: (kept.last if kept else 0, [event])})
    finally:
        await broker.close()


async def write_down(connection: Any, event: OutgoingEvent) -> None:
    """As a service does it, on a connection of asyncpg to its database: its relay will publish it."""
    values = [column[0] for column in columns([event]).values()]
    await connection.execute(
        """
        INSERT INTO outbox (stream, event_id, topic, type, source, subject, time, traceparent, data)
        VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)
        """,
        *values,
    )
