"""The transactional outbox: events are inserted in the same database transaction as the change they describe.

The relay (`libs.messaging.relay`) publishes them after the commit, so an event is published if and only if its change
was committed.
"""

from collections.abc import Mapping, Sequence

from sqlalchemy import text

from libs.messaging.event import OutgoingEvent
from libs.messaging.streams import stream_for
from libs.runtime.connection import Connection
from libs.runtime.sql import bytea_arrays, text_arrays, timestamp_arrays

# Writes the events down in the order given: that is the order in which they will be published.
INSERT_EVENTS = text(
    """
    INSERT INTO outbox (stream, event_id, topic, type, source, subject, time, traceparent, data)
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
    """Adds events to the caller's transaction.

    The events of one subject are published in the order of their transactions if those wait for each other before they
    add: each holds a row that belongs to the subject (its event stream, its product, its shipment, the barrier's row of
    its effect) from before the first event to its commit. Then whoever adds later got a later sequence, and whoever is
    seen was added after everybody that is seen as well. (Only what is refused without a look at any row holds none: it
    follows from nothing that others did.) Nothing else is asked of a transaction: it may begin early, stay open for
    long, or be prepared, and delays nobody's events but its own.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        # Whether there is anything to publish once the transaction is committed.
        self.has_events = False

    async def add(self, events: Sequence[OutgoingEvent]) -> None:
        if events:
            self.has_events = True
            await self._connection.execute(INSERT_EVENTS, to_insert_params(events))


def to_insert_params(events: Sequence[OutgoingEvent]) -> Mapping[str, Sequence[object]]:
    """The parameters of `INSERT_EVENTS`."""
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
