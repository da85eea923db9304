"""Helpers for a service's own gRPC API. Actions and sagas need none of this.

Write an ordinary `grpc.aio` servicer, give each method an access rule (see `dockyard.auth`), and pass it to
`Service.add_servicer`:

```python
class TripServicer(trips_pb2_grpc.TripServiceServicer):
    @allow_users("staff:trips")
    async def GetTrip(self, request, context):
        return to_message(trips_pb2.Trip, await read_trip(request.trip_id))

service.add_servicer("travel.v1.TripService", TripServicer, trips_pb2_grpc.add_TripServiceServicer_to_server)
```

The server adds health checks, reflection, tracing and metrics. It validates string fields (see `dockyard.validation`),
and converts a `DockyardError` to a `google.rpc.Status`. All of this applies to streams too. A service calls another
server through `Service.grpc_client`. See docs/reference/grpc.md.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
