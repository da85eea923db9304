"""An httpx transport that behaves like a careful client, so that a test's request survives a crash of its service."""

from contextlib import suppress

import httpx

from dockyard.runtime.clock import IdGenerator, SystemClock
from dockyard_cli.local.polling import pause

RETRY_INTERVAL_SECONDS = 0.05
RETRIED_STATUSES = frozenset({502, 503, 504})


class RetryingTransport(httpx.HTTPTransport):
    """A transport that adds an `Idempotency-Key` to writes, and retries with that key until a service responds."""

    def __init__(self, timeout_seconds: float) -> None:
        super().__init__(verify=False)  # The URLs are plain HTTP, and loading the CA certificates is slow.
        self._timeout_seconds = timeout_seconds
        self._clock = SystemClock()
        self._ids = IdGenerator(self._clock)

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request. After the timeout, return the last response or raise the last error."""
        if request.method not in {"GET", "HEAD", "OPTIONS"}:
            request.headers.setdefault("Idempotency-Key", self._ids.new("test"))
        deadline = self._clock.monotonic() + self._timeout_seconds
        while self._clock.monotonic() < deadline:
            with suppress(httpx.NetworkError, httpx.RemoteProtocolError):
                response = self._send(request)
                if response.status_code not in RETRIED_STATUSES:
                    return response
            pause(RETRY_INTERVAL_SECONDS)
        return self._send(request)

    def _send(self, request: httpx.Request) -> httpx.Response:
        """Read the body too, because a service can crash between its headers and its body."""
        response = super().handle_request(request)
        return httpx.Response(response.status_code, headers=response.headers, content=b"".join(response.iter_raw()))
