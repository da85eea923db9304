"""Tests of the detection of gaps in a stream."""

from dockyard.messaging.consumer import split_at_gaps
from dockyard.messaging.event_envelopes import DeliveredEvent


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
    ready, gaps = split_at_gaps({"a": 2}, [delivery("a", 3), delivery("a", 4, ""), delivery("a", 5)])
    assert [item.number for item in ready] == [3]
    assert gaps == {"a": 5}
