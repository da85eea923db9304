"""gRPC client helpers: channels, and unary calls with a deadline, the trace context and typed errors."""

import math
import re
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, cast

import grpc
from opentelemetry import baggage, propagate

from dockyard.errors import InDoubtError, ceil_ms
from dockyard.grpc import server as grpc_server
from dockyard.grpc.errors import from_outside_error, from_rpc_error
from dockyard.grpc.reloading_tls_channel import ReloadingTlsChannel
from dockyard.grpc.server import MAX_MESSAGE_BYTES, keepalive_options
from dockyard.network.certificates import CertificateStore
from dockyard.network.urls import GRPC_NO_PROXY, is_host_port
from dockyard.request.metadata import current_request
from dockyard.request.sent_requests import NotDeliveredError, begin_request
from dockyard.telemetry import names
from dockyard.telemetry.instrumentations import suppress_instrumentation
from dockyard.timeouts import FIXED_TIMEOUTS, FixedTimeouts

MAX_RECONNECT_BACKOFF_MS = 500
# The minimum time between two DNS lookups, which a channel makes when a connection fails. With gRPC's default of 30
# seconds, a replaced server would stay unreachable for that long.
MIN_LOOKUP_INTERVAL_MS = 1_000

# No server has this method, so a call to it has no effect even if the channel has just connected.
MISSING_METHOD = "/dockyard.Connection/Probe"
PROBE_TIMEOUT_SECONDS = 1.0


def create_channel(
    address: str,
    certificates: CertificateStore | None = None,
    *,
    timeouts: FixedTimeouts = FIXED_TIMEOUTS,
) -> grpc.aio.Channel:
    """Create a channel to a service of this system. It detects a dead server with pings, and reconnects quickly.

    Args:
        address: `host:port` or `ipv4:host:port,host:port`. Calls are balanced round robin over all its addresses.
        certificates: Enables mTLS. Without it, the channel is not encrypted.
        timeouts: The time that a ping or a connection attempt may take.
    """
    first, _, others = address.removeprefix("ipv4:").partition(",")
    options = [
        GRPC_NO_PROXY,
        ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
        ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
        ("grpc.lb_policy_name", "round_robin"),
        # Otherwise a new channel inherits the failed connection and the backoff of any other channel to that address.
        ("grpc.use_local_subchannel_pool", 1),
        *keepalive_options(grpc_server.PEER_KEEPALIVE_MS, ceil_ms(timeouts.client_ping_seconds)),
        ("grpc.initial_reconnect_backoff_ms", 100),
        ("grpc.max_reconnect_backoff_ms", MAX_RECONNECT_BACKOFF_MS),
        # Despite its name, this option is the connect timeout (MIN_CONNECT_TIMEOUT in gRPC's connection backoff).
        ("grpc.min_reconnect_backoff_ms", ceil_ms(timeouts.connect_seconds)),
        ("grpc.dns_min_time_between_resolutions_ms", MIN_LOOKUP_INTERVAL_MS),
    ]

    if others:
        options.append(("grpc.default_authority", first))

    if certificates is None:
        return grpc.aio.insecure_channel(address, options)

    reloading = ReloadingTlsChannel(
        lambda credentials: grpc.aio.secure_channel(address, credentials, options), certificates
    )
    return cast("grpc.aio.Channel", reloading)


def create_outside_channel(
    url: str,
    credentials: grpc.ChannelCredentials | None = None,
    options: Sequence[tuple[str, Any]] = (),
) -> grpc.aio.Channel:
    """Create a channel with gRPC's defaults to a server outside the system.

    Args:
        url: `grpcs://HOST:PORT` for TLS, or `grpc://HOST:PORT` for plaintext. The port defaults to 443.
        credentials: For `grpcs://`. Defaults to `grpc.ssl_channel_credentials()`.
        options: gRPC's channel options.

    Raises:
        ValueError: If the URL has any other part, or if there are credentials for a channel without TLS.
    """
    scheme, _, target = url.removesuffix("/").partition("://")
    if not (is_host_port(target) or is_host_port(f"{target}:443")):
        raise ValueError("the address must have the form grpcs://HOST:PORT or grpc://HOST:PORT")

    if scheme.lower() == "grpcs":
        credentials = credentials or grpc.ssl_channel_credentials()
        return grpc.aio.secure_channel(target, credentials, tuple(options))

    if credentials is not None:
        raise ValueError("`credentials` need an address that starts with grpcs://, not grpc://")
    return grpc.aio.insecure_channel(target, tuple(options))


async def wait_until_ready(channel: grpc.aio.Channel, peer: str) -> None:
    """Connect a channel, unless it has a connection. The caller limits the wait.

    This is the only proof that a call was not sent. Once a call has started, gRPC reports a failure to connect with
    the same status as a lost connection, and a server can send that status with any text.

    Raises:
        NotDeliveredError: If the channel's last attempt to connect has failed.
    """
    while (state := channel.get_state(try_to_connect=True)) is not grpc.ChannelConnectivity.READY:
        if state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
            reason = await _describe_connection_failure(channel)
            raise NotDeliveredError(f"cannot connect to {peer}: {reason}", code="peer-unreachable")

        # If this wait is cancelled, gRPC keeps it until the attempt to connect ends, by default for 20 seconds.
        await channel.wait_for_state_change(state)


async def _describe_connection_failure(channel: grpc.aio.Channel) -> str:
    """Return why a channel cannot connect, such as an untrusted certificate. gRPC says that only in a call's status."""
    probe: Any = channel.unary_unary(MISSING_METHOD)
    try:
        await probe(b"", timeout=PROBE_TIMEOUT_SECONDS)
    except grpc.aio.AioRpcError as error:
        if error.code() is grpc.StatusCode.UNAVAILABLE:
            return error.details() or error.code().name
    return "the last attempt to connect has failed"


async def call_unary[R](
    method: Callable[..., Awaitable[R]],
    request: Any,
    timeout_seconds: float,
    metadata: Sequence[tuple[str, str | bytes]] = (),
    *,
    is_outside: bool = False,
) -> R:
    """Make one unary gRPC call with a timeout, in the current span.

    The call carries the trace context and `metadata`. Unless the server `is_outside` the system, it also carries the
    baggage, which may contain personal data, and the request's priority and attempt number.

    Raises:
        DockyardError: See `from_rpc_error` and `from_outside_error`. Its cause is the `grpc.aio.AioRpcError`.
    """
    headers = {} if is_outside else dict(current_request().headers)
    propagate.inject(headers, baggage.clear() if is_outside else None)

    timeout = None if timeout_seconds == math.inf else timeout_seconds

    begin_request()  # An enclosing outside call may now have an effect.
    try:
        with suppress_instrumentation():
            response = await method(
                request, timeout=timeout, metadata=(*headers.items(), *metadata)
            )
    except grpc.aio.AioRpcError as error:
        if is_outside:
            raise from_outside_error(error) from error
        raise from_rpc_error(error) from error

    if response is None:  # gRPC logs a response that it cannot parse, and reports success.
        raise InDoubtError("the gRPC response is not a valid message", code="unusable-response")
    return response


def check_metadata(metadata: Sequence[tuple[str, str | bytes]]) -> None:
    """Raise `TypeError` or `ValueError` for metadata that gRPC would refuse only after the call has started."""
    if isinstance(metadata, dict):
        raise TypeError(
            "`metadata` takes pairs of a name and a value: pass `list(mapping.items())`"
        )

    for name, value in metadata:
        if not re.fullmatch(r"[0-9a-z_.-]+", name):
            raise ValueError(
                f"the metadata name {name!r} may have only lowercase letters, digits and _ . -"
            )
        _check_metadata_value(name, value)


def _check_metadata_value(name: str, value: object) -> None:
    if name.endswith("-bin"):
        if not isinstance(value, bytes):
            raise TypeError(f"the value of the metadata {name} must be bytes")
        return

    text = value.decode("latin-1") if isinstance(value, bytes) else value
    if not isinstance(text, str):
        raise TypeError(f"the value of the metadata {name} must be a string")
    if not (text.isascii() and text.isprintable()):
        raise ValueError(f"the value of the metadata {name} must be printable ASCII")


def describe_address(address: str) -> dict[str, str | int]:
    """Return the span attributes of a channel's address. A list of servers stays whole."""
    if match := re.fullmatch(r"(?:dns:/*|grpcs?://)?([\w.-]+):(\d+)", address):
        return {names.SERVER_ADDRESS: match[1], names.SERVER_PORT: int(match[2])}
    return {names.SERVER_ADDRESS: address} if address else {}
