"""Composition root of the inventory service, which wires its adapters, handlers and APIs together."""

from functools import partial
from pathlib import Path

from dockyard.participant.idempotency_keys import IdempotencyKeyStore
from dockyard.participant.idempotent_batch_handler import IdempotentBatchHandler
from dockyard.participant.service_assembly import ParticipantDefinition, ParticipantResources
from dockyard.participant.stored_results import StoredResult
from inventory.adapters.queries import HOLDS, PostgresInventoryQueries
from inventory.adapters.unit_of_work import InventoryUnitOfWork
from inventory.application import InventoryApplicationService
from inventory.config import InventorySettings
from inventory.entrypoints.events import COMMAND_BUILDERS, RULES
from inventory.entrypoints.grpc import InventoryServicer
from inventory.entrypoints.http import create_router
from inventory.handlers import (
    InventoryCommandResult,
    build_completion_command,
    build_prepared_result,
    handle_batch,
)
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc

MIGRATIONS = Path(__file__).parent / "migrations"


class InventoryComponents:
    """The inventory service's handlers, queries and use cases, wired together, without the HTTP and gRPC servers."""

    def __init__(self, resources: ParticipantResources[InventorySettings]) -> None:
        units = resources.create_unit_factory(partial(InventoryUnitOfWork, clock=resources.clock, ids=resources.ids))
        self.handlers = IdempotentBatchHandler(
            units, handle_batch, StoredResult[InventoryCommandResult], InventoryCommandResult()
        )
        self.dispatcher = resources.create_dispatcher(self.handlers, build_completion_command, build_prepared_result)
        self.queries = PostgresInventoryQueries(resources.database, resources.prepared)
        self.application = InventoryApplicationService(
            self.dispatcher, self.queries, IdempotencyKeyStore(units), resources.lease_ms
        )
        self.checkout_handler = resources.create_choreography_handler(
            RULES, COMMAND_BUILDERS, self.handlers.execute_in_transaction
        )
        self.event_handlers = [self.checkout_handler]


PROCESS = ParticipantDefinition(
    name="inventory",
    description="Products, their prices and their stock.",
    settings=InventorySettings,
    migrations=MIGRATIONS,
    assemble=InventoryComponents,
    router=create_router,
    servicer=lambda inventory, clock: InventoryServicer(inventory.application, clock),
    add_servicer=inventory_pb2_grpc.add_InventoryServiceServicer_to_server,
    grpc_service=inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name,
    backlog=[HOLDS.backlog],
).process
