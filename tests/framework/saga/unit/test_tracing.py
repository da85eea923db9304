"""Tests of saga tracing: a step has one span for all attempts, with an error status only if it finally failed."""

from typing import Any

import pytest
from msgspec.structs import replace
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import StatusCode

from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.saga.declaration.definition import Activity
from dockyard.saga.steps.invoker import ActivityAttempt
from dockyard.telemetry import names
from tests.framework.guarantees.simulation.fake_participant import (
    DeliverCommandCallback,
    SimulatedNetwork,
    advance_time,
)
from tests.framework.saga.unit.scheduler_harness import SchedulerHarness, running_scheduler
from tests.support.fakes.lease_store import LEASE_TTL_SECONDS

TRACEPARENT = f"00-{'a' * 32}-{'b' * 16}-01"


async def run_saga(harness: SchedulerHarness) -> None:
    instance = replace(harness.instance("o1"), traceparent=TRACEPARENT)
    harness.memory_log.start([instance])
    harness.scheduler.offer([instance])
    await advance_time(harness.clock, 2)


def span_names(spans: InMemorySpanExporter) -> list[str]:
    """Return the names of the finished spans in order of start, with `!` appended to those that failed."""
    started = sorted(spans.get_finished_spans(), key=lambda span: span.start_time or 0)
    return [span.name + "!" * (span.status.status_code is StatusCode.ERROR) for span in started]


def span_events(spans: InMemorySpanExporter, name: str) -> list[str]:
    return [
        event.name
        for span in spans.get_finished_spans()
        if span.name == name
        for event in span.events
    ]


def failing_network(step: str, error: DockyardError, times: int) -> SimulatedNetwork:
    async def network(
        _: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback
    ) -> Any:
        if (attempt.step, attempt.operation) == (step, "do") and attempt.number <= times:
            raise error
        return await deliver()

    return network


@pytest.mark.parametrize("local_commit", [False, True])
async def test_a_step_that_succeeds_on_retry_is_one_span_without_error(
    local_commit: bool, spans: InMemorySpanExporter
) -> None:
    async with running_scheduler(
        network=failing_network("charge", UnavailableError("open", code="breaker-open"), 1),
        local_commit=local_commit,
    ) as harness:
        await run_saga(harness)
    assert span_names(spans) == ["saga checkout", "deduct", "charge", "confirm", "notify"]
    assert span_events(spans, "charge") == [names.BREAKER_OPEN, names.RETRY]


async def test_a_step_that_runs_out_of_attempts_is_marked(spans: InMemorySpanExporter) -> None:
    async with running_scheduler(
        network=failing_network("charge", InDoubtError("response lost"), 100)
    ) as harness:
        await run_saga(harness)
    assert span_names(spans) == [
        "saga checkout!",
        "deduct",
        "charge!",
        "undo-charge",
        "undo-deduct",
    ]


async def test_a_parked_saga_is_marked_with_the_step_that_needs_an_operator(
    spans: InMemorySpanExporter,
) -> None:
    async with running_scheduler(
        network=failing_network("notify", InDoubtError("internal error"), 100)
    ) as harness:
        await run_saga(harness)
    assert span_names(spans) == ["saga checkout!", "deduct", "charge", "confirm", "notify!"]


async def test_takeover_exports_the_span_of_the_interrupted_turn(
    spans: InMemorySpanExporter,
) -> None:
    async with running_scheduler() as first:
        first.shop.pause("charge.do")
        await run_saga(first)
    await advance_time(first.clock, 2 * LEASE_TTL_SECONDS)
    async with running_scheduler(memory_log=first.memory_log, leases=first.leases) as second:
        await advance_time(second.clock, 2)
    by_id = {span.context.span_id: span for span in spans.get_finished_spans()}
    children: dict[str, list[str]] = {}
    for span in by_id.values():
        assert span.parent is not None
        parent = by_id[span.parent.span_id].name if span.parent.span_id in by_id else "request"
        children.setdefault(parent, []).append(span.name)
    assert children == {
        "request": ["saga checkout (interrupted)", "saga checkout (resumed)"],
        "saga checkout (interrupted)": ["deduct", "charge"],
        "saga checkout (resumed)": ["charge", "confirm", "notify"],
    }
    assert span_events(spans, "saga checkout (resumed)") == [names.TAKEOVER]
