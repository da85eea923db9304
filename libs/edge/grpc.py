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

from libs.edge.grpc_errors import code_of, rich_status
from libs.edge.grpc_reflection import reflect
from libs.edge.grpc_streams import Streams
from libs.edge.validation import check_fields
from libs.kernel.errors import (
    DockyardError,
    Invalid,
    retry_after,
    whole_ms,
)
from libs.runtime.clock import SystemClock
from libs.runtime.connections import Connections
from libs.runtime.request_context import Priority, RequestContext, received, serving
from libs.telemetry import metrics, names
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import add_error_event, current_ids, mark_failed, tracer, unsampled_trace, use_context

# What is asked, as over HTTP. Read, a message may take thirty times as much memory.
REQUEST_BYTES_MAX = 256 * 1024
# What other services ask: 128 commands, each with 100 lines and with 8 KiB of its customer's baggage.
COMMANDS_BYTES_MAX = 2560 * 1024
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
HANDSHAKE_MS_MAX = 10_000
# For the calls that are under way when their connection has had its time: more than any of them waits.
LAST_CALLS_MS_MAX = 90_000
CONNECTIONS_MAX = 1_000
# Calls at once on one connection; more of them wait at their caller.
CALLS_MAX = 256
# In milliseconds (gRPC proposal A6).
PUSHBACK = "grpc-retry-pushback-ms"
# The status codes that mark a server span as failed, according to OpenTelemetry's conventions for gRPC.
SERVER_ERRORS = frozenset({"UNKNOWN", "DEADLINE_EXCEEDED", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS"})

log = get_logger(__name__)
_monotonic = SystemClock().monotonic


Context = grpc.aio.ServicerContext[Any, Any]
Method = Callable[[Any, Context], Awaitable[Any]]
AddServicers = Callable[[grpc.aio.Server], None]
Served = tuple[grpc.aio.Server, Callable[[bool], Awaitable[None]]]


class _Entrance(grpc.aio.ServerInterceptor):
    """Around every unary call: its trace, its metrics, and its error as a rich status. Streams are bounded."""

    def __init__(self, priority: Priority) -> None:
        self._priority = priority
        self.streams = Streams(_abort)
        # One for each method we have; made once, for they are asked for at every call.
        self._guarded: dict[str, grpc.RpcMethodHandler[Any, Any]] = {}

    async def intercept_service(self, continuation: Any, details: grpc.HandlerCallDetails) -> Any:
        known = self._guarded.get(details.method)
        if known is not None:
            return known
        handler = await continuation(details)
        if handler is None:
            return None
        method, read = details.method.removeprefix("/"), _reading(handler.request_deserializer)
        if handler.unary_unary is None:
            guarded = self.streams.bounded(method, handler, read)
        else:
            guarded = grpc.unary_unary_rpc_method_handler(
                _guarded(method, handler.unary_unary, self._priority),
                request_deserializer=read,
                response_serializer=handler.response_serializer,
            )
        self._guarded[details.method] = guarded
        return guarded


def _reading(read: Callable[[bytes], Any]) -> Callable[[bytes], Any]:
    """What cannot be read arrives as the error it is: grpc itself would say no more than UNKNOWN."""

    def reading(sent: bytes) -> Any:
        try:
            return read(sent)
        except DecodeError:
            return Invalid("the request is not the message that this method takes", code="malformed-body")

    return reading


def _guarded(method: str, behaviour: Method, priority: Priority) -> Method:
    seconds = metrics.GRPC_SECONDS.labels(method)
    # Each command of a batch is checked, and refused, by itself (batch_rpc).
    is_batch = method.endswith("/ExecuteBatch")
    is_health_check = method.startswith(f"{health.SERVICE_NAME}/")

    async def guarded(request: Any, context: Context) -> Any:
        metadata = context.invocation_metadata() or ()
        traced = use_context(unsampled_trace()) if is_health_check else _server_span(method, metadata)
        asked = _request_of(metadata, context, priority)
        with seconds.time(), traced, serving(asked):
            try:
                if not is_batch:
                    asked.check()
                if isinstance(request, Invalid):
                    raise request
                if not is_batch:
                    check_fields(request)
                response = await behaviour(request, context)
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

    return guarded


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


def _request_of(metadata: Iterable[tuple[str, str | bytes]], context: Context, priority: Priority) -> RequestContext:
    """What the caller says of the request, with the time that its gRPC timeout leaves."""
    # Its stub forgets that a caller may wait for ever.
    left = cast("float | None", context.time_remaining())
    return received(metadata, math.inf if left is None else _monotonic() + left, priority)


async def _abort(method: str, context: Context, error: Exception) -> NoReturn:
    """Ends the call with the error; what is a bug of ours is logged, once, and told as no more than that."""
    if not isinstance(error, DockyardError) or code_of(error) == code_pb2.INTERNAL:
        log.error("call failed", exc_info=error, extra={"method": method})
        error = DockyardError("the error is logged under this trace id", details={"trace_id": current_ids()[0]})
    status = rich_status(error)
    add_error_event(trace.get_current_span(), names.REJECTED, error.code, error.message)
    _record_status(method, code_pb2.Code.Name(status.code), error.message)
    await context.abort_with_status(_with_pushback(rpc_status.to_status(status), retry_after(error)))
    raise AssertionError("a call goes on after its end")


def _with_pushback(status: Any, seconds: float | None) -> grpc.Status:
    """Tells gRPC's own retries as well when to come back, which know nothing of RetryInfo."""
    pushback = ((PUSHBACK, str(whole_ms(seconds))),) if seconds else ()
    pushed: grpc.Status = status._replace(trailing_metadata=(*status.trailing_metadata, *pushback))
    return pushed


def create_server(
    service_names: Sequence[str],
    add_servicers: AddServicers,
    connections: Connections = Connections(),  # noqa: B008  (it cannot change)
    priority: Priority = Priority.NORMAL,
    request_bytes_max: int = REQUEST_BYTES_MAX,
) -> Served:
    """A server with reflection and health; the second value tells the health service whether we serve.

    Calls that do not say how much they matter have its `priority`.
    """
    entrance = _Entrance(priority)
    server = grpc.aio.server(
        interceptors=[entrance],
        options=[
            ("grpc.max_receive_message_length", request_bytes_max),
            ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
            ("grpc.max_metadata_size", METADATA_BYTES_MAX),
            # A second process on our port takes half of our calls.
            ("grpc.so_reuseport", int(connections.shares_port)),
            *keepalive(KEEPALIVE_MS, KEEPALIVE_TIMEOUT_MS),
            ("grpc.server_handshake_timeout_ms", HANDSHAKE_MS_MAX),
            ("grpc.max_connection_age_ms", int(connections.seconds_max * 1000)),
            ("grpc.max_connection_age_grace_ms", LAST_CALLS_MS_MAX),
            ("grpc.max_allowed_incoming_connections", CONNECTIONS_MAX),
            ("grpc.max_concurrent_streams", CALLS_MAX),
            ("grpc.keepalive_permit_without_calls", 1),
            ("grpc.http2.min_recv_ping_interval_without_data_ms", PEER_KEEPALIVE_MS // 2),
        ],
    )
    stop = server.stop

    async def stop_with_streams(grace: float | None) -> None:
        """By itself it waits for those who hold a stream until the time is over."""
        # First they are told to go elsewhere with whatever is new.
        asyncio.get_running_loop().call_soon(entrance.streams.end)
        await stop(grace)

    server.stop = stop_with_streams  # type: ignore[method-assign]  # its class cannot be extended
    add_servicers(server)
    _expect_calls(service_names)
    health_servicer = health.aio.HealthServicer()
    health_pb2_grpc.add_HealthServicer_to_server(health_servicer, server)
    reflect((*service_names, health.SERVICE_NAME), server)

    async def serving(yes: bool) -> None:
        status = health_pb2.HealthCheckResponse.SERVING if yes else health_pb2.HealthCheckResponse.NOT_SERVING
        for name in ("", *service_names):
            await health_servicer.set(name, status)

    return server, serving


def keepalive(every_ms: int, timeout_ms: int) -> list[tuple[str, int]]:
    return [
        ("grpc.keepalive_time_ms", every_ms),
        ("grpc.keepalive_timeout_ms", timeout_ms),
        # By itself it is a minute, and the longer one counts.
        ("grpc.http2.ping_timeout_ms", timeout_ms),
    ]


def _expect_calls(service_names: Sequence[str]) -> None:
    """Every method begins with a count of zero: of answers, and of our failures."""
    for name in service_names:
        for method in descriptor_pool.Default().FindServiceByName(name).methods:
            called = f"{name}/{method.name}"
            metrics.GRPC_SECONDS.labels(called)
            for code in ("OK", "INTERNAL", "UNAVAILABLE"):
                metrics.GRPC_CALLS.labels(called, code)
