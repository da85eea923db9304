"""Decode spans from OTLP export requests."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.common.v1.common_pb2 import AnyValue, KeyValue
from opentelemetry.proto.trace.v1 import trace_pb2

from libs.telemetry import names

Value = str | int | float | bool


@dataclass(frozen=True, slots=True)
class Span:
    """A finished span. Ids are hexadecimal, and times are nanoseconds since 1970.

    `links` maps span ids to their trace ids. `events` holds the events' names in order. `failure` describes the error
    of a failed span, and is empty otherwise.
    """

    service: str
    name: str
    trace_id: str
    span_id: str
    parent_id: str
    began_ns: int
    ended_ns: int
    state: str
    attributes: Mapping[str, Value]
    links: Mapping[str, str]
    failure: str
    kind: str = "internal"
    events: tuple[str, ...] = ()


def read(request: ExportTraceServiceRequest) -> Iterator[Span]:
    for resource in request.resource_spans:
        service = str(_attributes(resource.resource.attributes).get(names.SERVICE_NAME, ""))
        for scope in resource.scope_spans:
            yield from (_span(service, one) for one in scope.spans)


def _span(service: str, one: trace_pb2.Span) -> Span:
    attributes = _attributes(one.attributes)
    has_failed = one.status.code == trace_pb2.Status.STATUS_CODE_ERROR
    return Span(
        service=service,
        name=one.name,
        trace_id=one.trace_id.hex(),
        span_id=one.span_id.hex(),
        parent_id=one.parent_span_id.hex(),
        began_ns=one.start_time_unix_nano,
        ended_ns=max(one.end_time_unix_nano, one.start_time_unix_nano),
        state=one.trace_state,
        attributes=attributes,
        links={link.span_id.hex(): link.trace_id.hex() for link in one.links},
        failure=(one.status.message or str(attributes.get(names.ERROR_TYPE, "failed"))) if has_failed else "",
        kind=trace_pb2.Span.SpanKind.Name(one.kind).removeprefix("SPAN_KIND_").lower(),
        events=tuple(event.name for event in one.events),
    )


def _attributes(found: Iterable[KeyValue]) -> dict[str, Value]:
    return {one.key: _value(one.value) for one in found}


def _value(value: AnyValue) -> Value:
    kind = value.WhichOneof("value")
    found = getattr(value, kind) if kind else ""
    return found if isinstance(found, str | int | float | bool) else str(found)
