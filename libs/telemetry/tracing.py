"""Traces across every call, at next to no cost when nobody collects them.

With an OTLP endpoint the OpenTelemetry SDK records and exports. Without one no SDK is installed and a span costs half
a microsecond, but trace ids still exist and travel: a request that arrives without one is given a fresh, unsampled
W3C trace context, so the logs of all services name the same trace.

Beside a traceparent a caller may send a tracestate, which is for tracing systems, and baggage, which is for whoever
reads it: both are handed on as they are, as long as they travel and are not stored (ADR 8).
"""

import os
import platform
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar, Token
from types import TracebackType
from typing import NamedTuple

import msgspec
from msgspec.structs import replace
from opentelemetry import context as otel_context
from opentelemetry import trace
from opentelemetry.trace import (
    Link,
    NonRecordingSpan,
    Span,
    SpanContext,
    SpanKind,
    Status,
    StatusCode,
    TraceFlags,
    TraceState,
)

from libs.kernel.errors import Conflict, DockyardError, Invalid, Mismatch, NotFound, Refused
from libs.telemetry import names

# A collector that is not there holds up the end of a process by no more than this (6.7 s with the SDK's default of 10).
EXPORT_SECONDS_MAX = 2.0
# Whoever looks for a trace finds it at once, as people see it (after 5 s with the SDK's default).
EXPORT_DELAY_MS = 250
# So much is told of an error: a batch of the SDK's 512 spans fits into a request of 4 MB.
FAILURE_LETTERS_MAX = 1_000
# W3C Trace Context §3.2: version 00 has exactly these parts, a later one may append others after a dash.
_TRACEPARENT = re.compile(r"(?!ff)([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?")
# One as we send it on, which nearly all are that arrive.
_AS_SENT = re.compile(r"00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-0[01]")
# So much of a tracestate is kept; of a longer one the large members go first, then the last (Trace Context §3.3.1.5).
TRACESTATE_LETTERS_MAX = 512
_LARGE_MEMBER = 128
# W3C Baggage §3.3.2: so much of it is kept, in whole members.
BAGGAGE_LETTERS_MAX = 8192
BAGGAGE_MEMBERS_MAX = 64
_TOKEN = r"[!#$%&'*+.^_`|~0-9A-Za-z-]+"
_VALUE = r"[ \t]*=[ \t]*[!#-+\--:<-\[\]-~]*"
_BAGGAGE_MEMBER = re.compile(rf"{_TOKEN}{_VALUE}(?:[ \t]*;[ \t]*{_TOKEN}(?:{_VALUE})?)*")
# The names as HTTP has them, and as gRPC has them.
_HEADERS = frozenset(("traceparent", "tracestate", "baggage", b"traceparent", b"tracestate", b"baggage"))
# How a traceparent of ours ends whose trace is kept.
_KEPT = "-01"
_NO_TRACE, _NO_SPAN = "0" * 32, "0" * 16
# The peer did its work and said no: a failure neither of the call nor of anything it called.
_ANSWERS = (Invalid, NotFound, Conflict, Mismatch, Refused)

Attributes = Mapping[str, str] | Mapping[str, int] | Mapping[str, str | int]


class Extras(NamedTuple):
    """What a caller sent beside its traceparent, as the headers of these names have it."""

    tracestate: str = ""
    baggage: str = ""


NO_EXTRAS = Extras()


class _Where(msgspec.Struct, frozen=True):
    """Where in which trace we are, as it is sent along; `span` if it is one that this process records.

    Not in OpenTelemetry's own context: most spans are of traces that nobody keeps, and are asked only for these words.
    """

    traceparent: str = ""
    extras: Extras = NO_EXTRAS
    span: Span | None = None


_NOWHERE = _Where()
_where: ContextVar[_Where] = ContextVar("trace", default=_NOWHERE)


class _State:
    """Whether an SDK is installed: asked on every hot path, so a plain attribute."""

    recording = False
    tracer: trace.Tracer = trace.NoOpTracer()


def configure_tracing(
    service: str, otlp_endpoint: str | None, sample_ratio: float = 1.0, traces_per_second_max: int = 0
) -> Callable[[], None]:
    """Exports spans to `otlp_endpoint` (OTLP over gRPC, "http://host:4317"); returns what flushes and stops it.

    Of the traces that begin here a share is kept, and of those at most so many a second; 0 is no limit.
    """
    if not otlp_endpoint:
        return lambda: None
    # Imported here: they cost a third of a second, which a process that exports nothing need not pay.
    from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter  # noqa: PLC0415
    from opentelemetry.sdk.resources import Resource  # noqa: PLC0415
    from opentelemetry.sdk.trace import TracerProvider  # noqa: PLC0415
    from opentelemetry.sdk.trace.export import BatchSpanProcessor  # noqa: PLC0415
    from opentelemetry.sdk.trace.sampling import ParentBased  # noqa: PLC0415

    from libs.telemetry.sampling import LimitedRatio  # noqa: PLC0415

    provider = TracerProvider(
        sampler=ParentBased(LimitedRatio(sample_ratio, traces_per_second_max)),
        # In containers every process is number 1 and the host's name is the replica's.
        resource=Resource.create(
            {names.SERVICE_NAME: service, names.SERVICE_INSTANCE: f"{platform.node()}-{os.getpid()}"}
        ),
    )
    exporter = OTLPSpanExporter(
        endpoint=otlp_endpoint, insecure=not otlp_endpoint.startswith("https://"), timeout=EXPORT_SECONDS_MAX
    )
    provider.add_span_processor(BatchSpanProcessor(exporter, schedule_delay_millis=EXPORT_DELAY_MS))
    use_provider(provider)
    return provider.shutdown


def use_provider(provider: trace.TracerProvider | None) -> None:
    """Records spans with this provider; None stops recording."""
    _State.recording = provider is not None
    _State.tracer = provider.get_tracer("dockyard") if provider is not None else trace.NoOpTracer()


def is_kept() -> bool:
    """Whether a span of the current trace would be recorded."""
    return _State.recording and _where.get().traceparent.endswith(_KEPT)


def is_recording() -> bool:
    """Whether spans go anywhere; where they do not, callers skip preparing attributes."""
    return _State.recording


def _leave(token: Token[_Where]) -> None:
    # A block may end in another task than it began in: a generator's that was given up, for instance.
    try:
        _where.reset(token)
    except ValueError:
        return


class _Going:
    """Somewhere else in some trace for a block."""

    __slots__ = ("_to", "_token")

    def __init__(self, to: _Where) -> None:
        self._to = to

    def __enter__(self) -> None:
        self._token = _where.set(self._to)

    def __exit__(self, kind: object, error: object, where: object) -> None:
        _leave(self._token)


class _Spanning:
    """A span for a block: keeps the code of what the block raises; refusals are answers, not failures."""

    __slots__ = ("_span", "_token")

    def __init__(self, opened: Span) -> None:
        self._span = opened

    def __enter__(self) -> Span:
        context = self._span.get_span_context()
        extras = _extras(context.trace_state.to_header(), _where.get().extras.baggage)
        told = format_traceparent(context) if context.is_valid else ""
        self._token = _where.set(_Where(told, extras, self._span))
        return self._span

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, where: TracebackType | None
    ) -> None:
        _leave(self._token)
        if error is not None:
            code = error.code if isinstance(error, DockyardError) else type(error).__name__
            self._span.set_attribute(names.ERROR_CODE, code)
            # To be cancelled is no failure either.
            if isinstance(error, Exception) and not isinstance(error, _ANSWERS):
                self._span.set_status(Status(StatusCode.ERROR, _sayable(str(error))))
        self._span.end()


def _sayable(failure: str) -> str:
    """What UTF-8 cannot say, as half of a surrogate pair in somebody's JSON, would keep a whole batch from leaving."""
    return failure[:FAILURE_LETTERS_MAX].encode(errors="replace").decode()


def trace_of(headers: Iterable[tuple[str | bytes, str | bytes]]) -> tuple[str, Extras]:
    """The traceparent among a request's headers, and what came beside it.

    Lines of the other two are combined. Of two traceparents nobody can tell which is the caller's (W3C Trace Context
    §3.2): there is none then.
    """
    found = [(_text(name), _text(value)) for name, value in headers if name in _HEADERS]
    if not found:
        return "", NO_EXTRAS
    traceparents, states, baggage = (
        [value for name, value in found if name == wanted] for wanted in ("traceparent", "tracestate", "baggage")
    )
    extras = Extras(",".join(states), ",".join(baggage)) if states or baggage else NO_EXTRAS
    return traceparents[0] if len(traceparents) == 1 else "", extras


def _text(value: str | bytes) -> str:
    return value if isinstance(value, str) else value.decode("latin-1")


def start_root(traceparent: str | None, extras: Extras = NO_EXTRAS) -> AbstractContextManager[object]:
    """Enters a request: continues its caller's trace, or begins one that nobody sampled."""
    told = _told(traceparent)
    if extras is not NO_EXTRAS:
        extras = _extras(_read_tracestate(extras.tracestate) if told else "", _read_baggage(extras.baggage))
    return _Going(_Where(told or ("" if _State.recording else _fresh()), extras))


def start_unsampled() -> AbstractContextManager[object]:
    """Enters a request that is worth no trace, whatever its caller sent; its logs have an id all the same."""
    return _Going(_Where(_fresh()))


def go_on(traceparent: str, extras: Extras = NO_EXTRAS) -> AbstractContextManager[object]:
    """Enters a command of a batch: goes on in the trace that it brought, or else in the batch's."""
    told = _told(traceparent)
    if not told and not extras.baggage:
        return _NOTHING
    here = _where.get()
    baggage = _read_baggage(extras.baggage) if extras.baggage else here.extras.baggage
    if not told:
        return _Going(replace(here, extras=_extras(here.extras.tracestate, baggage)))
    return _Going(_Where(told, _extras(_read_tracestate(extras.tracestate), baggage)))


def span(
    name: str,
    *,
    traceparent: str | None = None,
    kind: SpanKind = SpanKind.INTERNAL,
    attributes: Attributes | None = None,
    links: Sequence[str] = (),
) -> AbstractContextManager[Span | None]:
    """A span for a block; its parent is `traceparent` if given, else the current span."""
    told, here = _told(traceparent), _where.get()
    parent = told or here.traceparent
    if not _State.recording or (parent and not parent.endswith(_KEPT)):
        # Whoever began this trace decided that nobody keeps it: not worth asking the SDK again.
        return _Going(_Where(told, _extras("", here.extras.baggage))) if told else _NOTHING
    linked = [Link(one) for one in map(parse, links) if one is not None]
    above = here.span if not told else None
    if above is None and (remote := parse(parent, "" if told else here.extras.tracestate)):
        above = NonRecordingSpan(remote)
    context = trace.set_span_in_context(above, otel_context.Context()) if above else otel_context.Context()
    return _Spanning(_State.tracer.start_span(name, context, kind, attributes, linked))


def together(traceparents: Iterable[str]) -> tuple[str | None, Sequence[str]]:
    """Of what is done for several at once: the trace that it belongs to, and those that it is linked to.

    Only traces that are kept count: else their part would be missing wherever they are not the first.
    """
    told = list(dict.fromkeys(traceparents))
    kept = [one for one in told if one.endswith(_KEPT)]
    return (kept[0], kept[1:]) if kept else (told[0] if told else None, ())


def current_traceparent() -> str:
    """The W3C traceparent to send along; "" outside any trace."""
    return _where.get().traceparent


def current_extras() -> Extras:
    """What came beside the traceparent, as far as it can be read."""
    return _where.get().extras


def trace_headers(*, with_baggage: bool) -> dict[str, str]:
    """What to send along with a call; baggage only to services of ours: it may tell of customers."""
    tracestate, baggage = current_extras()
    headers = {"traceparent": current_traceparent(), "tracestate": tracestate, "baggage": with_baggage and baggage}
    return {name: value for name, value in headers.items() if value}


def current_ids() -> tuple[str, str]:
    """Trace id and span id as hexadecimal; empty outside any trace."""
    traceparent = _where.get().traceparent
    return traceparent[3:35], traceparent[36:52]


def format_traceparent(context: SpanContext) -> str:
    return f"00-{context.trace_id:032x}-{context.span_id:016x}-{context.trace_flags & 1:02x}"


def trace_id_of(traceparent: str) -> str:
    """The trace that it names; "" when it is not one."""
    return _told(traceparent)[3:35]


def _told(traceparent: str | None) -> str:
    """The traceparent as we send it on; "" when it is not one."""
    if not traceparent:
        return ""
    if _AS_SENT.fullmatch(traceparent):
        return traceparent
    found = _TRACEPARENT.fullmatch(traceparent)
    if found is None:
        return ""
    version, trace_id, span_id, flags, more = found.groups()
    if (version == "00" and more) or trace_id == _NO_TRACE or span_id == _NO_SPAN:
        return ""
    return f"00-{trace_id}-{span_id}-{int(flags, 16) & 1:02x}"


def parse(traceparent: str | None, tracestate: str = "") -> SpanContext | None:
    """The remote span a traceparent names; None when it is not one."""
    told = _told(traceparent)
    if not told:
        return None
    state = TraceState.from_header([tracestate]) if tracestate else None
    return SpanContext(int(told[3:35], 16), int(told[36:52], 16), True, TraceFlags(int(told[-2:], 16)), state)


def _extras(tracestate: str, baggage: str) -> Extras:
    return Extras(tracestate, baggage) if tracestate or baggage else NO_EXTRAS


def _read_tracestate(header: str) -> str:
    """Empty when any part of it is malformed, as the specification wants it."""
    if not header:
        return ""
    if len(header) > TRACESTATE_LETTERS_MAX:
        small = [member for member in header.split(",") if len(member) <= _LARGE_MEMBER]
        header = _cut(",".join(small), TRACESTATE_LETTERS_MAX)
    return TraceState.from_header([header]).to_header()


def _read_baggage(header: str) -> str:
    """The members that can be read, in their order."""
    if not header:
        return ""
    members = [member.strip(" \t") for member in header.split(",")]
    readable = [member for member in members if _BAGGAGE_MEMBER.fullmatch(member)]
    return _cut(",".join(readable[:BAGGAGE_MEMBERS_MAX]), BAGGAGE_LETTERS_MAX)


def _cut(members: str, letters_max: int) -> str:
    """As many whole members as there is room for."""
    return members if len(members) <= letters_max else members[: letters_max + 1].rpartition(",")[0]


def _fresh() -> str:
    """A trace that nobody sampled."""
    random = os.urandom(24).hex()
    return f"00-{random[:32]}-{random[32:]}-00"


_NOTHING: AbstractContextManager[None] = nullcontext()
