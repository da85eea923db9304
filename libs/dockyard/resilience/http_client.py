"""The httpx client of a service: a `ResilientTransport`, with limits on responses and no shared cookies. See ADR 9."""

import inspect
import math
import ssl
from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from http.cookiejar import CookieJar
from pathlib import Path
from typing import Any

import httpx

from dockyard.http.connection_pool import HttpClientConnectionPool
from dockyard.network.http_responses import ACCEPTED_ENCODINGS, UNSUPPORTED_ENCODINGS
from dockyard.network.urls import proxy_for
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.failure_classification import response_failure
from dockyard.resilience.http_body import LimitedResponseBody, read_body
from dockyard.resilience.http_transport import (
    MAX_ATTEMPTS,
    MAX_RESPONSE_BYTES,
    HttpCall,
    ResilientTransport,
    check_limits,
    forbid_change_in_transaction,
)
from dockyard.resilience.retry import DEFAULT_BACKOFF, Backoff, check_backoff

# The options that a service's client has beside those of httpx.
POLICY_OPTIONS = frozenset(
    {"max_attempts", "backoff", "breaker", "max_calls", "deadline_seconds", "max_response_bytes"}
)
HTTPX_OPTIONS = frozenset(inspect.signature(httpx.AsyncClient).parameters)
# The options, beside `proxy`, from which httpx creates its transport.
CONNECTION_OPTIONS = ("verify", "cert", "limits", "http1", "http2")


@dataclass(slots=True, kw_only=True)
class _Call(HttpCall):
    """The state that the attempts, redirects and authentication requests of one `send` share."""

    cookies: httpx.Cookies
    max_response_bytes: int


class ResilientHttpClient(httpx.AsyncClient):
    """An `httpx.AsyncClient` for one dependency, whose transport runs every request under a `CallPolicy`.

    Retries and deadlines also cover a response's body, except with `stream()`. A response's cookies last only for the
    redirects of its call, unless `cookies` is a `CookieJar`.

    Args:
        base_url: The dependency's URL. It also selects the proxy from `http_proxy`, `https_proxy` and `no_proxy`.
        policy: The circuit breaker, bulkhead and retry budget.
        max_attempts: The number of attempts per request, including the first.
        backoff: A tenacity wait strategy for the delays between attempts.
        deadline_seconds: The limit for all attempts and redirects together. By default, only httpx's timeouts end an
            attempt. The current request's deadline applies if it is earlier.
        max_response_bytes: The limit for a decoded response body, streamed or not.
        **options: Those of `httpx.AsyncClient`. `verify` defaults to the system's certificate authorities.
            A `transport`, or one of `mounts`, sends the attempts in place of the client's own connections.

    Raises:
        ValueError: If an option is not supported.
        TypeError: If `backoff` is not a wait strategy.
    """

    def __init__(
        self,
        base_url: str,
        policy: CallPolicy,
        /,
        *,
        max_attempts: int = MAX_ATTEMPTS,
        backoff: Backoff = DEFAULT_BACKOFF,
        deadline_seconds: float | None = None,
        max_response_bytes: int = MAX_RESPONSE_BYTES,
        **options: Any,
    ) -> None:
        check_http_options(policy.peer, options)
        check_limits(
            deadline_seconds=deadline_seconds,
            max_response_bytes=max_response_bytes,
            max_calls=policy.max_calls,
        )

        self._peer = policy.peer
        self._call = ContextVar[_Call]("http_call")
        self._deadline_seconds = deadline_seconds
        self._max_response_bytes = max_response_bytes
        self._keeps_cookies = isinstance(options.get("cookies"), CookieJar)

        def protect(transport: httpx.AsyncBaseTransport) -> ResilientTransport:
            return _ClientTransport(
                policy, transport, self._call, max_attempts=max_attempts, backoff=backoff
            )

        # Given `proxy`, httpx would create a transport of its own, and bypass the call policy.
        trust_env = options.get("trust_env", True)
        proxy = options.pop("proxy", None) or (proxy_for(base_url) if trust_env else None)
        connection_options = {
            name: options.pop(name) for name in CONNECTION_OPTIONS if name in options
        }
        create = partial(_create_transport, policy.max_calls, trust_env, **connection_options)

        # As in httpx, a mount without a transport bypasses the proxy.
        transport = options.pop("transport", None)
        mounts = {
            pattern: protect(mounted or transport or create())
            for pattern, mounted in (options.pop("mounts", None) or {}).items()
        }

        # With `http2`, httpx checks that its extra is installed.
        super().__init__(
            base_url=base_url,
            transport=protect(transport or create(proxy=proxy)),
            mounts=mounts,
            http2=connection_options.get("http2", False),
            **options,
        )
        self.cookies = options.get("cookies")

    @property
    def cookies(self) -> httpx.Cookies:
        """The cookies of every request. During a call this is its own copy, to which httpx adds the responses'."""
        call = self._call.get(None)
        return call.cookies if call else self._shared_cookies

    @cookies.setter
    def cookies(self, cookies: Any) -> None:
        self._shared_cookies = httpx.Cookies(cookies)

    async def send(
        self, request: httpx.Request, *, stream: bool = False, **options: Any
    ) -> httpx.Response:
        """Send an HTTP request under the call policy, with its retries, circuit breaker and bulkhead."""
        # The transport would also forbid the POST with which an `httpx.Auth` renews its token for a lookup.
        forbid_change_in_transaction(request, self._peer)

        request.extensions.setdefault("timeout", self.timeout.as_dict())
        seconds = self._deadline_seconds or math.inf
        cookies = self._shared_cookies
        if not self._keeps_cookies:
            cookies = httpx.Cookies(cookies)

        call = _Call(
            seconds,
            is_streamed=stream,
            cookies=cookies,
            max_response_bytes=self._max_response_bytes,
        )
        token = self._call.set(call)
        try:
            return await super().send(request, stream=stream, **options)
        finally:
            self._call.reset(token)


class _ClientTransport(ResilientTransport):
    """The transport of a `ResilientHttpClient`, which knows from its client whether a call is streamed."""

    def __init__(
        self,
        policy: CallPolicy,
        transport: httpx.AsyncBaseTransport,
        call: ContextVar[_Call],
        *,
        max_attempts: int,
        backoff: Backoff,
    ) -> None:
        super().__init__(policy, transport, max_attempts=max_attempts, backoff=backoff)
        self._call = call

    def _begin_call(self, request: httpx.Request) -> HttpCall:
        encodings = request.headers.get("Accept-Encoding", "")
        if any(name in encodings for name in UNSUPPORTED_ENCODINGS):
            # The size of a decoded body can be limited only with these encodings.
            request.headers["Accept-Encoding"] = ACCEPTED_ENCODINGS

        return self._call.get()

    async def _receive_body(
        self, response: httpx.Response, stream: httpx.AsyncByteStream
    ) -> httpx.AsyncByteStream:
        """Limit every body, and read it as a part of the attempt unless the caller streams a successful response."""
        call = self._call.get()
        body = LimitedResponseBody(
            self._policy.peer, stream, response.headers, call.max_response_bytes
        )

        if call.is_streamed and response_failure(response) is None:
            return body
        return await read_body(body)


def check_http_options(peer: str, options: Mapping[str, Any]) -> None:
    """Raise `ValueError` or `TypeError`, with the remedy, if the HTTP client for `peer` cannot honour an option."""
    problem = f"the HTTP client for {peer} does not support"
    if "base_url" in options:
        raise ValueError(
            f"{problem} `base_url`: the URL is the peer's address in dockyard.toml, or in the setting `peers`"
        )
    if unknown := options.keys() - HTTPX_OPTIONS - POLICY_OPTIONS:
        raise ValueError(
            f"{problem} `{min(unknown)}`: use an option of httpx.AsyncClient, or {', '.join(sorted(POLICY_OPTIONS))}"
        )
    if options.get("proxy") and options.get("transport"):
        raise ValueError(f"{problem} `proxy` beside `transport`: pass the proxy to that transport")

    check_backoff(options.get("backoff", DEFAULT_BACKOFF))


def _create_transport(
    max_calls: int,
    trust_env: bool,
    *,
    verify: ssl.SSLContext | Path | str | bool | None = True,
    cert: Any = None,
    proxy: httpx.Proxy | httpx.URL | str | None = None,
    limits: httpx.Limits | None = None,
    http1: bool = True,
    http2: bool = False,
) -> httpx.AsyncBaseTransport:
    context = _create_ssl_context(verify, cert, trust_env=trust_env)
    limits = limits or httpx.Limits(max_connections=max_calls)

    if http2:
        # Requests share one connection, so they need one transport.
        return httpx.AsyncHTTPTransport(
            verify=context, proxy=proxy, limits=limits, http1=http1, http2=True
        )
    return HttpClientConnectionPool(limits, context, proxy)


def _create_ssl_context(
    verify: ssl.SSLContext | Path | str | bool | None, cert: Any, *, trust_env: bool
) -> ssl.SSLContext:
    if isinstance(verify, str | Path):
        if Path(verify).is_dir():
            context = ssl.create_default_context(capath=verify)
        else:
            context = ssl.create_default_context(cafile=verify)
    elif verify is None or (verify is True and trust_env):
        context = ssl.create_default_context()
    else:
        context = httpx.create_ssl_context(verify, trust_env=trust_env)

    if cert:
        cert_arguments = cert if isinstance(cert, tuple | list) else [cert]
        context.load_cert_chain(*cert_arguments)
    return context
