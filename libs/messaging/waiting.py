"""Messages that could not be applied with the others: set aside with all that follows on their subjects, tried again by
themselves, and parked if it is their own fault.

So a message that waits for somebody's lock, or that no code can digest, blocks its own subject and nothing else.
"""

from collections.abc import Collection, Sequence

from sqlalchemy import BigInteger, Boolean, Integer, Text, bindparam, text

from libs.messaging.event import Delivery
from libs.runtime.connection import Connection
from libs.runtime.sql import bigints, binaries, texts

_GROUP = bindparam("consumer_group", type_=Text)
_PLACE = bindparam("message_id", type_=BigInteger)
_COLUMNS = "event_id, type, source, subject, time, traceparent, data, stream, number"

# In the order given: that is the order in which the messages of a subject will be applied.
ADD = text(
    f"""
    INSERT INTO deferred_messages (consumer_group, error, parked, {_COLUMNS})
    SELECT :consumer_group, :error, :parked, {_COLUMNS}
      FROM unnest(:event_ids, :types, :sources, :subjects, :times, :traceparents, :data, :streams, :numbers)
           WITH ORDINALITY AS new ({_COLUMNS}, message_id)
     ORDER BY new.message_id
    """  # noqa: S608  (the columns are a constant)
).bindparams(
    _GROUP,
    bindparam("error", type_=Text),
    bindparam("parked", type_=Boolean),
    *texts("event_ids", "types", "sources", "subjects", "times", "traceparents", "streams"),
    *binaries("data"),
    *bigints("numbers"),
)
BLOCKED = text(
    "SELECT DISTINCT subject FROM deferred_messages WHERE consumer_group = :consumer_group AND subject = ANY(:subjects)"
).bindparams(_GROUP, *texts("subjects"))

# The first message of each subject, the longest waiting first; what is parked waits for an operator.
FIRST = text(
    """
    SELECT message_id FROM deferred_messages AS one
     WHERE consumer_group = :consumer_group AND NOT parked AND message_id <> ALL(:later)
       AND NOT EXISTS (SELECT FROM deferred_messages AS before
                        WHERE (before.consumer_group, before.subject) = (one.consumer_group, one.subject)
                          AND before.message_id < one.message_id)
     ORDER BY message_id LIMIT :limit
    """
).bindparams(_GROUP, bindparam("limit", type_=Integer), *bigints("later"))

# Takes messages out, but those that somebody else is at. If what the transaction does with them fails, they stay where
# they were.
TAKE = text(
    """
    DELETE FROM deferred_messages
     WHERE message_id IN (SELECT message_id FROM deferred_messages
                      WHERE message_id = ANY(:places) AND NOT parked ORDER BY message_id FOR UPDATE SKIP LOCKED)
    RETURNING message_id, set_config('lock_timeout', :patience_ms, true),
              event_id, split_part(stream, ':', 1), type, source, subject, time, traceparent, data, stream, number
    """
).bindparams(*bigints("places"), bindparam("patience_ms", type_=Text))
FAILED = text(
    """
    UPDATE deferred_messages SET failures = failures + 1, error = :error, parked = failures + 1 >= :failures_max
     WHERE message_id = :message_id
    RETURNING parked
    """
).bindparams(_PLACE, bindparam("error", type_=Text), bindparam("failures_max", type_=Integer))
COUNT = text(
    """
    SELECT count(*) FILTER (WHERE parked), count(*) FILTER (WHERE NOT parked),
           coalesce(extract(epoch FROM now() - min(deferred_at) FILTER (WHERE NOT parked)), 0)::float8
      FROM deferred_messages WHERE consumer_group = :consumer_group
    """
).bindparams(_GROUP)
ERROR_LETTERS_MAX = 1000


class WaitingMessages:
    """One group's, on the caller's connection."""

    def __init__(self, connection: Connection, group: str) -> None:
        self._connection = connection
        self._group = group

    async def blocked(self, subjects: Collection[str]) -> set[str]:
        """Return the subjects that have a waiting message."""
        wanted = {"consumer_group": self._group, "subjects": sorted(subjects)}
        return set((await self._connection.execute(BLOCKED, wanted)).column())

    async def add(self, deliveries: Sequence[Delivery], error: str, *, parked: bool = False) -> None:
        if deliveries:
            await self._connection.execute(
                ADD,
                {
                    "consumer_group": self._group,
                    "error": error[:ERROR_LETTERS_MAX],
                    "parked": parked,
                    "event_ids": [one.id for one in deliveries],
                    "types": [one.type for one in deliveries],
                    "sources": [one.source for one in deliveries],
                    "subjects": [one.subject for one in deliveries],
                    "times": [one.time for one in deliveries],
                    "traceparents": [one.traceparent for one in deliveries],
                    "data": [one.data for one in deliveries],
                    "streams": [one.stream for one in deliveries],
                    "numbers": [one.number for one in deliveries],
                },
            )

    async def turns(self, later: Collection[int], limit: int) -> Sequence[int]:
        """Places of messages that nothing comes before, but those in `later`."""
        wanted = {"consumer_group": self._group, "later": sorted(later), "limit": limit}
        return (await self._connection.execute(FIRST, wanted)).column()

    async def count(self) -> tuple[int, int, float]:
        """How many are parked, how many others there are, and for how many seconds the oldest of these has waited."""
        parked, waiting, seconds = (await self._connection.execute(COUNT, {"consumer_group": self._group})).one()
        return parked, waiting, seconds

    async def take(self, places: Sequence[int], patience_ms: int) -> list[Delivery]:
        """Takes messages out, in order; those that somebody else has are missing."""
        wanted = {"places": list(places), "patience_ms": str(patience_ms)}
        rows = await self._connection.execute(TAKE, wanted)
        return [Delivery(*row[2:]) for row in sorted(rows, key=lambda row: row.message_id)]

    async def failed(self, place: int, error: str, failures_max: int) -> bool:
        """Counts a failure that was the message's own fault; whether it is parked now."""
        wanted = {"message_id": place, "error": error[:ERROR_LETTERS_MAX], "failures_max": failures_max}
        return bool(await self._connection.scalar(FAILED, wanted))
