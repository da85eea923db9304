"""The transactional outbox: events are inserted in the same database transaction as the change they describe.

The relay (`dockyard.messaging.relay`) publishes them after the commit, so an event is published if and only if its
change was committed. See docs/patterns/outbox.md.
"""

from collections.abc import Collection, Mapping, Sequence

from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.batch_sql import (
    bigint_arrays,
    bytea_arrays,
    text_arrays,
    text_with_hidden_arrays,
    timestamp_arrays,
)
from dockyard.messaging.event_envelopes import (
    EVENT_ID_PREFIX,
    UNKEYED_EVENT_ID_PREFIX,
    OutgoingEvent,
    check_key,
    find_ordering_key,
)
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.relay import OutboxRelay
from dockyard.messaging.topics import Topic, stream_for
from dockyard.payload_notes import split_note
from dockyard.payloads import check_size


class Publisher:
    """The writer of a service's events to its outbox, behind `Transaction.publish`. It then wakes the relay.

    Events with the same subject (ordering key) are published in commit order, provided that each transaction locks a
    row of that subject (such as its event stream, business record or idempotency record) before it adds events. The
    lock makes the outbox sequence agree with the commit order. A rejection that reads no row needs no lock, because it
    does not depend on other transactions.

    A transaction may otherwise start early, stay open for a long time, or be prepared. It delays only its own events.
    """

    def __init__(self, context: FrameworkContext) -> None:
        self._context = context
        self._topics: Collection[Topic] = ()
        self._relay: OutboxRelay | None = None

    def add(
        self,
        unit: UnitOfWork,
        topic: Topic,
        event: object,
        key: str,
        traceparent: str,
        *,
        lazy: bool,
        ttl_ms: int = 0,
        is_unkeyed: bool = False,
    ) -> None:
        """Buffer an event for the unit's outbox insert. See `Transaction.publish` and `OutgoingEvent`."""
        context = self._context
        if topic not in self._topics:
            raise ValueError(
                f"service {context.name!r} cannot publish to topic {topic.name!r}; "
                "declare it with `service.publishes(topic)`"
            )

        data, note = encode_event(topic, event, key, is_unkeyed=is_unkeyed)
        topic.check_publisher(context.name, type(event))
        envelope = OutgoingEvent(
            id=context.ids.new(UNKEYED_EVENT_ID_PREFIX if is_unkeyed else EVENT_ID_PREFIX),
            topic=topic.name,
            type=topic.codec(type(event)).name,
            source=f"/services/{context.name}",
            subject=key,
            time=context.clock.now(),
            traceparent=traceparent,
            data=data,
            ttl_ms=ttl_ms,
            note=note,
        )

        # Nothing is sent here. The event becomes a row that commits or rolls back with the handler's other writes.
        unit.defer(_insert_events, envelope)
        if self._relay is not None:
            unit.after_commit(self._relay.wake_lazily if lazy else self._relay.wake)

    def start(self, topics: Collection[Topic], broker: RedisStreamsBroker | None) -> None:
        """Accept events for the given topics, and start the relay. Without a broker, events stay in the outbox."""
        self._topics = topics
        if not topics or broker is None:
            return

        context = self._context
        create_relay = context.safeguards.get(OutboxRelay)
        self._relay = create_relay(
            context.database,
            broker,
            context.name,
            list(topics),
            context.clock,
            lambda: context.membership.is_leader("relay"),
        )
        context.add_poller(self._relay.run)

    def wake_relay(self) -> None:
        """Publish events that were committed outside a unit of work, as by `COMMIT PREPARED`."""
        if self._relay is not None:
            self._relay.wake()


# Inserts the events in the given order, which is the order in which they are published.
INSERT_EVENTS = text_with_hidden_arrays(
    """
    INSERT INTO dockyard.outbox (stream, event_id, topic, type, source, subject, time, traceparent, data, ttl_ms, note)
    SELECT stream, event_id, topic, type, source, subject, time, traceparent, data, ttl_ms, nullif(note, '')
      FROM unnest(:streams, :event_ids, :topics, :types, :sources, :subjects, :times, :traceparents, :data, :ttls,
                  :notes) WITH ORDINALITY
           AS new (stream, event_id, topic, type, source, subject, time, traceparent, data, ttl_ms, note, place)
     ORDER BY place
    """,
    *text_arrays(
        "streams", "event_ids", "topics", "types", "sources", "subjects", "traceparents", "notes"
    ),
    *timestamp_arrays("times"),
    *bytea_arrays("data"),
    *bigint_arrays("ttls"),
)


async def _insert_events(unit: UnitOfWork, events: list[OutgoingEvent]) -> None:
    await unit.connection.execute(INSERT_EVENTS, to_insert_params(events))


def to_insert_params(events: Sequence[OutgoingEvent]) -> Mapping[str, Sequence[object]]:
    """Convert events to the array parameters of the outbox's `INSERT_EVENTS` statement."""
    return {
        "streams": [
            stream_for(event.topic, event.source, find_ordering_key(event)) for event in events
        ],
        "event_ids": [event.id for event in events],
        "topics": [event.topic for event in events],
        "types": [event.type for event in events],
        "sources": [event.source for event in events],
        "subjects": [event.subject for event in events],
        "times": [event.time for event in events],
        "traceparents": [event.traceparent for event in events],
        "data": [event.data for event in events],
        "ttls": [event.ttl_ms for event in events],
        "notes": [event.note for event in events],
    }


def encode_event(
    topic: Topic, event: object, key: str, *, is_unkeyed: bool = False
) -> tuple[bytes, str]:
    """Check a new event and its key, and return the event's bytes and note. Raises as `Transaction.publish` does."""
    if not key:
        raise ValueError(
            f"an event for topic {topic.name!r} needs a key, because this transaction has no id"
        )
    check_key(key, f"an event for topic {topic.name!r}")

    codec = topic.codec(type(event))
    data, note = split_note(codec.pack(event))
    codec.check_subjects(event, "" if is_unkeyed else key, f"the event {codec.name}")
    return check_size(data, f"the event {codec.name} with key {key!r}"), note
