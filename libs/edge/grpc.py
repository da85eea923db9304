"""The gRPC server every service shares: errors as google.rpc.Status, traces, reflection, health."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, NoReturn, cast

import grpc
from google.protobuf import descriptor_pool
from google.protobuf.message import DecodeError
from google.rpc import code_pb2
from grpc_health.v1 import health, health_pb2, health_pb2_grpc
from grpc_status import rpc_status
from opentelemetry import propagate, trace
from opentelemetry.trace import SpanKind

from libs.edge.grpc_errors import to_rich_status, to_status_code
from libs.edge.grpc_reflection import enable_reflection
from libs.edge.grpc_stream_limits import StreamLimiter
from libs.edge.grpc_validation import validate_message
from libs.kernel.errors import DockyardError, InvalidRequestError, ceil_ms, get_retry_after
from libs.runtime.clock import SystemClock
from libs.runtime.grpc_connection_options import GrpcConnectionOptions
from libs.runtime.request_context import Priority, RequestContext, parse_request_context, use_request_context
from libs.telemetry import metrics, names
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import add_error_event, current_ids, mark_failed, new_unsampled_context, tracer, use_context

# What is asked, as over HTTP. Read, a message may take thirty times as much memory.
REQUEST_BYTES_MAX = 256 * 1024
# What other services ask: 128 commands, each with 100 lines and with 8 KiB of its customer's baggage.
BATCH_REQUEST_BYTES_MAX = 2560 * 1024
# What is answered: a page of 200 orders of 100 lines.
MESSAGE_BYTES_MAX = 4 * 1024 * 1024
# As over HTTP. By itself gRPC refuses calls with more than 8 KiB by chance, and baggage alone may be as long.
METADATA_BYTES_MAX = 32 * 1024
# Who says nothing for so long is asked whether it is there, and has so long to answer.
KEEPALIVE_MS = 10_000
KEEPALIVE_TIMEOUT_MS = 5_000
# Services ask each other more often: one that stands still keeps what it was asked, while others could do it.
PEER_KEEPALIVE_MS = 3_000
PEER_KEEPALIVE_TIMEOUT_MS = 2_000
# Who connects speaks HTTP/2 by then.
HANDSHAKE_TIMEOUT_MS = 10_000
# For the calls that are under way when their connection has had its time: more than any of them waits.
CONNECTION_AGE_GRACE_MS = 90_000
CONNECTIONS_MAX = 1_000
# Calls at once on one connection; more of them wait at their caller.
CONCURRENT_STREAMS_MAX = 256
# In milliseconds (gRPC proposal A6).
RETRY_PUSHBACK_KEY = "grpc-retry-pushback-ms"
# The status codes that mark a server span as failed, according to OpenTelemetry's conventions for gRPC.
SERVER_ERRORS = frozenset({"UNKNOWN", "DEADLINE_EXCEEDED", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS"})

log = get_logger(__name__)
_monotonic = SystemClock().monotonic


Context = grpc.aio.ServicerContext[Any, Any]
UnaryHandler = Callable[[Any, Context], Awaitable[Any]]
AddServicers = Callable[[grpc.aio.Server], None]
ServerWithHealth = tuple[grpc.aio.Server, Callable[[bool], Awaitable[None]]]


class _ServerInterceptor(grpc.aio.ServerInterceptor):
    """Around every unary call: its trace, its metrics, and its error as a rich status. Streams are bounded."""

    def __init__(self, priority: Priority) -> None:
        self._priority = priority
        self.streams = StreamLimiter(_abort)
        # One for each method we have; made once, for they are asked for at every call.
        self._handlers: dict[str, grpc.RpcMethodHandler[Any, Any]] = {}

    async def intercept_service(self, continuation: Any, details: grpc.HandlerCallDetails) -> Any:
        cached = self._handlers.get(details.method)
        if cached is not None:
            return cached
        handler = await continuation(details)
        if handler is None:
            return None
        method, deserializer = details.method.removeprefix("/"), _wrap_deserializer(handler.request_deserializer)
        if handler.unary_unary is None:
            wrapped = self.streams.wrap_handler(method, handler, deserializer)
        else:
            wrapped = grpc.unary_unary_rpc_method_handler(
                _wrap_unary(method, handler.unary_unary, self._priority),
                request_deserializer=deserializer,
                response_serializer=handler.response_serializer,
            )
        self._handlers[details.method] = wrapped
        return wrapped


def _wrap_deserializer(deserializer: Callable[[bytes], Any]) -> Callable[[bytes], Any]:
    """What cannot be read arrives as the error it is: grpc itself would say no more than UNKNOWN."""

    def deserialize(data: bytes) -> Any:
        try:
            return deserializer(data)
        except DecodeError:
            return InvalidRequestError("the request is not the message that this method takes", code="malformed-body")

    return deserialize


def _wrap_unary(method: str, handler: UnaryHandler, priority: Priority) -> UnaryHandler:
    duration = metrics.GRPC_DURATION_SECONDS.labels(method)
    # Each command of a batch is checked, and refused, by itself (batch_rpc).
    is_batch = method.endswith("/ExecuteBatch")
    is_health_check = method.startswith(f"{health.SERVICE_NAME}/")

    async def wrapped(request: Any, context: Context) -> Any:
        metadata = context.invocation_metadata() or ()
        trace_scope = use_context(new_unsampled_context()) if is_health_check else _server_span(method, metadata)
        request_context = _build_request_context(metadata, context, priority)
        with duration.time(), trace_scope, use_request_context(request_context):
            try:
                if not is_batch:
                    request_context.raise_if_expired()
                if isinstance(request, InvalidRequestError):
                    raise request
                if not is_batch:
                    validate_message(request)
                response = await handler(request, context)
            except grpc.aio.AbortError:
                raise
            except NotImplementedError:
                # What generated stubs do with a method of the contract that nobody wrote.
                _record_status(method, "UNIMPLEMENTED")
                await context.abort(grpc.StatusCode.UNIMPLEMENTED, f"{method} is not implemented")
            except Exception as error:  # noqa: BLE001  (the outermost loop of a call: nothing internal leaves)
                await _abort(method, context, error)
            _record_status(method, "OK")
        return response

    return wrapped


@contextmanager
def _server_span(method: str, metadata: Iterable[tuple[str, str | bytes]]) -> Iterator[None]:
    """Continue the client's trace, or start one. `_record_status` sets the span's status."""
    headers: dict[str, str] = {}
    for name, value in metadata:
        if isinstance(value, str):
            headers[name] = f"{headers[name]},{value}" if name in headers else value
    with (
        use_context(propagate.extract(headers)),
        tracer.start_as_current_span(
            method,
            kind=SpanKind.SERVER,
            attributes={names.RPC_SYSTEM: "grpc", names.RPC_METHOD: method},
            record_exception=False,
            set_status_on_exception=False,
        ),
    ):
        yield


def _record_status(method: str, code: str, message: str = "") -> None:
    """Count the call, and set its gRPC status on the current span."""
    metrics.GRPC_CALLS.labels(method, code).inc()
    span = trace.get_current_span()
    span.set_attribute(names.RPC_STATUS, code)
    if code in SERVER_ERRORS:
        mark_failed(span, code, message)


def _build_request_context(
    metadata: Iterable[tuple[str, str | bytes]], context: Context, priority: Priority
) -> RequestContext:
    """What the caller says of the request, with the time that its gRPC timeout leaves."""
    # Its stub forgets that a caller may wait for ever.
    remaining = cast("float | None", context.time_remaining())
    return parse_request_context(metadata, math.inf if remaining is None else _monotonic() + remaining, priority)


async def _abort(method: str, context: Context, error: Exception) -> NoReturn:
    """Ends the call with the error; what is a bug of ours is logged, once, and told as no more than that."""
    if not isinstance(error, DockyardError) or to_status_code(error) == code_pb2.INTERNAL:
        log.error("call failed", exc_info=error, extra={"method": method})
        error = DockyardError("the error is logged under this trace id", details={"trace_id": current_ids()[0]})
    status = to_rich_status(error)
    add_error_event(trace.get_current_span(), names.REJECTED, error.code, error.message)
    _record_status(method, code_pb2.Code.Name(status.code), error.message)
    await context.abort_with_status(_with_pushback(rpc_status.to_status(status), get_retry_after(error)))
    raise AssertionError("a call goes on after its end")


def _with_pushback(status: Any, seconds: float | None) -> grpc.Status:
    """Tells gRPC's own retries as well when to come back, which know nothing of RetryInfo."""
    pushback = ((RETRY_PUSHBACK_KEY, str(ceil_ms(seconds))),) if seconds else ()
    updated: grpc.Status = status._replace(trailing_metadata=(*status.trailing_metadata, *pushback))
    return updated


def create_server(
    service_names: Sequence[str],
    add_servicers: AddServicers,
    connection_options: GrpcConnectionOptions = GrpcConnectionOptions(),  # noqa: B008  (it cannot change)
    priority: Priority = Priority.NORMAL,
    request_bytes_max: int = REQUEST_BYTES_MAX,
) -> ServerWithHealth:
    """A server with reflection and health; the second value tells the health service whether we serve.

    Calls that do not say how much they matter have its `priority`.
    """
    interceptor = _ServerInterceptor(priority)
    server = grpc.aio.server(
        interceptors=[interceptor],
        options=[
            ("grpc.max_receive_message_length", request_bytes_max),
            ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
            ("grpc.max_metadata_size", METADATA_BYTES_MAX),
            # A second process on our port takes half of our calls.
            ("grpc.so_reuseport", int(connection_options.reuse_port)),
            *keepalive_options(KEEPALIVE_MS, KEEPALIVE_TIMEOUT_MS),
            ("grpc.server_handshake_timeout_ms", HANDSHAKE_TIMEOUT_MS),
            ("grpc.max_connection_age_ms", int(connection_options.max_age_seconds * 1000)),
            ("grpc.max_connection_age_grace_ms", CONNECTION_AGE_GRACE_MS),
            ("grpc.max_allowed_incoming_connections", CONNECTIONS_MAX),
            ("grpc.max_concurrent_streams", CONCURRENT_STREAMS_MAX),
            ("grpc.keepalive_permit_without_calls", 1),
            ("grpc.http2.min_recv_ping_interval_without_data_ms", PEER_KEEPALIVE_MS // 2),
        ],
    )
    stop = server.stop

    async def stop_with_streams(grace: float | None) -> None:
        """By itself it waits for those who hold a stream until the time is over."""
        # First they are told to go elsewhere with whatever is new.
        asyncio.get_running_loop().call_soon(interceptor.streams.close)
        await stop(grace)

    server.stop = stop_with_streams  # type: ignore[method-assign]  # its class cannot be extended
    add_servicers(server)
    _init_call_metrics(service_names)
    health_servicer = health.aio.HealthServicer()
    health_pb2_grpc.add_HealthServicer_to_server(health_servicer, server)
    enable_reflection((*service_names, health.SERVICE_NAME), server)

    async def set_serving(is_serving: bool) -> None:
        status = health_pb2.HealthCheckResponse.SERVING if is_serving else health_pb2.HealthCheckResponse.NOT_SERVING
        for name in ("", *service_names):
            await health_servicer.set(name, status)

    return server, set_serving


def keepalive_options(interval_ms: int, timeout_ms: int) -> list[tuple[str, int]]:
    return [
        ("grpc.keepalive_time_ms", interval_ms),
        ("grpc.keepalive_timeout_ms", timeout_ms),
        # By itself it is a minute, and the longer one counts.
        ("grpc.http2.ping_timeout_ms", timeout_ms),
    ]


def _init_call_metrics(service_names: Sequence[str]) -> None:
    """Every method begins with a count of zero: of answers, and of our failures."""
    for name in service_names:
        for method in descriptor_pool.Default().FindServiceByName(name).methods:
            full_name = f"{name}/{method.name}"
            metrics.GRPC_DURATION_SECONDS.labels(full_name)
            for code in ("OK", "INTERNAL", "UNAVAILABLE"):
                metrics.GRPC_CALLS.labels(full_name, code)
