"""Sign-in with a development link, with a token, or at the identity provider.

In each case, the session is the user's access token in a cookie, so the console stores nothing.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

from fastapi import APIRouter, Form, Query, Request, Response

from dockyard.auth.identity import OPERATOR_READ
from dockyard.auth.openid_client import CALLBACK_PATH, OpenIdClient
from dockyard.clock import Clock
from dockyard.errors import InvalidRequestError, PermissionDeniedError, UnauthenticatedError
from dockyard.resilience.gcra import RateLimitPolicy
from dockyard.resilience.rate_limiter import LocalRateLimiter
from dockyard_cli.console.links import redeem_code
from dockyard_cli.console.settings import ConsoleSettings
from dockyard_cli.console.state import Console, RunningConsole
from dockyard_cli.user_input import parse_token

# For all visitors of a replica together, because only the provider can tell a forged code from a real one.
EXCHANGE_LIMIT = RateLimitPolicy.parse("10/10s")

router = APIRouter()
ReturnLink = Annotated[str, Query(alias="next", max_length=1000)]


def create_openid_client(settings: ConsoleSettings, clock: Clock) -> OpenIdClient | None:
    """Return the console's client at the identity provider, if the settings name one."""
    if not settings.client_id:
        return None

    limiter = LocalRateLimiter(clock)

    @asynccontextmanager
    async def limit(_: Request) -> AsyncIterator[None]:
        decision = await limiter.acquire(EXCHANGE_LIMIT, "")
        decision.raise_if_denied()
        yield

    return OpenIdClient(
        settings,
        settings.client_id,
        limit=limit,
        client_secret=settings.client_secret,
        scopes=settings.scopes,
    )


@router.get("/sign-in")
async def show_sign_in(
    request: Request, console: RunningConsole, code: str = "", link: ReturnLink = ""
) -> Response:
    if console.openid_client:
        return await console.openid_client.start_sign_in(console.session, link)

    # Only in development may a credential travel in a URL, which browsers and proxies record.
    if code and console.development:
        try:
            token = redeem_code(console.development.issuer, code, console.clock.unix_ms() // 1000)
        except UnauthenticatedError as error:
            return console.render(request, "sign_in.html", 403, link=link, problem=error.message)
        return await _start_session(request, console, token, link)

    return console.render(
        request,
        "sign_in.html",
        link=link,
        problem="",
        has_expired="expired" in request.query_params,
    )


@router.post("/sign-in")
async def submit_token(
    request: Request, console: RunningConsole, token: Annotated[str, Form()], link: ReturnLink = ""
) -> Response:
    if console.openid_client:
        raise PermissionDeniedError(
            "this console accepts only sign-in through the identity provider"
        )
    return await _start_session(request, console, parse_token(token), link)


@router.get(CALLBACK_PATH)
async def finish_sign_in(request: Request, console: RunningConsole) -> Response:
    if not console.openid_client:
        raise InvalidRequestError("this console has no client at an identity provider")

    token, link = await console.openid_client.finish_sign_in(console.session, request)
    return await _start_session(request, console, token, link)


@router.post("/sign-out")
async def sign_out(request: Request, console: RunningConsole) -> Response:
    response = console.render(request, "sign_in.html", link="", problem="")
    console.session.end(response)
    return response


async def _start_session(request: Request, console: Console, token: str, link: str) -> Response:
    try:
        caller = await console.verifier.verify(token)
        caller.require(OPERATOR_READ)
        return console.session.start(token, link)
    except (UnauthenticatedError, PermissionDeniedError) as error:
        return console.render(request, "sign_in.html", 403, link=link, problem=error.message)
