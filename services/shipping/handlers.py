"""What shipping's commands do: whatever arrived together is decided together, and each is answered on its own."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from typing import TypeVar

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import ConflictError, DockyardError, LockTimeoutError, NotFoundError, RejectedError
from libs.participant.barrier import BarrierKey, ClaimRequest, ExecutionMode, Operation
from libs.participant.commands import Command, build_claim_request, get_transaction_id
from libs.participant.results import StoredResult, rejection_result
from services.shipping.domain import (
    INITIAL_STATUS,
    Address,
    CapacityKey,
    CarrierZone,
    ShipmentStatus,
    Slot,
    bookable_dates,
    capacity_keys,
    choose_slot,
    derive_shipment_id,
    find_slot_on_day,
    status_after,
    validate_address,
    validate_parcels,
)
from services.shipping.ports import NewShipment, Shipment, UnitOfWork

BOOK_SHIPMENT = "book-shipment"


class BookShipment(msgspec.Struct, frozen=True):
    """A place that is only held asks after `lease_ms` what became of its transaction."""

    address: Address
    parcels: int
    at: datetime
    lease_ms: int = 0


class ConfirmOrUndo(msgspec.Struct, frozen=True):
    """Makes a booking final, or takes it back: its key's operation says which."""


class DispatchShipment(msgspec.Struct, frozen=True):
    shipment_id: str
    at: datetime
    traceparent: str = ""


class CreateCarrier(msgspec.Struct, frozen=True):
    carrier_id: str
    name: str
    carrier_zones: tuple[CarrierZone, ...]


ShippingAction = BookShipment | ConfirmOrUndo | DispatchShipment | CreateCarrier


class ShippingResult(msgspec.Struct, frozen=True):
    """The answer; everything is empty where there was nothing to cancel, or nothing left to confirm."""

    shipment_id: str = ""
    carrier_id: str = ""
    ship_date: str = ""


CommandOutcome = StoredResult[ShippingResult] | DockyardError
OutcomesByIndex = dict[int, CommandOutcome]
E = TypeVar("E", bound=ShippingAction)

EMPTY_RESULT = StoredResult(ShippingResult())


def build_booking_command(
    transaction_id: str, booking: BookShipment, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> Command[ShippingAction]:
    """The command to book. Raises Invalid."""
    payload = msgspec.json.encode((validate_address(booking.address), validate_parcels(booking.parcels)))
    return Command(build_claim_request(BarrierKey(transaction_id, BOOK_SHIPMENT, Operation.DO), payload, mode), booking)


def build_completion_command(
    transaction_id: str, operation: Operation, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> Command[ShippingAction]:
    """The command to make final what is held or prepared, or to take a booking back, however it was made."""
    return Command(
        build_claim_request(BarrierKey(transaction_id, BOOK_SHIPMENT, operation), b"", mode), ConfirmOrUndo()
    )


def build_prepared_result(command: Command[ShippingAction]) -> ShippingResult:
    """The answer to a booking that an earlier try has prepared: its shipment alone is known."""
    return ShippingResult(derive_shipment_id(get_transaction_id(command)))


async def handle_batch(
    unit: UnitOfWork, commands: Sequence[Command[ShippingAction]], booking_window_days: int
) -> list[CommandOutcome]:
    """In this order everybody locks: shipments, then days."""
    created = await _create_carriers(unit, _select_commands(commands, CreateCarrier))
    dispatched = await _dispatch_shipments(unit, _select_commands(commands, DispatchShipment))
    completions = await _plan_completions(unit, _select_commands(commands, ConfirmOrUndo))
    bookings = _select_commands(commands, BookShipment)
    freed_keys = {completion.freed_slot.capacity_key for completion in completions if completion.freed_slot}
    capacity = await _lock_capacity(unit, list(bookings.values()), freed_keys, booking_window_days)
    outcomes = (
        created
        | dispatched
        | await _apply_completions(unit, completions, capacity)
        | await _book_shipments(unit, bookings, capacity)
    )
    await unit.shipping.adjust_booked({key: parcels for key, parcels in capacity.booked_delta.items() if parcels})
    return [outcomes[index] for index in range(len(commands))]


def _select_commands(
    commands: Sequence[Command[ShippingAction]], action_type: type[E]
) -> dict[int, tuple[ClaimRequest, E]]:
    """The commands of this kind, by their places."""
    return {
        index: (command.claim_request, command.effect)
        for index, command in enumerate(commands)
        if isinstance(command.effect, action_type)
    }


class _CompletionPlan(msgspec.Struct, frozen=True):
    """What becomes of one shipment: `changed` is to be saved, and the place it `freed_slot` is free again."""

    index: int
    outcome: CommandOutcome
    changed: Shipment | None = None

    @property
    def freed_slot(self) -> Slot | None:
        return self.changed.slot if self.changed and self.changed.status is ShipmentStatus.CANCELLED else None


async def _plan_completions(
    unit: UnitOfWork, requests: Mapping[int, tuple[ClaimRequest, ConfirmOrUndo]]
) -> list[_CompletionPlan]:
    """Decides what to make final, and what to take back, of what is there."""
    shipments, contended = await unit.shipping.lock_shipments(
        {claim_request.key.transaction_id for claim_request, _ in requests.values()}
    )
    return [
        _CompletionPlan(index, LockTimeoutError.for_row(claim_request.key.transaction_id))
        if claim_request.key.transaction_id in contended
        else _plan_completion(index, claim_request.key.operation, shipments.get(claim_request.key.transaction_id))
        for index, (claim_request, _) in requests.items()
    ]


def _plan_completion(index: int, operation: Operation, shipment: Shipment | None) -> _CompletionPlan:
    try:
        status = status_after(shipment.status if shipment else None, operation)
    except RejectedError as error:
        return _CompletionPlan(index, rejection_result(error))
    if shipment is None or (status is ShipmentStatus.CANCELLED and operation is Operation.CONFIRM):
        return _CompletionPlan(index, EMPTY_RESULT)
    return _CompletionPlan(
        index, _success_result(shipment), replace(shipment, status=status) if status is not shipment.status else None
    )


async def _apply_completions(
    unit: UnitOfWork, completions: Sequence[_CompletionPlan], capacity: "_Capacity"
) -> OutcomesByIndex:
    """Saves what was decided, and frees the places; those on a day that somebody else keeps stay as they are."""
    outcomes: OutcomesByIndex = {}
    changed: list[Shipment] = []
    for completion in completions:
        slot = completion.freed_slot
        if slot is not None and slot.capacity_key in capacity.contended:
            outcomes[completion.index] = LockTimeoutError.for_row(slot.zone)
            continue
        outcomes[completion.index] = completion.outcome
        changed += [completion.changed] if completion.changed else []
        if slot is not None:
            capacity.allocate(slot.capacity_key, -slot.parcels)
    await unit.shipping.save_statuses(changed)
    return outcomes


@dataclass(slots=True)
class _Capacity:
    """Who serves, on which days, and the places left there; what this batch took; and the days somebody else keeps."""

    carrier_zones: Sequence[CarrierZone] = ()
    days: Sequence[date] = ()
    remaining: dict[CapacityKey, int] = field(default_factory=dict)
    contended: Collection[CapacityKey] = ()
    booked_delta: dict[CapacityKey, int] = field(default_factory=dict)

    def allocate(self, key: CapacityKey, parcels: int) -> None:
        self.remaining[key] -= parcels
        self.booked_delta[key] = self.booked_delta.get(key, 0) + parcels


async def _book_shipments(
    unit: UnitOfWork, requests: Mapping[int, tuple[ClaimRequest, BookShipment]], capacity: _Capacity
) -> OutcomesByIndex:
    """Gives each parcel the earliest place, one after another, counting those before it."""
    contended_zones = {zone for _, zone, _ in capacity.contended}
    outcomes: OutcomesByIndex = {}
    new_shipments: list[NewShipment] = []
    for index, (claim_request, booking) in requests.items():
        if booking.address.zone in contended_zones:
            outcomes[index] = LockTimeoutError.for_row(booking.address.zone)
            continue
        try:
            slot = choose_slot(
                booking.address.zone, booking.parcels, capacity.carrier_zones, capacity.remaining, capacity.days
            )
        except RejectedError as error:
            outcomes[index] = rejection_result(error)
            continue
        capacity.allocate(slot.capacity_key, slot.parcels)
        new_shipments.append(_build_shipment(claim_request, booking, slot))
        outcomes[index] = _success_result(new_shipments[-1].shipment)
    await unit.shipping.add_shipments(new_shipments)
    return outcomes


async def _lock_capacity(
    unit: UnitOfWork,
    requests: Sequence[tuple[ClaimRequest, BookShipment]],
    freed_keys: Collection[CapacityKey],
    booking_window_days: int,
) -> _Capacity:
    if not requests:
        remaining, contended = await unit.shipping.lock_capacity(freed_keys)
        return _Capacity(remaining=dict(remaining), contended=contended)
    carrier_zones = await unit.shipping.get_carrier_zones({booking.address.zone for _, booking in requests})
    days = bookable_dates(min(booking.at for _, booking in requests).date(), booking_window_days)
    match requests:
        case [(ClaimRequest(mode=ExecutionMode.PREPARE), booking)]:
            return _Capacity(carrier_zones, days, *await _lock_until_free_slot(unit, booking, carrier_zones, days))
        case _:
            remaining, contended = await unit.shipping.lock_capacity(
                capacity_keys(carrier_zones, days) | set(freed_keys)
            )
            return _Capacity(carrier_zones, days, dict(remaining), contended)


async def _lock_until_free_slot(
    unit: UnitOfWork, booking: BookShipment, carrier_zones: Sequence[CarrierZone], days: Sequence[date]
) -> tuple[dict[CapacityKey, int], Collection[CapacityKey]]:
    """Locks day after day, none behind the first with room or that somebody else keeps: what a prepared transaction
    locks stays locked.
    """
    remaining: dict[CapacityKey, int] = {}
    for day in days:
        free, contended = await unit.shipping.lock_capacity(capacity_keys(carrier_zones, [day]))
        remaining |= free
        if contended or find_slot_on_day(booking.address.zone, booking.parcels, carrier_zones, remaining, day):
            return remaining, contended
    return remaining, ()


def _build_shipment(claim_request: ClaimRequest, booking: BookShipment, slot: Slot) -> NewShipment:
    transaction_id = claim_request.key.transaction_id
    shipment_id = derive_shipment_id(transaction_id)
    label = f"{slot.carrier_id.upper()}-{slot.ship_date:%Y%m%d}-{shipment_id[-12:].upper()}"
    address = msgspec.json.encode(booking.address).decode()
    status = INITIAL_STATUS[claim_request.mode]
    shipment = Shipment(shipment_id, transaction_id, slot, address, status, label, booking.at)
    return NewShipment(shipment, booking.lease_ms if status is ShipmentStatus.HELD else None)


def _success_result(shipment: Shipment) -> StoredResult[ShippingResult]:
    return StoredResult(
        ShippingResult(shipment.shipment_id, shipment.slot.carrier_id, shipment.slot.ship_date.isoformat())
    )


async def _dispatch_shipments(
    unit: UnitOfWork, requests: Mapping[int, tuple[ClaimRequest, DispatchShipment]]
) -> OutcomesByIndex:
    """Hands each released shipment to its carrier, and tells the world."""
    return {index: await _dispatch_shipment(unit, effect) for index, (_, effect) in requests.items()}


async def _dispatch_shipment(unit: UnitOfWork, effect: DispatchShipment) -> CommandOutcome:
    shipment = await unit.shipping.lock_shipment(effect.shipment_id)
    if shipment is None:
        return NotFoundError(f"there is no shipment {effect.shipment_id}")
    if shipment.status not in {ShipmentStatus.RELEASED, ShipmentStatus.DISPATCHED}:
        return ConflictError(
            f"the shipment is {shipment.status}; its order must be confirmed first", code="not-released"
        )
    if shipment.status is ShipmentStatus.RELEASED:
        await unit.shipping.dispatch(shipment, effect.at, effect.traceparent)
    return _success_result(shipment)


async def _create_carriers(
    unit: UnitOfWork, requests: Mapping[int, tuple[ClaimRequest, CreateCarrier]]
) -> OutcomesByIndex:
    outcomes: OutcomesByIndex = {}
    for index, (_, effect) in requests.items():
        await unit.shipping.create_carrier(effect.carrier_id, effect.name, effect.carrier_zones)
        outcomes[index] = StoredResult(ShippingResult(carrier_id=effect.carrier_id))
    return outcomes
