"""A small participant for the tests of the runtime. It uses only the public API."""

from collections.abc import Sequence
from dataclasses import dataclass

from sqlalchemy import CheckConstraint, select
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import Action, NotFoundError, RejectedError, Service, Transaction


class Base(DeclarativeBase):
    pass


class Hotel(Base):
    __tablename__ = "hotels"
    __table_args__ = (CheckConstraint("free >= 0"),)

    name: Mapped[str] = mapped_column(primary_key=True)
    free: Mapped[int]
    closed: Mapped[bool] = mapped_column(server_default="false")


class Entry(Base):
    """One invocation of a handler that has committed."""

    __tablename__ = "journal"

    number: Mapped[int] = mapped_column(primary_key=True)
    transaction_id: Mapped[str]
    phase: Mapped[str]
    hotel: Mapped[str]
    rooms: Mapped[int]


@dataclass(frozen=True)
class Rooms:
    """A request for rooms. `fault` makes the handler misbehave after it has written."""

    hotel: str = "alpha"
    count: int = 1
    fault: str = ""


@dataclass(frozen=True)
class Reservation:
    hotel: str
    count: int
    free_after: int = 0


RESERVE = Action("hotels", "reserve", request=Rooms, result=Reservation)
BLOCK = Action("hotels", "block", request=Rooms)

service = Service("hotels", metadata=Base.metadata)


async def _take(tx: Transaction, phase: str, name: str, count: int) -> Hotel:
    hotel = await tx.session.get(Hotel, name, with_for_update=True)
    if hotel is None:
        raise NotFoundError(f"there is no hotel {name}")
    if hotel.closed:
        raise RejectedError("the hotel is closed", code="closed")
    hotel.free -= count
    tx.session.add(Entry(transaction_id=tx.id, phase=phase, hotel=name, rooms=count))
    return hotel


async def _reserve(tx: Transaction, phase: str, request: Rooms) -> Reservation:
    hotel = await _take(tx, phase, request.hotel, request.count)
    if request.fault == "bug":
        raise ZeroDivisionError
    if request.fault == "wrong-type":
        return request  # type: ignore[return-value]
    if request.fault == "invalid-result":
        return Reservation(hotel.name, "one")  # type: ignore[arg-type]
    if request.fault == "nul":
        return Reservation("\0", 1)
    if hotel.free < 0 and request.fault != "unchecked":
        raise RejectedError("the hotel is full", code="full", details={"hotel": hotel.name})
    return Reservation(hotel.name, request.count, hotel.free)


@service.action(RESERVE)
async def reserve(tx: Transaction, request: Rooms) -> Reservation:
    return await _reserve(tx, "act", request)


@reserve.try_
async def hold(tx: Transaction, request: Rooms) -> Reservation:
    return await _reserve(tx, "try", request)


@reserve.confirm
async def confirm(tx: Transaction, reservation: Reservation) -> None:
    await _take(tx, "confirm", reservation.hotel, 0)


@reserve.cancel
async def cancel(tx: Transaction, reservation: Reservation) -> None:
    await _take(tx, "cancel", reservation.hotel, -reservation.count)


@reserve.compensate
async def compensate(tx: Transaction, reservation: Reservation) -> None:
    await _take(tx, "compensate", reservation.hotel, -reservation.count)


@reserve.find
async def find(tx: Transaction) -> Reservation | None:
    entries = (await tx.session.scalars(select(Entry).where(Entry.transaction_id == tx.id))).all()
    count = sum(entry.rooms for entry in entries)
    return Reservation(entries[0].hotel, count) if count else None


@service.action(BLOCK, group_commit=True)
async def block(tx: Transaction, request: Rooms) -> None:
    """An action with group commit, and with no result, compensation or TCC handlers."""
    hotel = await tx.session.get_one(Hotel, request.hotel)
    hotel.free -= request.count
    tx.session.add(
        Entry(transaction_id=tx.id, phase="block", hotel=hotel.name, rooms=request.count)
    )
    if hotel.free < 0:
        raise RejectedError("the hotel is full", code="full")


@block.prefetch
async def lock_hotels(tx: Transaction, requests: Sequence[Rooms]) -> Sequence[Hotel]:
    query = (
        select(Hotel)
        .where(Hotel.name.in_({request.hotel for request in requests}))
        .order_by(Hotel.name)
    )
    return (await tx.session.scalars(query.with_for_update())).all()


@service.command()
async def walk_in(tx: Transaction, request: Rooms) -> Reservation:
    return await _reserve(tx, "walk-in", request)


@service.command(refuse_concurrent=True, ordering_key=lambda request: request.hotel)
async def phone_in(tx: Transaction, request: Rooms) -> Reservation:
    return await _reserve(tx, "phone-in", request)
