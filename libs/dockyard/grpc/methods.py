"""The wrapper of every gRPC method, unary or streaming: its span, metrics, access rule, validation and errors."""

import asyncio
import inspect
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import AbstractContextManager, aclosing, contextmanager, nullcontext
from dataclasses import dataclass, field
from typing import Any, NoReturn, cast

import grpc
from google.rpc import code_pb2
from grpc_status import rpc_status
from msgspec.structs import replace
from opentelemetry import propagate, trace
from opentelemetry.context import Context
from opentelemetry.trace import SpanKind

from dockyard.clock import SystemClock, fail_on_stray_cancellation
from dockyard.errors import (
    DockyardError,
    InDoubtError,
    ceil_ms,
    find_error,
    get_retry_after,
    list_errors,
)
from dockyard.grpc.call_memory import (
    CallMemory,
    GrpcMemoryLimiter,
    ServicerContext,
    wrap_deserializer,
    wrap_serializer,
)
from dockyard.grpc.errors import RETRY_PUSHBACK_KEY, find_wire_kind, to_rich_status
from dockyard.grpc.shutdown import ShutdownTimeout
from dockyard.grpc.standard_services import HEALTH_CHECKS, HEALTH_WATCH, REFLECTION_METHODS
from dockyard.grpc.streams import ClientGoneError, GrpcStreamLimiter, StreamContext
from dockyard.grpc.validation import validate_message
from dockyard.request.caller import Caller
from dockyard.request.metadata import (
    Priority,
    RequestMetadata,
    current_request,
    parse_request_metadata,
    serve_request,
    set_request_metadata,
)
from dockyard.telemetry import metrics, names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import (
    add_error_event,
    current_ids,
    mark_failed,
    redact_error,
    tracer,
    unsampled_trace,
    use_context,
)

# The limit for a health check or a reflection request. Reflection repeats the request in its response.
MAX_STANDARD_REQUEST_BYTES = 4 * 1024
# The status codes that mark a server span as failed, according to OpenTelemetry's conventions for gRPC.
SERVER_ERRORS = frozenset(
    {"UNKNOWN", "DEADLINE_EXCEEDED", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS"}
)

# These streams never end by themselves, so they get no drain time.
STANDARD_STREAMS = REFLECTION_METHODS | {HEALTH_WATCH}
# This stream carries the commands of many sagas. Its servicer gives each command a span, and counts each message as
# one call. When the server stops, the stream stops reading at once, and finishes the commands that it has read.
COMMAND_STREAM = "dockyard.v1.ParticipantService/Execute"
# The servicer validates and rejects the commands of these methods individually.
COMMAND_METHODS = frozenset({COMMAND_STREAM, "dockyard.v1.ParticipantService/ExecuteBatch"})

log = get_logger(__name__)
_monotonic = SystemClock().monotonic

# Takes a method's full name and a `ServicerContext`. Returns the caller, or None if the method needs none, or raises.
Authoriser = Callable[[str, ServicerContext], Awaitable[Caller | None]]


@dataclass(frozen=True, slots=True)
class ServerLimits:
    """The limits that the calls of one server share.

    Attributes:
        memory: Limits the memory of all calls.
        streams: Limits the open streams of each connection.
        at_stop: Expires as soon as the server stops.
        after_drain: Expires when the server has been stopping for its drain time.
    """

    memory: GrpcMemoryLimiter
    streams: GrpcStreamLimiter = field(default_factory=GrpcStreamLimiter)
    at_stop: ShutdownTimeout = field(default_factory=ShutdownTimeout)
    after_drain: ShutdownTimeout = field(default_factory=ShutdownTimeout)


class ServedMethod:
    """A servicer's method of any of the four kinds, with everything that the server does around a call.

    Args:
        name: The full name, such as `travel.v1.TripService/GetTrip`.
        handler: The handler that the servicer has registered.
        authorise: Runs before every call, except a unary health check.
        limits: Those of the server.
    """

    def __init__(
        self,
        name: str,
        handler: grpc.RpcMethodHandler[Any, Any],
        authorise: Authoriser,
        limits: ServerLimits,
    ) -> None:
        self._name = name
        self._handler = handler
        self._authorise = authorise
        self._limits = limits

        self._function: Any = (
            handler.unary_unary
            or handler.unary_stream
            or handler.stream_unary
            or handler.stream_stream
        )
        self._serialize = wrap_serializer(handler.response_serializer)
        self._is_standard = name in HEALTH_CHECKS | STANDARD_STREAMS
        self._shutdown = limits.at_stop if name in STANDARD_STREAMS else limits.after_drain
        self._duration = metrics.GRPC_DURATION_SECONDS.labels(name)

    def create_handler(self) -> grpc.RpcMethodHandler[Any, Any]:
        """Return the handler that gRPC calls instead of the servicer's.

        gRPC reads a single request before it calls the handler, but leaves a stream of requests to the handler. The two
        are the same on the wire. So every method is served as a client stream, and can refuse a call on its metadata.
        """
        max_size = self._limits.memory.max_request_bytes
        if self._is_standard:
            max_size = MAX_STANDARD_REQUEST_BYTES
        deserialize = wrap_deserializer(self._handler.request_deserializer, max_size)

        serve: Any = self._serve_as_generator if self._handler.response_streaming else self._serve
        if self._handler.response_streaming:
            return grpc.stream_stream_rpc_method_handler(serve, deserialize, self._serialize)
        return grpc.stream_unary_rpc_method_handler(serve, deserialize)

    async def _serve_as_generator(
        self, requests: object, context: ServicerContext
    ) -> AsyncIterator[None]:
        """Serve a stream of responses. OpenTelemetry's instrumentation of gRPC accepts only a generator for that.

        The responses go through `context.write`. An error of a write, and the call's timeouts, would not reach a
        generator that is suspended at a `yield`.
        """
        await self._serve(requests, context)
        return
        yield  # type: ignore[unreachable]

    async def _serve(self, _requests: object, context: ServicerContext) -> bytes | None:
        """Serve one call, and return its serialised response unless it has a stream of responses."""
        metadata = context.invocation_metadata() or ()
        request_metadata = _build_request_metadata(metadata, context)
        is_command_stream = self._name == COMMAND_STREAM
        timer = nullcontext() if is_command_stream else self._duration.time()

        with timer, self._trace(metadata), serve_request(request_metadata):
            try:
                async with self._shutdown.limit():
                    with fail_on_stray_cancellation():
                        response = await self._handle(context)
            except asyncio.CancelledError:
                _record_status(self._name, "CANCELLED")
                raise
            except Exception as error:  # noqa: BLE001  (outermost handler: internal errors must not reach the client)
                await self._fail(context, error)

            if not is_command_stream:
                _record_status(self._name, _get_status_name(context))
        return response

    def _trace(self, metadata: Iterable[tuple[str, str | bytes]]) -> AbstractContextManager[None]:
        if self._name == COMMAND_STREAM:
            return use_context(Context())  # Each command has its own trace.
        return unsampled_trace() if self._is_standard else _server_span(self._name, metadata)

    async def _handle(self, context: ServicerContext) -> bytes | None:
        call = await self._admit(context)

        if self._handler.unary_unary is not None:
            # No variable holds the messages, so that they are freed as early as possible.
            return self._serialize(
                await self._function(await self._read_request(call, context), context)
            )

        limit_read = self._limits.at_stop.limit if self._name == COMMAND_STREAM else nullcontext
        stream = StreamContext(context, call, self._validate, limit_read)
        if self._handler.request_streaming:
            request = stream
        else:
            request = await self._read_request(call, context)

        with self._limits.streams.slot(context):
            try:
                return await self._handle_stream(request, stream)
            finally:
                await stream.wait_for_headers()

    async def _handle_stream(self, request: Any, stream: StreamContext) -> bytes | None:
        """Run a streaming method, which yields its responses, writes them, or returns a single one."""
        result = self._function(request, stream)

        if inspect.isasyncgen(result):
            async with aclosing(result) as responses:
                async for response in responses:
                    await stream.write(response)
            return None

        response = await result
        return None if self._handler.response_streaming else self._serialize(response)

    async def _admit(self, context: ServicerContext) -> CallMemory:
        """Authorise a call, record its caller in the request metadata, and reserve its memory."""
        memory = self._limits.memory
        caller = None
        call_bytes = memory.measure_call(context)

        if self._name not in HEALTH_CHECKS:
            with memory.verifying(context, call_bytes):
                caller = await self._authorise(self._name, context)

            request = current_request()
            # Only a service can raise the priority.
            priority = request.priority
            if not (caller and caller.is_service):
                priority = max(priority, Priority.NORMAL)
            set_request_metadata(replace(request, caller=caller, priority=priority))

        is_client_stream = self._handler.request_streaming
        return memory.admit(context, caller, call_bytes, is_client_stream=is_client_stream)

    async def _read_request(self, call: CallMemory, context: ServicerContext) -> Any:
        request = await call.read_request(context)
        if self._name not in COMMAND_METHODS:
            current_request().raise_if_expired()
        self._validate(request)
        return request

    def _validate(self, request: Any) -> None:
        if self._name not in COMMAND_METHODS:
            validate_message(request)

    async def _fail(self, context: ServicerContext, error: Exception) -> NoReturn:
        """End a call whose method has raised an error, which may be in an `ExceptionGroup`."""
        if aborted := find_error(error, (grpc.aio.AbortError,)):
            _record_status(self._name, _get_status_name(context))
            raise aborted

        if find_error(error, (ClientGoneError,)):
            # This is not logged, because any client could flood the log.
            _record_status(self._name, "CANCELLED")
            raise asyncio.CancelledError

        if isinstance(error, NotImplementedError):
            # Generated servicers raise this for a method that the service does not override.
            _record_status(self._name, "UNIMPLEMENTED")
            await context.abort(grpc.StatusCode.UNIMPLEMENTED, f"{self._name} is not implemented")

        await _abort(self._name, context, error)


@contextmanager
def _server_span(method: str, metadata: Iterable[tuple[str, str | bytes]]) -> Iterator[None]:
    """Open a server span that continues the client's trace, if any. `_record_status` sets the span's status."""
    headers: dict[str, str] = {}
    for name, value in metadata:
        if isinstance(value, str):
            headers[name] = f"{headers[name]},{value}" if name in headers else value

    with (
        use_context(propagate.extract(headers, Context())),
        tracer.start_as_current_span(
            method,
            kind=SpanKind.SERVER,
            attributes={names.RPC_SYSTEM: "grpc", names.RPC_METHOD: method},
            record_exception=False,
            set_status_on_exception=False,
        ),
    ):
        yield


def _get_status_name(context: ServicerContext) -> str:
    """Return the status that a handler has chosen with `abort` or `set_code`, or else `OK`."""
    code = cast("Any", context).code()  # The type stub omits None.
    return code.name if isinstance(code, grpc.StatusCode) else "OK"


def _record_status(method: str, code: str, message: str = "") -> None:
    """Count a finished gRPC call in the metrics, and set its status code on the current span."""
    metrics.GRPC_CALLS.labels(method, code).inc()
    span = trace.get_current_span()
    span.set_attribute(names.RPC_STATUS, code)
    if code in SERVER_ERRORS:
        mark_failed(span, code, message)


def _build_request_metadata(
    metadata: Iterable[tuple[str, str | bytes]], context: ServicerContext
) -> RequestMetadata:
    """Build the `RequestMetadata` from a gRPC call's metadata, with the call's timeout as its deadline."""
    # The type stub omits None, which means that the client set no deadline.
    remaining = cast("float | None", context.time_remaining())
    deadline = math.inf if remaining is None else _monotonic() + remaining
    return parse_request_metadata(metadata, deadline)


async def _abort(method: str, context: ServicerContext, error: BaseException) -> NoReturn:
    """Abort a gRPC call with the status code and `google.rpc.Status` details that describe an exception.

    An unexpected error is logged, and the client receives only INTERNAL and the trace id.
    """
    errors = list_errors(error)
    if all(isinstance(item, DockyardError) for item in errors):  # Unwrap those of a `TaskGroup`.
        error = find_error(error, (InDoubtError,)) or errors[0]

    if not isinstance(error, DockyardError) or find_wire_kind(error).code == code_pb2.INTERNAL:
        log.error("gRPC call failed", exc_info=error, extra={"method": method})
        error = DockyardError(
            "the error is logged under this trace id", details={"trace_id": current_ids()[0]}
        )

    status = to_rich_status(error)
    error_code, message = redact_error(error)
    add_error_event(trace.get_current_span(), names.REJECTED, error_code, message)
    _record_status(method, code_pb2.Code.Name(status.code), message)

    try:
        grpc_status = _with_pushback(rpc_status.to_status(status), get_retry_after(error))
        await context.abort_with_status(grpc_status)
    except grpc.aio.InternalError:
        # The client has gone. gRPC would log this error, so any client could flood the log.
        raise asyncio.CancelledError from None
    raise AssertionError("abort_with_status must raise")


def _with_pushback(status: Any, seconds: float | None) -> grpc.Status:
    """Add a retry delay to a gRPC status as a pushback trailer, because gRPC's own retries ignore `RetryInfo`."""
    pushback = ((RETRY_PUSHBACK_KEY, str(ceil_ms(seconds))),) if seconds else ()
    updated: grpc.Status = status._replace(trailing_metadata=(*status.trailing_metadata, *pushback))
    return updated
