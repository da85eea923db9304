"""Tests of what the outbox relay and the consumers require of the message broker."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from datetime import UTC, datetime

import pytest_asyncio
from msgspec.structs import replace

from dockyard.messaging.broker import NumberShift
from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.messaging.redis_streams import RedisStreamsBroker
from tests.support.server_processes import NAMESPACE
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

STREAM, OTHER = "trips:trips:0", "trips:trips:1"
AT = datetime(2026, 1, 31, 12, tzinfo=UTC)
TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


@pytest_asyncio.fixture
async def broker(clean_redis: str) -> AsyncIterator[RedisStreamsBroker]:
    broker = RedisStreamsBroker.open(clean_redis, NAMESPACE)
    yield broker
    await broker.close()


def events(*ids: str) -> list[OutgoingEvent]:
    return [
        OutgoingEvent(id_, "trips", "Test", "/services/trips", "trip_1", AT, TRACEPARENT, b"\0\xff")
        for id_ in ids
    ]


async def read(
    broker: RedisStreamsBroker, after: int = 0, count: int = 100
) -> list[tuple[int, str]]:
    return [
        (delivery.number, delivery.id) for delivery in await broker.read({STREAM: after}, count, 0)
    ]


async def test_an_event_arrives_as_it_was_added(broker: RedisStreamsBroker) -> None:
    await broker.reset_stream(STREAM, "w", 0)
    assert await broker.publish({STREAM: (0, events("a"))}) == {STREAM: 1}
    (delivery,) = await broker.read({STREAM: 0, OTHER: 0}, 10, 0)
    assert (delivery.id, delivery.topic, delivery.type, delivery.source) == (
        "a",
        "trips",
        "Test",
        "/services/trips",
    )
    assert (delivery.subject, delivery.time, delivery.traceparent) == (
        "trip_1",
        AT.isoformat(),
        TRACEPARENT,
    )
    assert (delivery.data, delivery.stream, delivery.number) == (b"\0\xff", STREAM, 1)


async def test_the_time_at_the_broker_counts_against_the_time_to_live(
    broker: RedisStreamsBroker,
) -> None:
    lasting, expiring = events("a", "b")
    await broker.reset_stream(STREAM, "w", 0)
    await broker.publish({STREAM: (0, [lasting, replace(expiring, ttl_ms=50)])})

    async def has_only_the_second_expired() -> bool:
        deliveries = await broker.read({STREAM: 0}, 2, 0)
        return [delivery.remaining_seconds < 0 for delivery in deliveries] == [False, True]

    await until(has_only_the_second_expired)


async def test_events_are_read_in_order_after_an_offset(broker: RedisStreamsBroker) -> None:
    await broker.reset_stream(STREAM, "w", 0)
    await broker.publish({STREAM: (0, events("a", "b", "c", "d"))})
    assert await read(broker, 1, 2) == [(2, "b"), (3, "c")]
    assert await read(broker, 4) == []


async def test_repeated_publish_adds_no_duplicates(broker: RedisStreamsBroker) -> None:
    await broker.reset_stream(STREAM, "w", 0)
    await broker.publish({STREAM: (0, events("a", "b"))})
    assert await broker.publish({STREAM: (0, events("a", "b", "c"))}) == {STREAM: 2}
    assert await broker.publish({STREAM: (1, events("b"))}) == {STREAM: 2}
    assert await read(broker) == [(1, "a"), (2, "b")]


async def test_blocking_read_returns_a_multi_stream_publish_together(
    broker: RedisStreamsBroker,
) -> None:
    """Check that a blocked broker read returns all events of one publish together, even across streams.

    A consumer that woke once per stream would process several small batches instead of one.
    """
    for stream in (STREAM, OTHER):
        await broker.reset_stream(stream, "w", 0)
    for after in range(20):
        async with asyncio.TaskGroup() as group:
            read_task = group.create_task(
                broker.read({STREAM: after, OTHER: after}, 10, WAIT_TIMEOUT_SECONDS)
            )
            await asyncio.sleep(0.005)  # Gives most reads time to block before the publish.
            await broker.publish({STREAM: (after, events("a")), OTHER: (after, events("b"))})
        assert [(delivery.stream, delivery.number) for delivery in read_task.result()] == [
            (STREAM, after + 1),
            (OTHER, after + 1),
        ]


async def test_publish_after_a_gap_or_to_a_missing_stream_adds_nothing(
    broker: RedisStreamsBroker,
) -> None:
    await broker.reset_stream(STREAM, "w", 0)
    assert await broker.publish({STREAM: (1, events("b")), OTHER: (0, events("a"))}) == {
        STREAM: 0,
        OTHER: -1,
    }
    assert await read(broker) == []


async def test_stream_can_be_recreated_at_any_offset(broker: RedisStreamsBroker) -> None:
    await broker.reset_stream(STREAM, "w", 0)
    await broker.publish({STREAM: (0, events("a"))})
    await broker.commit_offsets("g", {STREAM: 1})
    await broker.reset_stream(STREAM, "v", 7, NumberShift(1, 6))
    assert await broker.find_shift(STREAM) == NumberShift(1, 6)
    assert (await broker.describe_streams({STREAM: ["g"]}))[STREAM].group_offsets == {}
    await broker.publish({STREAM: (7, events("h"))})
    assert await read(broker) == [(8, "h")]


async def test_stream_info_reports_the_retained_range_and_offsets(
    broker: RedisStreamsBroker,
) -> None:
    await broker.reset_stream(STREAM, "w", 2)
    assert (await broker.describe_streams({STREAM: ["g"]}))[STREAM].is_intact("w", 2, 2)
    await broker.publish({STREAM: (2, events("c", "d"))})
    assert await broker.commit_offsets("g", {STREAM: 3}) == {STREAM: 2}
    stream_info = await broker.describe_streams({STREAM: ["g"], OTHER: []})
    assert list(stream_info) == [STREAM]
    assert (
        stream_info[STREAM].writer,
        stream_info[STREAM].first,
        stream_info[STREAM].last,
        stream_info[STREAM].count,
    ) == ("w", 3, 4, 2)
    assert (stream_info[STREAM].last_event_id, stream_info[STREAM].group_offsets) == ("d", {"g": 3})


async def test_trimming_is_reported_and_keeps_newer_events(broker: RedisStreamsBroker) -> None:
    await broker.reset_stream(STREAM, "w", 0)
    await broker.publish({STREAM: (0, events(*(f"{number}" for number in range(1, 301))))})
    await broker.trim({STREAM: 290})
    assert await broker.commit_offsets("g", {STREAM: 290}) == {STREAM: 290}
    assert (await broker.describe_streams({STREAM: ["g"]}))[STREAM].is_intact("w", 290, 300)
    assert (await broker.describe_streams({STREAM: ["g"]}))[STREAM].count == 10
    assert [number for number, _ in await read(broker)] == list(range(291, 301))
    await broker.trim({STREAM: 300})
    info = (await broker.describe_streams({STREAM: ["g"]}))[STREAM]
    assert (info.is_intact("w", 300, 300), info.count, info.last_event_id) == (True, 0, "300")


async def open_request(broker: RedisStreamsBroker) -> Mapping[str, str]:
    return (await broker.describe_streams({STREAM: ["g"]}))[STREAM].verification_requests


async def test_a_stream_is_unverified_until_its_newest_request_is_confirmed(
    broker: RedisStreamsBroker,
) -> None:
    for stream in (STREAM, OTHER):
        await broker.reset_stream(stream, "w", 0)
    assert await open_request(broker) == {}
    await broker.request_verification("g", [STREAM])
    outdated = await open_request(broker)
    await broker.request_verification("g", [STREAM])
    await broker.confirm_verification({STREAM: outdated})
    assert await broker.find_unverified("g", [STREAM, OTHER]) == {STREAM}
    await broker.confirm_verification({STREAM: await open_request(broker)})
    assert (await broker.find_unverified("g", [STREAM, OTHER]), await open_request(broker)) == (
        set(),
        {},
    )


async def test_a_reset_answers_a_verification_request(broker: RedisStreamsBroker) -> None:
    await broker.reset_stream(STREAM, "w", 0)
    await broker.request_verification("g", [STREAM])
    await broker.reset_stream(STREAM, "w", 5)
    assert await broker.find_unverified("g", [STREAM]) == set()
