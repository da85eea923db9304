"""Tests that a state is not snapshotted if `apply` could not continue with the restored objects."""

from collections import defaultdict
from dataclasses import dataclass
from typing import Any

import pytest

from dockyard.eventsourcing.events import EventCodec
from dockyard.eventsourcing.snapshots import SnapshotCodec


@dataclass
class Line:
    quantity: int


class Cart:
    lines: list[Line]
    current: Line
    totals: dict[int, int]


def encode(**state: Any) -> str:
    cart = Cart()
    vars(cart).update(state)
    return SnapshotCodec(Cart, 1, 1, EventCodec([])).encode(cart)


def test_object_with_two_references_is_not_snapshotted() -> None:
    line = Line(1)
    encode(lines=[line], current=Line(1), totals={1: 2})
    with pytest.raises(ValueError, match="two references"):
        encode(lines=[line], current=line)


def test_container_that_would_lose_its_class_is_not_snapshotted() -> None:
    with pytest.raises(ValueError, match="does not preserve totals"):
        encode(totals=defaultdict(int, {1: 2}))


def test_new_field_of_an_event_changes_the_schema() -> None:
    @dataclass
    class Longer(Line):
        note: str = ""

    Longer.__name__ = "Line"
    old, new = (SnapshotCodec(Cart, 1, 1, EventCodec([event])).schema for event in (Line, Longer))
    assert old != new
