"""A web application's calls to its identity provider: the discovery of its endpoints, and the exchange of a code."""

import asyncio
import math
from collections.abc import Mapping
from typing import Any

import httpx

from dockyard.auth.issuer_keys import DISCOVERY_PATH, REFRESH_INTERVAL_SECONDS, issuer_spellings
from dockyard.clock import Clock
from dockyard.errors import UnavailableError
from dockyard.network.urls import is_secure_url, proxy_for
from dockyard.telemetry.logs import get_logger

TIMEOUT_SECONDS = 10.0
RETRY_INTERVAL_SECONDS = 5.0
REQUIRED_ENDPOINTS = ("authorization_endpoint", "token_endpoint")
OPTIONAL_ENDPOINTS = ("end_session_endpoint",)

log = get_logger(__name__)


class IdentityProvider:
    """An OpenID Connect provider. Its endpoints are cached, and a failed refresh keeps the last good ones."""

    def __init__(self, issuer: str, clock: Clock) -> None:
        self._issuer = issuer
        self._clock = clock
        self._refreshing = asyncio.Lock()
        self._refresh_at = -math.inf
        self._endpoints: Mapping[str, str] = {}
        self._problem = f"the identity provider at {issuer} has not responded yet"

    async def find_endpoint(self, name: str) -> str:
        """Return an endpoint's URL, or "" for a missing optional one. Raises `UnavailableError` if none is known."""
        async with self._refreshing:
            if self._clock.monotonic() >= self._refresh_at:
                await self._refresh()

        if not self._endpoints:
            raise UnavailableError(self._problem)
        return self._endpoints.get(name, "")

    async def exchange_code(self, form: Mapping[str, str]) -> str:
        """Send a token request (RFC 6749 §4.1.3), and return the access token.

        Raises:
            UnavailableError: If the provider is unavailable or refuses the code.
        """
        endpoint = await self.find_endpoint("token_endpoint")
        tokens = await _call("POST", endpoint, data=form)
        return str(tokens.get("access_token"))

    async def _refresh(self) -> None:
        interval_seconds = RETRY_INTERVAL_SECONDS
        try:
            self._endpoints = await self._discover()
            interval_seconds = REFRESH_INTERVAL_SECONDS
        except UnavailableError as error:
            self._problem = error.message
            log.warning(
                "could not fetch the identity provider's endpoints", extra={"error": error.message}
            )
        finally:
            self._refresh_at = self._clock.monotonic() + interval_seconds

    async def _discover(self) -> Mapping[str, str]:
        document = await _call("GET", self._issuer.rstrip("/") + DISCOVERY_PATH)
        endpoints = {name: str(document.get(name)) for name in REQUIRED_ENDPOINTS}

        is_same_issuer = document.get("issuer") in issuer_spellings(self._issuer)
        if not is_same_issuer or not all(map(is_secure_url, endpoints.values())):
            raise UnavailableError(
                f"the discovery document of {self._issuer} names another issuer, or has no https endpoints"
            )

        optional = {name: str(document.get(name)) for name in OPTIONAL_ENDPOINTS}
        return endpoints | {name: url for name, url in optional.items() if is_secure_url(url)}


async def _call(method: str, url: str, **request: Any) -> dict[str, Any]:
    # A client of its own, because the application's other clients may trust only the system's private CA.
    transport = httpx.AsyncHTTPTransport(proxy=proxy_for(url))
    client = httpx.AsyncClient(transport=transport, trust_env=False, timeout=TIMEOUT_SECONDS)

    async with client as http:
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                response = await http.request(method, url, **request)
                response.raise_for_status()
                return dict(response.json())
        except httpx.HTTPStatusError as error:
            problem = f"responded with HTTP {error.response.status_code}"
        except httpx.HTTPError, TimeoutError, ValueError, TypeError:
            problem = "did not send a valid response"

    raise UnavailableError(f"the identity provider at {url} {problem}")
