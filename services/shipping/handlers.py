"""What shipping's commands do: whatever arrived together is decided together, and each is answered on its own."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from typing import TypeVar

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import Conflict, DockyardError, Locked, NotFound, Refused
from libs.participant.answers import Answer, refusal
from libs.participant.barrier import Entry, ExecutionMode, Key, Operation
from libs.participant.commands import Command, entry_of, transaction_of
from services.shipping.domain import (
    BEGINNINGS,
    Address,
    Day,
    Place,
    Service,
    Status,
    checked_address,
    checked_parcels,
    choose,
    days_from,
    days_of,
    ended,
    room,
    shipment_id_of,
)
from services.shipping.ports import NewShipment, Shipment, UnitOfWork

BOOK_SHIPMENT = "book-shipment"


class Book(msgspec.Struct, frozen=True):
    """A place that is only held asks after `lease_ms` what became of its transaction."""

    address: Address
    parcels: int
    at: datetime
    lease_ms: int = 0


class End(msgspec.Struct, frozen=True):
    """Makes a booking final, or takes it back: its key's operation says which."""


class Dispatch(msgspec.Struct, frozen=True):
    shipment_id: str
    at: datetime
    traceparent: str = ""


class CreateCarrier(msgspec.Struct, frozen=True):
    carrier_id: str
    name: str
    services: tuple[Service, ...]


Effect = Book | End | Dispatch | CreateCarrier


class Done(msgspec.Struct, frozen=True):
    """The answer; everything is empty where there was nothing to cancel, or nothing left to confirm."""

    shipment_id: str = ""
    carrier_id: str = ""
    ship_date: str = ""


Answered = Answer[Done] | DockyardError
Decided = dict[int, Answered]
E = TypeVar("E", bound=Effect)

NOTHING = Answer(Done())


def booking(transaction_id: str, book: Book, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Command[Effect]:
    """The command to book. Raises Invalid."""
    asked = msgspec.json.encode((checked_address(book.address), checked_parcels(book.parcels)))
    return Command(entry_of(Key(transaction_id, BOOK_SHIPMENT, Operation.DO), asked, mode), book)


def ending(transaction_id: str, operation: Operation, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Command[Effect]:
    """The command to make final what is held or prepared, or to take a booking back, however it was made."""
    return Command(entry_of(Key(transaction_id, BOOK_SHIPMENT, operation), b"", mode), End())


def prepared_before(command: Command[Effect]) -> Done:
    """The answer to a booking that an earlier try has prepared: its shipment alone is known."""
    return Done(shipment_id_of(transaction_of(command)))


async def work(unit: UnitOfWork, commands: Sequence[Command[Effect]], booking_window_days: int) -> list[Answered]:
    """In this order everybody locks: shipments, then days."""
    created = await _create(unit, _asked(commands, CreateCarrier))
    dispatched = await _dispatch(unit, _asked(commands, Dispatch))
    ends = await _ends(unit, _asked(commands, End))
    asked = _asked(commands, Book)
    given_back = {end.gives_back.day for end in ends if end.gives_back}
    there = await _lock_room(unit, list(asked.values()), given_back, booking_window_days)
    answers = created | dispatched | await _end(unit, ends, there) | await _book(unit, asked, there)
    await unit.shipping.count({day: parcels for day, parcels in there.taken.items() if parcels})
    return [answers[number] for number in range(len(commands))]


def _asked(commands: Sequence[Command[Effect]], kind: type[E]) -> dict[int, tuple[Entry, E]]:
    """The commands of this kind, by their places."""
    return {
        number: (command.entry, command.effect)
        for number, command in enumerate(commands)
        if isinstance(command.effect, kind)
    }


class _End(msgspec.Struct, frozen=True):
    """What becomes of one shipment: `changed` is to be saved, and the place it `gives_back` is free again."""

    number: int
    answer: Answered
    changed: Shipment | None = None

    @property
    def gives_back(self) -> Place | None:
        return self.changed.place if self.changed and self.changed.status is Status.CANCELLED else None


async def _ends(unit: UnitOfWork, asked: Mapping[int, tuple[Entry, End]]) -> list[_End]:
    """Decides what to make final, and what to take back, of what is there."""
    found, kept = await unit.shipping.lock_shipments({entry.key.transaction_id for entry, _ in asked.values()})
    return [
        _End(number, Locked.by(entry.key.transaction_id))
        if entry.key.transaction_id in kept
        else _decided(number, entry.key.operation, found.get(entry.key.transaction_id))
        for number, (entry, _) in asked.items()
    ]


def _decided(number: int, operation: Operation, shipment: Shipment | None) -> _End:
    try:
        status = ended(shipment.status if shipment else None, operation)
    except Refused as error:
        return _End(number, refusal(error))
    if shipment is None or (status is Status.CANCELLED and operation is Operation.CONFIRM):
        return _End(number, NOTHING)
    return _End(number, _done(shipment), replace(shipment, status=status) if status is not shipment.status else None)


async def _end(unit: UnitOfWork, ends: Sequence[_End], there: "_Room") -> Decided:
    """Saves what was decided, and frees the places; those on a day that somebody else keeps stay as they are."""
    decided: Decided = {}
    changed: list[Shipment] = []
    for end in ends:
        place = end.gives_back
        if place is not None and place.day in there.kept:
            decided[end.number] = Locked.by(place.zone)
            continue
        decided[end.number] = end.answer
        changed += [end.changed] if end.changed else []
        if place is not None:
            there.take(place.day, -place.parcels)
    await unit.shipping.save_statuses(changed)
    return decided


@dataclass(slots=True)
class _Room:
    """Who serves, on which days, and the places left there; what this batch took; and the days somebody else keeps."""

    services: Sequence[Service] = ()
    days: Sequence[date] = ()
    left: dict[Day, int] = field(default_factory=dict)
    kept: Collection[Day] = ()
    taken: dict[Day, int] = field(default_factory=dict)

    def take(self, day: Day, parcels: int) -> None:
        self.left[day] -= parcels
        self.taken[day] = self.taken.get(day, 0) + parcels


async def _book(unit: UnitOfWork, asked: Mapping[int, tuple[Entry, Book]], there: _Room) -> Decided:
    """Gives each parcel the earliest place, one after another, counting those before it."""
    kept_zones = {zone for _, zone, _ in there.kept}
    decided: Decided = {}
    new: list[NewShipment] = []
    for number, (entry, book) in asked.items():
        if book.address.zone in kept_zones:
            decided[number] = Locked.by(book.address.zone)
            continue
        try:
            place = choose(book.address.zone, book.parcels, there.services, there.left, there.days)
        except Refused as error:
            decided[number] = refusal(error)
            continue
        there.take(place.day, place.parcels)
        new.append(_new_shipment(entry, book, place))
        decided[number] = _done(new[-1].shipment)
    await unit.shipping.add_shipments(new)
    return decided


async def _lock_room(
    unit: UnitOfWork, asked: Sequence[tuple[Entry, Book]], given_back: Collection[Day], booking_window_days: int
) -> _Room:
    if not asked:
        left, kept = await unit.shipping.lock_days(given_back)
        return _Room(left=dict(left), kept=kept)
    services = await unit.shipping.services({book.address.zone for _, book in asked})
    days = days_from(min(book.at for _, book in asked).date(), booking_window_days)
    match asked:
        case [(Entry(mode=ExecutionMode.PREPARE), book)]:
            return _Room(services, days, *await _lock_until_room(unit, book, services, days))
        case _:
            left, kept = await unit.shipping.lock_days(days_of(services, days) | set(given_back))
            return _Room(services, days, dict(left), kept)


async def _lock_until_room(
    unit: UnitOfWork, book: Book, services: Sequence[Service], days: Sequence[date]
) -> tuple[dict[Day, int], Collection[Day]]:
    """Locks day after day, none behind the first with room or that somebody else keeps: what a prepared transaction
    locks stays locked.
    """
    left: dict[Day, int] = {}
    for day in days:
        free, kept = await unit.shipping.lock_days(days_of(services, [day]))
        left |= free
        if kept or room(book.address.zone, book.parcels, services, left, day):
            return left, kept
    return left, ()


def _new_shipment(entry: Entry, book: Book, place: Place) -> NewShipment:
    transaction_id = entry.key.transaction_id
    shipment_id = shipment_id_of(transaction_id)
    label = f"{place.carrier_id.upper()}-{place.ship_date:%Y%m%d}-{shipment_id[-12:].upper()}"
    address = msgspec.json.encode(book.address).decode()
    status = BEGINNINGS[entry.mode]
    shipment = Shipment(shipment_id, transaction_id, place, address, status, label, book.at)
    return NewShipment(shipment, book.lease_ms if status is Status.HELD else None)


def _done(shipment: Shipment) -> Answer[Done]:
    return Answer(Done(shipment.shipment_id, shipment.place.carrier_id, shipment.place.ship_date.isoformat()))


async def _dispatch(unit: UnitOfWork, asked: Mapping[int, tuple[Entry, Dispatch]]) -> Decided:
    """Hands each released shipment to its carrier, and tells the world."""
    return {number: await _dispatch_one(unit, effect) for number, (_, effect) in asked.items()}


async def _dispatch_one(unit: UnitOfWork, effect: Dispatch) -> Answered:
    shipment = await unit.shipping.lock_shipment(effect.shipment_id)
    if shipment is None:
        return NotFound(f"there is no shipment {effect.shipment_id}")
    if shipment.status not in {Status.RELEASED, Status.DISPATCHED}:
        return Conflict(f"the shipment is {shipment.status}; its order must be confirmed first", code="not-released")
    if shipment.status is Status.RELEASED:
        await unit.shipping.dispatch(shipment, effect.at, effect.traceparent)
    return _done(shipment)


async def _create(unit: UnitOfWork, asked: Mapping[int, tuple[Entry, CreateCarrier]]) -> Decided:
    decided: Decided = {}
    for number, (_, effect) in asked.items():
        await unit.shipping.create_carrier(effect.carrier_id, effect.name, effect.services)
        decided[number] = Answer(Done(carrier_id=effect.carrier_id))
    return decided
