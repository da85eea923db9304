"""The transactional outbox's relay: it numbers committed events and publishes them to the broker in that order.

The outbox table is the source of truth. Each stream's events are numbered without gaps, so the relay can detect that
the broker has lost events and publish the stream again. An event is purged only after every consumer group has read
it; the groups are declared in `libs/messaging/topics.py`.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from sqlalchemy import text

from libs.kernel.errors import DockyardError
from libs.messaging.broker import Kept, Publisher
from libs.messaging.event import OutgoingEvent
from libs.messaging.streams import streams_written, topic_of
from libs.messaging.topics import published_by
from libs.messaging.tracing import start_publish
from libs.runtime import behind
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.failpoints import declare, failpoint
from libs.runtime.persistence import again_and_again
from libs.runtime.sql import bigints, texts
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import batch_context, record_error, use_context

# Events of one stream in one message to the broker: bounds it to some hundred kilobytes.
BATCH_ROWS_MAX = 200
# Events numbered in one transaction.
NUMBERED_ROWS_MAX = 1000
# How long events collect after a round, so that a busy relay sends a few dozen at a time.
LINGER_SECONDS = 0.03
# How long events collect that nobody waits for: their readers then have a few with each transaction.
GATHER_SECONDS = 0.25
# How often the relay compares what the broker keeps with what it must keep: a loss lasts no longer. An idle one that
# nobody nudges sleeps until then; what a process that died had written waits as long.
LOOK_SECONDS = 2.0
# How soon it looks again when the broker was not as it was known to be.
AGAIN_SECONDS = 0.1
# Events that the broker keeps for the slowest readers, about 600 bytes each; what is more waits in the outbox. Each
# stream has its share: a group that is away holds up no stream but its own. No purge deletes more rows than that.
UNREAD_ROWS_MAX = 100_000

BEFORE_PUBLISH, AFTER_PUBLISH = "relay.before-publish", "relay.after-publish"
declare(BEFORE_PUBLISH, AFTER_PUBLISH)

log = get_logger(__name__)

ENSURE = text(
    """
    INSERT INTO outbox_streams (stream) SELECT stream FROM unnest(:streams) AS new (stream) ORDER BY stream COLLATE "C"
    ON CONFLICT DO NOTHING
    """
).bindparams(*texts("streams"))
# With the id of the event whose number is that at which the broker's stream ends; "" once it is purged.
LEDGER = text(
    """
    SELECT at.stream, writer, last_number, consumed_up_to, coalesce(event_id, '')
      FROM unnest(:streams, :lasts) AS kept (stream, last)
      JOIN outbox_streams AS at USING (stream)
      LEFT JOIN outbox ON outbox.stream = at.stream AND outbox.number = kept.last
    """
).bindparams(*texts("streams"), *bigints("lasts"))
NUMBER = text("SELECT assign_outbox_numbers(:limit)")

# What comes next in each stream, also of what is numbered only now.
READ = text(
    """
    SELECT stream, number, event_id, topic, type, source, subject, time, traceparent, data
      FROM next_outbox_batch(:limit, :streams, :afters, :uptos)
    """
).bindparams(*texts("streams"), *bigints("afters", "uptos"))

# How old the oldest event behind each of these positions is; "" asks for what the relay itself has not published.
AGES = text(
    """
    SELECT reader, coalesce(extract(epoch FROM now() - min(oldest.written_at)), 0)::float8
      FROM unnest(:readers, :streams, :numbers) AS at (reader, stream, number)
      LEFT JOIN LATERAL (
            SELECT written_at FROM outbox WHERE outbox.stream = at.stream AND outbox.number > at.number
             ORDER BY outbox.number LIMIT 1) AS oldest ON true
     GROUP BY reader
    """
).bindparams(*texts("readers", "streams"), *bigints("numbers"))

# It never goes back, whatever the broker forgot of what it was told.
READ_BY_ALL = text(
    """
    WITH mine AS (SELECT stream FROM outbox_streams WHERE stream = ANY(:streams) ORDER BY stream FOR UPDATE)
    UPDATE outbox_streams AS at SET consumed_up_to = reached.number
      FROM unnest(:streams, :numbers) AS reached (stream, number) JOIN mine USING (stream)
     WHERE at.stream = reached.stream AND at.consumed_up_to < reached.number
    """
).bindparams(*texts("streams"), *bigints("numbers"))

# The stream knows more than its writer, or other things: this database was restored from a backup, or is a new one. It
# counts on behind both, and what it is not sure the readers know gets new numbers.
COUNT_ON = text(
    """
    UPDATE outbox_streams SET last_number = greatest(last_number, :number), consumed_up_to = greatest(last_number, :number)
     WHERE stream = :stream RETURNING last_number
    """
)
NUMBER_AGAIN = text("UPDATE outbox SET number = NULL WHERE stream = :stream AND number > :after")

# Rows that nobody needs any more. Where the last purge ended is known, so none looks at rows that were deleted before.
PURGE = text(
    """
    DELETE FROM outbox USING unnest(:streams, :afters, :uptos) AS old (stream, after, upto)
     WHERE outbox.stream = old.stream AND outbox.number > old.after AND outbox.number <= old.upto
    """
).bindparams(*texts("streams"), *bigints("afters", "uptos"))


@dataclass(frozen=True, slots=True)
class Ledger:
    """What the sender's database knows of a stream; `newest` is the id of its event where the broker's stream ends."""

    writer: str
    last_number: int
    consumed_up_to: int
    newest: str = ""

    def told_beyond(self, kept: Kept) -> int:
        """Up to where readers may have been told what this database does not know; 0 if they were not."""
        others = kept.newest and (kept.last > self.last_number or self.newest not in ("", kept.newest))
        return max(
            kept.last if others else 0, *(number for number in kept.read.values() if number > self.last_number), 0
        )


class Relay:
    """Publishes one service's outbox; `run` until cancelled.

    Any number of relays may do so at once, and one that was frozen may wake up and go on: the broker adds an event only
    behind the one that it follows. Of several, the one that `leads` publishes what nobody waits for; the others look
    whether it does.
    """

    def __init__(
        self,
        database: Database,
        broker: Publisher,
        source: str,
        clock: Clock,
        leads: Callable[[], bool] = lambda: True,
    ) -> None:
        self._database = database
        self._broker = broker
        self._source = source
        self._readers = streams_written(source)
        for topic in published_by(source):
            metrics.EVENTS_PUBLISHED.labels(topic)
        metrics.PURGED.labels("outbox")
        self._clock = clock
        self._leads = leads
        self._nudged = asyncio.Event()
        self._later: asyncio.TimerHandle | None = None
        # Where each stream ends at the broker, and up to where all have read it; empty until that was found out.
        self._ends: dict[str, int] = {}
        self._read_by_all: dict[str, int] = {}
        # How far each group has read each stream, as far as the broker was told.
        self._read: dict[tuple[str, str], int] = {
            (group, stream): 0 for stream, groups in self._readers.items() for group in groups
        }
        self._purged = dict.fromkeys(self._readers, 0)
        self._look_due = 0.0

    def nudge(self) -> None:
        """Something was committed: publish now."""
        if self._later is not None:
            self._later.cancel()
            self._later = None
        self._nudged.set()

    def nudge_lazily(self) -> None:
        """Something was committed that nobody waits for: publish it soon, together with what follows it."""
        if self._later is None and not self._nudged.is_set() and self._leads():
            self._later = asyncio.get_running_loop().call_later(GATHER_SECONDS, self.nudge)

    async def run(self) -> None:
        await again_and_again(self._round, self._clock, "publishing", {"source": self._source})

    async def _round(self) -> None:
        published = await self.step()
        if published:
            await self._clock.sleep(LINGER_SECONDS)
        if published < BATCH_ROWS_MAX:
            await self._wait()

    async def step(self) -> int:
        """Publishes the next events; returns how many. Raises Unavailable or InDoubt, and may then be repeated."""
        look_due, self._look_due = self._look_due, 0.0  # until this step has succeeded: after an error it looks again
        now = self._clock.monotonic()
        # What another one has published since moved the ends of the streams.
        if looks := now >= look_due or not self._leads():
            look_due = now + LOOK_SECONDS
            await self._look()
        published = await self._publish_next()
        if not (self._ends or looks):
            # Another one did so though it does not lead, for somebody who waits.
            await self._look()
            published = await self._publish_next()
        self._look_due = look_due if self._ends else 0.0
        return published

    async def _number(self) -> None:
        async with self._database.read() as connection:
            if not self._ends:
                await connection.execute(ENSURE, {"streams": list(self._readers)})
            await connection.execute(NUMBER, {"limit": NUMBERED_ROWS_MAX})

    async def _look(self) -> None:
        """Compare the broker's streams with the outbox, and purge what every group has read."""
        await self._number()  # so that what waits has its place and its age, also while the broker is away
        await self._measure()
        # In this order: another relay may be at work, and what was published was numbered before.
        found = await self._broker.kept(list(self._readers))
        ledgers = await self._ledgers(found)
        for stream, ledger in ledgers.items():
            self._ends[stream], self._read_by_all[stream] = await self._compare(stream, ledger, found.get(stream))
        await self._forget(self._read_by_all)

    async def _compare(self, stream: str, ledger: Ledger, kept: Kept | None) -> tuple[int, int]:
        """Where the stream ends at the broker, and up to where everybody has read it; begins it anew if it must be."""
        if kept is not None and kept.writer == ledger.writer and (number := ledger.told_beyond(kept)):
            ledger = await self._count_on(stream, ledger, number)
        if kept is None or not kept.holds(ledger.writer, ledger.consumed_up_to, ledger.last_number):
            await self._begin(stream, ledger, kept)
            return ledger.consumed_up_to, ledger.consumed_up_to
        # A group that said nothing has read nothing.
        read = {group: kept.read.get(group, 0) for group in self._readers[stream]}
        self._read.update({(group, stream): number for group, number in read.items()})
        return kept.last, max(ledger.consumed_up_to, min(*read.values(), kept.last))

    async def _measure(self) -> None:
        """Report each group's lag from its last known position. This works while the broker is down."""
        at = {("", stream): self._ends.get(stream, 0) for stream in self._readers} | self._read
        readers, streams = [reader for reader, _ in at], [stream for _, stream in at]
        async with self._database.read() as connection:
            wanted = {"readers": readers, "streams": streams, "numbers": list(at.values())}
            ages = {row[0]: row[1] for row in await connection.execute(AGES, wanted)}
        for group, seconds in ages.items():
            behind.tell(f"consumer {group}" if group else "outbox", seconds, self._clock)

    async def _ledgers(self, found: Mapping[str, Kept]) -> Mapping[str, Ledger]:
        lasts = {stream: found[stream].last if stream in found else 0 for stream in self._readers}
        async with self._database.read() as connection:
            rows = await connection.execute(LEDGER, {"streams": list(lasts), "lasts": list(lasts.values())})
            return {stream: Ledger(*known) for stream, *known in rows}

    async def _begin(self, stream: str, ledger: Ledger, kept: Kept | None) -> None:
        if ledger.last_number > ledger.consumed_up_to:
            extra = {"stream": stream, "after": ledger.consumed_up_to, "upto": ledger.last_number, "found": str(kept)}
            log.warning("the broker lacks messages: they are published again", extra=extra)
        await self._broker.begin(stream, ledger.writer, ledger.consumed_up_to)

    async def _count_on(self, stream: str, ledger: Ledger, number: int) -> Ledger:
        extra = {"stream": stream, "last_number": ledger.last_number, "broker_number": number}
        log.error(
            "its readers were told what this database does not know: was it restored? its messages are published again",
            extra=extra,
        )
        async with self._database.transaction() as connection:
            behind_both = await connection.scalar(COUNT_ON, {"stream": stream, "number": number})
            await connection.execute(NUMBER_AGAIN, {"stream": stream, "after": ledger.consumed_up_to})
        return Ledger(ledger.writer, behind_both, behind_both)

    async def _forget(self, read: Mapping[str, int]) -> None:
        old = {stream: number for stream, number in read.items() if number > self._purged[stream]}
        if not old:
            return
        streams, numbers = list(old), list(old.values())
        async with self._database.transaction() as connection:
            await connection.execute(READ_BY_ALL, {"streams": streams, "numbers": numbers})
        await self._broker.forget(old)
        afters = [self._purged[stream] for stream in streams]
        async with self._database.transaction() as connection:
            purged = await connection.count(PURGE, {"streams": streams, "afters": afters, "uptos": numbers})
        metrics.PURGED.labels("outbox").inc(purged)
        self._purged.update(old)

    async def _publish_next(self) -> int:
        batches = await self._next()
        if not batches:
            return 0
        events = [event for _, added in batches.values() for event in added]
        failpoint(BEFORE_PUBLISH)
        ends = await self._publish(batches)
        failpoint(AFTER_PUBLISH)
        published = {stream for stream, (after, added) in batches.items() if ends[stream] == after + len(added)}
        if len(published) < len(batches):
            # The broker lost something just now, or somebody else wrote: another relay, or a stranger. Look first.
            self._ends.clear()
        else:
            self._ends.update(ends)
        for stream in published:
            metrics.EVENTS_PUBLISHED.labels(topic_of(stream)).inc(len(batches[stream][1]))
        return len(events)

    async def _next(self) -> Mapping[str, tuple[int, Sequence[OutgoingEvent]]]:
        """The next events of each stream, and after which number they come.

        None when they do not come next where a stream ends: another relay was further, and this one, which had been
        frozen in the middle of a step, has put the stream back. Then it has to look again.
        """
        share = UNREAD_ROWS_MAX // len(self._readers)
        uptos = [min(end + BATCH_ROWS_MAX, self._read_by_all[stream] + share) for stream, end in self._ends.items()]
        wanted = {"streams": list(self._ends), "afters": list(self._ends.values()), "uptos": uptos}
        async with self._database.read() as connection:
            rows = await connection.execute(READ, wanted | {"limit": NUMBERED_ROWS_MAX})
        found: dict[str, tuple[int, list[OutgoingEvent]]] = {}
        for stream, number, *event in rows:
            after, events = found.setdefault(stream, (self._ends[stream], []))
            if number != after + len(events) + 1:
                self._ends.clear()
                return {}
            events.append(OutgoingEvent(*event))
        return found

    async def _publish(self, batches: Mapping[str, tuple[int, Sequence[OutgoingEvent]]]) -> Mapping[str, int]:
        """Add the events to their streams, each with its producer span. Return the broker's response."""
        started = {stream: [start_publish(event) for event in events] for stream, (_, events) in batches.items()}
        traced = {stream: (after, [event for event, _ in started[stream]]) for stream, (after, _) in batches.items()}
        spans = [span for pairs in started.values() for _, span in pairs]
        try:
            with use_context(batch_context(spans)):
                return await self._broker.add(traced)
        except DockyardError as error:
            for span in spans:
                record_error(span, error)
            raise
        finally:
            for span in spans:
                span.end()

    async def _wait(self) -> None:
        """Until something was committed here, or it is time to look."""
        try:
            async with asyncio.timeout(max(self._look_due - self._clock.monotonic(), AGAIN_SECONDS)):
                await self._nudged.wait()
        except TimeoutError:
            return
        finally:
            self._nudged.clear()
