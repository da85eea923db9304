"""A broker in memory: what the port promises, and nothing else."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from libs.messaging.broker import Kept
from libs.messaging.event import Delivery, OutgoingEvent
from libs.messaging.streams import topic_of
from libs.runtime.clock import Clock, SystemClock


@dataclass(slots=True)
class _Stream:
    """Events by number; `last` is the newest that ever was there."""

    writer: str
    last: int
    forgotten: int
    events: dict[int, OutgoingEvent] = field(default_factory=dict)
    added: dict[int, float] = field(default_factory=dict)
    read: dict[str, int] = field(default_factory=dict)


class MemoryBroker:
    """Publisher and Subscriber of one process."""

    def __init__(self, clock: Clock | None = None) -> None:
        self._clock = clock or SystemClock()
        self._streams: dict[str, _Stream] = {}
        self._added = asyncio.Condition()

    async def kept(self, streams: Sequence[str]) -> Mapping[str, Kept]:
        return {name: _kept(self._streams[name]) for name in streams if name in self._streams}

    async def begin(self, stream: str, writer: str, after: int) -> None:
        self._streams[stream] = _Stream(writer, after, after)

    async def add(self, batches: Mapping[str, tuple[int, Sequence[OutgoingEvent]]]) -> Mapping[str, int]:
        ends = {name: self._add(name, after, events) for name, (after, events) in batches.items()}
        async with self._added:
            self._added.notify_all()
        return ends

    def _add(self, name: str, after: int, events: Sequence[OutgoingEvent]) -> int:
        stream = self._streams.get(name)
        if stream is None:
            return -1
        if stream.last == after:
            stream.events |= dict(enumerate(events, start=after + 1))
            stream.added |= dict.fromkeys(range(after + 1, after + 1 + len(events)), self._clock.monotonic())
            stream.last = after + len(events)
        return stream.last

    async def forget(self, upto: Mapping[str, int]) -> None:
        for name, number in upto.items():
            stream = self._streams[name]
            stream.forgotten = number
            stream.events = {at: event for at, event in stream.events.items() if at > number}

    async def read(self, after: Mapping[str, int], count: int, seconds: float) -> Sequence[Delivery]:
        try:
            async with asyncio.timeout(seconds), self._added:
                await self._added.wait_for(lambda: self._next(after, count))
        except TimeoutError:
            return []
        return self._next(after, count)

    def _next(self, after: Mapping[str, int], count: int) -> list[Delivery]:
        found: list[Delivery] = []
        now = self._clock.monotonic()
        for name, number in after.items():
            if (stream := self._streams.get(name)) is not None:
                wanted = [at for at in sorted(stream.events) if at > number][:count]
                found += [_delivery(name, at, stream.events[at], now - stream.added[at]) for at in wanted]
        return found

    async def tell(self, group: str, read: Mapping[str, int]) -> Mapping[str, int]:
        for name, number in read.items():
            if name in self._streams:
                self._streams[name].read[group] = number
        return {name: self._streams[name].forgotten if name in self._streams else 0 for name in read}


def _kept(stream: _Stream) -> Kept:
    first = min(stream.events, default=stream.last + 1)
    newest = stream.events[stream.last].id if stream.last in stream.events else ""
    return Kept(stream.writer, first, stream.last, len(stream.events), newest, dict(stream.read))


def _delivery(stream: str, number: int, event: OutgoingEvent, age_seconds: float) -> Delivery:
    time = event.time.isoformat()
    return Delivery(
        event.id,
        topic_of(stream),
        event.type,
        event.source,
        event.subject,
        time,
        event.traceparent,
        event.data,
        stream,
        number,
        age_seconds,
    )
