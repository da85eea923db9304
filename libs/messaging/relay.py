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
from libs.messaging.broker import Publisher, StreamInfo
from libs.messaging.event import OutgoingEvent
from libs.messaging.streams import published_streams, topic_of
from libs.messaging.topics import published_topics
from libs.messaging.tracing import start_publish_span
from libs.runtime import lag_registry
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.failpoints import declare, failpoint
from libs.runtime.retry_loop import retry_forever
from libs.runtime.sql import bigint_arrays, text_arrays
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import batch_context, record_error, use_context

# Events of one stream in one message to the broker: bounds it to some hundred kilobytes.
BATCH_SIZE_MAX = 200
# Events numbered in one transaction.
NUMBERING_BATCH_SIZE_MAX = 1000
# How long events collect after a round, so that a busy relay sends a few dozen at a time.
LINGER_SECONDS = 0.03
# How long events collect that nobody waits for: their readers then have a few with each transaction.
LAZY_WAKE_DELAY_SECONDS = 0.25
# How often the relay compares what the broker keeps with what it must keep: a loss lasts no longer. An idle one that
# nobody nudges sleeps until then; what a process that died had written waits as long.
RECONCILE_INTERVAL_SECONDS = 2.0
# How soon it looks again when the broker was not as it was known to be.
RECONCILE_RETRY_DELAY_SECONDS = 0.1
# Events that the broker keeps for the slowest readers, about 600 bytes each; what is more waits in the outbox. Each
# stream has its share: a group that is away holds up no stream but its own. No purge deletes more rows than that.
UNREAD_EVENTS_MAX = 100_000

BEFORE_PUBLISH, AFTER_PUBLISH = "relay.before-publish", "relay.after-publish"
declare(BEFORE_PUBLISH, AFTER_PUBLISH)

log = get_logger(__name__)

INSERT_MISSING_STREAMS = text(
    """
    INSERT INTO outbox_streams (stream) SELECT stream FROM unnest(:streams) AS new (stream) ORDER BY stream COLLATE "C"
    ON CONFLICT DO NOTHING
    """
).bindparams(*text_arrays("streams"))
# With the id of the event whose number is that at which the broker's stream ends; "" once it is purged.
SELECT_STREAM_STATES = text(
    """
    SELECT at.stream, writer, last_number, consumed_up_to, coalesce(event_id, '')
      FROM unnest(:streams, :lasts) AS kept (stream, last)
      JOIN outbox_streams AS at USING (stream)
      LEFT JOIN outbox ON outbox.stream = at.stream AND outbox.number = kept.last
    """
).bindparams(*text_arrays("streams"), *bigint_arrays("lasts"))
ASSIGN_NUMBERS = text("SELECT assign_outbox_numbers(:limit)")

# What comes next in each stream, also of what is numbered only now.
SELECT_NEXT_EVENTS = text(
    """
    SELECT stream, number, event_id, topic, type, source, subject, time, traceparent, data
      FROM next_outbox_batch(:limit, :streams, :afters, :uptos)
    """
).bindparams(*text_arrays("streams"), *bigint_arrays("afters", "uptos"))

# How old the oldest event behind each of these positions is; "" asks for what the relay itself has not published.
SELECT_LAG = text(
    """
    SELECT reader, coalesce(extract(epoch FROM now() - min(oldest.written_at)), 0)::float8
      FROM unnest(:readers, :streams, :numbers) AS at (reader, stream, number)
      LEFT JOIN LATERAL (
            SELECT written_at FROM outbox WHERE outbox.stream = at.stream AND outbox.number > at.number
             ORDER BY outbox.number LIMIT 1) AS oldest ON true
     GROUP BY reader
    """
).bindparams(*text_arrays("readers", "streams"), *bigint_arrays("numbers"))

# It never goes back, whatever the broker forgot of what it was told.
ADVANCE_READ_BY_ALL = text(
    """
    WITH mine AS (SELECT stream FROM outbox_streams WHERE stream = ANY(:streams) ORDER BY stream FOR UPDATE)
    UPDATE outbox_streams AS at SET consumed_up_to = reached.number
      FROM unnest(:streams, :numbers) AS reached (stream, number) JOIN mine USING (stream)
     WHERE at.stream = reached.stream AND at.consumed_up_to < reached.number
    """
).bindparams(*text_arrays("streams"), *bigint_arrays("numbers"))

# The stream knows more than its writer, or other things: this database was restored from a backup, or is a new one. It
# counts on behind both, and what it is not sure the readers know gets new numbers.
FAST_FORWARD_STREAM = text(
    """
    UPDATE outbox_streams SET last_number = greatest(last_number, :number), consumed_up_to = greatest(last_number, :number)
     WHERE stream = :stream RETURNING last_number
    """
)
CLEAR_NUMBERS = text("UPDATE outbox SET number = NULL WHERE stream = :stream AND number > :after")

# Rows that nobody needs any more. Where the last purge ended is known, so none looks at rows that were deleted before.
PURGE = text(
    """
    DELETE FROM outbox USING unnest(:streams, :afters, :uptos) AS old (stream, after, upto)
     WHERE outbox.stream = old.stream AND outbox.number > old.after AND outbox.number <= old.upto
    """
).bindparams(*text_arrays("streams"), *bigint_arrays("afters", "uptos"))


@dataclass(frozen=True, slots=True)
class OutboxStreamState:
    """What the sender's database knows of a stream; `newest` is the id of its event where the broker's stream ends."""

    writer: str
    last_number: int
    consumed_up_to: int
    last_event_id: str = ""

    def highest_unknown_number(self, info: StreamInfo) -> int:
        """Up to where readers may have been told what this database does not know; 0 if they were not."""
        has_diverged = info.last_event_id and (
            info.last > self.last_number or self.last_event_id not in ("", info.last_event_id)
        )
        return max(
            info.last if has_diverged else 0,
            *(number for number in info.group_offsets.values() if number > self.last_number),
            0,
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
        is_leader: Callable[[], bool] = lambda: True,
    ) -> None:
        self._database = database
        self._broker = broker
        self._source = source
        self._groups_by_stream = published_streams(source)
        for topic in published_topics(source):
            metrics.EVENTS_PUBLISHED.labels(topic)
        metrics.PURGED_ROWS.labels("outbox")
        self._clock = clock
        self._is_leader = is_leader
        self._wakeup = asyncio.Event()
        self._wake_timer: asyncio.TimerHandle | None = None
        # Where each stream ends at the broker, and up to where all have read it; empty until that was found out.
        self._last_published: dict[str, int] = {}
        self._read_by_all: dict[str, int] = {}
        # How far each group has read each stream, as far as the broker was told.
        self._group_offsets: dict[tuple[str, str], int] = {
            (group, stream): 0 for stream, groups in self._groups_by_stream.items() for group in groups
        }
        self._purged = dict.fromkeys(self._groups_by_stream, 0)
        self._next_reconcile_at = 0.0

    def wake(self) -> None:
        """Something was committed: publish now."""
        if self._wake_timer is not None:
            self._wake_timer.cancel()
            self._wake_timer = None
        self._wakeup.set()

    def wake_lazily(self) -> None:
        """Something was committed that nobody waits for: publish it soon, together with what follows it."""
        if self._wake_timer is None and not self._wakeup.is_set() and self._is_leader():
            self._wake_timer = asyncio.get_running_loop().call_later(LAZY_WAKE_DELAY_SECONDS, self.wake)

    async def run(self) -> None:
        await retry_forever(self._run_once, self._clock, "publishing", {"source": self._source})

    async def _run_once(self) -> None:
        published = await self.step()
        if published:
            await self._clock.sleep(LINGER_SECONDS)
        if published < BATCH_SIZE_MAX:
            await self._wait()

    async def step(self) -> int:
        """Publishes the next events; returns how many. Raises Unavailable or InDoubt, and may then be repeated."""
        next_reconcile_at, self._next_reconcile_at = (
            self._next_reconcile_at,
            0.0,
        )  # until this step has succeeded: after an error it looks again
        now = self._clock.monotonic()
        # What another one has published since moved the ends of the streams.
        if should_reconcile := now >= next_reconcile_at or not self._is_leader():
            next_reconcile_at = now + RECONCILE_INTERVAL_SECONDS
            await self._reconcile()
        published = await self._publish_next()
        if not (self._last_published or should_reconcile):
            # Another one did so though it does not lead, for somebody who waits.
            await self._reconcile()
            published = await self._publish_next()
        self._next_reconcile_at = next_reconcile_at if self._last_published else 0.0
        return published

    async def _assign_numbers(self) -> None:
        async with self._database.read() as connection:
            if not self._last_published:
                await connection.execute(INSERT_MISSING_STREAMS, {"streams": list(self._groups_by_stream)})
            await connection.execute(ASSIGN_NUMBERS, {"limit": NUMBERING_BATCH_SIZE_MAX})

    async def _reconcile(self) -> None:
        """Compare the broker's streams with the outbox, and purge what every group has read."""
        await self._assign_numbers()  # so that what waits has its place and its age, also while the broker is away
        await self._report_lag()
        # In this order: another relay may be at work, and what was published was numbered before.
        infos = await self._broker.describe_streams(list(self._groups_by_stream))
        states = await self._load_stream_states(infos)
        for stream, state in states.items():
            self._last_published[stream], self._read_by_all[stream] = await self._reconcile_stream(
                stream, state, infos.get(stream)
            )
        await self._purge(self._read_by_all)

    async def _reconcile_stream(
        self, stream: str, state: OutboxStreamState, info: StreamInfo | None
    ) -> tuple[int, int]:
        """Where the stream ends at the broker, and up to where everybody has read it; begins it anew if it must be."""
        if info is not None and info.writer == state.writer and (number := state.highest_unknown_number(info)):
            state = await self._fast_forward(stream, state, number)
        if info is None or not info.is_intact(state.writer, state.consumed_up_to, state.last_number):
            await self._reset_stream(stream, state, info)
            return state.consumed_up_to, state.consumed_up_to
        # A group that said nothing has read nothing.
        offsets = {group: info.group_offsets.get(group, 0) for group in self._groups_by_stream[stream]}
        self._group_offsets.update({(group, stream): number for group, number in offsets.items()})
        return info.last, max(state.consumed_up_to, min(*offsets.values(), info.last))

    async def _report_lag(self) -> None:
        """Report each group's lag from its last known position. This works while the broker is down."""
        offsets = {
            ("", stream): self._last_published.get(stream, 0) for stream in self._groups_by_stream
        } | self._group_offsets
        groups, streams = [group for group, _ in offsets], [stream for _, stream in offsets]
        async with self._database.read() as connection:
            params = {"readers": groups, "streams": streams, "numbers": list(offsets.values())}
            lags = {row[0]: row[1] for row in await connection.execute(SELECT_LAG, params)}
        for group, seconds in lags.items():
            lag_registry.report_lag(f"consumer {group}" if group else "outbox", seconds, self._clock)

    async def _load_stream_states(self, infos: Mapping[str, StreamInfo]) -> Mapping[str, OutboxStreamState]:
        last_numbers = {stream: infos[stream].last if stream in infos else 0 for stream in self._groups_by_stream}
        async with self._database.read() as connection:
            rows = await connection.execute(
                SELECT_STREAM_STATES, {"streams": list(last_numbers), "lasts": list(last_numbers.values())}
            )
            return {stream: OutboxStreamState(*columns) for stream, *columns in rows}

    async def _reset_stream(self, stream: str, state: OutboxStreamState, info: StreamInfo | None) -> None:
        if state.last_number > state.consumed_up_to:
            extra = {"stream": stream, "after": state.consumed_up_to, "upto": state.last_number, "found": str(info)}
            log.warning("the broker lacks messages: they are published again", extra=extra)
        await self._broker.reset_stream(stream, state.writer, state.consumed_up_to)

    async def _fast_forward(self, stream: str, state: OutboxStreamState, number: int) -> OutboxStreamState:
        extra = {"stream": stream, "last_number": state.last_number, "broker_number": number}
        log.error(
            "its readers were told what this database does not know: was it restored? its messages are published again",
            extra=extra,
        )
        async with self._database.transaction() as connection:
            last_number = await connection.scalar(FAST_FORWARD_STREAM, {"stream": stream, "number": number})
            await connection.execute(CLEAR_NUMBERS, {"stream": stream, "after": state.consumed_up_to})
        return OutboxStreamState(state.writer, last_number, last_number)

    async def _purge(self, offsets: Mapping[str, int]) -> None:
        purgeable = {stream: number for stream, number in offsets.items() if number > self._purged[stream]}
        if not purgeable:
            return
        streams, numbers = list(purgeable), list(purgeable.values())
        async with self._database.transaction() as connection:
            await connection.execute(ADVANCE_READ_BY_ALL, {"streams": streams, "numbers": numbers})
        await self._broker.trim(purgeable)
        afters = [self._purged[stream] for stream in streams]
        async with self._database.transaction() as connection:
            purged = await connection.count(PURGE, {"streams": streams, "afters": afters, "uptos": numbers})
        metrics.PURGED_ROWS.labels("outbox").inc(purged)
        self._purged.update(purgeable)

    async def _publish_next(self) -> int:
        batches = await self._load_next_batches()
        if not batches:
            return 0
        events = [event for _, batch in batches.values() for event in batch]
        failpoint(BEFORE_PUBLISH)
        last_numbers = await self._publish(batches)
        failpoint(AFTER_PUBLISH)
        published = {stream for stream, (after, batch) in batches.items() if last_numbers[stream] == after + len(batch)}
        if len(published) < len(batches):
            # The broker lost something just now, or somebody else wrote: another relay, or a stranger. Look first.
            self._last_published.clear()
        else:
            self._last_published.update(last_numbers)
        for stream in published:
            metrics.EVENTS_PUBLISHED.labels(topic_of(stream)).inc(len(batches[stream][1]))
        return len(events)

    async def _load_next_batches(self) -> Mapping[str, tuple[int, Sequence[OutgoingEvent]]]:
        """The next events of each stream, and after which number they come.

        None when they do not come next where a stream ends: another relay was further, and this one, which had been
        frozen in the middle of a step, has put the stream back. Then it has to look again.
        """
        unread_max = UNREAD_EVENTS_MAX // len(self._groups_by_stream)
        uptos = [
            min(end + BATCH_SIZE_MAX, self._read_by_all[stream] + unread_max)
            for stream, end in self._last_published.items()
        ]
        params = {"streams": list(self._last_published), "afters": list(self._last_published.values()), "uptos": uptos}
        async with self._database.read() as connection:
            rows = await connection.execute(SELECT_NEXT_EVENTS, params | {"limit": NUMBERING_BATCH_SIZE_MAX})
        batches: dict[str, tuple[int, list[OutgoingEvent]]] = {}
        for stream, number, *event in rows:
            after, events = batches.setdefault(stream, (self._last_published[stream], []))
            if number != after + len(events) + 1:
                self._last_published.clear()
                return {}
            events.append(OutgoingEvent(*event))
        return batches

    async def _publish(self, batches: Mapping[str, tuple[int, Sequence[OutgoingEvent]]]) -> Mapping[str, int]:
        """Add the events to their streams, each with its producer span. Return the broker's response."""
        started = {stream: [start_publish_span(event) for event in events] for stream, (_, events) in batches.items()}
        traced = {stream: (after, [event for event, _ in started[stream]]) for stream, (after, _) in batches.items()}
        spans = [span for pairs in started.values() for _, span in pairs]
        try:
            with use_context(batch_context(spans)):
                return await self._broker.publish(traced)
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
            async with asyncio.timeout(
                max(self._next_reconcile_at - self._clock.monotonic(), RECONCILE_RETRY_DELAY_SECONDS)
            ):
                await self._wakeup.wait()
        except TimeoutError:
            return
        finally:
            self._wakeup.clear()
