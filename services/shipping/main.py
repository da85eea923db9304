"""The shipping service's process: the only file that knows all of it."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from dockyard_contracts.shipping.v1 import shipping_pb2, shipping_pb2_grpc
from libs.participant.answers import Answer
from libs.participant.handlers import Handlers
from libs.participant.request_keys import RequestKeys
from libs.participant.service import EventHandler, Participant, Resources
from services.shipping.adapters.confirmed_orders import ConfirmedOrders
from services.shipping.adapters.queries import HOLDS, ShippingQueries
from services.shipping.adapters.unit_of_work import ShippingUnitOfWork
from services.shipping.application import Application
from services.shipping.choreography import PART
from services.shipping.config import ShippingSettings
from services.shipping.entrypoints.events import effects
from services.shipping.entrypoints.grpc import ShippingServicer
from services.shipping.entrypoints.http import router
from services.shipping.handlers import Done, ending, prepared_before, work

MIGRATIONS = Path(__file__).parent / "migrations"


class ShippingService:
    """The service without its entrances and loops."""

    def __init__(self, resources: Resources[ShippingSettings]) -> None:
        units = resources.units(partial(ShippingUnitOfWork, ids=resources.ids))
        booking_window_days = resources.settings.booking_window_days
        self.handlers = Handlers(units, partial(work, booking_window_days=booking_window_days), Answer[Done], Done())
        self.role = resources.role(self.handlers, ending, prepared_before)
        self.queries = ShippingQueries(resources.database, resources.prepared)
        self.application = Application(self.role, self.queries, RequestKeys(units), resources.clock, resources.lease_ms)
        self.confirmed_orders = ConfirmedOrders(units)
        self.checkouts = resources.reactor(
            PART, effects(resources.clock), self.handlers.join, lambda done: {"shipment_id": done.shipment_id}
        )
        self.events: Sequence[EventHandler] = [self.confirmed_orders, self.checkouts]


PROCESS = Participant(
    name="shipping",
    description="Carriers, capacity and shipments.",
    settings=ShippingSettings,
    migrations=MIGRATIONS,
    assemble=ShippingService,
    router=router,
    servicer=lambda shipping, clock: ShippingServicer(shipping.application, clock),
    add_servicer=shipping_pb2_grpc.add_ShippingServiceServicer_to_server,
    grpc_service=shipping_pb2.DESCRIPTOR.services_by_name["ShippingService"].full_name,
    backlog=[HOLDS.backlog],
).process
