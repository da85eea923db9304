"""Composition root of the loyalty service, which wires its adapters, handlers and APIs together."""

from functools import partial
from pathlib import Path

from dockyard.participant.idempotent_batch_handler import IdempotentBatchHandler
from dockyard.participant.service_assembly import ParticipantDefinition, ParticipantResources
from dockyard.participant.stored_results import StoredResult
from loyalty.adapters.queries import HOLDS, LoyaltyQueries
from loyalty.adapters.unit_of_work import LoyaltyUnitOfWork
from loyalty.application import LoyaltyApplicationService
from loyalty.choreography import RULES
from loyalty.config import LoyaltySettings
from loyalty.entrypoints.events import COMMAND_BUILDERS
from loyalty.entrypoints.grpc import LoyaltyServicer
from loyalty.entrypoints.http import create_router
from loyalty.handlers import LoyaltyResult, build_completion_command, build_prepared_result, handle_batch
from shop.loyalty.v1 import loyalty_pb2, loyalty_pb2_grpc

MIGRATIONS = Path(__file__).parent / "migrations"


class LoyaltyService:
    """The wired components of the loyalty service, without its HTTP and gRPC servers."""

    def __init__(self, resources: ParticipantResources[LoyaltySettings]) -> None:
        units = resources.create_unit_factory(LoyaltyUnitOfWork)
        points_max = resources.settings.points_max
        self.handlers = IdempotentBatchHandler(
            units, partial(handle_batch, points_max=points_max), StoredResult[LoyaltyResult], LoyaltyResult()
        )
        self.dispatcher = resources.create_dispatcher(self.handlers, build_completion_command, build_prepared_result)
        self.queries = LoyaltyQueries(resources.database, resources.prepared)
        self.application = LoyaltyApplicationService(self.dispatcher, self.queries, resources.lease_ms)
        self.event_handlers = [
            resources.create_choreography_handler(RULES, COMMAND_BUILDERS, self.handlers.execute_in_transaction)
        ]


PROCESS = ParticipantDefinition(
    name="loyalty",
    description="Points that customers earn with their orders.",
    settings=LoyaltySettings,
    migrations=MIGRATIONS,
    assemble=LoyaltyService,
    router=create_router,
    servicer=lambda loyalty, clock: LoyaltyServicer(loyalty.application, clock),
    add_servicer=loyalty_pb2_grpc.add_LoyaltyServiceServicer_to_server,
    grpc_service=loyalty_pb2.DESCRIPTOR.services_by_name["LoyaltyService"].full_name,
    backlog=[HOLDS.backlog],
).process
