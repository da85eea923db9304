"""Rate limits and load shedding for FastAPI routes. A refused request gets 429 and `Retry-After`.

See docs/reference/overload.md and ADR 10.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from functools import cache, partial
from typing import Annotated

from fastapi import Depends, FastAPI, HTTPException, Request, Response
from fastapi.requests import HTTPConnection
from msgspec.structs import replace
from redis.asyncio import Redis
from starlette.datastructures import Headers
from starlette.types import Scope

from dockyard import validation
from dockyard.auth.declarations import find_mounted_apps, find_rules
from dockyard.auth.routes import (
    APP_KEY,
    CALLER_HOOKS_KEY,
    CALLER_KEY,
    OWN_RULES,
    get_service_app,
    identify,
)
from dockyard.clock import SystemClock
from dockyard.errors import (
    DockyardError,
    OverloadedError,
    RateLimitedError,
    StartupError,
    UnauthenticatedError,
)
from dockyard.http.idempotency_header import idempotency_key
from dockyard.http.matched_route import get_matched_route, route_path
from dockyard.http.problem_details import IDEMPOTENCY_KEY, build_error_headers, to_problem_response
from dockyard.request.caller import Caller, ClientKey
from dockyard.request.client_address import address_key
from dockyard.request.metadata import (
    Priority,
    current_request,
    record_command_replays,
    set_request_metadata,
)
from dockyard.resilience.admission import AdmissionController, ReplayCheck, ReplayCheckBudget
from dockyard.resilience.default_rate_limit import DefaultRateLimit, release_default_quota
from dockyard.resilience.gcra import RateLimitPolicy
from dockyard.resilience.quota_names import UNNAMED_LIMITS, describe_first_use
from dockyard.resilience.rate_limiter import LocalRateLimiter, RateLimiter, RedisRateLimiter
from dockyard.telemetry import metrics

_IS_COUNTED = "dockyard.is_counted"
_COUNTED_QUOTAS = "dockyard.counted_quotas"
_IS_ADMITTED = "dockyard.is_admitted"

Dependency = Callable[..., Awaitable[None]]
RateLimit = str | RateLimitPolicy


async def identify_client(request: HTTPConnection) -> str | None:
    """Return the id of a request's caller, or else the key of its IP address, which a proxy may have forwarded.

    Return None if an `access_rule` has yet to identify the caller.
    """
    if APP_KEY in request.scope and CALLER_KEY not in request.scope:
        if any(rule in OWN_RULES for rule in find_rules(get_matched_route(request.scope))):
            return None

        # The route's access rule decides whether it needs a valid token.
        with suppress(UnauthenticatedError):
            await identify(request)

    caller: Caller | None = request.scope.get(CALLER_KEY)
    address = request.client.host if request.client else ""
    return caller.id if caller else address_key(address)


def rate_limit(
    policy: RateLimit | Callable[[], RateLimit],
    *,
    key: Callable[..., Awaitable[str | None] | str] = identify_client,
    redis: Redis | None = None,
) -> Dependency:
    """Create a FastAPI dependency that rate-limits each client and reports its quota in `RateLimit` headers.

    It works on any FastAPI application, and uses GCRA (ITU-T I.371). With Redis, all replicas share the limit. Without
    it, or while it is unavailable, each process counts alone. A request that one limit refuses uses nothing of another.
    As with any FastAPI dependency, the headers are not added to a `Response` object that a route returns itself. In a
    gRPC servicer, use `Service.rate_limited`.

    With the default `key`, it replaces the default rate limit of an authenticated route, `RATE_LIMIT_PER_10S`.

    A replay of a command, with the same `Idempotency-Key` and request, counts against a separate quota that is ten
    times as large. It gets its stored response even if the client has no quota left for new requests. The whole route
    runs again for it, so keep the route's work in commands that take the key.

    Args:
        policy: Requests per window, such as ``"100/10s"``. The dependency has a quota of its own, which the routes
            that use it share. Limits with a `RateLimitPolicy` share the quota of that policy's name instead.
            A function is called for each request, so it can read the service's settings.
        key: A dependency with annotated parameters, which returns the identity to limit by. Defaults to `Caller.id`,
            or else the client's IPv4 address or IPv6 /64 network (`dockyard.request.address_key`). Behind a proxy,
            let the server trust its forwarded headers.
        redis: A client of `redis.asyncio`. All processes that use its database share each quota. Defaults to
            the service's Redis, if there is one. A client needs one event loop, so test in `with TestClient(app)`.
            Its `socket_timeout` applies. Without one, Redis counts as down after 1 to 4 seconds without a result.

    Raises:
        ValueError: The policy cannot be parsed.
        OverloadedError: At request time, with the code `rate-limited`; becomes 429 with ``Retry-After``. Without a
            service, it is an `HTTPException`.
    """
    parsed = RateLimitPolicy.parse(policy) if isinstance(policy, str) else None
    own_limiter = None if redis is None else _get_redis_limiter(redis)
    first_uses: dict[int, str] = {}  # By the id of the application's router.

    def get_policy(scope: Scope) -> RateLimitPolicy:
        declared = policy() if callable(policy) else policy
        if isinstance(declared, RateLimitPolicy):
            return declared

        router_id = id(scope["router"])
        if router_id not in first_uses:
            first_uses[router_id] = describe_first_use(limit_rate, scope)

        unnamed = parsed or RateLimitPolicy.parse(declared)
        name = f"{unnamed.name} {first_uses[router_id]}"
        return RateLimitPolicy(name, unnamed.quota, unnamed.window_seconds)

    async def count_request(
        request: HTTPConnection, response: Response, client: Annotated[str | None, Depends(key)]
    ) -> AsyncIterator[None]:
        async def count(client: str) -> None:
            current = get_policy(request.scope)
            limiter = own_limiter or get_rate_limiter(get_service_app(request))

            counted = request.scope.setdefault(_COUNTED_QUOTAS, set())
            # The same limit may be on both a router and its route.
            if (limiter, current, client) in counted:
                return

            counted.add((limiter, current, client))
            quota = use_quota(limiter, current, client, _create_replay_check(request))
            with _translate_refusal(request):
                headers = await stack.enter_async_context(quota)
                for name, value in headers.items():
                    response.headers.append(name, value)

        async with AsyncExitStack() as stack:
            if client is None and key is identify_client:
                request.scope.setdefault(CALLER_HOOKS_KEY, []).append(count)
            else:
                await count(str(client))
            yield

    # With this scope, a replay has its quota back before the response is sent.
    async def limit_rate(_: Annotated[None, Depends(count_request, scope="function")]) -> None:
        pass

    if not isinstance(policy, RateLimitPolicy):
        UNNAMED_LIMITS[limit_rate] = parsed
    return limit_rate


async def _hold_slot(request: HTTPConnection) -> AsyncIterator[None]:
    controller = get_admission_controller(get_service_app(request))
    async with AsyncExitStack() as stack:
        if not request.scope.get(_IS_ADMITTED):  # A request with two slots could wait for itself.
            request.scope[_IS_ADMITTED] = True
            with _translate_refusal(request):
                await stack.enter_async_context(controller.slot(_create_replay_check(request)))
        yield


async def admit(_: Annotated[None, Depends(_hold_slot, scope="function")]) -> None:
    """Hold a slot of the application's adaptive concurrency limit while a request runs. Use it as `Depends(admit)`.

    It works on any FastAPI application, and needs no database. The application's routes share one limit per process.
    Requests queue briefly if no slot is free. By default, at most 256 are in flight or queued, and the limit shrinks if
    load makes them time out or take longer than two seconds.

    The slot is held until the route's function returns, so a streamed body and background tasks are not limited. A
    function that hangs keeps its slot for a minute, so give its calls a timeout.

    If a healthy route can take longer than two seconds, set `max_latency_seconds` with `admission_control`. In a
    service, use `Service.admission_control`, which also changes the other figures and adds backpressure. In a gRPC
    servicer, use `async with service.admission.slot()`.

    The replay of a command is not refused, as long as the process refuses only a few requests per second.

    Raises:
        OverloadedError: If the service has no capacity; becomes 429 with ``Retry-After``. Without a service, it is an
            `HTTPException`.
    """


def admission_control(app: FastAPI, *, max_latency_seconds: float) -> None:
    """Set the latency that `admit` accepts in an application without a service. Call it where you create `app`.

    All of the application's routes share one limit, so the value must suit the slowest. A mounted application has its
    own limit, and needs its own call. An application that belongs to a service or runs one uses the service's limit:
    call `Service.admission_control` instead, or the service does not start.

    Example:
        ```python
        app = FastAPI()
        admission_control(app, max_latency_seconds=15)

        @app.get("/reports", dependencies=[Depends(admit)])
        async def render_report(): ...
        ```

    Args:
        app: The application whose routes use `admit`.
        max_latency_seconds: The longest wait in the queue. The limit shrinks if requests take 80% of this. Choose well
            above the latency of a healthy request, and about half of the clients' timeout. `admit` alone uses 2.5.

    Raises:
        ValueError: If the value is not positive and finite, or an earlier call has set another value.
    """
    earlier_seconds = getattr(app.state, "dockyard_max_latency_seconds", None)
    if earlier_seconds not in (None, max_latency_seconds):
        raise ValueError(
            f"cannot set {max_latency_seconds=}, because the application already has {earlier_seconds};"
            " its routes share one limit, so set one value that suits the slowest"
        )

    app.state.admission_controller = AdmissionController(
        "requests", clock=SystemClock(), max_latency_seconds=max_latency_seconds
    )
    app.state.dockyard_max_latency_seconds = max_latency_seconds


def forbid_own_admission_control(app: FastAPI) -> None:
    """Raise `StartupError` if `admission_control` was called for an application that uses a service's limit."""
    apps = [app, *find_mounted_apps(app)]
    if any(hasattr(each.state, "dockyard_max_latency_seconds") for each in apps):
        raise StartupError(
            "`admission_control(app, ...)` has no effect, because these routes use the service's limit:"
            " call `service.admission_control(max_latency_seconds=...)` instead"
        )


def priority(level: Priority) -> Dependency:
    """Create a FastAPI dependency that sets a route's priority and sheds low-priority requests under overload.

    Routes without it are `NORMAL` by default. The priority travels with the request's calls to other services. A client
    can lower it with the `Priority` header (RFC 9218), but cannot raise it.

    Raises:
        OverloadedError: At request time, if the request is sheddable and the application's controller is overloaded.
    """

    async def set_priority(request: HTTPConnection) -> None:
        if current_request().priority is not Priority.SHEDDABLE:
            set_request_metadata(replace(current_request(), priority=level))

        state = get_service_app(request).state
        controller: AdmissionController | None = getattr(state, "admission_controller", None)
        is_sheddable = current_request().priority is Priority.SHEDDABLE
        if is_sheddable and controller is not None and controller.is_overloaded:
            controller.count_refusal()
            with _translate_refusal(request):
                raise OverloadedError(
                    "the service is overloaded and rejects low-priority requests; retry later"
                )

    return set_priority


class _TooManyRequestsError(HTTPException):
    """An `OverloadedError` for an application without a service, which has no handler for Dockyard's errors."""


@contextmanager
def _translate_refusal(request: HTTPConnection) -> Iterator[None]:
    """Turn an `OverloadedError` into FastAPI's own exception if the application has no service."""
    try:
        yield
    except OverloadedError as error:
        if APP_KEY in request.scope:
            raise
        raise _TooManyRequestsError(429, error.message, build_error_headers(error)) from None


def get_admission_controller(app: FastAPI) -> AdmissionController:
    """Return an application's admission controller. If it has none, give it one with the default limits."""
    if getattr(app.state, "admission_controller", None) is None:
        app.state.admission_controller = AdmissionController("requests", clock=SystemClock())

    controller: AdmissionController = app.state.admission_controller
    return controller


def get_rate_limiter(app: FastAPI) -> RateLimiter:
    """Return an application's rate limiter. If no service has given it one, it counts in this process."""
    if not hasattr(app.state, "dockyard_rate_limiter"):
        app.state.dockyard_rate_limiter = LocalRateLimiter(SystemClock())

    limiter: RateLimiter = app.state.dockyard_rate_limiter
    return limiter


@cache
def _get_redis_limiter(redis: Redis) -> RateLimiter:
    if not isinstance(redis, Redis):
        raise TypeError("`redis` must be a client from `redis.asyncio.Redis.from_url(URL)`")
    return RedisRateLimiter(redis, "dockyard:rate", SystemClock())


@asynccontextmanager
async def use_quota(
    limiter: RateLimiter, policy: RateLimit, client: str, is_replay: ReplayCheck | None
) -> AsyncIterator[dict[str, str]]:
    """Count the request that a block handles against a client's quota. See `Service.rate_limited`."""
    policy = RateLimitPolicy.parse(policy) if isinstance(policy, str) else policy
    caller = current_request().caller
    if caller and caller.id == client:
        await release_default_quota()

    decision = await limiter.acquire(policy, client)
    headers = dict(decision.headers)

    async def may_replay() -> bool:
        if not is_replay:
            return False

        replay_decision = await limiter.acquire(policy.for_replays, client)
        return replay_decision.allowed and bool(await is_replay())

    if not decision.allowed:
        if not await may_replay():
            await release_default_quota()
            decision.raise_if_denied()
        yield headers
        return

    # A look-up in advance would cost every new request a query, so a replay gets its quota back afterwards.
    with record_command_replays() as replays:
        try:
            yield headers
        except RateLimitedError, _TooManyRequestsError:
            if not replays:  # Another limit has refused the request, and no command has run for it.
                await limiter.release(policy, client)
            raise
        finally:
            with suppress(DockyardError):  # The quota then stays used.
                if replays and all(replays) and await may_replay():
                    await limiter.release(policy, client)
                    headers.update(decision.released().headers)


async def count_by_default(
    limit: DefaultRateLimit, request: HTTPConnection, caller: Caller, *, is_scoped: bool
) -> None:
    """Count a request against its route's default rate limit, once, although it may be authenticated several times."""
    if request.scope.get(_IS_COUNTED):
        return
    request.scope[_IS_COUNTED] = True

    method = request.scope.get("method", "WEBSOCKET")
    path = getattr(get_matched_route(request.scope), "path", "")
    is_replay = _create_replay_check(request)
    await limit.count(caller, f"{method} {path}", is_scoped=is_scoped, is_replay=is_replay)


def _create_replay_check(request: HTTPConnection) -> ReplayCheck | None:
    """Return the check whether a request is a replay, or None if it has no idempotency key."""
    if isinstance(request, Request) and IDEMPOTENCY_KEY in request.headers:
        return partial(_is_recorded, request)
    return None


async def _is_recorded(request: Request) -> bool:
    """Return whether a command has stored its result for the same caller, idempotency key and HTTP request."""
    is_recorded = getattr(get_service_app(request).state, "is_request_recorded", None)
    header = request.headers[IDEMPOTENCY_KEY]
    if is_recorded is None or not validation.IDEMPOTENCY_KEY.is_valid(header):
        return False

    await identify_client(request)
    key = await idempotency_key(request, header)
    return isinstance(key, ClientKey) and await is_recorded(key)


def install_early_refusal(
    app: FastAPI, operations: Collection[str], *, pass_replays: bool = False
) -> None:
    """Make an application shed the listed operations before tracing, middleware, routing and parsing.

    With `pass_replays`, a few requests with an idempotency key are left to the route's own admission.
    """
    possible_replays = ReplayCheckBudget(SystemClock())

    def refuse(scope: Scope) -> Response | None:
        method = scope["method"]
        path = route_path(scope)
        if f"{method} {path}" not in operations:
            return None

        try:
            get_admission_controller(app).check()
        except OverloadedError as error:
            if (
                pass_replays
                and IDEMPOTENCY_KEY in Headers(scope=scope)
                and possible_replays.take(error)
            ):
                return None

            get_admission_controller(app).count_refusal()
            response = to_problem_response(error, scope)
            metrics.HTTP_REQUESTS.labels(method, path, response.status_code).inc()
            return response
        return None

    app.state.early_refusal = refuse
    app.state.refuse_early = frozenset(operations)
