"""The broker on Redis Streams: an event's number is its entry's id, so Redis itself refuses what it has already."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any

from redis.asyncio import Redis
from redis.exceptions import ResponseError

from libs.kernel.errors import CannotStart, Unavailable
from libs.messaging.broker import Kept
from libs.messaging.event import Delivery, OutgoingEvent
from libs.messaging.streams import topic_of
from libs.runtime.redis_client import check_server, describe, is_misconfiguration, open_redis
from libs.telemetry.logs import get_logger

# Shorter than the client's timeout, which also applies to blocking reads.
BLOCK_SECONDS_MAX = 10.0

# What everybody has read stays in its stream for a while, for people who look there for what happened.
SHOWN_ROWS = 100
# Lua counts in doubles. A stream with an id beyond that is none of ours.
NUMBER_MAX = 2**53

# Key prefixes, to be formatted with the namespace. The notes of a stream are a hash with its writer, the position up
# to which it is trimmed, and the position of each consumer group.
STREAM_PREFIX, NOTES_PREFIX = "{}:stream:", "{}:notes:"
PROBE_STREAM = "probe"
WRITER, FORGOTTEN, GROUP_PREFIX = "writer", "trimmed", "group:"
_ATTRIBUTES = (b"id", b"type", b"source", b"subject", b"time", b"traceparent")

# Adds events behind the one that must be the last, or nothing; answers where the stream ends. A stream that lost its
# newest entries still knows their numbers.
ADD = """
local ends, time = -1, redis.call('TIME')
local now = string.format('%.0f', time[1] * 1000 + math.floor(time[2] / 1000))
if redis.call('TYPE', KEYS[1]).ok == 'stream' then
    local about = redis.call('XINFO', 'STREAM', KEYS[1])
    for at = 1, #about, 2 do
        if about[at] == 'last-generated-id' then ends = tonumber(string.match(about[at + 1], '^%d+')) end
    end
end
if ends ~= tonumber(ARGV[1]) then return ends end
for at = 2, #ARGV, 7 do
    ends = ends + 1
    redis.call('XADD', KEYS[1], string.format('%.0f-0', ends), 'specversion', '1.0', 'id', ARGV[at],
               'type', ARGV[at + 1], 'source', ARGV[at + 2], 'subject', ARGV[at + 3], 'time', ARGV[at + 4],
               'traceparent', ARGV[at + 5], 'data', ARGV[at + 6], 'added', now)
end
return ends
"""

log = get_logger(__name__)


class RedisStreamsBroker:
    """Publisher and subscriber on Redis Streams.

    Args:
        redis: The client, which `close` closes.
        namespace: Prefix of every key. Brokers with different namespaces do not see each other's events.
    """

    def __init__(self, redis: Redis, namespace: str) -> None:
        self._redis = redis
        self._namespace = namespace
        self._stream_prefix = STREAM_PREFIX.format(namespace)
        self._notes_prefix = NOTES_PREFIX.format(namespace)

    @classmethod
    def open(cls, url: str, namespace: str) -> "RedisStreamsBroker":
        """Create a broker that connects on first use. Raises CannotStart if the URL is malformed."""
        return cls(open_redis(url), namespace)

    async def close(self) -> None:
        await self._redis.aclose()

    async def check(self) -> None:
        """Check the server at start-up, and only log a warning if it is unavailable: events wait in the outbox.

        Raises:
            CannotStart: If the server is misconfigured or rejects one of the broker's commands.
        """
        try:
            await self.probe()
        except Unavailable as error:
            log.warning("starting without the message broker", extra={"error": error.message})

    async def probe(self) -> None:
        """Check the server's configuration, then run every command of the broker on a scratch stream.

        Raises:
            CannotStart: If the server is misconfigured or rejects a command.
            Unavailable: If the server cannot be reached, or is temporarily unable to serve.
        """
        try:
            async with self._mapped():
                await check_server(self._redis, self._namespace)
                await self.begin(PROBE_STREAM, "probe", 0)
                await self.add({PROBE_STREAM: (0, ())})
                await self.kept([PROBE_STREAM])
                await self.read({PROBE_STREAM: 0}, 1, 0)
                await self.tell("probe", {PROBE_STREAM: 0})
                await self.forget({PROBE_STREAM: 0})
                await self._redis.delete(self._stream_prefix + PROBE_STREAM, self._notes_prefix + PROBE_STREAM)
        except Unavailable as error:
            if is_misconfiguration(error.__cause__):
                raise CannotStart(f"{error.message}; correct the Redis URL or the server's configuration") from None
            raise

    async def kept(self, streams: Sequence[str]) -> Mapping[str, Kept]:
        async with self._mapped(), self._redis.pipeline(transaction=False) as pipeline:
            for stream in streams:
                pipeline.xinfo_stream(self._stream_prefix + stream)
                pipeline.hgetall(self._notes_prefix + stream)
            found = await pipeline.execute(raise_on_error=False)
            for one in found:
                if isinstance(one, Exception) and not _is_not_ours(one):
                    raise one
        pairs = zip(found[::2], found[1::2], strict=True)
        return {
            stream: _kept(about, notes)
            for stream, (about, notes) in zip(streams, pairs, strict=True)
            if not isinstance(about, ResponseError)
            and not isinstance(notes, ResponseError)
            and _number(about["last-generated-id"]) < NUMBER_MAX
        }

    async def begin(self, stream: str, writer: str, after: int) -> None:
        key, notes = self._stream_prefix + stream, self._notes_prefix + stream
        async with self._mapped(), self._redis.pipeline(transaction=True) as pipeline:
            pipeline.delete(key, notes)
            # An entry that is gone at once leaves an empty stream that knows where it goes on.
            pipeline.xadd(key, {"": ""}, id=f"{after}-1")
            pipeline.xtrim(key, maxlen=0, approximate=False)
            pipeline.hset(notes, mapping={WRITER: writer, FORGOTTEN: after})
            await pipeline.execute()

    async def add(self, batches: Mapping[str, tuple[int, Sequence[OutgoingEvent]]]) -> Mapping[str, int]:
        # In one transaction: who waits for several of the streams wakes up once, and finds all.
        async with self._mapped(), self._redis.pipeline(transaction=True) as pipeline:
            for stream, (after, events) in batches.items():
                values = [value for event in events for value in _values(event)]
                pipeline.eval(ADD, 1, self._stream_prefix + stream, after, *values)
            ends = await pipeline.execute()
        return dict(zip(batches, ends, strict=True))

    async def forget(self, upto: Mapping[str, int]) -> None:
        async with self._mapped(), self._redis.pipeline(transaction=False) as pipeline:
            for stream, number in upto.items():
                pipeline.hset(self._notes_prefix + stream, FORGOTTEN, str(number))
                pipeline.xtrim(self._stream_prefix + stream, minid=f"{max(0, number - SHOWN_ROWS)}-0", approximate=True)
            await pipeline.execute()

    async def read(self, after: Mapping[str, int], count: int, seconds: float) -> Sequence[Delivery]:
        wanted: dict[Any, Any] = {self._stream_prefix + stream: f"{number}-1" for stream, number in after.items()}
        # Redis ends a wait in vain late, by its `hz`: who has no time does not begin one. 0 would be for ever.
        block = int(min(seconds, BLOCK_SECONDS_MAX) * 1000) or None
        async with self._mapped(), self._redis.pipeline(transaction=False) as pipeline:
            pipeline.xread(wanted, count=count, block=block)
            # Asked when the wait is over: Redis does one command of a connection after the other.
            pipeline.time()
            answer, (seconds_now, micros) = await pipeline.execute()
        return _deliveries(answer, self._stream_prefix, seconds_now * 1000 + micros // 1000)

    async def tell(self, group: str, read: Mapping[str, int]) -> Mapping[str, int]:
        async with self._mapped(), self._redis.pipeline(transaction=False) as pipeline:
            for stream, number in read.items():
                pipeline.hset(self._notes_prefix + stream, GROUP_PREFIX + group, str(number))
                pipeline.hget(self._notes_prefix + stream, FORGOTTEN)
            answers = await pipeline.execute()
        return {stream: int(forgotten or 0) for stream, forgotten in zip(read, answers[1::2], strict=True)}

    @asynccontextmanager
    async def _mapped(self) -> AsyncIterator[None]:
        """Translate every error of the client to Unavailable.

        Besides its own errors, redis-py lets through those of sockets, asyncio transports and its parser.
        """
        try:
            yield
        except (CannotStart, Unavailable):
            raise
        except Exception as error:
            message = f"{describe(self._redis)} cannot be used: {str(error).rstrip('.') or type(error).__name__}"
            raise Unavailable(message, code="broker-unavailable") from error


def _text(value: bytes | str) -> str:
    """Text that a database takes, whatever somebody else put into the stream: it must be possible to park it."""
    text = value if isinstance(value, str) else value.decode(errors="replace")
    return text.replace("\0", "\N{REPLACEMENT CHARACTER}")


def _number(entry: bytes | str) -> int:
    return int(_text(entry).partition("-")[0])


def _is_not_ours(error: Exception) -> bool:
    """Whether there is nothing under the name, or something that is no stream: it is begun anew."""
    return isinstance(error, ResponseError) and ("no such key" in str(error) or "WRONGTYPE" in str(error))


def _kept(about: Mapping[str, Any], notes: Mapping[bytes, bytes]) -> Kept:
    last, first, end = _number(about["last-generated-id"]), about["first-entry"], about["last-entry"]
    said = {_text(name): _text(value) for name, value in notes.items()}
    newest = end[1] if end and _number(end[0]) == last else None
    return Kept(
        writer=said.get(WRITER, ""),
        first=_number(first[0]) if first else last + 1,
        last=last,
        # An entry without an id is no event: where it stands, one is missing.
        count=about["length"] - (newest is not None and b"id" not in newest),
        newest=_text((newest or {}).get(b"id", b"")),
        read={
            name.removeprefix(GROUP_PREFIX): int(value)
            for name, value in said.items()
            if GROUP_PREFIX in name and value.isdecimal()
        },
    )


def _values(event: OutgoingEvent) -> tuple[str | bytes, ...]:
    """In the order in which `ADD` takes them."""
    time = event.time.isoformat()
    return (event.id, event.type, event.source, event.subject, time, event.traceparent, event.data)


def _deliveries(answer: Any, prefix: str, now_ms: int) -> list[Delivery]:
    """redis-py answers a list of pairs in RESP2 and a mapping in RESP3."""
    streams = answer.items() if isinstance(answer, dict) else answer or ()
    named = ((_text(stream).removeprefix(prefix), entries) for stream, entries in streams)
    return [
        _delivery(stream, _number(entry), fields, now_ms)
        for stream, entries in named
        for entry, fields in _flat(entries)
        if fields
    ]


def _flat(entries: Any) -> Any:
    return (
        entries[0]
        if entries and isinstance(entries[0], list) and entries[0] and isinstance(entries[0][0], list | tuple)
        else entries
    )


def _delivery(stream: str, number: int, fields: Mapping[bytes, bytes], now_ms: int) -> Delivery:
    event_id, kind, source, subject, time, traceparent = [_text(fields.get(name, b"")) for name in _ATTRIBUTES]
    data = fields.get(b"data", b"")
    added = fields.get(b"added", b"")
    age = max(now_ms - int(added), 0) / 1000 if added.isdigit() else 0.0
    return Delivery(event_id, topic_of(stream), kind, source, subject, time, traceparent, data, stream, number, age)
