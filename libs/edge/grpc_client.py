"""Calls to services over gRPC: a channel that comes back, and one call with its deadline, trace and errors."""

from collections.abc import Awaitable, Callable
from functools import cache
from typing import Any, TypeVar, cast

import grpc
from google.protobuf.descriptor import Descriptor
from opentelemetry import propagate
from opentelemetry.trace import SpanKind

from libs.edge import grpc as grpc_server
from libs.edge.certificates import CertificateStore
from libs.edge.grpc import MESSAGE_BYTES_MAX, keepalive_options
from libs.edge.grpc_errors import from_rpc_error
from libs.edge.reloading_channel import ReloadingTlsChannel
from libs.runtime.proxies import GRPC_NO_PROXY
from libs.runtime.request_context import current_request
from libs.telemetry import names
from libs.telemetry.tracing import child_span

RECONNECT_BACKOFF_MS_MAX = 500

R = TypeVar("R")


def create_channel(address: str, certificates: CertificateStore | None = None) -> grpc.aio.Channel:
    """A channel that notices a dead peer and comes back soon after a restart.

    Where the address names several processes, as a name or as `ipv4:host:port,host:port` does, they take turns. With
    certificates both ends show theirs.
    """
    first, _, others = address.removeprefix("ipv4:").partition(",")
    options = [
        GRPC_NO_PROXY,
        ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
        ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
        ("grpc.lb_policy_name", "round_robin"),
        *keepalive_options(grpc_server.PEER_KEEPALIVE_MS, grpc_server.PEER_KEEPALIVE_TIMEOUT_MS),
        ("grpc.initial_reconnect_backoff_ms", 100),
        ("grpc.max_reconnect_backoff_ms", RECONNECT_BACKOFF_MS_MAX),
        ("grpc.min_reconnect_backoff_ms", 100),
        *([("grpc.default_authority", first)] if others else ()),
    ]
    if certificates is None:
        return grpc.aio.insecure_channel(address, options)
    reloading = ReloadingTlsChannel(
        lambda credentials: grpc.aio.secure_channel(address, credentials, options), certificates
    )
    return cast("grpc.aio.Channel", reloading)


async def call_unary(method: Callable[..., Awaitable[R]], request: Any, timeout_seconds: float) -> R:
    """One unary call to a service of ours, with a deadline and our trace.

    Raises the peer's error, Unavailable or InDoubt.
    """
    name = _find_method_name(request.DESCRIPTOR)
    with child_span(name, kind=SpanKind.CLIENT, attributes={names.RPC_SYSTEM: "grpc", names.RPC_METHOD: name}):
        headers = dict(current_request().headers)
        propagate.inject(headers)
        try:
            return await method(request, timeout=timeout_seconds, metadata=tuple(headers.items()))
        except grpc.aio.AioRpcError as error:
            raise from_rpc_error(error) from error


@cache
def _find_method_name(request: Descriptor) -> str:
    """Return the full name of the method that takes this request. A stub's methods do not expose their names."""
    methods = (method for service in request.file.services_by_name.values() for method in service.methods)
    return next(
        (f"{method.containing_service.full_name}/{method.name}" for method in methods if method.input_type is request),
        "grpc",
    )
