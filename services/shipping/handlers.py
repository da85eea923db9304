"""Shipping commands and their handler, which runs a batch in one database transaction, with a result for each."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from typing import TypeVar

import msgspec
from msgspec.structs import replace

from dockyard.errors import ConflictError, DockyardError, LockTimeoutError, NotFoundError, RejectedError
from dockyard.participant.barrier import BarrierClaimRequest, BarrierKey, ExecutionMode, Operation
from dockyard.participant.commands import ParticipantCommand, build_claim_request, get_transaction_id
from dockyard.participant.stored_results import StoredResult, rejection_result
from shipping.domain import (
    INITIAL_STATUS,
    Address,
    CapacityKey,
    CarrierCapacitySlot,
    CarrierZoneCapacity,
    ShipmentStatus,
    bookable_dates,
    capacity_keys,
    choose_slot,
    derive_shipment_id,
    find_slot_on_day,
    status_after,
    validate_address,
    validate_parcels,
)
from shipping.ports import NewShipment, Shipment, UnitOfWork

BOOK_SHIPMENT = "book-shipment"


class BookShipment(msgspec.Struct, frozen=True):
    """Command payload that books or holds carrier capacity for a shipment.

    `lease_ms` is how long a slot is held before the service queries the transaction's outcome.
    """

    address: Address
    parcels: int
    at: datetime
    lease_ms: int = 0


class ConfirmOrCancelBooking(msgspec.Struct, frozen=True):
    """Command payload that confirms or cancels a shipment booking. The command's key says which of the two."""


class DispatchShipment(msgspec.Struct, frozen=True):
    shipment_id: str
    at: datetime
    traceparent: str = ""


class CreateCarrier(msgspec.Struct, frozen=True):
    carrier_id: str
    name: str
    carrier_zones: tuple[CarrierZoneCapacity, ...]


ShippingAction = BookShipment | ConfirmOrCancelBooking | DispatchShipment | CreateCarrier


class ShippingCommandResult(msgspec.Struct, frozen=True):
    """Result of a shipping command: the affected shipment's id, carrier and date, each empty if it does not apply."""

    shipment_id: str = ""
    carrier_id: str = ""
    ship_date: str = ""


CommandOutcome = StoredResult[ShippingCommandResult] | DockyardError
OutcomesByIndex = dict[int, CommandOutcome]
E = TypeVar("E", bound=ShippingAction)

EMPTY_RESULT = StoredResult(ShippingCommandResult())


def build_booking_command(
    transaction_id: str, booking: BookShipment, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> ParticipantCommand[ShippingAction]:
    """Build the command to book a shipment. Raise `InvalidRequestError` for a bad address or parcel count."""
    payload = msgspec.json.encode((validate_address(booking.address), validate_parcels(booking.parcels)))
    return ParticipantCommand(
        build_claim_request(BarrierKey(transaction_id, BOOK_SHIPMENT, Operation.DO), payload, mode), booking
    )


def build_completion_command(
    transaction_id: str, operation: Operation, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> ParticipantCommand[ShippingAction]:
    """Build the command that confirms or cancels a transaction's shipment booking."""
    return ParticipantCommand(
        build_claim_request(BarrierKey(transaction_id, BOOK_SHIPMENT, operation), b"", mode), ConfirmOrCancelBooking()
    )


def build_prepared_result(command: ParticipantCommand[ShippingAction]) -> ShippingCommandResult:
    """Build the result for a retried shipment booking that is already prepared for two-phase commit.

    The prepared row cannot be read, so the result has only the shipment id.
    """
    return ShippingCommandResult(derive_shipment_id(get_transaction_id(command)))


async def handle_batch(
    unit: UnitOfWork, commands: Sequence[ParticipantCommand[ShippingAction]], booking_window_days: int
) -> list[CommandOutcome]:
    """Apply a batch of shipping commands in one unit of work, and return their outcomes in order.

    To prevent deadlocks, every transaction locks shipments first and capacity rows second.
    """
    created = await _create_carriers(unit, _select_commands(commands, CreateCarrier))
    dispatched = await _dispatch_shipments(unit, _select_commands(commands, DispatchShipment))
    completions = await _plan_completions(unit, _select_commands(commands, ConfirmOrCancelBooking))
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
    commands: Sequence[ParticipantCommand[ShippingAction]], action_type: type[E]
) -> dict[int, tuple[BarrierClaimRequest, E]]:
    """Select the shipping commands of one payload type from a batch, keyed by their index in the batch."""
    return {
        index: (command.claim_request, command.effect)
        for index, command in enumerate(commands)
        if isinstance(command.effect, action_type)
    }


class _ConfirmOrCancelPlan(msgspec.Struct, frozen=True):
    """The planned outcome of confirming or cancelling one shipment. `changed` is the shipment to save, if any."""

    index: int
    outcome: CommandOutcome
    changed: Shipment | None = None

    @property
    def freed_slot(self) -> CarrierCapacitySlot | None:
        return self.changed.slot if self.changed and self.changed.status is ShipmentStatus.CANCELLED else None


async def _plan_completions(
    unit: UnitOfWork, requests: Mapping[int, tuple[BarrierClaimRequest, ConfirmOrCancelBooking]]
) -> list[_ConfirmOrCancelPlan]:
    """Lock the shipments to confirm or cancel, and plan the change for each without writing it."""
    shipments, contended = await unit.shipping.lock_shipments(
        {claim_request.key.transaction_id for claim_request, _ in requests.values()}
    )
    return [
        _ConfirmOrCancelPlan(index, LockTimeoutError.for_row(claim_request.key.transaction_id))
        if claim_request.key.transaction_id in contended
        else _plan_completion(index, claim_request.key.operation, shipments.get(claim_request.key.transaction_id))
        for index, (claim_request, _) in requests.items()
    ]


def _plan_completion(index: int, operation: Operation, shipment: Shipment | None) -> _ConfirmOrCancelPlan:
    try:
        status = status_after(shipment.status if shipment else None, operation)
    except RejectedError as error:
        return _ConfirmOrCancelPlan(index, rejection_result(error))
    if shipment is None or (status is ShipmentStatus.CANCELLED and operation is Operation.CONFIRM):
        return _ConfirmOrCancelPlan(index, EMPTY_RESULT)
    return _ConfirmOrCancelPlan(
        index, _success_result(shipment), replace(shipment, status=status) if status is not shipment.status else None
    )


async def _apply_completions(
    unit: UnitOfWork, completions: Sequence[_ConfirmOrCancelPlan], capacity: "_LockedCapacity"
) -> OutcomesByIndex:
    """Save planned confirmations and cancellations, and free the capacity of cancelled shipments.

    A cancellation whose capacity row another transaction has locked is not applied, and gets a `LockTimeoutError`.
    """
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
class _LockedCapacity:
    """In-memory copy of the carrier capacity rows that a batch of shipping commands has locked.

    Attributes:
        days: The dates that can be booked.
        remaining: The free capacity, in parcels.
        contended: The capacity rows that another transaction has locked.
        booked_delta: The net number of parcels that this batch has booked.
    """

    carrier_zones: Sequence[CarrierZoneCapacity] = ()
    days: Sequence[date] = ()
    remaining: dict[CapacityKey, int] = field(default_factory=dict)
    contended: Collection[CapacityKey] = ()
    booked_delta: dict[CapacityKey, int] = field(default_factory=dict)

    def allocate(self, key: CapacityKey, parcels: int) -> None:
        self.remaining[key] -= parcels
        self.booked_delta[key] = self.booked_delta.get(key, 0) + parcels


async def _book_shipments(
    unit: UnitOfWork, requests: Mapping[int, tuple[BarrierClaimRequest, BookShipment]], capacity: _LockedCapacity
) -> OutcomesByIndex:
    """Assign the earliest free carrier slot to each booking, or reject it, and insert the new shipments.

    A booking in a zone whose capacity is locked by another transaction gets `LockTimeoutError` instead.
    """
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
    requests: Sequence[tuple[BarrierClaimRequest, BookShipment]],
    freed_keys: Collection[CapacityKey],
    booking_window_days: int,
) -> _LockedCapacity:
    if not requests:
        remaining, contended = await unit.shipping.lock_capacity(freed_keys)
        return _LockedCapacity(remaining=dict(remaining), contended=contended)
    carrier_zones = await unit.shipping.get_carrier_zones({booking.address.zone for _, booking in requests})
    days = bookable_dates(min(booking.at for _, booking in requests).date(), booking_window_days)
    match requests:
        case [(BarrierClaimRequest(mode=ExecutionMode.PREPARE), booking)]:
            return _LockedCapacity(
                carrier_zones, days, *await _lock_until_free_slot(unit, booking, carrier_zones, days)
            )
        case _:
            remaining, contended = await unit.shipping.lock_capacity(
                capacity_keys(carrier_zones, days) | set(freed_keys)
            )
            return _LockedCapacity(carrier_zones, days, dict(remaining), contended)


async def _lock_until_free_slot(
    unit: UnitOfWork, booking: BookShipment, carrier_zones: Sequence[CarrierZoneCapacity], days: Sequence[date]
) -> tuple[dict[CapacityKey, int], Collection[CapacityKey]]:
    """Lock carrier capacity day by day, until a day has room for a shipment or is locked by another transaction.

    A prepared transaction holds its locks until the coordinator decides, so it should lock as few days as possible.
    """
    remaining: dict[CapacityKey, int] = {}
    for day in days:
        free, contended = await unit.shipping.lock_capacity(capacity_keys(carrier_zones, [day]))
        remaining |= free
        if contended or find_slot_on_day(booking.address.zone, booking.parcels, carrier_zones, remaining, day):
            return remaining, contended
    return remaining, ()


def _build_shipment(
    claim_request: BarrierClaimRequest, booking: BookShipment, slot: CarrierCapacitySlot
) -> NewShipment:
    transaction_id = claim_request.key.transaction_id
    shipment_id = derive_shipment_id(transaction_id)
    label = f"{slot.carrier_id.upper()}-{slot.ship_date:%Y%m%d}-{shipment_id[-12:].upper()}"
    address = msgspec.json.encode(booking.address).decode()
    status = INITIAL_STATUS[claim_request.mode]
    shipment = Shipment(shipment_id, transaction_id, slot, address, status, label, booking.at)
    return NewShipment(shipment, booking.lease_ms if status is ShipmentStatus.HELD else None)


def _success_result(shipment: Shipment) -> StoredResult[ShippingCommandResult]:
    return StoredResult(
        ShippingCommandResult(shipment.shipment_id, shipment.slot.carrier_id, shipment.slot.ship_date.isoformat())
    )


async def _dispatch_shipments(
    unit: UnitOfWork, requests: Mapping[int, tuple[BarrierClaimRequest, DispatchShipment]]
) -> OutcomesByIndex:
    """Mark shipments as dispatched and publish their events. An unknown or unreleased shipment gets an error."""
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
    unit: UnitOfWork, requests: Mapping[int, tuple[BarrierClaimRequest, CreateCarrier]]
) -> OutcomesByIndex:
    outcomes: OutcomesByIndex = {}
    for index, (_, effect) in requests.items():
        await unit.shipping.create_carrier(effect.carrier_id, effect.name, effect.carrier_zones)
        outcomes[index] = StoredResult(ShippingCommandResult(carrier_id=effect.carrier_id))
    return outcomes
