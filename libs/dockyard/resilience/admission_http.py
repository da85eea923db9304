"""Rate limits and load shedding for FastAPI routes. A rejected request gets 429 and `Retry-After`.

See docs/patterns.md and ADR 37.

Example:
    add_admission_control(app, rate_limiter, controller, reject_early=["POST /trips"])

    @app.post("/trips", dependencies=[Depends(rate_limit("100/10s"))])
    async def create_trip(): ...

    @app.get("/trips", dependencies=[Depends(priority(Priority.SHEDDABLE))])
    async def list_trips(): ...
"""

from collections.abc import Awaitable, Callable, Collection
from typing import Annotated

from fastapi import Depends, FastAPI, Request, Response
from msgspec.structs import replace
from starlette.types import ASGIApp, Receive, Scope, Send

from dockyard.errors import OverloadedError
from dockyard.http.normalisation import route_path
from dockyard.http.problem_details import to_problem_response
from dockyard.resilience.admission import AdmissionController
from dockyard.resilience.gcra import RateLimitPolicy
from dockyard.resilience.rate_limiter import RateLimiter
from dockyard.runtime.request_context import Priority, current_request, set_request_context
from dockyard.telemetry import metrics

Dependency = Callable[..., Awaitable[None]]


def add_admission_control(
    app: FastAPI,
    rate_limiter: RateLimiter,
    controller: AdmissionController | None = None,
    *,
    reject_early: Collection[str] = (),
) -> None:
    """Set up a FastAPI application for load shedding and for the `rate_limit` and `priority` dependencies.

    Args:
        app: The application, before it serves requests.
        rate_limiter: Stores the quotas for `rate_limit`.
        controller: Reports whether the service is overloaded. Without one, no request is shed.
        reject_early: The operations that take a slot from the controller, such as ``"POST /trips"``, without path
            parameters. If the controller would reject them, they are rejected before routing and parsing.
    """
    app.state.rate_limiter = rate_limiter
    app.state.admission_controller = controller
    if controller is not None:
        app.add_middleware(_EarlyRejectionMiddleware, controller, reject_early)


class _EarlyRejectionMiddleware:
    """ASGI middleware that sheds requests before routing and parsing, so that rejections are cheap under overload."""

    def __init__(self, app: ASGIApp, controller: AdmissionController, operations: Collection[str]) -> None:
        self._app = app
        self._controller = controller
        self._operations = operations

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        handler = self._app
        if scope["type"] == "http" and f"{scope['method']} {route_path(scope)}" in self._operations:
            try:
                self._controller.check()
            except OverloadedError as error:
                handler = response = to_problem_response(error, scope)
                metrics.HTTP_REQUESTS.labels(scope["method"], route_path(scope), response.status_code).inc()
        await handler(scope, receive, send)


async def client_address(request: Request) -> str:
    """Return the client's IP address. Behind a trusted proxy, this is the forwarded address."""
    return request.client.host if request.client else ""


def rate_limit(
    policy: str | RateLimitPolicy, *, key: Callable[..., Awaitable[str] | str] = client_address
) -> Dependency:
    """Create a FastAPI dependency that rate-limits each client and reports its quota in `RateLimit` headers.

    The application needs `add_admission_control`. As with any FastAPI dependency, the headers are not added to a
    `Response` object that a route returns itself.

    With a `RedisRateLimiter`, the limit is shared by all replicas, and is per process while Redis is unavailable.

    Args:
        policy: Requests per window, such as ``"100/10s"``. Routes with the same policy share each client's quota.
        key: A dependency that returns the identity to limit by. Defaults to the client's IP address.

    Raises:
        ValueError: The policy cannot be parsed.
        RateLimitedError: At request time; becomes 429 with ``Retry-After``.
    """
    parsed = RateLimitPolicy.parse(policy) if isinstance(policy, str) else policy

    async def limit_rate(request: Request, response: Response, client: Annotated[str, Depends(key)]) -> None:
        limiter: RateLimiter | None = getattr(request.app.state, "rate_limiter", None)
        if limiter is None:
            raise RuntimeError("rate_limit needs a rate limiter: call add_admission_control(app, …) at start-up")
        decision = await limiter.acquire(parsed, client)
        decision.raise_if_denied()
        response.headers.update(decision.headers)

    return limit_rate


def priority(level: Priority) -> Dependency:
    """Create a FastAPI dependency that sets a route's priority and sheds low-priority requests under overload.

    Routes without it are `NORMAL` by default. The priority travels with the request's calls to other services. A client
    can lower it with the `Priority` header (RFC 9218), but cannot raise it.

    Raises:
        OverloadedError: At request time, if the request is sheddable and the application's controller is overloaded.
    """

    async def set_priority(request: Request) -> None:
        if current_request().priority is not Priority.SHEDDABLE:
            set_request_context(replace(current_request(), priority=level))
        controller: AdmissionController | None = getattr(request.app.state, "admission_controller", None)
        if current_request().priority is Priority.SHEDDABLE and controller is not None and controller.is_overloaded:
            raise OverloadedError("the service is overloaded and rejects low-priority requests; retry later")

    return set_priority
