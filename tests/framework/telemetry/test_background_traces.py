"""Tests that application code has a trace even if no request has caused it."""

import asyncio
from dataclasses import dataclass
from datetime import datetime

from opentelemetry import trace

from dockyard import Saga, SagaRun, Service, Transaction
from dockyard.handlers.watchdog import Invocation, run_handler
from dockyard.telemetry.tracing import UNTRACED, UNTRACED_TRACEPARENT, current_ids, use_context
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tracing import in_trace, recording
from tests.support.waiting import until


@dataclass(frozen=True)
class Bill:
    cause: str


async def test_a_background_task_starts_traces_and_polling_does_not(
    make_database: DatabaseFactory,
) -> None:
    service = Service("billing")
    ended: asyncio.Queue[None] = asyncio.Queue()

    def open_span(name: str) -> None:
        trace.get_tracer(__name__).start_span(name).end()
        ended.put_nowait(None)

    @service.background
    async def import_prices() -> None:
        open_span("first round")
        open_span("second round")
        await asyncio.Event().wait()

    async def hook() -> None:
        open_span("hook")

    async def inner_hook() -> None:
        open_span("hook in a transaction")

    async def poll() -> None:
        await run_handler(service.settings, None, Invocation("hook", hook))
        async with service.transaction() as tx:
            await run_handler(service.settings, tx.connection, Invocation("inner", inner_hook))
            tx.after_commit(lambda: open_span("callback"))
        open_span("poll")
        await asyncio.Event().wait()

    service.registry.add_resource(lambda context: context.add_poller(poll))
    url = await make_database("billing", seed_sql=["SELECT 1"])

    with recording() as spans:
        async with run_service(service, url, background_tasks=True):
            for _ in range(6):
                await ended.get()

    parents = {span.name: span.parent for span in spans.get_finished_spans()}
    assert parents == dict.fromkeys(
        ["first round", "second round", "hook", "hook in a transaction", "callback"]
    )


async def test_each_cause_of_a_saga_starts_its_own_trace(make_database: DatabaseFactory) -> None:
    service, billing, trace_ids = Service("billing"), Saga("billing", input=Bill), dict[str, str]()

    @billing.pivot
    async def send(tx: Transaction, run: SagaRun[Bill]) -> None:
        trace_ids.setdefault(run.input.cause, current_ids()[0])

    sagas = service.coordinator(billing)

    @service.command()
    async def bill(tx: Transaction, request: Bill) -> None:
        sagas.start(tx, billing, tx.new_id("bill"), request)

    @service.schedule("* * * * * *")
    async def often(tx: Transaction, due_at: datetime) -> None:
        await bill.function(tx, Bill("schedule often"))
        tx.schedule(bill, Bill("timer bill"), at=tx.now, key=tx.new_id("timer"))

    async def have_all_run() -> bool:
        return len(trace_ids) == 6

    with recording() as spans:
        url = await make_database("billing", seed_sql=["SELECT 1"])
        async with run_service(service, url, background_tasks=True):
            with use_context(UNTRACED):
                await bill(Bill("command bill"), key=None)
                await sagas.run(billing, Bill("start billing"), key=None, wait_seconds=0)
                async with service.transaction() as tx:
                    await bill.function(tx, Bill("background transaction"))
            with in_trace(UNTRACED_TRACEPARENT):
                await bill(Bill("excluded"), key=None)
            await until(have_all_run)
    assert trace_ids.pop("excluded") == ""
    roots = {
        f"{span.context.trace_id:032x}": span.name
        for span in spans.get_finished_spans()
        if not span.parent
    }
    assert [roots.get(trace_id) for trace_id in trace_ids.values()] == list(trace_ids)
