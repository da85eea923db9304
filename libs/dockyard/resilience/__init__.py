"""Protection from overload and from failing dependencies.

Incoming requests
    Three FastAPI dependencies work on `service.app`. A refused request gets 429 and `Retry-After`:

    ```python
    @service.app.post("/trips", dependencies=[Depends(rate_limit("100/10s")), Depends(admit)])
    async def create_trip(caller: Annotated[Caller, Security(authenticate)]): ...

    @service.app.get("/trips", dependencies=[Depends(priority(Priority.SHEDDABLE))])
    async def list_trips(caller: Annotated[Caller, Security(authenticate)]): ...
    ```

    `rate_limit` limits each client, `admit` applies an adaptive concurrency limit, and `priority` marks the routes to
    shed first (`Priority` is in `dockyard.request`). A gRPC servicer uses `service.rate_limited` and
    `service.admission.slot()` instead. `Service.admission_control` sets other limits, or adds backpressure.

Outgoing calls
    `Service.http_client` declares an `httpx.AsyncClient`, and `Service.grpc_client` a gRPC client. Each has a deadline,
    retries within a retry budget, a circuit breaker and a bulkhead:

    ```python
    visas = service.http_client("visas")
    response = await visas().post("/applications", json=application, headers={"Idempotency-Key": trip_id})
    ```

    Inside a transaction, both forbid a call that may change something. `read_only_calls` marks a lookup.

Without a service
    `rate_limit` and `admit` work on any FastAPI application, `ResilientTransport` in any `httpx.AsyncClient`, and
    `CircuitBreaker` around any async call. They need no database and no setting. For routes that take longer than two
    seconds, call `admission_control(app, max_latency_seconds=15)`.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
