"""Rate limits and load shedding for FastAPI routes. A rejected request gets 429 and `Retry-After`.

See docs/patterns.md and ADR 37.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from typing import Annotated

from fastapi import Depends, FastAPI, Request, Response
from msgspec.structs import replace
from starlette.types import Scope

from dockyard.auth.routes import identify
from dockyard.errors import OverloadedError
from dockyard.http.normalisation import route_path
from dockyard.http.problem_details import to_problem_response
from dockyard.resilience.admission import AdmissionController
from dockyard.resilience.gcra import RateLimitDecision, RateLimitPolicy
from dockyard.resilience.rate_limiter import RateLimiter
from dockyard.runtime.clock import SystemClock
from dockyard.runtime.request_context import Priority, current_request, set_request_context
from dockyard.telemetry import metrics

# The limits of the controller that `admit` uses if the service declares none.
DEFAULT_CAPACITY = 256
DEFAULT_LATENCY_SECONDS_MAX = 2.5

Dependency = Callable[..., Awaitable[None]]
RateLimit = str | RateLimitPolicy


def get_admission_controller(app: FastAPI) -> AdmissionController:
    """Return an application's admission controller. If it has none, give it one with the default limits."""
    if getattr(app.state, "admission_controller", None) is None:
        app.state.admission_controller = AdmissionController(
            "requests", capacity=DEFAULT_CAPACITY, latency_seconds_max=DEFAULT_LATENCY_SECONDS_MAX, clock=SystemClock()
        )
    controller: AdmissionController = app.state.admission_controller
    return controller


async def check_rate_limit(app: FastAPI, policy: RateLimit, client: str) -> RateLimitDecision:
    """Count one request against a client's quota in the application's rate limiter, or raise `RateLimitedError`."""
    limiter: RateLimiter | None = getattr(app.state, "rate_limiter", None)
    if limiter is None:
        raise RuntimeError("rate_limit needs a rate limiter: use it on the app of a running Service")
    decision = await limiter.acquire(RateLimitPolicy.parse(policy) if isinstance(policy, str) else policy, client)
    decision.raise_if_denied()
    return decision


def install_early_rejection(app: FastAPI, operations: Collection[str]) -> None:
    """Make an application shed the listed operations before tracing, middleware, routing and parsing."""

    def reject(scope: Scope) -> Response | None:
        method, path = scope["method"], route_path(scope)
        if f"{method} {path}" not in operations:
            return None
        try:
            get_admission_controller(app).check()
        except OverloadedError as error:
            response = to_problem_response(error, scope)
            metrics.HTTP_REQUESTS.labels(method, path, response.status_code).inc()
            return response
        return None

    app.state.early_rejection = reject


async def identify_client(request: Request) -> str:
    """Return the id of a request's user, or the client's IP address if the request has no token.

    Behind a trusted proxy, the address is the forwarded one.

    Raises:
        UnauthenticatedError: If the request has an invalid token.
    """
    if "authorization" in request.headers:
        return (await identify(request)).id
    return request.client.host if request.client else ""


def rate_limit(
    policy: RateLimit | Callable[[], RateLimit], *, key: Callable[..., Awaitable[str] | str] = identify_client
) -> Dependency:
    """Create a FastAPI dependency that rate-limits each client and reports its quota in `RateLimit` headers.

    Uses GCRA (ITU-T I.371) in one Redis script, so the limit is shared by all replicas. It is per process if the
    service has no Redis, or while Redis is unavailable. As with any FastAPI dependency, the headers are not added to a
    `Response` object that a route returns itself. In a gRPC servicer, use `Service.check_rate_limit`.

    Args:
        policy: Requests per window, such as ``"100/10s"``. Routes with the same policy share each client's quota.
            A function is called for each request, so it can read the service's settings.
        key: A dependency that returns the identity to limit by. Defaults to `Caller.id` of the token's user, or
            to the client's IP address if the request has no token.

    Raises:
        ValueError: The policy cannot be parsed.
        RateLimitedError: At request time; becomes 429 with ``Retry-After``.
    """
    parsed = RateLimitPolicy.parse(policy) if isinstance(policy, str) else policy

    async def limit_rate(request: Request, response: Response, client: Annotated[str, Depends(key)]) -> None:
        decision = await check_rate_limit(request.app, parsed() if callable(parsed) else parsed, client)
        response.headers.update(decision.headers)

    return limit_rate


async def admit(request: Request) -> AsyncIterator[None]:
    """Hold a slot of the service's adaptive concurrency limit while a request runs. Use it as `Depends(admit)`.

    Requests queue briefly if no slot is free. By default, at most 256 are in flight or queued, and the limit shrinks if
    they take longer than 2.5 seconds, or ten times as long as without load. `Service.admission_control` changes that.
    In a gRPC servicer, use `async with service.admission.slot()`.

    Raises:
        OverloadedError: If the service has no capacity; becomes 429 with ``Retry-After``.
    """
    async with get_admission_controller(request.app).slot():
        yield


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
