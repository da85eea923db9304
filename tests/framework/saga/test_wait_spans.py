"""The span of a saga's wait, and its links with the request that ends it."""

from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from dockyard import ServiceSettings
from dockyard.telemetry.tracing import tracer
from tests.framework.saga.loans import (
    THREE_DAYS,
    Loans,
    Review,
    declare_approval,
    new_saga,
)
from tests.support.waiting import until


async def find_ended(spans: InMemorySpanExporter, name: str) -> ReadableSpan:
    """Wait for the span with a name, and check that there is only one."""

    async def find() -> list[ReadableSpan]:
        return [span for span in spans.get_finished_spans() if span.name == name]

    await until(find)
    (span,) = await find()
    return span


async def test_a_signal_links_to_the_one_span_of_the_wait_that_it_ends(
    settings: ServiceSettings, spans: InMemorySpanExporter
) -> None:
    saga = new_saga()
    waits = [saga.wait(name, signal=Review, timeout=THREE_DAYS) for name in ("first", "second")]
    async with Loans(saga).running(settings) as loans:
        with tracer.start_as_current_span("apply"):
            loan_id = await loans.start_waiting()
        for wait in waits:
            with tracer.start_as_current_span(f"approve {wait.name}"):
                await loans.signal(loan_id, wait)
            await loans.wait(loan_id)

        for wait in waits:
            span, sender, marker = [
                await find_ended(spans, f"{verb} {wait.name}")
                for verb in ("wait for", "approve", "signal")
            ]
            assert (span.start_time or 0) < (sender.start_time or 0) < (span.end_time or 0)
            targets = [
                (link.context.trace_id, link.context.span_id)
                for link in (*sender.links, *marker.links)
            ]
            assert targets == [
                (item.context.trace_id, item.context.span_id) for item in (span, sender)
            ]
            assert marker.context.trace_id == span.context.trace_id != sender.context.trace_id


async def test_an_abort_ends_the_span_of_a_wait(
    settings: ServiceSettings, spans: InMemorySpanExporter
) -> None:
    async with Loans(declare_approval()[0]).running(settings) as loans:
        with tracer.start_as_current_span("apply"):
            loan_id = await loans.start_waiting()

        await loans.abort(loan_id)

        await find_ended(spans, "wait for approval")
