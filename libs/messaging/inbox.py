"""The inbox: how far each group has read each stream, kept where its effects are.

A position moves in the transaction of the effects, and remembers for ever: whatever is delivered again, to whichever
process of the group, is known to be done.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from sqlalchemy import Text, bindparam, text

from libs.messaging.event import Delivery
from libs.runtime.connection import Commits, Connection, Overtaken
from libs.runtime.sql import bigints, texts

_GROUP = bindparam("consumer_group", type_=Text)

ENSURE = text(
    """
    INSERT INTO inbox (consumer_group, stream)
    SELECT :consumer_group, stream FROM unnest(:streams) AS new (stream) ORDER BY stream COLLATE "C"
    ON CONFLICT DO NOTHING
    """
).bindparams(_GROUP, *texts("streams"))
POSITIONS = text(
    "SELECT stream, number FROM inbox WHERE consumer_group = :consumer_group AND stream = ANY(:streams)"
).bindparams(_GROUP, *texts("streams"))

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
).bindparams(_GROUP, bindparam("patience_ms", type_=Text), *texts("streams"), *bigints("known", "uptos"))

# Those that are still where the claimant knew them.
STILL_THERE = text(
    """
    SELECT FROM inbox JOIN unnest(:streams, :known) AS read (stream, known) USING (stream)
     WHERE consumer_group = :consumer_group AND number = known ORDER BY stream FOR UPDATE OF inbox SKIP LOCKED
    """
).bindparams(_GROUP, *texts("streams"), *bigints("known"))

# A position never goes back.
PASS = text(
    """
    UPDATE inbox SET number = read.upto FROM unnest(:streams, :uptos) AS read (stream, upto)
     WHERE inbox.consumer_group = :consumer_group AND inbox.stream = read.stream AND inbox.number < read.upto
    """
).bindparams(_GROUP, *texts("streams"), *bigints("uptos"))

SKIP = text(
    "UPDATE inbox SET number = :upto WHERE consumer_group = :consumer_group AND stream = :stream AND number = :after"
)


class Inbox:
    """One group's positions, on the caller's connection."""

    def __init__(self, connection: Connection, group: str) -> None:
        self._connection = connection
        self._group = group

    async def positions(self, streams: Sequence[str]) -> dict[str, int]:
        """How far the group has read each of these streams; 0 for one that it never read."""
        await self._connection.execute(ENSURE, {"consumer_group": self._group, "streams": streams})
        return await self._found(streams)

    async def _found(self, streams: Sequence[str]) -> dict[str, int]:
        rows = await self._connection.execute(POSITIONS, {"consumer_group": self._group, "streams": streams})
        return dict(rows)

    async def is_at(self, known: Mapping[str, int]) -> bool:
        """Whether the group is where the caller left it, in every stream."""
        return await self._found(list(known)) == known

    async def claim(self, deliveries: Sequence[Delivery], known: Mapping[str, int], patience_ms: int) -> None:
        """Makes all of these the caller's to apply, who knows where the group was.

        Raises Overtaken when another process has applied some of them: the others' positions have moved then, so the
        caller's transaction must keep nothing. An optimistic one finds out at its end.
        """
        uptos = {delivery.stream: delivery.number for delivery in deliveries}
        wanted: dict[str, Any] = {
            "consumer_group": self._group,
            "streams": list(uptos),
            "known": [known[stream] for stream in uptos],
        }
        if self._connection.commits is Commits.AT_END:
            self._connection.guard(STILL_THERE, wanted, len(uptos))
            self._connection.at_end(partial(self.pass_over, uptos))
            return
        wanted |= {"uptos": list(uptos.values()), "patience_ms": str(patience_ms)}
        if len(await self._connection.execute(CLAIM, wanted)) < len(uptos):
            raise Overtaken("another process has applied some of these")

    async def skip(self, stream: str, after: int, upto: int) -> bool:
        """Goes on behind what is lost for good; whether the group was still there."""
        wanted = {"consumer_group": self._group, "stream": stream, "after": after, "upto": upto}
        return (await self._connection.execute(SKIP, wanted)).affected == 1

    async def pass_over(self, upto: Mapping[str, int]) -> None:
        """Nothing up to these numbers calls for anything any more."""
        if upto:
            wanted = {"consumer_group": self._group, "streams": list(upto), "uptos": list(upto.values())}
            await self._connection.write(PASS, wanted)
