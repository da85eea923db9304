"""Composition root of the loyalty service, which wires its adapters, handlers and APIs together."""

from functools import partial
from pathlib import Path

from dockyard_contracts.loyalty.v1 import loyalty_pb2, loyalty_pb2_grpc
from libs.participant.idempotent_batch_handler import IdempotentBatchHandler
from libs.participant.service_assembly import ParticipantDefinition, ParticipantResources
from libs.participant.stored_results import StoredResult
from services.loyalty.adapters.queries import HOLDS, LoyaltyQueries
from services.loyalty.adapters.unit_of_work import LoyaltyUnitOfWork
from services.loyalty.application import LoyaltyApplicationService
from services.loyalty.choreography import RULES
from services.loyalty.config import LoyaltySettings
from services.loyalty.entrypoints.events import COMMAND_BUILDERS
from services.loyalty.entrypoints.grpc import LoyaltyServicer
from services.loyalty.entrypoints.http import create_router
from services.loyalty.handlers import LoyaltyResult, build_completion_command, build_prepared_result, handle_batch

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
