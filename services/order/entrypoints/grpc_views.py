"""Rebuilding what readers see of orders, over gRPC: the same as over REST."""

from typing import Any

import grpc

from dockyard_contracts.order.v1 import projections_pb2, projections_pb2_grpc
from libs.eventsourcing.rebuild import Rebuild
from libs.kernel.fields import check
from libs.runtime.messages import message_of

Context = grpc.aio.ServicerContext[Any, Any]


class ProjectionServicer(projections_pb2_grpc.ProjectionServiceServicer):
    def __init__(self, rebuild: Rebuild) -> None:
        self._rebuild = rebuild

    async def RebuildOrderProjection(
        self, request: projections_pb2.RebuildOrderProjectionRequest, context: Context
    ) -> projections_pb2.RebuildOrderProjectionResponse:
        found = await self._rebuild.go_on(check("idempotency_key", request.idempotency_key))
        return message_of(projections_pb2.RebuildOrderProjectionResponse, found)
