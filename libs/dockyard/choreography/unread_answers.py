"""The check that postpones a flow's deadline while its answer may only be waiting to be read."""

import asyncio
from datetime import UTC, datetime

from sqlalchemy import text

from dockyard.context.framework_context import FrameworkContext
from dockyard.errors import UnavailableError
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.event_queue import KIND_PREFIX
from dockyard.messaging.inbox import Inbox
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.topics import Topic, subscribed_streams

# For how long one obstacle postpones deadlines: an outage of the broker, or an event that stays unread or fails.
MAX_POSTPONEMENT_SECONDS = 60.0
# After an outage of the broker, the participants get this long to publish what is in their outboxes.
RECOVERY_SECONDS = 10.0
READ_TIMEOUT_SECONDS = 2.0
BROKER_OUTAGE = "the broker"

# Selects a flow that is overdue, or may be when its timer's transaction begins.
SELECT_DUE = text(
    f"""
    SELECT deadline_at, EXISTS (
           SELECT FROM dockyard.jobs WHERE (kind, key) = (:queue, transaction_id) AND due_at IS NOT NULL AND NOT parked
              AND coalesce(failing_since, now()) > now() - interval '{MAX_POSTPONEMENT_SECONDS} s') AS has_queued_event
      FROM dockyard.tracked_choreographies WHERE transaction_id = :id AND deadline_at < now() + interval '5 s'
    """  # noqa: S608  # Only constants are interpolated.
)


class UnreadAnswers:
    """One replica's view of the events of a choreography that the tracking service has yet to handle."""

    def __init__(self, context: FrameworkContext, broker: RedisStreamsBroker, topic: Topic) -> None:
        self._database = context.database
        self._clock = context.clock
        self._broker = broker
        self._group = topic.consumer_group(context.name)
        self._streams = subscribed_streams(topic)
        # When each recent obstacle was first and last found.
        self._seen: dict[str, tuple[float, float]] = {}

    async def may_include(self, flow_id: str) -> bool:
        """Return whether an event from before a flow's deadline may be at the broker, or is in the event queue."""
        async with self._database.read() as connection:
            # An event moves from the broker to the queue, so in this order it cannot be missed.
            offsets = await Inbox(connection, self._group).load_offsets(self._streams)
            values = {"id": flow_id, "queue": KIND_PREFIX + self._group}
            rows = await connection.execute(SELECT_DUE, values)
            flow = rows.one_or_none()

        if flow is None:
            return False
        if flow.has_queued_event:
            return True

        obstacle = await self._find_obstacle(offsets, flow.deadline_at)
        return obstacle is not None and self._measure_seconds(obstacle) < MAX_POSTPONEMENT_SECONDS

    async def _find_obstacle(self, offsets: dict[str, int], deadline: datetime) -> str | None:
        """Return the id of the oldest unread event from before a deadline, or `BROKER_OUTAGE` if that is unknown."""
        try:
            async with asyncio.timeout(READ_TIMEOUT_SECONDS):
                unread = await self._broker.read(offsets, 1, 0)
        except UnavailableError, TimeoutError:
            return BROKER_OUTAGE
        if asyncio.get_running_loop().time() - self._broker.failed_at < RECOVERY_SECONDS:
            return BROKER_OUTAGE

        self._seen.pop(BROKER_OUTAGE, None)
        oldest = min(unread, key=_published_at, default=None)
        return oldest.id if oldest and _published_at(oldest) <= deadline else None

    def _measure_seconds(self, obstacle: str) -> float:
        """Return for how long the checks have found this obstacle. A consumer that makes progress changes it."""
        now = self._clock.monotonic()
        self._seen = {
            key: (first, last)
            for key, (first, last) in self._seen.items()
            if now - last < MAX_POSTPONEMENT_SECONDS
        }

        first, _ = self._seen.get(obstacle, (now, now))
        self._seen[obstacle] = first, now
        return now - first


def _published_at(event: DeliveredEvent) -> datetime:
    try:
        return datetime.fromisoformat(event.time).astimezone(UTC)
    except ValueError:  # Answers may be waiting behind a malformed entry.
        return datetime.min.replace(tzinfo=UTC)
