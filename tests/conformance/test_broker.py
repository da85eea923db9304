"""What every broker promises; an engine that passes can take the place of the others."""

import asyncio
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from typing import Protocol

import pytest
import pytest_asyncio

from libs.messaging.broker import Publisher, Subscriber
from libs.messaging.event import OutgoingEvent
from libs.messaging.redis_streams import RedisStreamsBroker
from tests.fakes.broker import MemoryBroker
from tests.redis_keys import NAMESPACE
from tests.waiting import HANGS_SECONDS

STREAM, OTHER = "orders:order:0", "orders:order:1"
AT = datetime(2026, 1, 31, 12, tzinfo=UTC)
TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


class Broker(Publisher, Subscriber, Protocol):
    """Both sides."""


@pytest_asyncio.fixture(params=["memory", "redis"])
async def broker(request: pytest.FixtureRequest, clean_redis: str) -> AsyncIterator[Broker]:
    if request.param == "memory":
        yield MemoryBroker()
        return
    broker = RedisStreamsBroker.open(clean_redis, NAMESPACE)
    yield broker
    await broker.close()


def events(*ids: str) -> list[OutgoingEvent]:
    return [OutgoingEvent(id_, "orders", "Test", "/services/order", "ord_1", AT, TRACE, b"\0\xff") for id_ in ids]


async def read(broker: Broker, after: int = 0, count: int = 100) -> list[tuple[int, str]]:
    return [(one.number, one.id) for one in await broker.read({STREAM: after}, count, 0)]


async def test_an_event_arrives_as_it_was_added(broker: Broker) -> None:
    await broker.begin(STREAM, "w", 0)
    assert await broker.add({STREAM: (0, events("a"))}) == {STREAM: 1}
    (found,) = await broker.read({STREAM: 0, OTHER: 0}, 10, 0)
    assert (found.id, found.topic, found.type, found.source) == ("a", "orders", "Test", "/services/order")
    assert (found.subject, found.time, found.traceparent) == ("ord_1", AT.isoformat(), TRACE)
    assert (found.data, found.stream, found.number) == (b"\0\xff", STREAM, 1)


async def test_an_event_says_how_long_it_had_been_there(broker: Broker) -> None:
    await broker.begin(STREAM, "w", 0)
    await broker.add({STREAM: (0, events("a"))})
    (young,) = await broker.read({STREAM: 0}, 1, 0)
    assert 0 <= young.age_seconds < HANGS_SECONDS
    async with asyncio.timeout(HANGS_SECONDS):
        while (await broker.read({STREAM: 0}, 1, 0))[0].age_seconds < young.age_seconds + 0.01:  # noqa: ASYNC110  (time itself)
            await asyncio.sleep(0.001)


async def test_events_are_read_in_order_behind_a_number(broker: Broker) -> None:
    await broker.begin(STREAM, "w", 0)
    await broker.add({STREAM: (0, events("a", "b", "c", "d"))})
    assert await read(broker, 1, 2) == [(2, "b"), (3, "c")]
    assert await read(broker, 4) == []


async def test_what_is_there_already_is_not_added_again(broker: Broker) -> None:
    await broker.begin(STREAM, "w", 0)
    await broker.add({STREAM: (0, events("a", "b"))})
    assert await broker.add({STREAM: (0, events("a", "b", "c"))}) == {STREAM: 2}
    assert await broker.add({STREAM: (1, events("b"))}) == {STREAM: 2}
    assert await read(broker) == [(1, "a"), (2, "b")]


async def test_who_waits_for_several_streams_is_given_what_was_added_to_them_together(broker: Broker) -> None:
    """Were he woken for each of them, he would work once for each."""
    for stream in (STREAM, OTHER):
        await broker.begin(stream, "w", 0)
    for after in range(20):
        async with asyncio.TaskGroup() as group:
            reading = group.create_task(broker.read({STREAM: after, OTHER: after}, 10, HANGS_SECONDS))
            await asyncio.sleep(0.005)  # so that most of them do wait
            await broker.add({STREAM: (after, events("a")), OTHER: (after, events("b"))})
        assert [(one.stream, one.number) for one in reading.result()] == [(STREAM, after + 1), (OTHER, after + 1)]


async def test_nothing_is_added_behind_a_hole_or_to_a_stream_that_is_gone(broker: Broker) -> None:
    await broker.begin(STREAM, "w", 0)
    assert await broker.add({STREAM: (1, events("b")), OTHER: (0, events("a"))}) == {STREAM: 0, OTHER: -1}
    assert await read(broker) == []


async def test_a_stream_may_begin_anywhere(broker: Broker) -> None:
    await broker.begin(STREAM, "w", 0)
    await broker.add({STREAM: (0, events("a"))})
    await broker.tell("g", {STREAM: 1})
    await broker.begin(STREAM, "v", 7)
    assert (await broker.kept([STREAM]))[STREAM].read == {}
    await broker.add({STREAM: (7, events("h"))})
    assert await read(broker) == [(8, "h")]


async def test_it_says_what_it_keeps_and_how_far_it_was_read(broker: Broker) -> None:
    await broker.begin(STREAM, "w", 2)
    assert (await broker.kept([STREAM]))[STREAM].holds("w", 2, 2)
    await broker.add({STREAM: (2, events("c", "d"))})
    assert await broker.tell("g", {STREAM: 3}) == {STREAM: 2}
    kept = await broker.kept([STREAM, OTHER])
    assert list(kept) == [STREAM]
    assert (kept[STREAM].writer, kept[STREAM].first, kept[STREAM].last, kept[STREAM].count) == ("w", 3, 4, 2)
    assert (kept[STREAM].newest, kept[STREAM].read) == ("d", {"g": 3})


async def test_what_is_forgotten_is_said_and_what_is_not_is_kept(broker: Broker) -> None:
    await broker.begin(STREAM, "w", 0)
    await broker.add({STREAM: (0, events(*(f"{number}" for number in range(1, 301))))})
    await broker.forget({STREAM: 290})
    assert await broker.tell("g", {STREAM: 290}) == {STREAM: 290}
    assert (await broker.kept([STREAM]))[STREAM].holds("w", 290, 300)
    assert (await broker.kept([STREAM]))[STREAM].count < 300
    assert [number for number, _ in await read(broker, 290)] == list(range(291, 301))
