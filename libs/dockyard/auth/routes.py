"""The FastAPI dependencies with which a route declares an access rule, and the check that every route does."""

from collections.abc import Iterator
from typing import Annotated, Any

from fastapi import Depends, FastAPI, Request, Security
from fastapi.routing import iter_route_contexts
from fastapi.security import HTTPBearer, SecurityScopes
from fastapi.security.base import SecurityBase
from msgspec.structs import replace

from dockyard.auth.identity import OPERATOR, OPERATOR_READ
from dockyard.auth.tokens import TokenVerifier, parse_bearer
from dockyard.runtime.caller import Caller
from dockyard.runtime.request_context import current_request, set_request_context

# Describes the scheme in the OpenAPI document, which gives Swagger UI its Authorize button.
_BEARER = HTTPBearer(
    bearerFormat="JWT",
    scheme_name="accessToken",
    description="An OAuth 2 access token. For development, `dockyard token NAME` prints one.",
    auto_error=False,
)


async def authenticate(request: Request, required: SecurityScopes, _: Annotated[object, Depends(_BEARER)]) -> Caller:
    """Verify a request's bearer token and return its user. Use it as `Security(authenticate, scopes=[...])`.

    The token must grant all of the scopes. Without scopes, any user with a valid token is allowed.

    Raises:
        UnauthenticatedError: If the token is missing or invalid; becomes 401 with `WWW-Authenticate`.
        PermissionDeniedError: If it lacks a scope; becomes 403.
        RateLimitedError: If the user exceeds the route's default rate limit, `RATE_LIMIT_PER_10S`; becomes 429.
    """
    caller = await identify(request)
    if count_request := getattr(request.app.state, "count_request", None):
        await count_request(request, caller, is_scoped=bool(required.scopes))
    caller.require(*required.scopes)
    return caller


async def anonymous() -> None:
    """Declare that anyone may call a route, without a token. Use it as `dependencies=[Security(anonymous)]`."""


async def identify(request: Request) -> Caller:
    """Verify a request's token, unless that has been done, and record its user in the request context."""
    if (caller := current_request().caller) is None:
        verifier: TokenVerifier = request.app.state.token_verifier
        caller = await verifier.verify(parse_bearer(request.headers.getlist("authorization")))
        set_request_context(replace(current_request(), caller=caller))
    return caller


def find_undeclared_routes(app: FastAPI) -> Iterator[str]:
    """Yield the method and path of each route that depends neither on a security scheme nor on `anonymous`."""
    for route in iter_route_contexts(app.routes):
        dependant = getattr(route, "dependant", None)
        if route.path != app.openapi_url and not (dependant and _is_declared(dependant)):
            yield " ".join([*sorted(route.methods or ()), route.path or "/"])


def _is_declared(dependant: Any) -> bool:
    is_rule = dependant.call is anonymous or isinstance(dependant.call, SecurityBase)
    return is_rule or any(map(_is_declared, dependant.dependencies))


# The rules of the framework's admin routes.
OPERATORS = [Security(authenticate, scopes=[OPERATOR])]
READING_OPERATORS = [Security(authenticate, scopes=[OPERATOR_READ])]
