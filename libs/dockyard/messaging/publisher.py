"""The publishing side of a running service, behind `Transaction.publish`."""

from collections.abc import Collection

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.errors import InvalidRequestError
from dockyard.messaging.broker import BrokerPublisher
from dockyard.messaging.event_envelopes import KEY_BYTES_MAX, OutgoingEvent
from dockyard.messaging.outbox import Outbox
from dockyard.messaging.relay import OutboxRelay
from dockyard.messaging.topics import Topic
from dockyard.payloads import check_size, to_safe_text


class Publisher:
    """The writer of a service's events to its outbox. It wakes the relay after they have been committed."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._topics: Collection[Topic] = ()
        self._relay: OutboxRelay | None = None

    def start(self, topics: Collection[Topic], broker: BrokerPublisher | None) -> None:
        """Accept events for the given topics, and start the relay. Without a broker, events stay in the outbox."""
        context, self._topics = self._context, topics
        if topics and broker is not None:
            self._relay = OutboxRelay(
                context.database,
                broker,
                context.name,
                list(topics),
                context.clock,
                lambda: context.membership.is_leader("relay"),
            )
            context.add_task(self._relay.run)

    def add(self, unit: UnitOfWork, topic: Topic, event: object, key: str, traceparent: str, *, lazy: bool) -> None:
        """Buffer an event for the unit's outbox insert. See `Transaction.publish`."""
        context = self._context
        if topic not in self._topics:
            raise ValueError(
                f"service {context.name!r} cannot publish to topic {topic.name!r}; "
                "declare it with `service.publishes(topic)`"
            )
        if not key:
            raise ValueError(f"an event for topic {topic.name!r} needs a key, because this transaction has no id")
        _check_key(topic, key)
        codec = topic.codec(type(event))
        envelope = OutgoingEvent(
            id=context.ids.new("evt"),
            topic=topic.name,
            type=codec.name,
            source=f"/services/{context.name}",
            subject=key,
            time=context.clock.now(),
            traceparent=traceparent,
            data=check_size(codec.encode(event), f"the event {codec.name} with key {key!r}"),
        )
        unit.defer(_insert_events, envelope)
        if self._relay is not None:
            unit.after_commit(self._relay.wake_lazily if lazy else self._relay.wake)

    def wake_relay(self) -> None:
        """Publish events that were committed outside a unit of work, as by `COMMIT PREPARED`."""
        if self._relay is not None:
            self._relay.wake()


def _check_key(topic: Topic, key: str) -> None:
    """Refuse a key that would fail the outbox insert, which is shared with other handlers, or a consumer's insert."""
    if not isinstance(key, str):
        raise TypeError(f"the key of an event for topic {topic.name!r} must be a string, not {type(key).__name__}")
    if to_safe_text(key, KEY_BYTES_MAX) != key or len(key.encode()) > KEY_BYTES_MAX:
        raise InvalidRequestError(
            f"the key '{to_safe_text(key, 60)}' of an event for topic {topic.name!r} must have at most"
            f" {KEY_BYTES_MAX} bytes of UTF-8, without NUL characters or lone surrogates"
        )


async def _insert_events(unit: UnitOfWork, events: list[OutgoingEvent]) -> None:
    await Outbox(unit.connection).add(events)
