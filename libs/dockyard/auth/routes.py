"""The FastAPI dependencies with which a route, a WebSocket or a mount declares an access rule."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Annotated, Any
from weakref import WeakSet

from fastapi import Depends, FastAPI, Response, Security, WebSocket, params
from fastapi.requests import HTTPConnection
from fastapi.routing import APIRoute, APIWebSocketRoute
from fastapi.security import HTTPBearer, SecurityScopes
from msgspec.structs import replace
from starlette.types import ASGIApp, Receive, Scope, Send

from dockyard.auth.identity import OPERATOR, OPERATOR_READ
from dockyard.auth.tokens import TokenVerifier, parse_bearer
from dockyard.errors import UnauthenticatedError
from dockyard.request.caller import Caller
from dockyard.request.metadata import current_request, set_request_metadata

# Keys of the ASGI scope: the service's application, the verified `Caller`, and functions that wait for its id.
APP_KEY = "dockyard.app"
CALLER_KEY = "dockyard.caller"
CALLER_HOOKS_KEY = "dockyard.caller_hooks"
# The key of the routes with which `protect` has run its dependencies.
PROTECTING_ROUTES_KEY = "dockyard.protecting_routes"
# The dependencies that `access_rule` has made.
OWN_RULES: WeakSet[Callable[..., Any]] = WeakSet()

# Describes the scheme in the OpenAPI document, which gives Swagger UI its Authorize button.
_BEARER = HTTPBearer(
    bearerFormat="JWT",
    scheme_name="accessToken",
    description="An OAuth 2 access token. For development, `dockyard token NAME` prints one.",
    auto_error=False,
)
_recording_overrides: WeakSet[Callable[..., Any]] = WeakSet()


async def authenticate(
    connection: HTTPConnection, required: SecurityScopes, _: Annotated[object, Depends(_BEARER)]
) -> Caller:
    """Verify a request's bearer token and return its user. Use it as `Security(authenticate, scopes=[...])`.

    The token must grant all of the scopes. Without scopes, any user with a valid token is allowed. A WebSocket can also
    send it as the query parameter `access_token`, because a browser cannot set its headers.

    Raises:
        UnauthenticatedError: If the token is missing or invalid; becomes 401 with `WWW-Authenticate`.
        PermissionDeniedError: If it lacks a scope; becomes 403.
        OverloadedError: If the user exceeds the route's default rate limit, `RATE_LIMIT_PER_10S`; becomes 429.
    """
    caller = await identify(connection)
    return await _admit(connection, caller, required)


async def anonymous() -> None:
    """Declare that anyone may call a route, without a token. Use it as `dependencies=[Security(anonymous)]`."""


def access_rule(find_caller: Callable[..., Any]) -> Callable[..., Awaitable[Caller]]:
    """Turn your own authentication into an access rule, which is used like `authenticate`.

    The rule checks the scopes of `Security(rule, scopes=[...])` and applies the default rate limit. Its caller is the
    one of `current_caller`, and owns the request's idempotency key and page token.

    Args:
        find_caller: A FastAPI dependency that verifies a credential and returns a `Caller`. It raises or returns None
            to refuse the request. Callers with the same subject are the same user, whichever rule admitted them.
    """

    async def rule(
        connection: HTTPConnection,
        required: SecurityScopes,
        caller: Annotated[object, Depends(find_caller)],
    ) -> Caller:
        _require_service(connection)
        if not isinstance(caller, Caller | None):
            raise TypeError(
                f"an access rule must return `Caller(user_id)` or None, not {type(caller).__name__}"
            )
        if caller is None or caller.subject in (None, ""):  # As from `Caller(session.get("user"))`.
            raise UnauthenticatedError("the credential is missing or invalid")

        recorded = _record(connection, caller)
        return await _admit(connection, recorded, required)

    OWN_RULES.add(rule)
    return rule


def protect(app: ASGIApp, *dependencies: params.Depends) -> ASGIApp:
    """Give an ASGI application an access rule, for `mount`: `protect(StaticFiles(...), Security(anonymous))`.

    The dependencies run before each of its requests and WebSockets. A mounted FastAPI application needs this only if
    its routes declare no rules themselves.
    """
    return ProtectedApp(app, dependencies)


class ProtectedApp:
    """An ASGI application behind FastAPI dependencies. See `protect`."""

    def __init__(self, app: ASGIApp, dependencies: tuple[params.Depends, ...]) -> None:
        async def serve_request() -> Response:
            return _DelegatedResponse(app)

        async def serve_websocket(websocket: WebSocket) -> None:
            await app(websocket.scope, websocket.receive, websocket.send)

        self.app = app
        self.dependency_overrides: dict[Any, Any] = {}
        options: dict[str, Any] = {
            "dependencies": dependencies,
            "dependency_overrides_provider": self,
        }
        self.route = APIRoute("/{path:path}", serve_request, **options)
        self._websocket_route = APIWebSocketRoute("/{path:path}", serve_websocket, **options)

    @property
    def routes(self) -> list[Any]:
        """The application's routes, in which `url_for` searches."""
        return getattr(self.app, "routes", [])

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Run the dependencies, and then the application."""
        self.dependency_overrides = getattr(scope["app"], "dependency_overrides", {})
        route = self.route if scope["type"] == "http" else self._websocket_route
        scope["route"] = route
        scope.setdefault(PROTECTING_ROUTES_KEY, []).append(route)
        await route.app(scope, receive, send)


class _DelegatedResponse(Response):
    """A response that another ASGI application sends."""

    def __init__(self, app: ASGIApp) -> None:
        super().__init__()
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._app(scope, receive, send)


def get_service_app(connection: HTTPConnection) -> FastAPI:
    """Return the application whose state has the token verifier and the limits, also within another application."""
    app: FastAPI = connection.scope.get(APP_KEY) or connection.app
    return app


def identifies_caller(dependency: object) -> bool:
    """Return whether a dependency is an access rule that records the request's caller."""
    return dependency is authenticate or dependency in OWN_RULES


async def identify(connection: HTTPConnection) -> Caller:
    """Verify a request's token, and record its user as the request's caller."""
    _require_service(connection)
    headers = connection.headers.getlist("authorization")
    if connection.scope["type"] == "websocket":
        headers += [f"Bearer {token}" for token in connection.query_params.getlist("access_token")]

    caller = await verify_token(connection, parse_bearer(headers))
    return _record(connection, caller)


async def verify_token(connection: HTTPConnection, token: str) -> Caller:
    """Verify an access token as `authenticate` does, and return its user. An `access_rule` for a cookie can use it.

    Args:
        connection: The request that is being served.
        token: The token, without the word `Bearer`.

    Raises:
        UnauthenticatedError: If the token is invalid.
        UnavailableError: If its key is unknown and the issuer is unavailable.
    """
    verifier: TokenVerifier = get_service_app(connection).state.token_verifier
    return await verifier.verify(token)


def record_callers_of_overrides(apps: Iterable[FastAPI]) -> None:
    """Wrap each dependency override of an access rule, so that the `Caller` that it returns is the request's caller."""
    for app in apps:
        for rule, override in app.dependency_overrides.items():
            if identifies_caller(rule) and override not in _recording_overrides:
                app.dependency_overrides[rule] = _create_recording_override(override)


def _create_recording_override(override: Callable[..., Any]) -> Callable[..., Any]:
    async def record_result(
        connection: HTTPConnection, result: Annotated[object, Depends(override)]
    ) -> object:
        if isinstance(result, Caller):
            caller = _record(connection, result)
            await _run_caller_hooks(connection, caller)
            return caller
        return result

    _recording_overrides.add(record_result)
    return record_result


def _require_service(connection: HTTPConnection) -> None:
    """Refuse a request that is served without a service.

    Such a request has no metadata of its own, so a later request could see its caller.
    """
    if APP_KEY not in connection.scope:
        raise RuntimeError(
            "this route is not served with a Dockyard service: declare it on `service.app`, or enter"
            " `service.lifespan(app)` in the lifespan of the outermost application, and run that lifespan in tests"
        )


def _record(connection: HTTPConnection, caller: Caller) -> Caller:
    """Record the request's caller, and return the request's own copy. A rule may return one object to many requests."""
    caller = caller.for_request(earlier=connection.scope.get(CALLER_KEY))

    connection.scope[CALLER_KEY] = caller
    set_request_metadata(replace(current_request(), caller=caller))
    return caller


async def _admit(connection: HTTPConnection, caller: Caller, required: SecurityScopes) -> Caller:
    count_request = getattr(get_service_app(connection).state, "count_request", None)
    if count_request:
        await count_request(connection, caller, is_scoped=bool(required.scopes))

    await _run_caller_hooks(connection, caller)
    caller.require(*required.scopes)
    return caller


async def _run_caller_hooks(connection: HTTPConnection, caller: Caller) -> None:
    for hook in connection.scope.pop(CALLER_HOOKS_KEY, ()):
        await hook(caller.id)


# The rules of the framework's admin routes.
OPERATORS = [Security(authenticate, scopes=[OPERATOR])]
READING_OPERATORS = [Security(authenticate, scopes=[OPERATOR_READ])]
