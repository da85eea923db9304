"""Events of the shop's choreographed checkout, on behalf of services that a test does not run."""

from datetime import UTC, datetime
from typing import Any

import msgspec

from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.topics import stream_for
from shop.checkout import Checkout
from shop.money import Money
from shop.orders import Address, OrderLine
from tests.support.server_processes import NAMESPACE
from tests.support.shop_topics import get_choreography

EVENT_TIME = datetime(2026, 1, 31, 12, tzinfo=UTC)


def make_checkout(**changes: Any) -> Checkout:
    """Return the data of ada's order of two lamps, with some fields changed."""
    address = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
    checkout = Checkout("ada", (OrderLine("lamp", 2),), Money(9800, "EUR"), address, "tok_ok")
    return msgspec.structs.replace(checkout, **changes)


def make_event(order_id: str, event: object) -> OutgoingEvent:
    """Wrap a checkout event in the envelope that its publishing service would use."""
    topic = get_choreography().topic
    codec = topic.codec(type(event))
    return OutgoingEvent(
        id=f"evt-{order_id}-{codec.name}",
        topic=topic.name,
        type=codec.name,
        source=f"/services/{topic.publishers_of(type(event))[0]}",
        subject=order_id,
        time=EVENT_TIME,
        traceparent="",
        data=codec.encode(event),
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
