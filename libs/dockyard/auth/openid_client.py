"""Sign-in with OAuth 2's authorisation code flow and PKCE (RFC 6749 §4.1, RFC 7636)."""

import base64
import hashlib
import hmac
import secrets
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from urllib.parse import parse_qsl, urlencode

import httpx
from fastapi import Request, Response
from fastapi.responses import RedirectResponse

from dockyard.auth.browser_session import BrowserSession
from dockyard.auth.identity_provider import IdentityProvider
from dockyard.auth.tokens import ACCESS_TOKEN_TYPE
from dockyard.clock import SystemClock
from dockyard.errors import InvalidRequestError, PermissionDeniedError, StartupError
from dockyard.settings import AuthSettings, split_list

CALLBACK_PATH = "/sign-in/callback"


class OpenIdClient:
    """A web application's client at the OpenID Connect provider in the setting `AUTH_ISSUER`.

    The application needs a route that calls `start_sign_in`, and the route `/sign-in/callback` below its session's URL,
    which calls `finish_sign_in`. The state between the two is in a cookie, so any replica can serve either.

    Args:
        settings: The application's settings, such as `service.settings`.
        client_id: The application's client at the provider.
        limit: Returns a context manager that refuses a request above a rate, such as that of `service.rate_limited`.
            It encloses each call to the provider's token endpoint, which any visitor can cause with a forged code.
        client_secret: The client's secret, unless it is a public client.
        scopes: The scopes to request, separated by spaces.

    Raises:
        StartupError: If the settings would accept the client's ID tokens as access tokens.
    """

    def __init__(
        self,
        settings: AuthSettings,
        client_id: str,
        *,
        limit: Callable[[Request], AbstractAsyncContextManager[object]],
        client_secret: str = "",
        scopes: str = "openid",
    ) -> None:
        _check_audience(settings, client_id)

        self._provider = IdentityProvider(settings.auth_issuer, SystemClock())
        self._client_id = client_id
        self._client_secret = client_secret
        self._scopes = scopes
        self._limit = limit

    async def start_sign_in(self, session: BrowserSession, link: str = "") -> Response:
        """Return a redirect to the provider's sign-in page. `finish_sign_in` returns `link` again.

        Raises:
            UnavailableError: If the provider has never responded.
        """
        state = secrets.token_urlsafe()
        verifier = secrets.token_urlsafe(48)

        digest = hashlib.sha256(verifier.encode()).digest()
        query = {
            "response_type": "code",
            "client_id": self._client_id,
            "redirect_uri": session.url + CALLBACK_PATH,
            "scope": self._scopes,
            "state": state,
            "code_challenge": base64.urlsafe_b64encode(digest).decode().rstrip("="),
            "code_challenge_method": "S256",
        }

        endpoint = httpx.URL(await self._provider.find_endpoint("authorization_endpoint"))
        response = RedirectResponse(str(endpoint.copy_merge_params(query)), 303)
        pending = urlencode({"state": state, "verifier": verifier, "link": link})
        session.write_pending(response, pending)
        return response

    async def finish_sign_in(self, session: BrowserSession, request: Request) -> tuple[str, str]:
        """Return the access token for the provider's callback, and the link to return to, for `session.start`.

        Verify the token first. Otherwise a token that the services refuse would send the user to the provider for ever.

        Raises:
            InvalidRequestError: If this browser has not started the sign-in.
            PermissionDeniedError: If the provider has refused the user.
            UnavailableError: If the provider is unavailable or refuses the code, or `limit` refuses the request.
        """
        pending = dict(parse_qsl(session.read_pending(request)))
        expected = pending.get("state", "")
        state = request.query_params.get("state", "")
        code = request.query_params.get("code", "")

        if not (expected and hmac.compare_digest(state.encode(), expected.encode())):
            raise InvalidRequestError(
                "this sign-in was not started in this browser, or it has expired"
            )
        if not code:
            raise PermissionDeniedError("the identity provider refused the sign-in")

        form = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": session.url + CALLBACK_PATH,
            "code_verifier": pending.get("verifier", ""),
            "client_id": self._client_id,
        }
        if self._client_secret:
            form["client_secret"] = self._client_secret

        async with self._limit(request):
            token = await self._provider.exchange_code(form)
        return token, pending.get("link", "")

    async def find_sign_out_url(self) -> str:
        """Return the provider's page that ends the user's session there, or an empty string if it has none.

        Raises:
            UnavailableError: If the provider has never responded.
        """
        endpoint = await self._provider.find_endpoint("end_session_endpoint")
        query = {"client_id": self._client_id}
        return endpoint and str(httpx.URL(endpoint).copy_merge_params(query))


def _check_audience(settings: AuthSettings, client_id: str) -> None:
    is_audience = client_id in split_list(settings.auth_audience)
    has_own_type = settings.auth_token_types == ACCESS_TOKEN_TYPE
    if is_audience and settings.auth_audience_claim == "aud" and not has_own_type:
        raise StartupError(
            f"the client {client_id} is in AUTH_AUDIENCE, so its ID tokens would be accepted:"
            " give the API its own audience"
        )
