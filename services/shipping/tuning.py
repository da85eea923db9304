"""The hook that makes the checkout's step faster under load. The step is correct without it."""

from collections.abc import Sequence

from sqlalchemy import select

from dockyard import Transaction
from shipping.checkout_step import book, bookable_dates, lock_zones
from shipping.models import CapacityDay
from shop.shipping.v1.shipping_pb2 import BookShipment


@book.prefetch
async def lock_days(tx: Transaction, requests: Sequence[BookShipment]) -> Sequence[CapacityDay]:
    """Lock and load the zones and days of all bookings that share a transaction."""
    zones = {request.address.zone for request in requests}
    await lock_zones(tx, zones)

    query = select(CapacityDay).where(
        CapacityDay.zone.in_(zones), CapacityDay.ship_date.in_(bookable_dates(tx))
    )
    days = await tx.session.scalars(query.with_for_update())
    return days.all()
