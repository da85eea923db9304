"""The gRPC server that all services use, with its limits, health checks and reflection.

`dockyard.grpc.methods` has what happens around each call.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import grpc
from google.protobuf import descriptor_pool
from grpc_health.v1 import health, health_pb2_grpc

from dockyard.errors import ceil_ms
from dockyard.grpc.call_memory import GrpcMemoryLimiter
from dockyard.grpc.methods import Authoriser, ServedMethod, ServerLimits
from dockyard.grpc.standard_services import HealthServicer, enable_reflection
from dockyard.network.sockets import GrpcServerConnectionOptions
from dockyard.telemetry import metrics

# The default limit for a request.
MAX_REQUEST_BYTES = 256 * 1024
# The limit for a batch from another service: 128 commands, each with 100 items and 8 KiB of baggage.
MAX_BATCH_REQUEST_BYTES = 2560 * 1024
# The limit for a response. It holds a page of 200 resources with 100 items each.
MAX_MESSAGE_BYTES = 4 * 1024 * 1024
# The same limit as for HTTP headers. By default gRPC randomly refuses calls above 8 KiB, which baggage alone can reach.
MAX_METADATA_BYTES = 32 * 1024
# The server pings a silent client after this interval, and disconnects it if the ping times out.
KEEPALIVE_MS = 10_000
# Channels between services ping more often, because a frozen replica holds up calls that another could serve.
PEER_KEEPALIVE_MS = 3_000
# The time that a new connection has to complete the HTTP/2 handshake.
HANDSHAKE_TIMEOUT_MS = 10_000
MAX_CONNECTIONS = 1_000
# Concurrent calls per connection. The client queues any further calls.
MAX_CONCURRENT_STREAMS = 128
# Calls of all connections that gRPC's core has received and not yet passed to Python. It cancels any further call.
MAX_PENDING_CALLS = MAX_CONCURRENT_STREAMS
# After the drain time, an interrupted call has this long to send its status. gRPC then closes the connections.
FINAL_STATUS_SECONDS = 0.5

ServicerRegistrar = Callable[[grpc.aio.Server], None]
ServerWithHealth = tuple[grpc.aio.Server, Callable[[bool], Awaitable[None]]]


def create_server(
    service_names: Sequence[str],
    add_servicers: ServicerRegistrar,
    authorise: Authoriser,
    connection_options: GrpcServerConnectionOptions = GrpcServerConnectionOptions(),  # noqa: B008  (immutable)
    max_request_bytes: int = MAX_REQUEST_BYTES,
) -> ServerWithHealth:
    """Create a gRPC server with the health and reflection services. It is not yet bound or started.

    Args:
        service_names: The full names of the services, for health checks, reflection and metrics.
        add_servicers: Registers the servicers on the server.
        authorise: Runs before every call, except a unary health check.
        connection_options: Port sharing, the maximum connection age, the timeouts and the memory budget.
        max_request_bytes: The size limit for a request message.

    Returns:
        The server, and an async function that sets its health status to serving (True) or not serving (False).
    """
    timeouts = connection_options.timeouts
    memory = GrpcMemoryLimiter(
        connection_options.memory_bytes, max_request_bytes, timeouts.first_message_seconds
    )
    limits = ServerLimits(memory)

    server = grpc.aio.server(
        interceptors=[_Interceptor(authorise, limits)],
        options=[
            ("grpc.max_receive_message_length", max_request_bytes),
            ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
            ("grpc.max_metadata_size", MAX_METADATA_BYTES),
            # With SO_REUSEPORT, a second process on the same port receives half of the connections.
            ("grpc.so_reuseport", int(connection_options.reuse_port)),
            *keepalive_options(KEEPALIVE_MS, ceil_ms(timeouts.server_ping_seconds)),
            ("grpc.server_handshake_timeout_ms", HANDSHAKE_TIMEOUT_MS),
            ("grpc.max_connection_age_ms", int(connection_options.max_age_seconds * 1000)),
            ("grpc.max_connection_age_grace_ms", ceil_ms(timeouts.connection_grace_seconds)),
            ("grpc.max_allowed_incoming_connections", MAX_CONNECTIONS),
            ("grpc.max_concurrent_streams", MAX_CONCURRENT_STREAMS),
            ("grpc.server.max_pending_requests", MAX_PENDING_CALLS),
            ("grpc.server.max_pending_requests_hard_limit", MAX_PENDING_CALLS),
            # Probing enlarges every call's window to megabytes, which a client can fill before the server reads.
            ("grpc.http2.bdp_probe", 0),
            # A client that pings more often gets `too_many_pings`. The default is five minutes.
            ("grpc.http2.min_ping_interval_without_data_ms", PEER_KEEPALIVE_MS // 2),
        ],
    )
    stop = server.stop

    async def drain_and_stop(grace: float | None) -> None:
        """Stop accepting calls, and interrupt those that have not ended after `grace` seconds."""
        limits.at_stop.start(0)
        limits.after_drain.start(grace or 0)
        await stop(grace + FINAL_STATUS_SECONDS if grace else grace)

    server.stop = drain_and_stop  # type: ignore[method-assign]  # the server class cannot be subclassed

    add_servicers(server)
    _init_call_metrics(service_names)

    health_servicer = HealthServicer(service_names)
    health_pb2_grpc.add_HealthServicer_to_server(health_servicer, server)
    enable_reflection((*service_names, health.SERVICE_NAME), server)
    return server, health_servicer.set_serving


def keepalive_options(interval_ms: int, timeout_ms: int) -> list[tuple[str, int]]:
    """Return the gRPC options that send keepalive pings at an interval and drop a connection on timeout."""
    return [
        ("grpc.keepalive_time_ms", interval_ms),
        ("grpc.keepalive_timeout_ms", timeout_ms),
        # This defaults to one minute, and the longer of the two timeouts applies.
        ("grpc.http2.ping_timeout_ms", timeout_ms),
        # By default, an idle connection sends no pings, and one that waits for a response slows down after two.
        ("grpc.keepalive_permit_without_calls", 1),
        ("grpc.http2.max_pings_without_data", 0),
    ]


class _Interceptor(grpc.aio.ServerInterceptor):
    """A gRPC interceptor that replaces each method's handler with that of a `ServedMethod`."""

    def __init__(self, authorise: Authoriser, limits: ServerLimits) -> None:
        self._authorise = authorise
        self._limits = limits
        # Wrapped handlers by method name. They are cached because gRPC looks up the handler for every call.
        self._handlers: dict[str, grpc.RpcMethodHandler[Any, Any]] = {}

    async def intercept_service(self, continuation: Any, details: grpc.HandlerCallDetails) -> Any:
        if details.method not in self._handlers:
            handler = await continuation(details)
            if handler is None:
                return None

            name = details.method.removeprefix("/")
            method = ServedMethod(name, handler, self._authorise, self._limits)
            self._handlers[details.method] = method.create_handler()

        return self._handlers[details.method]


def _init_call_metrics(service_names: Sequence[str]) -> None:
    """Initialise each gRPC method's metrics at zero, so that Prometheus sees the first call as an increase."""
    for name in service_names:
        for method in descriptor_pool.Default().FindServiceByName(name).methods:
            full_name = f"{name}/{method.name}"
            metrics.GRPC_DURATION_SECONDS.labels(full_name)
            for code in ("OK", "INTERNAL", "UNAVAILABLE"):
                metrics.GRPC_CALLS.labels(full_name, code)
