"""Sign-in: as a sample user in development, and with OpenID Connect in production."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Annotated

from fastapi import APIRouter, Form, Query, Request, Response, Security

from dockyard import (
    NotFoundError,
    PermissionDeniedError,
    ServiceContext,
    UnauthenticatedError,
    UnavailableError,
    anonymous,
)
from dockyard.auth import OpenIdClient, verify_token
from dockyard.request import address_key
from dockyard.resilience import RateLimitPolicy
from storefront.pages import render
from storefront.service import service
from storefront.session import SIGNED_IN, STAFF_PATH, get_area, get_session

# Anyone can send a forged code, and only the provider can tell. One address alone cannot use up the total.
SIGN_INS_PER_ADDRESS = RateLimitPolicy("sign-ins-per-address", 50, 10)
SIGN_INS = RateLimitPolicy("sign-ins", 500, 10)

ReturnLink = Annotated[str, Query(alias="next", max_length=1000)]

# The application has these routes twice: for customers, and below /staff.
router = APIRouter(dependencies=[Security(anonymous)])


@asynccontextmanager
async def limit_sign_ins(request: Request) -> AsyncIterator[None]:
    address = address_key(request.client.host if request.client else "")
    async with (
        service.rate_limited(SIGN_INS_PER_ADDRESS, address),
        service.rate_limited(SIGN_INS, "all"),
    ):
        yield


@service.resource
def openid_clients(_: ServiceContext) -> dict[str, OpenIdClient]:
    """Return the client for each area. There is none in development."""
    settings = service.settings
    if settings.is_development:
        return {}

    client_ids = {"": settings.client_id, STAFF_PATH: settings.staff_client_id}
    return {
        area: OpenIdClient(settings, client_id, limit=limit_sign_ins)
        for area, client_id in client_ids.items()
    }


@router.get("/sign-in")
async def show_sign_in(request: Request, link: ReturnLink = "") -> Response:
    if client := openid_clients().get(get_area(request)):
        return await client.start_sign_in(get_session(request), link)

    users = [
        await verify_token(request, token) for token in service.settings.sample_tokens.values()
    ]
    return await render(request, "sign_in.html", users=users, link=link)


@router.post("/sign-in")
async def sign_in_as_sample_user(
    request: Request, user: Annotated[str, Form()], link: ReturnLink = ""
) -> Response:
    token = service.settings.sample_tokens.get(user)
    if not token:
        raise PermissionDeniedError("there is no such sample user")
    return get_session(request).start(token, link)


@router.get("/sign-in/callback")
async def finish_sign_in(request: Request) -> Response:
    client = openid_clients().get(get_area(request))
    if not client:
        raise NotFoundError("there is no identity provider")

    session = get_session(request)
    token, link = await client.finish_sign_in(session, request)
    try:
        await verify_token(request, token)
        return session.start(token, link)
    except UnauthenticatedError as error:
        # Another sign-in would only return the same token.
        raise PermissionDeniedError(error.message) from None


@router.get("/signed-in", dependencies=[SIGNED_IN])
async def confirm_sign_in(request: Request) -> Response:
    return await render(request, "signed_in.html")


@router.post("/sign-out")
async def sign_out(request: Request) -> Response:
    provider_url = ""
    if client := openid_clients().get(get_area(request)):
        with suppress(UnavailableError):
            provider_url = await client.find_sign_out_url()

    response = await render(request, "signed_out.html", caller=None, provider_url=provider_url)
    get_session(request).end(response)
    if provider_url:
        # Otherwise the provider would sign the same user in again. A form may not redirect to another site.
        response.headers["Refresh"] = f"0; url={provider_url}"
    return response
