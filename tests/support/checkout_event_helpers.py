"""Events of the shop's choreographed checkout, on behalf of services that a test does not run."""

from datetime import UTC, datetime
from typing import Any

from google.protobuf.message import Message

from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.topics import stream_for
from shop.topics import CHECKOUTS
from tests.support.server_processes import NAMESPACE

EVENT_TIME = datetime(2026, 1, 31, 12, tzinfo=UTC)


def get_order_id(event: Any) -> str:
    return str(event.checkout.order_id if hasattr(event, "checkout") else event.order_id)


def make_event(event: Message, id_: str = "") -> OutgoingEvent:
    """Wrap a checkout event in the envelope that its publishing service would use."""
    name = event.DESCRIPTOR.name
    return OutgoingEvent(
        id=id_ or f"evt-{get_order_id(event)}-{name}",
        topic=CHECKOUTS.name,
        type=event.DESCRIPTOR.full_name,
        source=f"/services/{CHECKOUTS.publishers_of(type(event))[0]}",
        subject=get_order_id(event),
        time=EVENT_TIME,
        traceparent="",
        data=event.SerializeToString(),
    )


async def publish(redis_url: str, *events: OutgoingEvent) -> None:
    """Publish events directly to Redis, as an outbox relay would, and create any stream that is missing."""
    broker = RedisStreamsBroker.open(redis_url, NAMESPACE)
    try:
        for event in events:
            stream = stream_for(event.topic, event.source, event.subject)
            info = (await broker.describe_streams({stream: []})).get(stream)
            if info is None:
                await broker.reset_stream(stream, "tests", 0)
            await broker.publish({stream: (info.last if info else 0, [event])})
    finally:
        await broker.close()
