"""Producer and consumer spans for events, named as in OpenTelemetry's messaging conventions.

Each event has its own span, although events are published and processed in batches. The span's context replaces the
event's `traceparent`, so a consumer is the child of its publisher, and the events it emits are its own children.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from msgspec.structs import replace
from opentelemetry.context import Context
from opentelemetry.trace import Span, SpanKind

from dockyard.jobs.table import JobSupersededError
from dockyard.messaging.event_envelopes import DeliveredEvent, OutgoingEvent
from dockyard.messaging.inbox import AlreadyConsumedError
from dockyard.telemetry import names
from dockyard.telemetry.tracing import (
    batch_context,
    format_traceparent,
    has_trace,
    record_error,
    restore_context,
    start_child_span,
    tracer,
    use_context,
)


def start_publish_span(event: OutgoingEvent) -> tuple[OutgoingEvent, Span]:
    """Start the tracing span for publishing an event, and return the event (with that trace context) and the span.

    The caller must end the span.
    """
    span = _start_span("publish", "send", SpanKind.PRODUCER, event)
    if span.is_recording():
        event = replace(event, traceparent=format_traceparent(span))
    return event, span


@contextmanager
def process_spans(
    group: str, deliveries: Sequence[DeliveredEvent]
) -> Iterator[Sequence[DeliveredEvent]]:
    """Open a tracing span for processing each received event, and yield the events with their spans attached.

    If the block raises `AlreadyConsumedError`, the spans are not exported.
    """
    traced = [_start_process_span(group, delivery) for delivery in deliveries]
    spans = [delivery.span for delivery in traced]

    try:
        with use_context(batch_context(spans)):
            yield traced
    except AlreadyConsumedError:
        spans.clear()
        raise
    except JobSupersededError:  # The event was replaced or claimed again, which is no failure.
        raise
    except Exception as error:
        # A batch's error cannot be attributed to one event. Each event is then retried alone.
        if len(spans) == 1:
            record_error(spans[0], error)
        raise
    finally:
        for span in spans:
            span.end()


def _start_process_span(group: str, delivery: DeliveredEvent) -> DeliveredEvent:
    span = _start_span("process", "process", SpanKind.CONSUMER, delivery)
    if span.get_span_context().is_remote:
        # The event's trace is not sampled, so the span has the publisher's ids.
        return replace(delivery, span=span)

    span.set_attribute(names.MESSAGING_GROUP, group)
    return replace(delivery, traceparent=format_traceparent(span), span=span)


def _start_span(
    operation: str, operation_type: str, kind: SpanKind, event: OutgoingEvent | DeliveredEvent
) -> Span:
    attributes = {
        names.MESSAGING_SYSTEM: "redis",
        names.MESSAGING_OPERATION: operation,
        names.MESSAGING_OPERATION_TYPE: operation_type,
        names.MESSAGING_DESTINATION: event.topic,
        names.MESSAGE_ID: event.id,
        names.EVENT_TYPE: event.type,
        names.EVENT_SUBJECT: event.subject,
    }

    name = f"{operation} {event.type.rpartition('.')[2]}"
    parent = restore_context(event.traceparent)
    if not has_trace(parent):  # For example, a record from another system.
        return tracer.start_span(name, Context(), kind, attributes)
    return start_child_span(name, parent, kind=kind, attributes=attributes)
