"""A direct writer to a service's outbox, for tests that control the database transaction themselves."""

from typing import Any

from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.messaging.outbox import to_insert_params


async def insert_into_outbox(connection: Any, event: OutgoingEvent) -> None:
    """Insert an event into a service's outbox over an asyncpg connection, for its relay to publish."""
    values = [column[0] for column in to_insert_params([event]).values()]
    await connection.execute(
        """
        INSERT INTO outbox (stream, event_id, topic, type, source, subject, time, traceparent, data)
        VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)
        """,
        *values,
    )
