"""The transactional outbox: events are inserted in the same database transaction as the change they describe.

The relay (`dockyard.messaging.relay`) publishes them after the commit, so an event is published if and only if its
change was committed. See docs/patterns.md.
"""

from collections.abc import Mapping, Sequence

from sqlalchemy import text

from dockyard.db.batch_sql import bytea_arrays, text_arrays, timestamp_arrays
from dockyard.db.connection import Connection
from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.messaging.stream_partitioning import stream_for

# Inserts the events in the given order, which is the order in which they are published.
INSERT_EVENTS = text(
    """
    INSERT INTO dockyard.outbox (stream, event_id, topic, type, source, subject, time, traceparent, data)
    SELECT stream, event_id, topic, type, source, subject, time, traceparent, data
      FROM unnest(:streams, :event_ids, :topics, :types, :sources, :subjects, :times, :traceparents, :data)
           WITH ORDINALITY AS new (stream, event_id, topic, type, source, subject, time, traceparent, data, place)
     ORDER BY place
    """
).bindparams(
    *text_arrays("streams", "event_ids", "topics", "types", "sources", "subjects", "traceparents"),
    *timestamp_arrays("times"),
    *bytea_arrays("data"),
)


class Outbox:
    """The transactional outbox writer, which inserts events in the caller's database transaction.

    Events with the same subject (ordering key) are published in commit order, provided that each transaction locks a
    row of that subject (such as its event stream, business record or idempotency record) before it adds events. The
    lock makes the outbox sequence agree with the commit order. A rejection that reads no row needs no lock, because it
    does not depend on other transactions.

    A transaction may otherwise start early, stay open for a long time, or be prepared. It delays only its own events.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def add(self, events: Sequence[OutgoingEvent]) -> None:
        """Insert events into the outbox table, to be published in the given order after the commit."""
        if events:
            await self._connection.execute(INSERT_EVENTS, to_insert_params(events))


def to_insert_params(events: Sequence[OutgoingEvent]) -> Mapping[str, Sequence[object]]:
    """Convert events to the array parameters of the outbox's `INSERT_EVENTS` statement."""
    return {
        "streams": [stream_for(event.topic, event.source, event.subject) for event in events],
        "event_ids": [event.id for event in events],
        "topics": [event.topic for event in events],
        "types": [event.type for event in events],
        "sources": [event.source for event in events],
        "subjects": [event.subject for event in events],
        "times": [event.time for event in events],
        "traceparents": [event.traceparent for event in events],
        "data": [event.data for event in events],
    }
