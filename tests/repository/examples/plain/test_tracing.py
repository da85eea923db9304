"""Tests of `examples/plain/tracing.py`. `make plain-tracing` shows the first one."""

import asyncio
import textwrap
from collections.abc import Iterator
from functools import partial

import pytest

from dockyard_cli.traces.spans import Span
from dockyard_cli.traces.trace_tree import load_trace
from tests.repository.examples.plain.system import Process, System, say
from tests.support.trace_collector import LocalTraceCollector, collecting
from tests.support.waiting import eventually, until

ONE_HOUR_IN_MILLISECONDS = "3600000"
CHARGE_SPANS = [("order", "charge order"), ("order", "POST"), ("payment", "POST /charges")]


@pytest.fixture(autouse=True)
def collector(system: System) -> Iterator[LocalTraceCollector]:
    with collecting() as collector:
        system.environ["OTEL_EXPORTER_OTLP_ENDPOINT"] = collector.endpoint
        system.environ["OTEL_BSP_SCHEDULE_DELAY"] = "20"
        yield collector


async def place(order: Process, number: int) -> str:
    """Place an order in a trace that the client has begun, and return the id of that trace."""
    trace_id = f"{number:032x}"
    headers = {"traceparent": f"00-{trace_id}-{1:016x}-01"}
    response = await order.request_until_answered("POST", f"/orders/{number}", headers=headers)

    assert response.status_code == 202
    return trace_id


async def stored_trace_id(order: Process) -> str:
    [traceparent] = await order.database.column("SELECT traceparent FROM orders")
    return str(traceparent.split("-")[1])


async def skip_retry_delay(order: Process) -> None:
    await order.database.rows("UPDATE orders SET charge_at = now() WHERE charge_at > now()")


async def all_are_charged(order: Process) -> bool:
    return not await order.database.rows("SELECT id FROM orders WHERE charge_at IS NOT NULL")


def wait_for_spans(collector: LocalTraceCollector, trace_id: str, count: int) -> list[Span]:
    def has_arrived() -> list[Span]:
        spans = collector.spans(trace_id)
        assert len(spans) >= count
        return spans

    return eventually(has_arrived)


def names(spans: list[Span]) -> list[tuple[str, str]]:
    return [(span.service, span.name) for span in spans]


async def test_demonstration(system: System, collector: LocalTraceCollector) -> None:
    say("Ada orders a lamp while the payment service is down. The row stores the trace's context.")
    order = await system.start("order", "tracing:app")
    await order.http.post("/orders/lamp")
    await order.database.show("orders", "id, traceparent")
    trace_id = await stored_trace_id(order)
    wait_for_spans(collector, trace_id, 3)

    say("The order service is killed. Both services start, and the worker tries again.")
    await order.kill()
    payment = await system.start("payment", "tracing:payment_app")
    await skip_retry_delay(order)
    await order.start()
    spans = wait_for_spans(collector, trace_id, 6)

    say(f"The three processes have exported one trace, {trace_id}:")
    rows = load_trace(collector.requests, trace_id).rows
    for row in rows:
        span = row.span
        label = f"{'  ' * row.depth}{span.service}: {span.name}"
        notes = [f"{key}={value}" for key, value in span.attributes.items() if "shop." in key]
        notes += ["FAILED"] if span.failure else []
        print(f"  {span.span_id}  {label:<32} {' '.join(notes)}".rstrip())

    say("Their log lines have its id. The header that arrived names the span of the second POST.")
    [failed] = [line for line in order.log.read_text().splitlines() if "failed" in line]
    [arrived] = [line for line in payment.log.read_text().splitlines() if "arrived" in line]
    for line in (failed, arrived):
        print(" ", "\n    ".join(textwrap.wrap(line, 94, break_on_hyphens=False)))

    assert names(spans) == [("order", "POST /orders/{order_id}"), *CHARGE_SPANS[:2], *CHARGE_SPANS]
    assert [row.depth for row in rows] == [0, 1, 2, 1, 2, 3]

    first_attempt, second_attempt, second_call = spans[1], spans[3], spans[4]
    assert first_attempt.failure == "ConnectError"
    assert [event.name for event in first_attempt.events] == ["exception"]
    assert second_attempt.failure == ""
    assert second_attempt.attributes == {"shop.order.id": "lamp", "shop.attempt": 2}

    assert f"trace_id={trace_id}" in failed
    assert f"trace_id={trace_id}" in arrived
    assert f"00-{trace_id}-{second_call.span_id}-" in arrived


async def test_after_a_kill_at_any_commit_the_charge_is_in_the_trace_of_its_order(
    system: System, collector: LocalTraceCollector
) -> None:
    await system.start("payment", "tracing:payment_app")
    order = await system.start("order", "tracing:app")

    async def is_charged() -> bool:
        await skip_retry_delay(order)
        return await all_are_charged(order)

    async def payment_is_in(trace_id: str) -> bool:
        return ("payment", "POST /charges") in names(collector.spans(trace_id))

    async for round_number in order.kill_at_each_commit():
        trace_id = await place(order, round_number)
        await until(is_charged)
        await until(partial(payment_is_in, trace_id))

    assert order.kills == 6


async def test_two_workers_keep_concurrent_orders_in_their_own_traces(
    system: System, collector: LocalTraceCollector
) -> None:
    await system.start("payment", "tracing:payment_app")
    replicas = [await system.start("order", "tracing:app") for _ in range(2)]

    requests = [place(replica, number) for number, replica in enumerate(replicas * 10, start=1)]
    trace_ids = await asyncio.gather(*requests)
    await until(lambda: all_are_charged(replicas[0]))

    for number, trace_id in enumerate(trace_ids, start=1):
        spans = wait_for_spans(collector, trace_id, 4)
        assert names(spans[1:]) == CHARGE_SPANS
        assert spans[1].attributes == {"shop.order.id": str(number), "shop.attempt": 1}


async def test_a_kill_loses_the_spans_that_were_not_exported_but_not_the_trace_id(
    system: System, collector: LocalTraceCollector
) -> None:
    async def has_failed() -> bool:
        return "failed" in order.log.read_text()

    system.environ["OTEL_BSP_SCHEDULE_DELAY"] = ONE_HOUR_IN_MILLISECONDS
    order = await system.start("order", "tracing:app")
    trace_id = await place(order, 1)
    await until(has_failed)
    await order.kill()

    system.environ["OTEL_BSP_SCHEDULE_DELAY"] = "20"
    await system.start("payment", "tracing:payment_app")
    await skip_retry_delay(order)
    await order.start()

    assert names(wait_for_spans(collector, trace_id, 3)) == CHARGE_SPANS


async def test_a_service_that_is_stopped_exports_its_last_spans(
    system: System, collector: LocalTraceCollector
) -> None:
    system.environ["OTEL_BSP_SCHEDULE_DELAY"] = ONE_HOUR_IN_MILLISECONDS
    order = await system.start("order", "stoppable_tracing:app")
    trace_id = await place(order, 1)

    await order.http.post("/stop")

    assert wait_for_spans(collector, trace_id, 1)[0].name == "POST /orders/{order_id}"


async def test_an_order_without_attempts_left_or_without_a_context_stops_no_other(
    system: System,
) -> None:
    await system.start("payment", "tracing:payment_app")
    order = await system.start("order", "tracing:app")

    await order.database.rows(
        "INSERT INTO orders VALUES ('desk', '', 5, now() - interval '1 hour'), ('lamp', '', 0, now())"
    )
    await until(lambda: order.database.rows("SELECT id FROM orders WHERE charge_at IS NULL"))

    rows = await order.database.rows("SELECT id, attempts FROM orders ORDER BY id")
    assert rows == [("desk", 5), ("lamp", 1)]


async def test_the_worker_continues_after_a_database_error(system: System) -> None:
    async def has_logged() -> bool:
        return "the worker failed" in order.log.read_text()

    await system.start("payment", "tracing:payment_app")
    order = await system.start("order", "tracing:app")
    await order.database.rows("ALTER TABLE orders RENAME TO missing")
    await until(has_logged)
    await order.database.rows("ALTER TABLE missing RENAME TO orders")

    await place(order, 1)
    await until(lambda: all_are_charged(order))
