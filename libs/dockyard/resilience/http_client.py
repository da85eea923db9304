"""An httpx client with a deadline, retries, a circuit breaker and a bulkhead. See ADR 9.

Example:
    ```python
    async with ResilientHttpClient("https://visas.example.com", CallPolicy("visas")) as visas:
        response = await visas.post("/applications", json=application, headers={"Idempotency-Key": trip_id})
        response.raise_for_status()
    ```
"""

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from dataclasses import dataclass
from http.cookiejar import CookieJar
from pathlib import Path
from typing import Any

import httpx
from opentelemetry import baggage, propagate

from dockyard.errors import InDoubtError, UnavailableError
from dockyard.http.client_errors import to_http_error
from dockyard.http.connection_pool import HttpClientConnectionPool, get_attempt_seconds
from dockyard.network.http_responses import ACCEPTED_ENCODINGS, UNSUPPORTED_ENCODINGS
from dockyard.network.urls import proxy_for
from dockyard.request.sent_requests import begin_request
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.failure_classification import EARLIER_ATTEMPT_IN_DOUBT, response_failure
from dockyard.resilience.http_options import REFUSED_OPTIONS, check_http_options, parse_proxy
from dockyard.telemetry import metrics

BREAKER_KEY = "dockyard.breaker_key"
"""The name of a request extension. Failing requests with the same value count once towards opening the breaker."""

SAFE_METHODS = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})  # RFC 9110 §9.2.1
IDEMPOTENT_METHODS = SAFE_METHODS | {"PUT", "DELETE"}  # RFC 9110 §9.2.2
# A server may send these redirects after it has processed the request, unlike 307 and 308.
PROCESSED_REDIRECT_STATUSES = frozenset({301, 302, 303})
DEADLINE_SECONDS = 10.0
RESPONSE_BYTES_MAX = 16 * 1024 * 1024


@dataclass(slots=True)
class _Call:
    """The state that the attempts, redirects and authentication requests of one `send` share."""

    cookies: httpx.Cookies
    is_streamed: bool
    seconds_left: float
    is_in_doubt: bool = False


class ResilientHttpClient(httpx.AsyncClient):
    """An `httpx.AsyncClient` for one dependency, whose transport runs every request under a `CallPolicy`.

    Transport errors and the statuses 408, 425, 429 and 5xx are failures. They are retried, no earlier than
    `Retry-After`, if the method is idempotent or the request has an `Idempotency-Key`. Other requests are retried only
    if they were not sent. A request with a streamed body, which includes `files=`, is never retried.

    The last response is returned whatever its status. Without one, a request raises `HttpNotDeliveredError` or
    `HttpInDoubtError`; both are an `httpx.TransportError`.

    httpx's read timeout limits each attempt as a whole. With `stream()`, the policy covers a successful response only
    up to its headers. Requests carry the trace context but no baggage, which may contain personal data. A response's
    cookies last only for the redirects of its call, unless `cookies` is a `CookieJar`.

    Args:
        base_url: The dependency's URL. It also selects the proxy from `http_proxy`, `https_proxy` and `no_proxy`.
        policy: The circuit breaker, bulkhead and retry budget.
        attempts_max: The number of attempts per request, including the first.
        deadline_seconds: The limit for all attempts and redirects together. Defaults to 10, or to the limit of one
            attempt if that is longer. The current request's deadline applies if it is earlier.
        response_bytes_max: The limit for a decoded response body, streamed or not.
        **options: Those of `httpx.AsyncClient`. `verify` defaults to the system's certificate authorities.

    Raises:
        ValueError: If an option is not supported.
    """

    def __init__(
        self,
        base_url: str,
        policy: CallPolicy,
        /,
        *,
        attempts_max: int = 4,
        deadline_seconds: float | None = None,
        response_bytes_max: int = RESPONSE_BYTES_MAX,
        **options: Any,
    ) -> None:
        check_http_options(policy.peer, options)
        options = {name: value for name, value in options.items() if name not in REFUSED_OPTIONS}
        trust_env = options.get("trust_env", True)
        proxy = parse_proxy(policy.peer, options.pop("proxy", None) or (proxy_for(base_url) if trust_env else None))
        verify = _create_ssl_context(options.pop("verify", True), options.pop("cert", None), trust_env=trust_env)
        pool = HttpClientConnectionPool(policy.peer, policy.calls_max, response_bytes_max, proxy, verify)
        self._call = ContextVar[_Call]("http_call")
        self._deadline_seconds = deadline_seconds
        self._keeps_cookies = isinstance(options.get("cookies"), CookieJar)
        transport = _CallPolicyHttpTransport(pool, policy, attempts_max, self._call)
        super().__init__(base_url=base_url, transport=transport, **options)
        self.cookies = options.get("cookies")

    @property
    def cookies(self) -> httpx.Cookies:
        """The cookies of every request. During a call this is its own copy, to which httpx adds the responses'."""
        call = self._call.get(None)
        return call.cookies if call else self._shared_cookies

    @cookies.setter
    def cookies(self, cookies: Any) -> None:
        self._shared_cookies = httpx.Cookies(cookies)

    async def send(self, request: httpx.Request, *, stream: bool = False, **options: Any) -> httpx.Response:
        """Send an HTTP request under the call policy, with its retries, circuit breaker and bulkhead."""
        request.extensions.setdefault("timeout", self.timeout.as_dict())
        attempt_seconds = get_attempt_seconds(request) or request.extensions["timeout"].get("read")
        if not (attempt_seconds or self._deadline_seconds or stream):
            raise ValueError("every call has a time limit: pass a `timeout`, or give the client `deadline_seconds`")
        seconds = self._deadline_seconds or max(DEADLINE_SECONDS, attempt_seconds or 0)
        cookies = self._shared_cookies if self._keeps_cookies else httpx.Cookies(self._shared_cookies)
        token = self._call.set(_Call(cookies, stream, seconds))
        try:
            return await super().send(request, stream=stream, **options)
        finally:
            self._call.reset(token)


class _CallPolicyHttpTransport(httpx.AsyncBaseTransport):
    def __init__(
        self, pool: HttpClientConnectionPool, policy: CallPolicy, attempts_max: int, call: ContextVar[_Call]
    ) -> None:
        self._pool = pool
        self._policy = policy
        self._attempts_max = attempts_max
        self._call = call
        self._ok_durations = metrics.HTTP_CLIENT_DURATION_SECONDS.labels(policy.peer, "ok")
        self._failed_durations = metrics.HTTP_CLIENT_DURATION_SECONDS.labels(policy.peer, "failed")

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        _prepare(request)
        call, loop = self._call.get(), asyncio.get_running_loop()
        started_at = loop.time()
        try:
            return await self._send_with_retries(request, call)
        except (UnavailableError, InDoubtError) as error:
            raise to_http_error(error, is_in_doubt=call.is_in_doubt) from error
        finally:
            call.seconds_left -= loop.time() - started_at

    async def aclose(self) -> None:
        await self._pool.aclose()

    async def _send_with_retries(self, request: httpx.Request, call: _Call) -> httpx.Response:
        response: httpx.Response | None = None
        was_in_doubt = False

        def is_streamed(partial: httpx.Response) -> bool:
            # A failed response is read in full, to release its connection.
            return call.is_streamed and response_failure(partial) is None

        async def attempt() -> httpx.Response:
            nonlocal response, was_in_doubt
            response, was_in_doubt = None, call.is_in_doubt
            response = await self._send_once(request, call, is_streamed)
            failure = response_failure(response)
            is_processed = response.status_code in PROCESSED_REDIRECT_STATUSES and request.method not in SAFE_METHODS
            call.is_in_doubt = was_in_doubt or is_processed or isinstance(failure, InDoubtError)
            return response.raise_for_status() if failure else response

        try:
            response = await self._policy.call(
                lambda: self._measure(attempt()),
                idempotent=request.method in IDEMPOTENT_METHODS or bool(request.headers.get("Idempotency-Key")),
                attempts_max=self._attempts_max if isinstance(request.stream, httpx.ByteStream) else 1,
                timeout_seconds=call.seconds_left,
                breaker_key=request.extensions.get(BREAKER_KEY),
            )
        except (httpx.HTTPStatusError, UnavailableError, InDoubtError):
            # Return the last attempt's response even if the policy rejected the retry after it.
            if response is None:
                raise
        response.extensions[EARLIER_ATTEMPT_IN_DOUBT] = was_in_doubt
        return response

    async def _send_once(
        self, request: httpx.Request, call: _Call, is_streamed: Callable[[httpx.Response], bool]
    ) -> httpx.Response:
        """Send a request, and tell an enclosing outside call whether the server may have processed it."""
        report_not_processed, is_sent = begin_request(), False

        def on_sending() -> None:
            nonlocal is_sent
            if self._policy.seconds_left <= 0:  # When a paused process resumes, tasks run before their timeouts.
                raise TimeoutError
            is_sent = call.is_in_doubt = True

        try:
            response = await self._pool.send(request, on_sending, is_streamed)
        except BaseException:  # Includes a cancellation while the client connects.
            if not is_sent:
                report_not_processed()
            raise
        if response.status_code == httpx.codes.TOO_MANY_REQUESTS:
            report_not_processed()
        return response

    async def _measure(self, attempt: Awaitable[httpx.Response]) -> httpx.Response:
        """Record an attempt's duration. A rejection, such as the status 422, is `ok`, because the peer works."""
        loop = asyncio.get_running_loop()
        started_at = loop.time()
        try:
            response = await attempt
        except BaseException:  # The call's deadline arrives here as a cancellation.
            self._failed_durations.observe(loop.time() - started_at)
            raise
        self._ok_durations.observe(loop.time() - started_at)
        return response


def _prepare(request: httpx.Request) -> None:
    """Add the trace context to a request, and make it ask only for encodings whose size can be limited."""
    if unsupported := request.extensions.keys() & {"target", "trace"}:
        raise httpx.LocalProtocolError(f"remove the request extension `{min(unsupported)}`, which only httpcore has")
    propagate.inject(request.headers, baggage.clear())
    if any(name in request.headers.get("Accept-Encoding", "") for name in UNSUPPORTED_ENCODINGS):
        request.headers["Accept-Encoding"] = ACCEPTED_ENCODINGS


def _create_ssl_context(
    verify: ssl.SSLContext | Path | str | bool | None, cert: Any, *, trust_env: bool
) -> ssl.SSLContext:
    if isinstance(verify, str | Path):
        cafile, capath = (None, verify) if Path(verify).is_dir() else (verify, None)
        context = ssl.create_default_context(cafile=cafile, capath=capath)
    elif verify is None or (verify is True and trust_env):
        context = ssl.create_default_context()
    else:
        context = httpx.create_ssl_context(verify, trust_env=trust_env)
    if cert:
        context.load_cert_chain(*(cert if isinstance(cert, tuple | list) else [cert]))
    return context
