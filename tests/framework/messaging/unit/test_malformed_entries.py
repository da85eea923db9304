"""Tests that a malformed Redis stream entry can be stored in the retry queue, and that gaps are detected."""

import pytest

from dockyard.messaging.consumer import split_at_gaps
from dockyard.messaging.event_envelopes import MAX_KEY_BYTES, DeliveredEvent
from dockyard.messaging.redis_streams import _parse_delivery


@pytest.mark.parametrize("field", [b"added", b"ttl"])
async def test_entry_with_an_absurd_time_does_not_expire(field: bytes) -> None:
    fields = {b"added": b"1000", b"ttl": b"600000"}
    assert _parse_delivery("trips:trips:0", 1, fields, 700_000).remaining_seconds < 0
    assert (
        _parse_delivery(
            "trips:trips:0", 1, {**fields, field: b"9" * 5000}, 700_000
        ).remaining_seconds
        > 0
    )


def test_huge_keys_are_shortened_and_stay_distinct() -> None:
    first = _parse_delivery("trips:trips:0", 1, {b"subject": b"\xff" * 100_000 + b"a"}, 0)
    second = _parse_delivery("trips:trips:0", 2, {b"subject": b"\xff" * 100_000 + b"b"}, 0)
    assert first.subject != second.subject
    assert len(first.subject.encode()) <= MAX_KEY_BYTES


def test_the_source_is_the_publisher_of_the_stream() -> None:
    event = _parse_delivery("trips:hotels:0", 1, {b"source": b"/services/trips"}, 0)
    assert event.source == "/services/hotels"


def delivery(stream: str, number: int, id_: str = "evt_1") -> DeliveredEvent:
    return DeliveredEvent(id_, "trips", "", "", "", "", "", b"", stream, number)


def test_deliveries_after_a_gap_are_held_back() -> None:
    deliveries = [
        delivery("a", 3),
        delivery("a", 4),
        delivery("a", 6),
        delivery("a", 7),
        delivery("b", 2),
        delivery("c", 1),
    ]
    ready, gaps = split_at_gaps({"a": 2, "b": 0, "c": 1}, deliveries)
    assert [(item.stream, item.number) for item in ready] == [("a", 3), ("a", 4)]
    assert gaps == {"a": 6, "b": 2}


def test_an_entry_without_an_id_counts_as_a_gap() -> None:
    ready, gaps = split_at_gaps(
        {"a": 2}, [delivery("a", 3), delivery("a", 4, ""), delivery("a", 5)]
    )
    assert [item.number for item in ready] == [3]
    assert gaps == {"a": 5}
