"""Tests that a change to an aggregate is stored or refused, and that a read model stays equal to its rebuild."""

import asyncio
from collections import defaultdict
from collections.abc import Callable
from functools import cached_property
from typing import Any

import pytest
from sqlalchemy import MetaData, Table
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import (
    Aggregate,
    ConflictError,
    RecordedEvent,
    RejectedError,
    Service,
    StartupError,
    Transaction,
)
from tests.framework.eventsourcing.rebuilds import SELECT_SCHEMAS, book, rebuild
from tests.framework.eventsourcing.trips import (
    EventCount,
    Invoice,
    InvoiceSent,
    Stop,
    StopAdded,
    StopRow,
    Trip,
    TripConfirmed,
    TripRow,
    TripService,
    run_trips,
    trip_view,
)
from tests.support.running_service import run_service
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

MISTAKES: dict[str, tuple[Callable[[Transaction, Any], object], str]] = {
    "assignment": (lambda tx, trip: setattr(trip, "price", 1), "change to price"),
    "apply": (lambda tx, trip: trip.apply(TripConfirmed(1)), "change to price, status"),
    "in place": (lambda tx, trip: (trip.stops.clear(), trip.confirm(1)), "change to stops"),
    "nested": (lambda tx, trip: setattr(trip.stops[0], "city", "Rome"), "change to stops"),
    "not added": (
        lambda tx, trip: Invoice("a").record(InvoiceSent(1)),
        "pass a new aggregate to `tx.add`",
    ),
    "no event": (lambda tx, trip: tx.add(Invoice("a")), "has no event"),
}


async def test_a_change_that_would_not_be_stored_fails_its_transaction(trips: TripService) -> None:
    await trips.request("a", "Oslo")
    for mistake, message in MISTAKES.values():
        with pytest.raises(RuntimeError, match=message):
            async with trips.service.transaction() as tx:
                mistake(tx, await tx.load(Trip, "a"))
    with pytest.raises(RuntimeError, match="price would not be stored"):
        (await trips.trips.get("a")).price = 1
    assert len(await trips.rows("TABLE dockyard.events")) == 2


async def test_a_rejected_handlers_assignment_does_not_reach_the_rest_of_its_group(
    trips: TripService,
) -> None:
    service = Service("trips")

    @service.command(group_commit=True)
    async def read_price(tx: Transaction, request: InvoiceSent) -> InvoiceSent:
        trip = await tx.load(Trip, "a")
        trip.price += request.amount
        if trip.price > 1:
            raise RejectedError("too expensive")
        return InvoiceSent(trip.price)

    await trips.request("a")
    async with run_service(service, trips.url):
        # A rejection by the handler that loads the trip would fail the group.
        calls = (read_price(InvoiceSent(amount), key=None) for amount in (0, 2) * 5)
        assert (await asyncio.gather(*calls, return_exceptions=True))[::2] == [InvoiceSent(0)] * 5
        with pytest.raises(RuntimeError, match="change to price"):
            await read_price(InvoiceSent(1), key=None)


class Entry:
    def __init__(self, ledger: object, amount: int) -> None:
        self.ledger, self.amount, self.rate = ledger, amount, float("nan")


class Ledger(Aggregate, events=[InvoiceSent]):
    entries: defaultdict[int, list[Entry]] = defaultdict(list)  # noqa: RUF012  (each aggregate gets a copy)

    @cached_property
    def title(self) -> str:
        return self.id.upper()

    def apply(self, event: InvoiceSent) -> None:
        self.entries[event.amount].append(entry := Entry(self, event.amount))
        self.latest = {entry}, {entry: 1}


async def test_reading_unusual_state_is_no_change(trips: TripService) -> None:
    async with trips.service.transaction() as tx:
        tx.add(ledger := Ledger("a"))
        ledger.record(InvoiceSent(1))
    async with trips.service.transaction() as tx:
        ledger = await tx.load(Ledger, "a")
        assert (ledger.title, ledger.entries[7]) == ("A", [])
        ledger.record(InvoiceSent(2))
    with pytest.raises(RuntimeError, match="change to entries"):
        async with trips.service.transaction() as tx:
            (await tx.load(Ledger, "a")).entries[1][0].amount = 5


async def test_events_are_stored_in_the_order_in_which_they_were_recorded(
    trips: TripService,
) -> None:
    await trips.request("z")
    async with trips.service.transaction() as tx:
        trip, second, first = await tx.load(Trip, "z"), Invoice("a"), Invoice("z")
        trip.record(StopAdded(stop=Stop(city="Oslo")))
        first.record(InvoiceSent(1))
        trip.confirm(1)
        second.record(InvoiceSent(2))
        tx.add(second)
        tx.add(first)
    stored = await trips.rows(
        "SELECT stream_type, stream_id FROM dockyard.events ORDER BY sequence OFFSET 1"
    )
    assert stored == [("Trip", "z"), ("Invoice", "z"), ("Trip", "z"), ("Invoice", "a")]


async def test_a_rebuild_that_fails_on_old_events_goes_live_only_by_force(
    trips: TripService,
) -> None:
    await book(trips, "a", 2)
    await trips.request("b")
    await trips.counts.catch_up(timeout_seconds=WAIT_TIMEOUT_SECONDS)
    live = await trips.rows("TABLE event_counts")
    trips.failing_types = {"TripConfirmed"}
    with pytest.raises(ConflictError, match="fails on 2 more aggregates, such as a00"):
        await rebuild(trips.counts)
    assert (await trips.rows("TABLE event_counts"), await trips.rows(SELECT_SCHEMAS)) == (live, [])
    assert (await rebuild(trips.counts, force=True)).quarantined_streams == 2
    assert (await rebuild(trips.counts, "no worse")).quarantined_streams == 2


@pytest.mark.parametrize("message", ["writes public.event_counts", "table trip_rows empty"])
async def test_a_rebuild_that_writes_the_wrong_tables_is_refused(
    trips: TripService, message: str
) -> None:
    service = Service("trips")

    @service.projection(of=Trip, tables=[TripRow, StopRow], name="trip_view")
    async def changed_view(session: AsyncSession, event: RecordedEvent) -> None:
        if message.startswith("writes"):
            session.add(EventCount(type=str(event.position), count=-1))

    await book(trips, "a", 1)
    async with run_service(service, trips.url):
        with pytest.raises(ConflictError, match=message):
            await rebuild(changed_view)
    assert await trips.rows("TABLE trip_rows") and not await trips.rows(
        "SELECT FROM event_counts WHERE count < 0"
    )


async def test_a_table_belongs_to_one_projection(url: str) -> None:
    async with run_trips(url):
        pass  # A replica of this release could still fill the table.
    service = Service("trips")
    service.projection(of=Trip, tables=[TripRow, StopRow], name="renamed")(trip_view)
    with pytest.raises(ValueError, match="both write stop_rows"):
        service.projection(of=Trip, tables=[StopRow])(trip_view)
    for _ in range(2):
        with pytest.raises(StartupError, match='keep `name="trip_view"`'):
            async with run_service(service, url):
                pass


async def test_a_new_projection_does_not_replay_events_into_a_table_that_it_omits(
    trips: TripService,
) -> None:
    await book(trips, "a", 1)
    await trips.rows("CREATE TABLE new_rows ()")
    service = Service("trips")

    @service.projection(of=Trip, tables=[Table("new_rows", MetaData())], name="new_view")
    async def new_view(session: AsyncSession, event: RecordedEvent) -> None:
        session.add(EventCount(type=str(event.position), count=-1))

    async with run_service(service, trips.url, background_tasks=True):
        await until(lambda: trips.rows("SELECT FROM dockyard.quarantined_streams"))
    assert "add it to `tables`" in str(
        await trips.rows("SELECT reason FROM dockyard.quarantined_streams")
    )
    assert not await trips.rows("SELECT FROM event_counts WHERE count < 0")
