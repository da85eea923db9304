"""Tests of message stream names, declared publishers and consumer groups, and detection of gaps in a stream."""

import pytest

from dockyard.messaging.consumer import split_at_gaps
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.stream_partitioning import published_streams, stream_for, subscribed_streams


def test_every_published_stream_is_read_by_its_consumer_groups() -> None:
    for source in ("order", "inventory", "payment", "shipping"):
        for stream, groups in published_streams(source).items():
            assert groups and all(stream in subscribed_streams(group) for group in groups)


def test_a_subject_maps_to_one_stream_per_publisher() -> None:
    assert stream_for("checkouts", "/services/payment", "ord_1") == stream_for("checkouts", "payment", "ord_1")
    assert stream_for("checkouts", "payment", "ord_1") != stream_for("checkouts", "shipping", "ord_1")
    assert stream_for("checkouts", "payment", "ord_1") in published_streams("payment")


def test_undeclared_publishers_and_groups_are_rejected() -> None:
    with pytest.raises(AssertionError, match="does not publish"):
        stream_for("catalogue", "payment", "lamp")
    with pytest.raises(AssertionError, match="publishes nothing"):
        published_streams("cart")
    with pytest.raises(AssertionError, match="reads nothing"):
        subscribed_streams("cart-orders")


def delivery(stream: str, number: int, id_: str = "evt_1") -> DeliveredEvent:
    return DeliveredEvent(id_, "orders", "", "", "", "", "", b"", stream, number)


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
