"""Tests that trace contexts survive storage and batching, and that only final failures mark a span as failed."""

import asyncio
from collections.abc import Sequence

import pytest
from opentelemetry import baggage, trace
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import StatusCode

from dockyard.batching.batcher import Batcher
from dockyard.errors import DockyardError, InDoubtError, RejectedError, UnavailableError
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.tracing import process_spans
from dockyard.resilience.call_policy import CallPolicy
from dockyard.telemetry import names
from dockyard.telemetry.tracing import (
    UNTRACED,
    child_span,
    current_ids,
    current_traceparent,
    parse_trace_id,
    save_context,
    use_context,
)
from tests.support.tracing import in_trace

TRACE_ID = "0af7651916cd43dd8448eb211c80319c"
SAMPLED = f"00-{TRACE_ID}-b7ad6b7169203331-01"
NOT_SAMPLED = f"00-{'c' * 32}-b7ad6b7169203331-00"

tracer = trace.get_tracer(__name__)


def test_an_oversized_tracestate_is_not_sent_with_commands() -> None:
    with in_trace(SAMPLED, ",".join(f"k{number}={'v' * 200}" for number in range(5))):
        assert save_context() == {"traceparent": SAMPLED}


@pytest.mark.parametrize("stored", ["", "nonsense", f"00-{'0' * 32}-{'b' * 16}-01"])
def test_a_row_without_a_valid_traceparent_has_no_trace(
    stored: str, spans: InMemorySpanExporter
) -> None:
    with in_trace(stored), child_span("query"):
        assert not trace.get_current_span().get_span_context().is_valid
    assert parse_trace_id(stored) == ""
    assert spans.get_finished_spans() == ()


def test_background_work_starts_no_trace(spans: InMemorySpanExporter) -> None:
    with use_context(UNTRACED), tracer.start_as_current_span("poll"):
        assert (current_ids(), current_traceparent(), save_context()) == (("", ""), "", {})
    with child_span("call without a parent"):
        pass
    assert spans.get_finished_spans() == ()


def test_an_unsampled_trace_keeps_its_id_for_logs(spans: InMemorySpanExporter) -> None:
    with in_trace(NOT_SAMPLED), child_span("charge"):
        assert current_traceparent() == NOT_SAMPLED
    assert spans.get_finished_spans() == ()


@pytest.mark.parametrize(
    ("error", "events", "status"),
    [
        (RejectedError("declined", code="card-declined"), [names.REJECTED], StatusCode.ERROR),
        (UnavailableError("down"), [names.ATTEMPT_FAILED], StatusCode.UNSET),
        (InDoubtError("response lost"), [names.ATTEMPT_FAILED], StatusCode.UNSET),
        (UnavailableError("open", code="breaker-open"), [names.BREAKER_OPEN], StatusCode.UNSET),
        (KeyError("bug"), [], StatusCode.ERROR),
    ],
)
def test_only_final_errors_fail_a_span(
    error: Exception, events: list[str], status: StatusCode, spans: InMemorySpanExporter
) -> None:
    with in_trace(SAMPLED), pytest.raises(type(error)), child_span("charge"):
        raise error
    (span,) = spans.get_finished_spans()
    assert ([event.name for event in span.events], span.status.status_code) == (events, status)


@pytest.mark.parametrize(
    ("message", "exported"),
    [
        ("half \ud800", "half ?"),
        ("x" * 5_000, "x" * 1_000),
        (
            'invalid input syntax for type integer: "ada"',
            "invalid input syntax for type integer: [values hidden]",
        ),
    ],
    ids="abc",
)
def test_an_error_message_is_made_exportable(
    message: str, exported: str, spans: InMemorySpanExporter
) -> None:
    with in_trace(SAMPLED), pytest.raises(KeyError), child_span("charge"):
        raise type("Bug", (KeyError,), {"__str__": lambda _: message})()
    assert spans.get_finished_spans()[0].status.description == exported


async def test_retries_are_events_on_the_current_span(spans: InMemorySpanExporter) -> None:
    errors = [UnavailableError("down"), UnavailableError("still down")]

    async def call() -> None:
        if errors:
            raise errors.pop(0)

    with in_trace(SAMPLED), child_span("charge"):
        await CallPolicy("bank").call(call, idempotent=True, max_attempts=3, timeout_seconds=60)
    (span,) = spans.get_finished_spans()
    assert [event.name for event in span.events] == [names.ATTEMPT_FAILED, names.RETRY] * 2
    assert span.status.status_code is StatusCode.UNSET


async def test_a_batch_without_a_sampled_item_keeps_a_real_trace() -> None:
    async def handle(items: Sequence[str]) -> Sequence[str]:
        return [current_traceparent()] * len(items)

    batcher: Batcher[str, str] = Batcher("test", handle)

    with in_trace(NOT_SAMPLED):
        assert set(await asyncio.gather(batcher.submit("a"), batcher.submit("b"))) == {NOT_SAMPLED}


@pytest.mark.parametrize("traceparent", [NOT_SAMPLED, ""], ids=["unsampled", "missing"])
def test_an_event_that_is_not_sampled_is_processed_in_a_real_trace(traceparent: str) -> None:
    event = DeliveredEvent(
        "1", "orders", "OrderPlaced", "order", "ord_1", "", traceparent, b"", "orders", 1
    )

    with use_context(UNTRACED), process_spans("shipping", [event]) as (delivery,):
        assert current_traceparent() == delivery.traceparent != ""
        assert delivery.traceparent.startswith(traceparent)


async def test_a_batch_runs_in_its_first_sampled_trace_and_the_others_link_to_it(
    spans: InMemorySpanExporter,
) -> None:
    async def handle(items: Sequence[str]) -> Sequence[str | DockyardError]:
        with tracer.start_as_current_span("handler"):
            assert baggage.get_all() == {}, "one request's baggage must not apply to the others"
            return items

    batcher: Batcher[str, str] = Batcher("test", handle)

    async def submit(name: str, traceparent: str) -> None:
        with in_trace(traceparent, baggage=f"name={name}"), child_span(name):
            await batcher.submit(name)

    other = f"00-{'d' * 32}-{'b' * 16}-01"
    await asyncio.gather(
        submit("unsampled", NOT_SAMPLED), submit("first", SAMPLED), submit("second", other)
    )
    by_name = {span.name: span for span in spans.get_finished_spans()}
    assert by_name.keys() == {"handler", "first", "second"}
    assert by_name["handler"].parent == by_name["first"].context
    assert [link.context for link in by_name["second"].links] == [by_name["first"].context]
    assert by_name["first"].attributes == by_name["second"].attributes == {names.BATCH_SIZE: 3}
