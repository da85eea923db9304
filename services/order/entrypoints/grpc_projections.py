"""The admin gRPC API for rebuilding the order read model, equivalent to the admin REST endpoint."""

from typing import Any

import grpc

from dockyard.eventsourcing.rebuild import ProjectionRebuilder
from dockyard.grpc.protobuf_mapping import to_message
from dockyard.validation import IDEMPOTENCY_KEY
from shop.order.v1 import projections_pb2, projections_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class ProjectionRebuildServicer(projections_pb2_grpc.ProjectionServiceServicer):
    def __init__(self, rebuild: ProjectionRebuilder) -> None:
        self._rebuild = rebuild

    async def RebuildOrderProjection(
        self, request: projections_pb2.RebuildOrderProjectionRequest, context: Context
    ) -> projections_pb2.RebuildOrderProjectionResponse:
        progress = await self._rebuild.resume(IDEMPOTENCY_KEY.check("idempotency_key", request.idempotency_key))
        return to_message(projections_pb2.RebuildOrderProjectionResponse, progress)
