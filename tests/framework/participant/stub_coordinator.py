"""A stub saga coordinator, served over gRPC, that the services under test ask for transaction outcomes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from dockyard.v1 import coordination_pb2, coordination_pb2_grpc
from tests.support.socket_servers import serve_grpc


class StubCoordinatorServicer(coordination_pb2_grpc.CoordinatorServiceServicer):
    """Stub saga coordinator that confirms ids starting with "yes", cancels others, and reports all as finished."""

    async def Resolve(
        self, request: coordination_pb2.ResolveRequest, context: Any
    ) -> coordination_pb2.ResolveResponse:
        outcomes = [
            coordination_pb2.OUTCOME_CONFIRM
            if name.startswith("yes")
            else coordination_pb2.OUTCOME_CANCEL
            for name in request.transaction_ids
        ]
        return coordination_pb2.ResolveResponse(outcomes=outcomes)

    async def ListEnded(
        self, request: coordination_pb2.ListEndedRequest, context: Any
    ) -> coordination_pb2.ListEndedResponse:
        return coordination_pb2.ListEndedResponse(transaction_ids=request.transaction_ids)

    async def ListRetained(
        self, request: coordination_pb2.ListRetainedRequest, context: Any
    ) -> coordination_pb2.ListRetainedResponse:
        return coordination_pb2.ListRetainedResponse()

    async def Wake(
        self, request: coordination_pb2.WakeRequest, context: Any
    ) -> coordination_pb2.WakeResponse:
        return coordination_pb2.WakeResponse()


@asynccontextmanager
async def serve_coordinator() -> AsyncIterator[str]:
    service = coordination_pb2.DESCRIPTOR.services_by_name["CoordinatorService"].full_name

    def add(server: Any) -> None:
        coordination_pb2_grpc.add_CoordinatorServiceServicer_to_server(
            StubCoordinatorServicer(), server
        )

    async with serve_grpc(service, add) as (address, _):
        yield address
