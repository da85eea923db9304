"""Composition root of the shipping service, which wires its adapters, handlers and APIs together."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from dockyard.participant.idempotency_keys import IdempotencyKeyStore
from dockyard.participant.idempotent_batch_handler import IdempotentBatchHandler
from dockyard.participant.service_assembly import EventHandler, ParticipantDefinition, ParticipantResources
from dockyard.participant.stored_results import StoredResult
from shipping.adapters.order_confirmed_handler import OrderConfirmedHandler
from shipping.adapters.queries import HOLDS, PostgresShippingQueries
from shipping.adapters.unit_of_work import ShippingUnitOfWork
from shipping.application import ShippingApplicationService
from shipping.config import ShippingSettings
from shipping.entrypoints.events import RULES, create_command_builders
from shipping.entrypoints.grpc import ShippingServicer
from shipping.entrypoints.http import create_router
from shipping.handlers import (
    ShippingCommandResult,
    build_completion_command,
    build_prepared_result,
    handle_batch,
)
from shop.shipping.v1 import shipping_pb2, shipping_pb2_grpc

MIGRATIONS = Path(__file__).parent / "migrations"


class ShippingComponents:
    """The shipping service's handlers, queries and use cases, wired together, without the HTTP and gRPC servers."""

    def __init__(self, resources: ParticipantResources[ShippingSettings]) -> None:
        units = resources.create_unit_factory(partial(ShippingUnitOfWork, ids=resources.ids))
        booking_window_days = resources.settings.booking_window_days
        self.handlers = IdempotentBatchHandler(
            units,
            partial(handle_batch, booking_window_days=booking_window_days),
            StoredResult[ShippingCommandResult],
            ShippingCommandResult(),
        )
        self.dispatcher = resources.create_dispatcher(self.handlers, build_completion_command, build_prepared_result)
        self.queries = PostgresShippingQueries(resources.database, resources.prepared)
        self.application = ShippingApplicationService(
            self.dispatcher, self.queries, IdempotencyKeyStore(units), resources.clock, resources.lease_ms
        )
        self.order_confirmed_handler = OrderConfirmedHandler(units)
        self.checkout_handler = resources.create_choreography_handler(
            RULES,
            create_command_builders(resources.clock),
            self.handlers.execute_in_transaction,
            lambda result: {"shipment_id": result.shipment_id},
        )
        self.event_handlers: Sequence[EventHandler] = [self.order_confirmed_handler, self.checkout_handler]


PROCESS = ParticipantDefinition(
    name="shipping",
    description="Carriers, capacity and shipments.",
    settings=ShippingSettings,
    migrations=MIGRATIONS,
    assemble=ShippingComponents,
    router=create_router,
    servicer=lambda shipping, clock: ShippingServicer(shipping.application, clock),
    add_servicer=shipping_pb2_grpc.add_ShippingServiceServicer_to_server,
    grpc_service=shipping_pb2.DESCRIPTOR.services_by_name["ShippingService"].full_name,
    backlog=[HOLDS.backlog],
).process
