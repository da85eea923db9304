"""The participant contract for the booking of a shipment: duplicates, early compensations and crashes."""

from sqlalchemy import func, select

from dockyard.testing import ParticipantContract, RunningSystem
from shipping.models import CapacityDay
from shop.actions import BOOK_SHIPMENT
from shop.kernel.v1.kernel_pb2 import Address
from shop.shipping.v1.shipping_pb2 import BookShipment
from tests.shop.support.clients import ADDRESS, Staff

# No other test ships to this country.
ZONE = "NO"


class TestBookShipment(ParticipantContract[BookShipment]):
    action = BOOK_SHIPMENT

    def make_request(self, system: RunningSystem) -> BookShipment:
        Staff(system).add_carrier(ZONE)
        return BookShipment(address=Address(**ADDRESS | {"zone": ZONE}), parcels=2)

    def observe(self, system: RunningSystem, request: BookShipment) -> object:
        parcels = func.coalesce(func.sum(CapacityDay.booked), 0)
        return system.query("shipping", select(parcels).where(CapacityDay.zone == ZONE))
