"""Distributed tracing on the OpenTelemetry API.

Application code can use `opentelemetry.trace` directly. This module adds what no instrumentation package does:

- saving a trace context in a database row or a command, and restoring it in another process;
- linking a request to the wait that it ends, in another trace;
- running a batch of commands that belong to different traces;
- keeping polling out of the trace store, and starting a trace for application code that no request has caused;
- recording Dockyard's errors, so that only final failures mark a span as failed.
"""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from datetime import datetime
from hashlib import blake2b
from secrets import randbits

from opentelemetry import context as otel_context
from opentelemetry import trace
from opentelemetry.baggage.propagation import W3CBaggagePropagator
from opentelemetry.context import Context
from opentelemetry.propagators.composite import CompositePropagator
from opentelemetry.trace import NonRecordingSpan, Span, SpanContext, SpanKind, StatusCode
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
from opentelemetry.util.types import Attributes

from dockyard.errors import DockyardError, InDoubtError, PendingError, UnavailableError
from dockyard.payloads import hide_quoted_values
from dockyard.redaction import redact, redact_code
from dockyard.telemetry import names

# Keeps an export of 512 spans below gRPC's 4 MB message limit.
MAX_ERROR_MESSAGE_CHARS = 1_000
# The size that W3C Trace Context (§3.3.1.5) recommends. It bounds a message that carries many commands.
MAX_TRACESTATE_CHARS = 512

tracer = trace.get_tracer("dockyard")

# Rows and commands have W3C fields, whatever `OTEL_PROPAGATORS` selects for request headers.
_TRACE_CONTEXT = TraceContextTextMapPropagator()
_W3C = CompositePropagator([_TRACE_CONTEXT, W3CBaggagePropagator()])
_span_id_key: ContextVar[str] = ContextVar("span id key", default="")

_BACKGROUND_TRACE_ID = 1
_EXCLUDED_TRACE_ID = 2
UNTRACED = trace.set_span_in_context(
    NonRecordingSpan(SpanContext(_BACKGROUND_TRACE_ID, 1, is_remote=False)), Context()
)
"""The trace context of the framework's polling. It is not sampled, so instrumented calls under it start no traces.

Its ids are placeholders. They are never stored or sent, and application code runs in `leave_polling`.
"""


def current_traceparent() -> str:
    """Return the W3C `traceparent` of the current span, to store in a row."""
    return format_traceparent(trace.get_current_span())


def restore_context(traceparent: str, tracestate: str = "", baggage: str = "") -> Context:
    """Rebuild an OpenTelemetry context from saved W3C fields. It has no span if `traceparent` is invalid."""
    fields = {"traceparent": traceparent, "tracestate": tracestate, "baggage": baggage}
    present = {name: value for name, value in fields.items() if value}
    return _W3C.extract(present, Context())


def save_context() -> dict[str, str]:
    """Return the current W3C trace fields (`traceparent`, `tracestate`, `baggage`) to send to another service.

    Fields that are not set are omitted, and so is an oversized `tracestate`.
    """
    fields: dict[str, str] = {}
    with leave_polling():
        _W3C.inject(fields)

    if len(fields.get("tracestate", "")) > MAX_TRACESTATE_CHARS:
        del fields["tracestate"]
    return fields


def unsampled_trace() -> AbstractContextManager[None]:
    """Run a `with` block, such as one round of a polling loop, in a new trace that is not sampled.

    Its logs still have a trace id. Only a parent-based sampler, which is OpenTelemetry's default, obeys this.
    """
    span = _new_unsampled_span()
    return use_context(trace.set_span_in_context(span, Context()))


def _new_unsampled_span() -> Span:
    return NonRecordingSpan(SpanContext(randbits(128), randbits(64), is_remote=False))


def leave_polling() -> AbstractContextManager[None]:
    """Run a `with` block without the placeholder `UNTRACED`, as application code must. A real trace stays current."""
    is_polling = trace.get_current_span().get_span_context().trace_id == _BACKGROUND_TRACE_ID
    return use_context(Context()) if is_polling else nullcontext()


@contextmanager
def use_context(context: Context) -> Iterator[None]:
    """Make `context` the current OpenTelemetry context for a block."""
    token = otel_context.attach(context)
    try:
        yield
    finally:
        otel_context.detach(token)


@contextmanager
def span_id_from(key: str) -> Iterator[None]:
    """Derive the id of the tracing span started in a `with` block from `key`, so other processes can compute it."""
    token = _span_id_key.set(key)
    try:
        yield
    finally:
        _span_id_key.reset(token)


def derived_span_id() -> int | None:
    """Return the tracing span id hashed from the key of the enclosing `span_id_from` block, or None outside one."""
    key = _span_id_key.get()
    return _hash_span_id(key) if key else None


def _hash_span_id(key: str) -> int:
    digest = blake2b(key.encode(), digest_size=8).digest()
    return int.from_bytes(digest)


def wait_span_key(owner_id: str, step: str) -> str:
    """Return the key for `span_id_from` of a saga's wait.

    The arguments are what the code that ends the wait knows: the saga's id and the step's name for a signal, and the
    transaction's id and the command's step for a pending action.
    """
    return f"wait {owner_id} {step}"


def link_to_wait(verb: str, owner_id: str, step: str, traceparent: str) -> None:
    """Link the current span, such as that of a webhook, to the span of the wait that it ends. See `wait_span_key`.

    A link has one direction, so the waiting saga's trace gets the short span `<verb> <step>` under `traceparent`, with
    a link back.
    """
    cause = trace.get_current_span()
    marker = start_child_span(f"{verb} {step}", restore_context(traceparent))

    ids = marker.get_span_context()
    if ids.trace_flags.sampled and cause.is_recording():
        wait_id = _hash_span_id(wait_span_key(owner_id, step))
        wait = SpanContext(ids.trace_id, wait_id, is_remote=True, trace_flags=ids.trace_flags)
        transaction_id, _, _ = owner_id.partition("/")

        cause.add_link(wait)
        cause.set_attribute(names.TRANSACTION_ID, transaction_id)
        marker.add_link(cause.get_span_context())

    marker.end()


def format_traceparent(span: Span) -> str:
    """Return the W3C `traceparent` of a span, or an empty string if the span belongs to no trace."""
    if span.get_span_context().trace_id == _BACKGROUND_TRACE_ID:
        return ""

    fields: dict[str, str] = {}
    _TRACE_CONTEXT.inject(fields, trace.set_span_in_context(span, Context()))
    return fields.get("traceparent", "")


UNTRACED_TRACEPARENT = format_traceparent(
    NonRecordingSpan(SpanContext(_EXCLUDED_TRACE_ID, 1, is_remote=False))
)
"""A value for the `traceparent` header that excludes a request from tracing, as a load generator needs."""


def current_ids(context: Context | None = None) -> tuple[str, str]:
    """Return the trace id and the span id in hexadecimal. Both are empty outside a trace and during polling."""
    ids = trace.get_current_span(context).get_span_context()
    if not ids.is_valid or ids.trace_id in {_BACKGROUND_TRACE_ID, _EXCLUDED_TRACE_ID}:
        return "", ""
    return trace.format_trace_id(ids.trace_id), trace.format_span_id(ids.span_id)


def parse_trace_id(traceparent: str) -> str:
    """Return the trace id in a `traceparent`, or an empty string if it is malformed."""
    trace_id, _ = current_ids(restore_context(traceparent))
    return trace_id


def start_child_span(
    name: str,
    parent: Context | None = None,
    *,
    kind: SpanKind = SpanKind.INTERNAL,
    attributes: Attributes = None,
    start_time: datetime | None = None,
) -> Span:
    """Start a span under `parent` (default: the current context). The caller must end the span.

    This never starts a trace. If the parent is missing or not sampled, the span records nothing and has the parent's
    ids.
    """
    ids = trace.get_current_span(parent).get_span_context()
    if not ids.trace_flags.sampled:
        return NonRecordingSpan(ids)

    start_ns = int(start_time.timestamp() * 1e9) if start_time else None
    return tracer.start_span(name, parent, kind, attributes, start_time=start_ns)


def start_outgoing_span(name: str, attributes: Attributes) -> Span:
    """Start a client span, whose ids are sent to the server. Without a current span, it starts a trace."""
    parent = trace.get_current_span().get_span_context()
    if parent.trace_id in {_BACKGROUND_TRACE_ID, _EXCLUDED_TRACE_ID}:
        return _new_unsampled_span()

    if parent.is_valid:
        return start_child_span(name, kind=SpanKind.CLIENT, attributes=attributes)
    return tracer.start_span(name, kind=SpanKind.CLIENT, attributes=attributes)


def use_span(span: Span) -> AbstractContextManager[Span]:
    """Make `span` the current span for a block, without ending it or recording the block's exceptions."""
    return trace.use_span(span, record_exception=False, set_status_on_exception=False)


def child_span(
    name: str, *, kind: SpanKind = SpanKind.INTERNAL, attributes: Attributes = None
) -> AbstractContextManager[Span]:
    """Run a `with` block in a new child of the current tracing span, and record any exception on that child."""
    return _run_in(start_child_span(name, kind=kind, attributes=attributes))


def root_span(name: str, *, attributes: Attributes = None) -> AbstractContextManager[Span]:
    """Run a `with` block in a new trace, with a link to the current span."""
    cause = trace.get_current_span().get_span_context()
    if cause.trace_id == _EXCLUDED_TRACE_ID:
        return child_span(name)

    links = [trace.Link(cause)] if cause.trace_flags.sampled else []
    span = tracer.start_span(name, Context(), attributes=attributes, links=links)
    return _run_in(span)


def has_trace(context: Context | None = None) -> bool:
    """Return whether work belongs to a trace, sampled or not. A background task has none."""
    ids = trace.get_current_span(context).get_span_context()
    return ids.trace_id not in {trace.INVALID_TRACE_ID, _BACKGROUND_TRACE_ID}


def ensure_trace(name: str) -> AbstractContextManager[object]:
    """Run a `with` block in the current trace, or under the root span `name` if there is none."""
    return nullcontext() if has_trace() else root_span(name)


@contextmanager
def _run_in(span: Span) -> Iterator[Span]:
    try:
        with use_span(span):
            yield span
    except Exception as error:
        record_error(span, error)
        raise
    finally:
        span.end()


def batch_context(spans: Sequence[Span]) -> Context:
    """Return the trace context for work that is done once for several spans, such as a group commit.

    A span has only one parent, so the work belongs to the first recording span. Spans of other traces get a link to
    that span, and all spans get the batch size as an attribute. If none records, the work belongs to the first trace.
    """
    recorded = [span for span in spans if span.is_recording()]
    if not recorded:
        traced = (span for span in spans if span.get_span_context().is_valid)
        first = next(traced, trace.get_current_span())
        return trace.set_span_in_context(first, Context())

    for span in recorded:
        span.set_attribute(names.BATCH_SIZE, len(spans))

    leader = recorded[0].get_span_context()
    for span in recorded:
        if span.get_span_context().trace_id != leader.trace_id:
            span.add_link(leader)
    return trace.set_span_in_context(recorded[0], Context())


def record_error(span: Span, error: Exception) -> None:
    """Record an exception on a tracing span.

    A retryable error (`UnavailableError`, `InDoubtError`) only adds an event, because the operation may still succeed.
    A rejection or an unexpected exception marks the span as failed.
    """
    if isinstance(error, PendingError):
        span.add_event(names.PENDING)
    elif isinstance(error, UnavailableError | InDoubtError):
        event = names.BREAKER_OPEN if error.code == "breaker-open" else names.ATTEMPT_FAILED
        add_error_event(span, event, *redact_error(error))
    elif isinstance(error, DockyardError):
        code, message = redact_error(error)
        add_error_event(span, names.REJECTED, code, message)
        mark_failed(span, code, message)
    else:
        mark_failed(span, type(error).__name__, redact(error, error))


def redact_error(error: DockyardError) -> tuple[str, str]:
    """Return an error's code and message for a span, without personal data."""
    return redact_code(error.code, error), redact(error.message, error)


def add_error_event(span: Span, event: str, code: str, message: str) -> None:
    """Add an event with an error's code and message to a span, without changing the span's status."""
    span.add_event(event, {names.ERROR_TYPE: code, names.ERROR_MESSAGE: _sanitise_message(message)})


def mark_failed(span: Span, code: str, message: str) -> None:
    """Mark a tracing span as failed, with an error code and message. Jaeger shows such a span in red."""
    span.set_attribute(names.ERROR_TYPE, code)
    span.set_status(StatusCode.ERROR, _sanitise_message(message))


def _sanitise_message(message: str) -> str:
    """Shorten a span's error message and replace lone surrogates, which make the trace exporter drop its batch."""
    shortened = hide_quoted_values(message)[:MAX_ERROR_MESSAGE_CHARS]
    return shortened.encode(errors="replace").decode()
