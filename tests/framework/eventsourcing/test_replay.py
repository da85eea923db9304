"""Tests that a loaded aggregate equals the one that recorded its events, with and without a snapshot."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Any, ClassVar

import pytest

from dockyard import Aggregate, event
from tests.framework.eventsourcing.trips import Invoice, InvoiceSent, TripService


@dataclass(frozen=True)
class Opened:
    items: list[str]


@dataclass(frozen=True)
class ItemAdded:
    item: str


@dataclass
class Totals:
    added: int = 0

    def __post_init__(self) -> None:
        if self.added > 1:
            raise KeyError(self.added)


class Basket(Aggregate, events=[Opened, ItemAdded]):
    items: list[str]
    totals: Totals = Totals()

    def apply(self, event: Opened | ItemAdded) -> None:
        if isinstance(event, Opened):
            self.items = event.items
        else:
            self.items.append(event.item)
            self.totals.added += 1


async def store_and_load(trips: TripService, aggregate: Aggregate, *events: object) -> Any:
    for new in events:
        aggregate.record(new)
    async with trips.service.transaction() as tx:
        tx.add(aggregate)
    async with trips.service.transaction() as tx:
        return await tx.load(type(aggregate), aggregate.id)


async def test_an_event_is_stored_as_it_was_when_it_was_recorded(trips: TripService) -> None:
    basket = await store_and_load(trips, Basket("b1"), Opened(["lamp"]), ItemAdded("desk"))
    assert basket.items == ["lamp", "desk"]


def test_aggregates_do_not_share_a_mutable_default() -> None:
    Basket.replay("b1", [Opened([]), ItemAdded("desk")])
    assert Basket("b2").totals == Totals()


def test_an_event_that_could_not_be_read_again_is_refused() -> None:
    invoice = Invoice("i1")
    with pytest.raises(TypeError, match=r"InvoiceSent.*amount"):
        invoice.record(InvoiceSent(70.5))  # type: ignore[arg-type]
    assert invoice.version == 0


async def test_a_class_variable_is_not_part_of_a_snapshot(trips: TripService) -> None:
    class Priced(Aggregate, events=[ItemAdded], snapshot_every=1):
        PRICES: ClassVar[dict[str, int]] = {"lamp": 30}
        total: int = 0

        def apply(self, event: ItemAdded) -> None:
            self.total += self.PRICES[event.item]

    assert (await store_and_load(trips, Priced("p1"), ItemAdded("lamp"))).total == 30
    assert await trips.rows("SELECT state::text FROM dockyard.snapshots") == [('{"total":30}',)]


@pytest.mark.parametrize(
    "value", [Decimal("1.5"), range(3)], ids=["changes its type", "has no JSON form"]
)
async def test_a_state_that_json_cannot_hold_gets_no_snapshot(
    trips: TripService, value: object
) -> None:
    class Untyped(Aggregate, events=[ItemAdded], snapshot_every=1):
        details: dict[str, Any]

        def apply(self, event: ItemAdded) -> None:
            self.details = {event.item: value}

    assert (await store_and_load(trips, Untyped("u1"), ItemAdded("lamp"))).details == {
        "lamp": value
    }


async def test_an_unreadable_snapshot_is_ignored(trips: TripService) -> None:
    await trips.request("t1", "Oslo", "Riga", "Rome")
    await trips.rows(
        """UPDATE dockyard.snapshots SET state = '{"stops": [{"former_field": "Oslo"}]}'"""
    )
    assert [stop.city for stop in (await trips.trips.get("t1")).stops] == ["Oslo", "Riga", "Rome"]


async def test_a_snapshot_whose_validator_fails_is_neither_read_nor_taken(
    trips: TripService,
) -> None:
    class CachedBasket(Basket, events=[Opened, ItemAdded], snapshot_every=1):
        pass

    await store_and_load(trips, CachedBasket("b1"), Opened([]), ItemAdded("desk"))
    assert await trips.rows(
        """UPDATE dockyard.snapshots SET state = '{"totals": {"added": 9}}' RETURNING 1"""
    )
    async with trips.service.transaction() as tx:
        (basket := await tx.load(CachedBasket, "b1")).record(ItemAdded("lamp"))
    assert basket.totals.added == 2


async def test_a_new_event_version_makes_older_snapshots_obsolete(trips: TripService) -> None:
    @event("InvoiceSent", version=2, upcasters={1: lambda data: {"amount": data["amount"] * 100}})
    class InvoiceSentInCents(InvoiceSent):
        pass

    class OldRelease(Invoice, events=[InvoiceSent], name="Invoice", snapshot_every=1):
        pass

    class NewRelease(Invoice, events=[InvoiceSentInCents], name="Invoice", snapshot_every=1):
        pass

    await store_and_load(trips, OldRelease("i1"), InvoiceSent(70))
    async with trips.service.transaction() as tx:
        assert (await tx.load(NewRelease, "i1")).amount == 7000
