"""The standard gRPC health service, with one status for the whole server."""

import asyncio
from collections.abc import Collection
from typing import Any

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc

Response = health_pb2.HealthCheckResponse


class HealthServicer(health_pb2_grpc.HealthServicer):
    """A health servicer whose watchers are independent of each other.

    grpcio's own servicer holds a lock while it writes. One watcher that does not read then blocks every change of
    status, and with it the shutdown.
    """

    def __init__(self, service_names: Collection[str]) -> None:
        self._names = {"", *service_names}
        self._response = Response(status=Response.SERVING)
        self._changed = asyncio.Event()

    async def set_serving(self, is_serving: bool) -> None:
        """Set the status of the server and all its services."""
        self._response = Response(status=Response.SERVING if is_serving else Response.NOT_SERVING)
        self._changed.set()
        self._changed = asyncio.Event()

    async def Check(self, request: health_pb2.HealthCheckRequest, context: Any) -> Response:  # noqa: N802
        """Return the current status."""
        if request.service not in self._names:
            await context.abort(grpc.StatusCode.NOT_FOUND)
        return self._response

    async def Watch(self, request: health_pb2.HealthCheckRequest, context: Any) -> None:  # noqa: N802
        """Send the current status, and then every change."""
        sent = None
        while True:
            changed = self._changed
            response = self._response if request.service in self._names else Response(status=Response.SERVICE_UNKNOWN)
            if response != sent:
                await context.write(response)
                sent = response
            await changed.wait()
