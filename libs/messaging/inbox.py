"""The inbox: how far each group has read each stream, kept where its effects are.

A position moves in the transaction of the effects, and remembers for ever: whatever is delivered again, to whichever
process of the group, is known to be done.
"""

from collections.abc import Mapping, Sequence

from sqlalchemy import Text, bindparam, text

from libs.messaging.event import Delivery
from libs.runtime.connection import Connection
from libs.runtime.sql import bigint_arrays, text_arrays

_GROUP = bindparam("consumer_group", type_=Text)

INSERT_MISSING_OFFSETS = text(
    """
    INSERT INTO inbox (consumer_group, stream)
    SELECT :consumer_group, stream FROM unnest(:streams) AS new (stream) ORDER BY stream COLLATE "C"
    ON CONFLICT DO NOTHING
    """
).bindparams(_GROUP, *text_arrays("streams"))
SELECT_OFFSETS = text(
    "SELECT stream, number FROM inbox WHERE consumer_group = :consumer_group AND stream = ANY(:streams)"
).bindparams(_GROUP, *text_arrays("streams"))

# Claims each stream up to a number, if the group is still where the claimant knew it: not further, by another process
# that did the work, and not back either, by a database that was restored. The rows stay locked, so another process of
# the group waits, and then finds the work done. In order, so that nobody waits in a circle.
#
# From here on the transaction waits less long for what others lock: the rest of its group waits for it.
CLAIM = text(
    """
    WITH mine AS (
        SELECT stream FROM inbox WHERE consumer_group = :consumer_group AND stream = ANY(:streams)
         ORDER BY stream FOR UPDATE)
    UPDATE inbox SET number = read.upto
      FROM unnest(:streams, :known, :uptos) AS read (stream, known, upto) JOIN mine USING (stream)
     WHERE inbox.consumer_group = :consumer_group AND inbox.stream = read.stream AND inbox.number = read.known
    RETURNING inbox.stream, set_config('lock_timeout', :patience_ms, true)
    """
).bindparams(_GROUP, bindparam("patience_ms", type_=Text), *text_arrays("streams"), *bigint_arrays("known", "uptos"))

# A position never goes back.
ADVANCE_OFFSETS = text(
    """
    UPDATE inbox SET number = read.upto FROM unnest(:streams, :uptos) AS read (stream, upto)
     WHERE inbox.consumer_group = :consumer_group AND inbox.stream = read.stream AND inbox.number < read.upto
    """
).bindparams(_GROUP, *text_arrays("streams"), *bigint_arrays("uptos"))

SKIP = text(
    "UPDATE inbox SET number = :upto WHERE consumer_group = :consumer_group AND stream = :stream AND number = :after"
)


class AlreadyConsumedError(Exception):
    """Another replica of the consumer group has consumed the messages first."""


class Inbox:
    """One group's positions, on the caller's connection."""

    def __init__(self, connection: Connection, group: str) -> None:
        self._connection = connection
        self._group = group

    async def load_offsets(self, streams: Sequence[str]) -> dict[str, int]:
        """How far the group has read each of these streams; 0 for one that it never read."""
        await self._connection.execute(INSERT_MISSING_OFFSETS, {"consumer_group": self._group, "streams": streams})
        return await self._select_offsets(streams)

    async def _select_offsets(self, streams: Sequence[str]) -> dict[str, int]:
        rows = await self._connection.execute(SELECT_OFFSETS, {"consumer_group": self._group, "streams": streams})
        return dict(rows)

    async def has_offsets(self, expected: Mapping[str, int]) -> bool:
        """Whether the group is where the caller left it, in every stream."""
        return await self._select_offsets(list(expected)) == expected

    async def claim(self, deliveries: Sequence[Delivery], expected: Mapping[str, int], lock_timeout_ms: int) -> None:
        """Advance the group from the `known` positions past these deliveries, and lock its rows.

        Raises:
            AlreadyConsumedError: Another replica has consumed some of them. The caller must roll back.
        """
        new_offsets = {delivery.stream: delivery.number for delivery in deliveries}
        params = {
            "consumer_group": self._group,
            "streams": list(new_offsets),
            "known": [expected[stream] for stream in new_offsets],
            "uptos": list(new_offsets.values()),
            "patience_ms": str(lock_timeout_ms),
        }
        if len(await self._connection.execute(CLAIM, params)) < len(new_offsets):
            raise AlreadyConsumedError

    async def skip(self, stream: str, after: int, upto: int) -> bool:
        """Goes on behind what is lost for good; whether the group was still there."""
        params = {"consumer_group": self._group, "stream": stream, "after": after, "upto": upto}
        return await self._connection.count(SKIP, params) == 1

    async def advance_offsets(self, offsets: Mapping[str, int]) -> None:
        """Nothing up to these numbers calls for anything any more."""
        if offsets:
            params = {"consumer_group": self._group, "streams": list(offsets), "uptos": list(offsets.values())}
            await self._connection.execute(ADVANCE_OFFSETS, params)
