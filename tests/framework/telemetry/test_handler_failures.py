"""Tests that the error of a handler which runs after its request is logged in that request's trace."""

import asyncio
import io
import json
import logging
import secrets
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from typing import Any, NoReturn

import pytest
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic import BaseModel
from sqlalchemy import Column, MetaData, Table, Text
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import Action, Aggregate, RecordedEvent, Service, Topic, Transaction
from dockyard.errors import DockyardError
from dockyard.messaging import Delivery
from dockyard.telemetry.logs import create_json_handler
from dockyard.telemetry.tracing import restore_context
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tracing import in_trace
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

LogLine = dict[str, Any]
ReadLog = Callable[[], list[LogLine]]


class Docked(BaseModel):
    """An event that names the trace in which it was sent."""

    trace_id: str


class Ship(Aggregate, events=[Docked]):
    def apply(self, event: Docked) -> None: ...


SHIPS = Topic("ships", events=[Docked], publishers=["quay"], subscribers=["quay"])
NOTIFY = Action("quay", "notify", request=Docked)


def crash(event: Docked) -> NoReturn:
    raise ValueError(f"crashed for {event.trace_id}")


def traceparent(event: Docked) -> str:
    return f"00-{event.trace_id}-b7ad6b7169203331-01"


def create_events() -> list[Docked]:
    """Return events of two traces, so that a batch can belong to at most one of them."""
    return [Docked(trace_id=secrets.token_hex(16)) for _ in range(2)]


@pytest.fixture
def read_log() -> Iterator[ReadLog]:
    """Yield a function that returns the warnings and errors so far, as a service would write them."""
    stream = io.StringIO()
    handler = create_json_handler("quay", stream)
    handler.setLevel(logging.WARNING)

    logging.getLogger().addHandler(handler)
    yield lambda: list(map(json.loads, stream.getvalue().splitlines()))
    logging.getLogger().removeHandler(handler)


async def wait_for_lines(read_log: ReadLog, message: str, count: int) -> None:
    async def are_logged() -> bool:
        return [line["message"] for line in read_log()].count(message) >= count

    await until(are_logged)


def name_spans(lines: Sequence[LogLine], spans: InMemorySpanExporter) -> set[str | None]:
    """Return the names of the spans in which lines were logged."""
    names = {f"{span.context.span_id:016x}": span.name for span in spans.get_finished_spans()}
    return {names.get(line.get("span_id", "")) for line in lines}


def assert_in_own_traces(lines: Sequence[LogLine], events: Sequence[Docked]) -> None:
    for event in events:
        about_event = [line for line in lines if f"crashed for {event.trace_id}" in str(line)]
        assert {line.get("trace_id") for line in about_event} == {event.trace_id}


@pytest.mark.parametrize("kind", ["single", "batch", "external"])
async def test_a_subscriber_fails_and_becomes_a_dead_letter_in_the_span_of_its_event(
    kind: str,
    make_database: DatabaseFactory,
    clean_redis: str,
    spans: InMemorySpanExporter,
    read_log: ReadLog,
) -> None:
    service = Service("quay")
    service.publishes(SHIPS)
    warm_up, has_started = Docked(trace_id=""), asyncio.Event()

    def receive(event: Docked) -> None:
        if event != warm_up:
            crash(event)
        has_started.set()

    async def handle(tx: Transaction, event: Docked) -> None:
        receive(event)

    async def handle_batch(batch: Sequence[tuple[Transaction, Docked]]) -> None:
        receive(batch[-1][1])

    async def deliver(delivery: Delivery, event: Docked) -> None:
        receive(event)

    if kind == "single":
        service.subscribe(SHIPS, Docked)(handle)
    elif kind == "batch":
        service.subscribe_batch(SHIPS, Docked)(handle_batch)
    else:
        service.subscribe_external(SHIPS, Docked, name="harbour-master")(deliver)

    events = create_events()
    url = await make_database("quay", seed_sql=["SELECT 1"])
    settings: dict[str, Any] = {"redis_url": clean_redis, "redis_namespace": "test"}
    async with run_service(service, url, background_tasks=True, **settings):
        # A consumer leaves the events that it finds at startup to jobs, so they would never form a batch.
        async with service.transaction() as tx:
            tx.publish(SHIPS, warm_up, key="warm-up")
        await asyncio.wait_for(has_started.wait(), WAIT_TIMEOUT_SECONDS)

        async with service.transaction() as tx:
            for event in events:
                with in_trace(traceparent(event)):
                    tx.publish(SHIPS, event, key=event.trace_id)
        await wait_for_lines(read_log, "job became a dead letter", 2)

    lines = [line for line in read_log() if line["message"].startswith("job ")]
    assert_in_own_traces(lines, events)
    assert name_spans(lines, spans) == {"process Docked"}

    if kind == "batch":
        first = next(line for line in read_log() if line["message"].startswith("consumer deferred"))
        assert "crashed for" in first["exception"]
        assert first["trace_id"] in {event.trace_id for event in events}


async def test_a_timer_and_a_schedule_fail_in_their_own_spans(
    make_database: DatabaseFactory, spans: InMemorySpanExporter, read_log: ReadLog
) -> None:
    service = Service("quay")
    event, _ = create_events()

    @service.command()
    async def remind(tx: Transaction, request: Docked) -> None:
        crash(request)

    @service.schedule("* * * * * *")
    async def often(tx: Transaction, due_at: datetime) -> None:
        crash(event)

    async def have_both_failed() -> bool:
        return len({line["kind"] for line in read_log() if line["message"] == "job failed"}) == 2

    url = await make_database("quay", seed_sql=["SELECT 1"])
    async with run_service(service, url, background_tasks=True):
        async with service.transaction() as tx:
            tx.schedule(remind, event, at=tx.now, key="puffin")
        await until(have_both_failed)

    lines = [line for line in read_log() if line["message"] == "job failed"]
    assert name_spans(lines, spans) == {"timer remind", "schedule often"}


async def test_a_projection_fails_in_the_trace_of_its_event(
    make_database: DatabaseFactory, spans: InMemorySpanExporter, read_log: ReadLog
) -> None:
    service = Service("quay")
    ships = Table("ships", MetaData(), Column("id", Text, primary_key=True))

    @service.projection(of=Ship, tables=[ships], quarantine=True)
    async def ship_list(session: AsyncSession, event: RecordedEvent) -> None:
        crash(event.data)

    events = create_events()
    url = await make_database("quay", seed_sql=["SELECT 1"])
    async with run_service(service, url, background_tasks=True):
        async with service.transaction() as tx:
            for event in events:
                with in_trace(traceparent(event)):
                    ship = Ship(event.trace_id)
                    ship.record(event)
                    tx.add(ship)
        await wait_for_lines(read_log, "projection quarantined a stream", 2)

    lines = [line for line in read_log() if line["message"] == "projection quarantined a stream"]
    assert_in_own_traces(lines, events)
    assert name_spans(lines, spans) == {"project Docked"}


async def test_a_callback_fails_in_the_trace_of_its_handler(
    make_database: DatabaseFactory, read_log: ReadLog
) -> None:
    service = Service("quay")

    @service.command(group_commit=True)
    async def dock(tx: Transaction, request: Docked) -> None:
        tx.after_commit(lambda: crash(request))

    async def send(event: Docked) -> None:
        with in_trace(traceparent(event)):
            await dock(event, key=None)

    events = [*create_events(), *create_events()]
    async with run_service(service, await make_database("quay", seed_sql=["SELECT 1"])):
        await asyncio.gather(*map(send, events))

    assert_in_own_traces(read_log(), events)


async def test_a_handler_in_a_group_times_out_in_its_own_trace(
    make_database: DatabaseFactory, read_log: ReadLog
) -> None:
    service = Service("quay")
    events = [*create_events(), *create_events()]

    @service.command(group_commit=True, timeout_seconds=0.5)
    async def dock(tx: Transaction, request: Docked) -> None:
        if request == events[-1]:
            await asyncio.Event().wait()

    async def send(event: Docked) -> None:
        with in_trace(traceparent(event)):
            await dock(event, key=None)

    url = await make_database("quay", seed_sql=["SELECT 1"])
    async with run_service(service, url, breakpoint_seconds=0):
        await asyncio.gather(*map(send, events), return_exceptions=True)

    traces = {line.get("trace_id") for line in read_log() if line["message"] == "handler timed out"}
    assert traces == {events[-1].trace_id}


@pytest.mark.parametrize("group_commit", [False, True])
async def test_an_external_call_and_its_recovery_fail_in_the_trace_of_the_command(
    group_commit: bool, make_database: DatabaseFactory, read_log: ReadLog
) -> None:
    service = Service("quay")

    @service.external_action(NOTIFY, group_commit=group_commit)
    async def notify(call: object, request: Docked) -> None:
        crash(request)

    def find_failed_traces() -> set[str | None]:
        return {line.get("trace_id") for line in read_log() if line["message"] == "job failed"}

    async def have_both_jobs_failed() -> bool:
        return len(find_failed_traces()) >= 2

    events = create_events()
    url = await make_database("quay", seed_sql=["SELECT 1"])
    settings: dict[str, Any] = {"recovery_min_age_seconds": 0.1, "recovery_interval_seconds": 0.1}

    async with run_service(service, url, background_tasks=True, **settings) as running:

        async def send(event: Docked) -> None:
            context = restore_context(traceparent(event))
            with in_trace(traceparent(event)), pytest.raises(DockyardError):
                await running.execute(NOTIFY, event.trace_id, event, trace_context=context)

        await asyncio.gather(*map(send, events))
        await until(have_both_jobs_failed)

    assert_in_own_traces(read_log(), events)
    assert find_failed_traces() == {event.trace_id for event in events}
