"""Tests of why handlers run at READ COMMITTED: a query after a lock must see the latest commit. See ADR 18."""

import asyncio
from dataclasses import dataclass

import pytest
from sqlalchemy import ForeignKey, func, select
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import RejectedError, Service, Transaction
from tests.support.running_service import describe, run_service, together
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

SEATS = 5
BUYERS = 12
# One handler can use half of the pool for transactions that wait for a lock. All buyers must fit.
POOL_SIZE = 2 * BUYERS

SEED_SQL = (
    "CREATE TABLE shows (id int PRIMARY KEY, seats int NOT NULL)",
    "CREATE TABLE bookings (id serial PRIMARY KEY, show_id int NOT NULL REFERENCES shows)",
    f"INSERT INTO shows VALUES (1, {SEATS})",  # noqa: S608
)


class Base(DeclarativeBase):
    pass


class Show(Base):
    __tablename__ = "shows"

    id: Mapped[int] = mapped_column(primary_key=True)
    seats: Mapped[int]


class Booking(Base):
    __tablename__ = "bookings"

    id: Mapped[int] = mapped_column(primary_key=True)
    show_id: Mapped[int] = mapped_column(ForeignKey("shows.id"))


@dataclass(frozen=True)
class BookSeat:
    show_id: int
    buyer: int


async def sell_seats(make_database: DatabaseFactory) -> tuple[list[str], int]:
    """Let all buyers claim their keys, and then book at once. Return their outcomes and the number of bookings."""
    service = Service("theatre")
    claimed: set[int] = set()
    all_have_claimed = asyncio.Event()

    @service.command()
    async def book_seat(tx: Transaction, request: BookSeat) -> None:
        # A handler begins after its transaction has claimed the idempotency key.
        claimed.add(request.buyer)
        if len(claimed) == BUYERS:
            all_have_claimed.set()
        await asyncio.wait_for(all_have_claimed.wait(), WAIT_TIMEOUT_SECONDS)

        show = await tx.session.get_one(Show, request.show_id, with_for_update=True)
        count_bookings = select(func.count()).where(Booking.show_id == show.id)
        booked = (await tx.session.execute(count_bookings)).scalar_one()
        if booked >= show.seats:
            raise RejectedError("the show is sold out", code="sold-out")

        tx.session.add(Booking(show_id=show.id))

    url = await make_database("theatre", seed_sql=SEED_SQL)
    async with run_service(service, url, database_pool_size=POOL_SIZE) as running:
        calls = [book_seat(BookSeat(1, buyer), key=f"buyer-{buyer}") for buyer in range(BUYERS)]
        outcomes = await together(*calls)
        bookings = await running.rows("SELECT id FROM bookings")

    return sorted(map(describe, outcomes)), len(bookings)


async def test_handler_that_locks_counts_and_inserts_sells_each_seat_once(
    make_database: DatabaseFactory,
) -> None:
    outcomes, booking_count = await sell_seats(make_database)

    assert booking_count == SEATS
    assert outcomes == ["done"] * SEATS + ["sold-out"] * (BUYERS - SEATS)


async def test_control_at_repeatable_read_oversells(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The claim fixes each snapshot before the lock, so every handler counts no bookings."""
    monkeypatch.setattr("dockyard.db.connection.BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ")

    outcomes, booking_count = await sell_seats(make_database)

    assert booking_count == BUYERS
    assert outcomes == ["done"] * BUYERS
