"""An HTTP client for commands that call several services and wait for them until a deadline."""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import httpx

from dockyard.errors import UnavailableError
from dockyard.runtime.clock import Clock
from dockyard_cli.api_client import REQUEST_TIMEOUT_SECONDS, idempotency_header, parse_api_error
from dockyard_cli.client_tls import tls_verify

POLL_INTERVAL_SECONDS = 0.25


@dataclass(frozen=True, slots=True)
class RetryingHttpClient:
    """An HTTP client for the services that retries temporary failures until a deadline.

    `deadline` is a value of `clock.monotonic()`. Requests raise `ApiResponseError` if the service rejects them, and
    `UnavailableError` if they still fail at the deadline.
    """

    http: httpx.AsyncClient
    urls: Mapping[str, str]
    clock: Clock
    deadline: float

    async def get(self, service: str, path: str, **options: Any) -> Any:
        """Send a GET request to a service and return the JSON response. `options` are passed to httpx."""
        return await self._request(service, "GET", path, **options)

    async def post(self, service: str, path: str, body: Any = None, *, headers: Mapping[str, str] | None = None) -> Any:
        """Send a POST request to a service and return the JSON response. All retries use one idempotency key."""
        return await self._request(
            service, "POST", path, json=body, headers={**idempotency_header(), **(headers or {})}
        )

    async def pause(self) -> bool:
        """Sleep before a retry or poll and return True, or return False at once if the client's deadline has passed."""
        if self.clock.monotonic() >= self.deadline:
            return False
        await self.clock.sleep(POLL_INTERVAL_SECONDS)
        return True

    async def _request(self, service: str, method: str, path: str, **options: Any) -> Any:
        url = self.urls[service]
        while True:
            try:
                response = await self.http.request(method, url + path, **options)
            except httpx.TransportError as error:
                failure = str(error) or type(error).__name__
            else:
                if response.is_success:
                    return response.json()
                if not (response.is_server_error or "Retry-After" in response.headers):
                    raise parse_api_error(response)
                failure = str(parse_api_error(response))
            if not await self.pause():
                raise UnavailableError(
                    f"timed out waiting for {service} at {url} ({failure}): check `dockyard status` and try again"
                )


@asynccontextmanager
async def open_client(
    urls: Mapping[str, str], clock: Clock, timeout_seconds: float, *, headers: Mapping[str, str] | None = None
) -> AsyncIterator[RetryingHttpClient]:
    """Open an HTTP client for the services at `urls` that retries failures until `timeout_seconds` from now.

    Every request has the `headers`, such as those from `PlatformEndpoints.auth_headers`.
    """
    async with httpx.AsyncClient(
        headers=headers,
        timeout=REQUEST_TIMEOUT_SECONDS,
        trust_env=False,
        verify=tls_verify(max(urls.values(), key=lambda url: url.startswith("https:"))),
    ) as http:
        yield RetryingHttpClient(http, urls, clock, clock.monotonic() + timeout_seconds)
