"""A consumer: what arrives is claimed and applied in one transaction, a batch at a time.

Its group's position moves with the effects, so each is had once, whatever is delivered again and whoever else of the
group is at work. Nothing is acknowledged: the broker is told now and then how far the group is, so that it may forget.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from libs.messaging.broker import Subscriber
from libs.messaging.event import Delivery
from libs.messaging.inbox import AlreadyConsumedError, Inbox
from libs.messaging.redelivery import AfterCommit, MessageHandler, RedeliveryWorker
from libs.messaging.retry_queue import RetryQueue
from libs.messaging.streams import subscribed_streams, topic_of
from libs.messaging.topics import subscribed_topics
from libs.messaging.tracing import process_spans
from libs.runtime.clock import Clock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.database_errors import translate_errors
from libs.runtime.failpoints import declare, failpoint
from libs.runtime.retry_loop import retry_forever
from libs.telemetry import metrics, names
from libs.telemetry.logs import get_logger

# Messages of one stream in one transaction; a group reads up to sixteen streams.
BATCH_SIZE_MAX = 50
# How long a consumer waits for the first message. Whatever comes ends the wait.
READ_TIMEOUT_SECONDS = 10.0
# How often the broker is told of positions that moved, and how often of all: it may have forgotten them.
OFFSET_COMMIT_INTERVAL_SECONDS = 0.5
OFFSET_RESYNC_INTERVAL_SECONDS = 2.0
# How long a consumer that found a hole lets the relay mend it before it looks again.
GAP_RETRY_DELAY_SECONDS = 0.2
# How long a process that another one of its group has overtaken leaves the work to it. Each message would else be read,
# applied and thrown away by all of them. Who is left behind by one that has died goes on after that time.
CONFLICT_BACKOFF_SECONDS = 1.0
# How long a batch waits for a row that somebody locks. Its group waits with it; what takes longer is set aside.
LOCK_TIMEOUT_MS = 1000

log = get_logger(__name__)


def consumer_failpoints(group: str) -> tuple[str, ...]:
    """Every place where a consumer of this group can be killed: around the commit of an effect."""
    return (f"consumer.before-commit:{group}", f"consumer.after-commit:{group}")


class Consumer:
    """One process's part in a group; `run` until cancelled. A group may have any number of processes.

    Events that it is not concerned with are passed over. What cannot be applied with its batch is set aside, and the
    group goes on (`stragglers`).
    """

    def __init__(
        self,
        database: Database,
        broker: Subscriber,
        group: str,
        apply: MessageHandler,
        clock: Clock,
        *,
        accepts: Callable[[Delivery], bool] = lambda _: True,
        inbox_factory: Callable[[Connection, str], Inbox] = Inbox,
    ) -> None:
        declare(*consumer_failpoints(group))
        self.task_name = f"Consumer {group}"
        self._database = database
        self._broker = broker
        self._group = group
        self._streams = subscribed_streams(group)
        for topic in subscribed_topics(group):
            metrics.EVENTS_CONSUMED.labels(group, topic)
        self._apply = apply
        self._clock = clock
        self._accepts = accepts
        self._inbox_factory = inbox_factory
        self.redelivery = RedeliveryWorker(database, group, self._run_handler, clock)
        # How far this process has read; None until the database was asked, also after anything failed.
        self._read_offsets: dict[str, int] | None = None
        # How far the group was when the database was asked.
        self._loaded_offsets: dict[str, int] = {}
        # How far the database knows that it has, and the broker; when they are told next.
        self._stored_offsets: dict[str, int] = {}
        self._broker_offsets: dict[str, int] = {}
        self._next_commit_at = self._next_resync_at = 0.0

    async def run(self) -> None:
        log_fields = {"group": self._group}
        async with asyncio.TaskGroup() as group:
            group.create_task(retry_forever(self._run_once, self._clock, "consuming", log_fields))
            group.create_task(retry_forever(self.redelivery.run_once, self._clock, "retrying messages", log_fields))

    async def _run_once(self) -> None:
        await self.step(READ_TIMEOUT_SECONDS)
        # Not whoever has moved the group since: of several that overtake each other one is always awake.
        if self._read_offsets is None and self._stored_offsets == self._loaded_offsets:
            await self._clock.sleep(CONFLICT_BACKOFF_SECONDS)

    async def step(self, timeout_seconds: float) -> int:
        """Takes and applies what comes next; returns how many messages. Raises Unavailable or InDoubt."""
        offsets, self._read_offsets = self._read_offsets or await self._load_offsets(), None
        if offsets != self._broker_offsets:
            timeout_seconds = min(timeout_seconds, max(0.0, self._next_commit_at - self._clock.monotonic()))
        deliveries = await self._broker.read(offsets, BATCH_SIZE_MAX, timeout_seconds)
        ready, gaps = split_at_gaps(offsets, deliveries)
        accepted = [delivery for delivery in ready if self._accepts(delivery)]
        if accepted and not await self._process(accepted):
            return len(ready)
        self._stored_offsets |= {delivery.stream: delivery.number for delivery in accepted}
        offsets |= {delivery.stream: delivery.number for delivery in ready}
        if gaps or self._clock.monotonic() >= self._next_commit_at:
            idle_streams = offsets.keys() - {delivery.stream for delivery in deliveries}
            if not await self._commit_offsets(offsets, {**dict.fromkeys(idle_streams), **gaps}):
                return len(ready)
        self._read_offsets = offsets
        return len(ready)

    async def _load_offsets(self) -> dict[str, int]:
        async with self._database.read() as connection:
            offsets = await self._inbox_factory(connection, self._group).load_offsets(self._streams)
        self._stored_offsets, self._loaded_offsets = dict(offsets), dict(offsets)
        return offsets

    async def _process(self, deliveries: Sequence[Delivery]) -> bool:
        """Applies these, or sets them aside; False when another process of the group has applied some of them."""
        try:
            with process_spans(self._group, deliveries) as traced:
                try:
                    await self._apply_batch(traced)
                except AlreadyConsumedError:
                    raise
                except Exception as error:  # noqa: BLE001  (after any error, each message is retried alone)
                    # If the database is unavailable this fails too, and the same messages are read again.
                    self._log_deferral(traced, error)
                    await self._defer(traced, _format_error(error))
        except AlreadyConsumedError:
            return False
        return True

    async def _apply_batch(self, deliveries: Sequence[Delivery]) -> None:
        """Claim and apply the deliveries in one transaction. Raises AlreadyConsumedError."""
        async with self._database.transaction() as connection:
            await self._inbox_factory(connection, self._group).claim(deliveries, self._stored_offsets, LOCK_TIMEOUT_MS)
            after_commit = await self._apply_or_defer(connection, deliveries)
            failpoint(f"consumer.before-commit:{self._group}")
        failpoint(f"consumer.after-commit:{self._group}")
        after_commit()

    async def _apply_or_defer(self, connection: Connection, deliveries: Sequence[Delivery]) -> Callable[[], None]:
        """In the transaction that has claimed them: who waits for that finds them done, and does not try them again."""
        try:
            with translate_errors(self._database.name):
                async with connection.savepoint():
                    return await self._apply_claimed(connection, deliveries)
        except Exception as error:  # noqa: BLE001  (as in `_take`)
            self._log_deferral(deliveries, error)
            await RetryQueue(connection, self._group).add(deliveries, _format_error(error))
            return self.redelivery.wake

    async def _apply_claimed(self, connection: Connection, deliveries: Sequence[Delivery]) -> Callable[[], None]:
        """Answers what is to be done after the commit."""
        retry_queue = RetryQueue(connection, self._group)
        blocked_subjects = await retry_queue.find_blocked_subjects({delivery.subject for delivery in deliveries})
        deferred = [delivery for delivery in deliveries if delivery.subject in blocked_subjects]
        await retry_queue.add(deferred, "waits behind another message of its subject")
        ready = [delivery for delivery in deliveries if delivery.subject not in blocked_subjects]
        on_applied = await self._run_handler(connection, ready) if ready else None

        def after_commit() -> None:
            if deferred:
                self.redelivery.wake()
            if on_applied is not None:
                on_applied()

        return after_commit

    def _log_deferral(self, deliveries: Sequence[Delivery], error: Exception) -> None:
        extra = {"group": self._group, "messages": len(deliveries), "error": repr(error)}
        log.info("a batch is set aside", extra=extra)
        for delivery in deliveries:
            delivery.span.add_event(names.DEFERRED, {names.ERROR_TYPE: type(error).__name__})

    async def _defer(self, deliveries: Sequence[Delivery], error: str) -> None:
        """Raises AlreadyConsumedError as well."""
        async with self._database.transaction() as connection:
            await self._inbox_factory(connection, self._group).claim(deliveries, self._stored_offsets, LOCK_TIMEOUT_MS)
            await RetryQueue(connection, self._group).add(deliveries, error)
        self.redelivery.wake()

    async def _run_handler(self, connection: Connection, deliveries: Sequence[Delivery]) -> AfterCommit:
        return partial(self._on_committed, deliveries, await self._apply(connection, deliveries))

    def _on_committed(self, deliveries: Sequence[Delivery], after_commit: AfterCommit | None) -> None:
        for topic, count in Counter(delivery.topic for delivery in deliveries).items():
            metrics.EVENTS_CONSUMED.labels(self._group, topic).inc(count)
        if after_commit is not None:
            after_commit()

    async def _commit_offsets(self, offsets: dict[str, int], missing: Mapping[str, int | None]) -> bool:
        """Writes down how far the group is and tells the broker, in this order: what it forgets is never asked for.

        `missing` are the streams that did not bring what comes next, with the number that came instead. What comes next
        there may have been forgotten: then it never comes. False when the group is elsewhere: further, by another
        process, or back, by a database that was restored.
        """
        now = self._clock.monotonic()
        if now >= self._next_resync_at:
            async with self._database.read() as connection:
                if not await self._inbox_factory(connection, self._group).has_offsets(self._stored_offsets):
                    return False
            self._broker_offsets, self._next_resync_at = {}, now + OFFSET_RESYNC_INTERVAL_SECONDS
        changed = {
            stream: number
            for stream, number in offsets.items()
            if number != self._broker_offsets.get(stream) or missing.get(stream)
        }
        if unsaved := {stream: number for stream, number in offsets.items() if number > self._stored_offsets[stream]}:
            async with self._database.transaction() as connection:
                inbox = self._inbox_factory(connection, self._group)
                if not await inbox.has_offsets({stream: self._stored_offsets[stream] for stream in unsaved}):
                    return False
                await inbox.advance_offsets(unsaved)
            self._stored_offsets |= unsaved
        trimmed = await self._broker.commit_offsets(self._group, changed)
        for stream, next_number in missing.items():
            lost_upto = trimmed.get(stream, 0) if next_number is None else min(trimmed.get(stream, 0), next_number - 1)
            if lost_upto > offsets[stream]:
                if not await self._skip_trimmed(stream, offsets[stream], lost_upto):
                    return False
                offsets[stream] = self._stored_offsets[stream] = lost_upto
        if any(
            next_number is not None and next_number > offsets[stream] + 1 for stream, next_number in missing.items()
        ):
            await self._clock.sleep(GAP_RETRY_DELAY_SECONDS)
        self._broker_offsets, self._next_commit_at = dict(offsets), now + OFFSET_COMMIT_INTERVAL_SECONDS
        return True

    async def _skip_trimmed(self, stream: str, after: int, upto: int) -> bool:
        """Everybody else has read this far, and so had this group, or it is new. Whether it was still there.

        A new group begins with what is there. One that was further before has lost effects with its database: an
        operator has to know of it.
        """
        async with self._database.transaction() as connection:
            if not await self._inbox_factory(connection, self._group).skip(stream, after, upto):
                return False
            if after == 0:
                return True
            error = f"messages {after + 1} to {upto} of {stream} are gone: was this database restored from a backup?"
            placeholder = Delivery("", topic_of(stream), "", "", stream, "", "", b"", stream, upto)
            await RetryQueue(connection, self._group).add([placeholder], error, dead_lettered=True)
        log.error("messages are gone", extra={"group": self._group, "stream": stream, "after": after, "upto": upto})
        return True


def _format_error(error: Exception) -> str:
    return f"{type(error).__name__}: {error}"


def split_at_gaps(offsets: Mapping[str, int], deliveries: Sequence[Delivery]) -> tuple[list[Delivery], dict[str, int]]:
    """Of each stream what comes next without a hole, and the first number behind a hole.

    What has no id is no event: somebody else put it where one will come.
    """
    last_numbers = dict(offsets)
    ready: list[Delivery] = []
    gaps: dict[str, int] = {}
    for delivery in deliveries:
        if delivery.id and delivery.number == last_numbers[delivery.stream] + 1:
            last_numbers[delivery.stream] = delivery.number
            ready.append(delivery)
        elif delivery.number > last_numbers[delivery.stream]:
            gaps.setdefault(delivery.stream, delivery.number + (not delivery.id))
    return ready, gaps
