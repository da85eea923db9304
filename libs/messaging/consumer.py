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
from libs.messaging.stragglers import AfterCommit, Apply, Stragglers
from libs.messaging.streams import streams_read, topic_of
from libs.messaging.topics import read_by
from libs.messaging.tracing import processing
from libs.messaging.waiting import WaitingMessages
from libs.runtime.clock import Clock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.database_failures import translating_errors
from libs.runtime.failpoints import declare, failpoint
from libs.runtime.persistence import again_and_again
from libs.telemetry import metrics, names
from libs.telemetry.logs import get_logger

# Messages of one stream in one transaction; a group reads up to sixteen streams.
BATCH_ROWS_MAX = 50
# How long a consumer waits for the first message. Whatever comes ends the wait.
BLOCK_SECONDS = 10.0
# How often the broker is told of positions that moved, and how often of all: it may have forgotten them.
SETTLE_SECONDS = 0.5
TELL_ALL_SECONDS = 2.0
# How long a consumer that found a hole lets the relay mend it before it looks again.
HOLE_SECONDS = 0.2
# How long a process that another one of its group has overtaken leaves the work to it. Each message would else be read,
# applied and thrown away by all of them. Who is left behind by one that has died goes on after that time.
ASIDE_SECONDS = 1.0
# How long a batch waits for a row that somebody locks. Its group waits with it; what takes longer is set aside.
PATIENCE_MS = 1000

log = get_logger(__name__)


def failpoints_of(group: str) -> tuple[str, ...]:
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
        apply: Apply,
        clock: Clock,
        *,
        concerns: Callable[[Delivery], bool] = lambda _: True,
        inbox: Callable[[Connection, str], Inbox] = Inbox,
    ) -> None:
        declare(*failpoints_of(group))
        self.called = f"Consumer {group}"
        self._database = database
        self._broker = broker
        self._group = group
        self._streams = streams_read(group)
        for topic in read_by(group):
            metrics.EVENTS_CONSUMED.labels(group, topic)
        self._apply = apply
        self._clock = clock
        self._concerns = concerns
        self._inbox = inbox
        self.stragglers = Stragglers(database, group, self._effect, clock)
        # How far this process has read; None until the database was asked, also after anything failed.
        self._read: dict[str, int] | None = None
        # How far the group was when the database was asked.
        self._found: dict[str, int] = {}
        # How far the database knows that it has, and the broker; when they are told next.
        self._kept: dict[str, int] = {}
        self._told: dict[str, int] = {}
        self._settle_due = self._tell_all_due = 0.0

    async def run(self) -> None:
        about = {"group": self._group}
        async with asyncio.TaskGroup() as group:
            group.create_task(again_and_again(self._round, self._clock, "consuming", about))
            group.create_task(again_and_again(self.stragglers.round, self._clock, "retrying messages", about))

    async def _round(self) -> None:
        await self.step(BLOCK_SECONDS)
        # Not whoever has moved the group since: of several that overtake each other one is always awake.
        if self._read is None and self._kept == self._found:
            await self._clock.sleep(ASIDE_SECONDS)

    async def step(self, seconds: float) -> int:
        """Takes and applies what comes next; returns how many messages. Raises Unavailable or InDoubt."""
        read, self._read = self._read or await self._positions(), None
        if read != self._told:
            seconds = min(seconds, max(0.0, self._settle_due - self._clock.monotonic()))
        found = await self._broker.read(read, BATCH_ROWS_MAX, seconds)
        ready, holes = consecutive(read, found)
        concerned = [delivery for delivery in ready if self._concerns(delivery)]
        if concerned and not await self._take(concerned):
            return len(ready)
        self._kept |= {delivery.stream: delivery.number for delivery in concerned}
        read |= {delivery.stream: delivery.number for delivery in ready}
        if holes or self._clock.monotonic() >= self._settle_due:
            silent = read.keys() - {delivery.stream for delivery in found}
            if not await self._settle(read, {**dict.fromkeys(silent), **holes}):
                return len(ready)
        self._read = read
        return len(ready)

    async def _positions(self) -> dict[str, int]:
        async with self._database.read() as connection:
            found = await self._inbox(connection, self._group).positions(self._streams)
        self._kept, self._found = dict(found), dict(found)
        return found

    async def _take(self, deliveries: Sequence[Delivery]) -> bool:
        """Applies these, or sets them aside; False when another process of the group has applied some of them."""
        try:
            with processing(self._group, deliveries) as traced:
                try:
                    await self._apply_together(traced)
                except AlreadyConsumedError:
                    raise
                except Exception as error:  # noqa: BLE001  (after any error, each message is retried alone)
                    # If the database is unavailable this fails too, and the same messages are read again.
                    self._tell_aside(traced, error)
                    await self._set_aside(traced, _reason(error))
        except AlreadyConsumedError:
            return False
        return True

    async def _apply_together(self, deliveries: Sequence[Delivery]) -> None:
        """Claim and apply the deliveries in one transaction. Raises AlreadyConsumedError."""
        async with self._database.transaction() as connection:
            await self._inbox(connection, self._group).claim(deliveries, self._kept, PATIENCE_MS)
            after_commit = await self._apply_or_set_aside(connection, deliveries)
            failpoint(f"consumer.before-commit:{self._group}")
        failpoint(f"consumer.after-commit:{self._group}")
        after_commit()

    async def _apply_or_set_aside(self, connection: Connection, deliveries: Sequence[Delivery]) -> Callable[[], None]:
        """In the transaction that has claimed them: who waits for that finds them done, and does not try them again."""
        try:
            with translating_errors(self._database.name):
                async with connection.savepoint():
                    return await self._apply_claimed(connection, deliveries)
        except Exception as error:  # noqa: BLE001  (as in `_take`)
            self._tell_aside(deliveries, error)
            await WaitingMessages(connection, self._group).add(deliveries, _reason(error))
            return self.stragglers.nudge

    async def _apply_claimed(self, connection: Connection, deliveries: Sequence[Delivery]) -> Callable[[], None]:
        """Answers what is to be done after the commit."""
        waiting = WaitingMessages(connection, self._group)
        blocked = await waiting.blocked({delivery.subject for delivery in deliveries})
        behind = [delivery for delivery in deliveries if delivery.subject in blocked]
        await waiting.add(behind, "waits behind another message of its subject")
        ready = [delivery for delivery in deliveries if delivery.subject not in blocked]
        applied = await self._effect(connection, ready) if ready else None

        def after_commit() -> None:
            if behind:
                self.stragglers.nudge()
            if applied is not None:
                applied()

        return after_commit

    def _tell_aside(self, deliveries: Sequence[Delivery], error: Exception) -> None:
        extra = {"group": self._group, "messages": len(deliveries), "error": repr(error)}
        log.info("a batch is set aside", extra=extra)
        for delivery in deliveries:
            delivery.span.add_event(names.DEFERRED, {names.ERROR_TYPE: type(error).__name__})

    async def _set_aside(self, deliveries: Sequence[Delivery], error: str) -> None:
        """Raises AlreadyConsumedError as well."""
        async with self._database.transaction() as connection:
            await self._inbox(connection, self._group).claim(deliveries, self._kept, PATIENCE_MS)
            await WaitingMessages(connection, self._group).add(deliveries, error)
        self.stragglers.nudge()

    async def _effect(self, connection: Connection, deliveries: Sequence[Delivery]) -> AfterCommit:
        return partial(self._applied, deliveries, await self._apply(connection, deliveries))

    def _applied(self, deliveries: Sequence[Delivery], after_commit: AfterCommit | None) -> None:
        for topic, count in Counter(delivery.topic for delivery in deliveries).items():
            metrics.EVENTS_CONSUMED.labels(self._group, topic).inc(count)
        if after_commit is not None:
            after_commit()

    async def _settle(self, read: dict[str, int], missing: Mapping[str, int | None]) -> bool:
        """Writes down how far the group is and tells the broker, in this order: what it forgets is never asked for.

        `missing` are the streams that did not bring what comes next, with the number that came instead. What comes next
        there may have been forgotten: then it never comes. False when the group is elsewhere: further, by another
        process, or back, by a database that was restored.
        """
        now = self._clock.monotonic()
        if now >= self._tell_all_due:
            async with self._database.read() as connection:
                if not await self._inbox(connection, self._group).is_at(self._kept):
                    return False
            self._told, self._tell_all_due = {}, now + TELL_ALL_SECONDS
        moved = {one: number for one, number in read.items() if number != self._told.get(one) or missing.get(one)}
        if passed := {stream: number for stream, number in read.items() if number > self._kept[stream]}:
            async with self._database.transaction() as connection:
                inbox = self._inbox(connection, self._group)
                if not await inbox.is_at({stream: self._kept[stream] for stream in passed}):
                    return False
                await inbox.pass_over(passed)
            self._kept |= passed
        forgotten = await self._broker.tell(self._group, moved)
        for stream, found in missing.items():
            gone = forgotten.get(stream, 0) if found is None else min(forgotten.get(stream, 0), found - 1)
            if gone > read[stream]:
                if not await self._go_on_behind(stream, read[stream], gone):
                    return False
                read[stream] = self._kept[stream] = gone
        if any(found is not None and found > read[stream] + 1 for stream, found in missing.items()):
            await self._clock.sleep(HOLE_SECONDS)
        self._told, self._settle_due = dict(read), now + SETTLE_SECONDS
        return True

    async def _go_on_behind(self, stream: str, after: int, upto: int) -> bool:
        """Everybody else has read this far, and so had this group, or it is new. Whether it was still there.

        A new group begins with what is there. One that was further before has lost effects with its database: an
        operator has to know of it.
        """
        async with self._database.transaction() as connection:
            if not await self._inbox(connection, self._group).skip(stream, after, upto):
                return False
            if after == 0:
                return True
            lost = f"messages {after + 1} to {upto} of {stream} are gone: was this database restored from a backup?"
            note = Delivery("", topic_of(stream), "", "", stream, "", "", b"", stream, upto)
            await WaitingMessages(connection, self._group).add([note], lost, parked=True)
        log.error("messages are gone", extra={"group": self._group, "stream": stream, "after": after, "upto": upto})
        return True


def _reason(error: Exception) -> str:
    return f"{type(error).__name__}: {error}"


def consecutive(read: Mapping[str, int], deliveries: Sequence[Delivery]) -> tuple[list[Delivery], dict[str, int]]:
    """Of each stream what comes next without a hole, and the first number behind a hole.

    What has no id is no event: somebody else put it where one will come.
    """
    upto = dict(read)
    ready: list[Delivery] = []
    holes: dict[str, int] = {}
    for delivery in deliveries:
        if delivery.id and delivery.number == upto[delivery.stream] + 1:
            upto[delivery.stream] = delivery.number
            ready.append(delivery)
        elif delivery.number > upto[delivery.stream]:
            holes.setdefault(delivery.stream, delivery.number + (not delivery.id))
    return ready, holes
