"""The shipping service's step of a checkout: the booking and its compensation, and then try, confirm and cancel."""

from datetime import date
from itertools import product

from sqlalchemy import select

from dockyard import ExecutionMode, InvalidRequestError, Transaction
from dockyard.grpc import to_message
from shipping import domain
from shipping.domain import ShipmentStatus
from shipping.labels import LABELS
from shipping.models import CapacityDay, CarrierZone, Shipment
from shipping.service import service
from shop.actions import BOOK_SHIPMENT
from shop.expired_keys import refuse_expired_key
from shop.fields import ADDRESS_FIELDS
from shop.shipping.v1.shipping_pb2 import BookShipment, ShipmentBooked


# For speed, the bookings that arrive together share a transaction, and so do not wait for each other's locks.
@service.action(BOOK_SHIPMENT, labels=LABELS, group_commit=True)
async def book(tx: Transaction, request: BookShipment) -> ShipmentBooked:
    # A prepared shipment is invisible until its transaction commits, which happens only for a confirmed order.
    status = ShipmentStatus.RELEASED if tx.mode is ExecutionMode.PREPARE else ShipmentStatus.BOOKED
    return await _add_shipment(tx, request, status)


@book.compensate
async def cancel(tx: Transaction, booking: ShipmentBooked) -> None:
    shipment = await tx.session.get_one(Shipment, booking.shipment_id, with_for_update=True)
    shipment.status = domain.status_after_cancel(shipment.status)

    # Lock the zone before the day, as a booking does, or the two could deadlock.
    await lock_zones(tx, {shipment.zone})
    day_key = (shipment.carrier_id, shipment.zone, shipment.ship_date)
    day = await tx.session.get_one(CapacityDay, day_key, with_for_update=True)
    day.booked -= shipment.parcels


@book.find
async def find_booking(tx: Transaction) -> ShipmentBooked | None:
    """Find the shipment of an order that is cancelled after the framework has purged the booking's result."""
    shipment = await tx.session.scalar(select(Shipment).where(Shipment.transaction_id == tx.id))
    if (
        shipment is None
        or shipment.status == ShipmentStatus.CANCELLED
        or tx.step != BOOK_SHIPMENT.name
    ):
        return None
    return _to_booking(shipment)


@book.try_
async def hold(tx: Transaction, request: BookShipment) -> ShipmentBooked:
    return await _add_shipment(tx, request, ShipmentStatus.HELD)


@book.confirm
async def confirm(tx: Transaction, booking: ShipmentBooked) -> None:
    shipment = await tx.session.get_one(Shipment, booking.shipment_id, with_for_update=True)
    shipment.status = domain.status_after_confirm(shipment.status)


@book.cancel
async def release_hold(tx: Transaction, booking: ShipmentBooked) -> None:
    await cancel(tx, booking)


async def lock_zones(tx: Transaction, zones: set[str]) -> dict[str, dict[str, int]]:
    """Lock zones once per transaction, and return the daily capacities by zone and carrier.

    The lock keeps other transactions from creating the same days or changing the capacity.
    """
    locked: dict[str, dict[str, int]] = tx.cache.setdefault(CarrierZone, {})
    new_zones = zones - locked.keys()
    if not new_zones:
        return locked

    query = (
        select(CarrierZone)
        .where(CarrierZone.zone.in_(new_zones))
        .order_by(CarrierZone.zone, CarrierZone.carrier_id)
    )
    result = await tx.session.scalars(query.with_for_update())
    offers = result.all()

    for zone in new_zones:
        locked[zone] = {
            offer.carrier_id: offer.parcels_per_day for offer in offers if offer.zone == zone
        }

    return locked


async def _choose_day(tx: Transaction, zone: str, parcels: int) -> CapacityDay:
    """Read a zone's days in order, up to the first with room. A day is stored with its first booking."""
    capacities_by_zone = await lock_zones(tx, {zone})
    capacities = capacities_by_zone[zone]

    days: list[CapacityDay] = []
    for ship_date, carrier_id in product(bookable_dates(tx), capacities):
        key = {"carrier_id": carrier_id, "zone": zone, "ship_date": ship_date}
        day = await tx.session.get(CapacityDay, key)
        if day is None:
            day = CapacityDay(**key, booked=0, capacity=capacities[carrier_id])

        days.append(day)
        if domain.has_room(day, parcels):
            break

    return domain.choose_slot(zone, parcels, days)


def bookable_dates(tx: Transaction) -> list[date]:
    return domain.bookable_dates(tx.now.date(), service.settings.booking_window_days)


async def _add_shipment(
    tx: Transaction, request: BookShipment, status: ShipmentStatus
) -> ShipmentBooked:
    if tx.step != BOOK_SHIPMENT.name:
        raise InvalidRequestError(
            f"a distributed transaction has one shipment, so its step must be {BOOK_SHIPMENT.name}"
        )

    address = {name: getattr(request.address, name) for name in ADDRESS_FIELDS}
    zone = request.address.zone
    parcels = request.parcels or 1
    domain.check_booking(address, parcels)
    await refuse_expired_key(tx, Shipment.transaction_id)

    day = await _choose_day(tx, zone, parcels)
    day.booked += parcels
    tx.session.add(day)

    shipment_id = tx.new_id("shp")
    shipment = Shipment(
        shipment_id=shipment_id,
        transaction_id=tx.id,
        carrier_id=day.carrier_id,
        zone=zone,
        ship_date=day.ship_date,
        parcels=parcels,
        address=address,
        status=status,
        label=domain.format_label(shipment_id, day),
        booked_at=tx.now,
    )
    tx.session.add(shipment)
    return _to_booking(shipment)


def _to_booking(shipment: Shipment) -> ShipmentBooked:
    return to_message(ShipmentBooked, shipment, ship_date=shipment.ship_date.isoformat())
