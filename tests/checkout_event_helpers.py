"""Helpers that publish checkout events on behalf of services that a test does not run."""

from collections.abc import Mapping
from datetime import UTC, datetime

from google.protobuf.message import Message

from dockyard.choreography.event_mapping import get_order_id
from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.stream_partitioning import stream_for
from inventory import choreography as inventory
from order import choreography as order
from payment import choreography as payment
from shipping import choreography as shipping
from tests.redis_namespace import NAMESPACE

PUBLISHER_BY_EVENT: Mapping[str, str] = dict.fromkeys(order.PUBLISHED_EVENTS, "order") | {
    event: service_rules.service
    for service_rules in (inventory.RULES, payment.RULES, shipping.RULES)
    for rule in service_rules.rules
    for event in (rule.then, rule.on_rejection)
    if event
}
EVENT_TIME = datetime(2026, 1, 31, 12, tzinfo=UTC)


def make_event(event: Message, id_: str = "") -> OutgoingEvent:
    """Wrap a checkout event in the envelope that its publishing service would use."""
    name = event.DESCRIPTOR.name
    return OutgoingEvent(
        id=id_ or f"evt-{get_order_id(event)}-{name}",
        topic="orders" if name == "OrderPlaced" else "checkouts",
        type=event.DESCRIPTOR.full_name,
        source=f"/services/{PUBLISHER_BY_EVENT[name]}",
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
            info = (await broker.describe_streams([stream])).get(stream)
            if info is None:
                await broker.reset_stream(stream, "tests", 0)
            await broker.publish({stream: (info.last if info else 0, [event])})
    finally:
        await broker.close()
