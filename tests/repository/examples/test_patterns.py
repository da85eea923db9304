"""Tests that each file in `examples/patterns` does the job of its pattern. `make example-NAME` shows one."""

import asyncio
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from itertools import count
from typing import Any

import httpx
import pytest
from sqlalchemy import Table
from sqlalchemy.schema import CreateTable

from dockyard import Service
from dockyard.messaging import reconciliation
from dockyard.telemetry.logs import create_json_handler
from dockyard_cli.local.ports import free_port
from examples.patterns import (
    backpressure,
    choreography,
    cqrs,
    event_sourcing,
    idempotency,
    outbox,
    saga,
    tcc,
    tracing,
)
from tests.repository.architecture.source_files import ROOT
from tests.support.running_service import RunningService, parse_problem, rows, run_service
from tests.support.server_processes import NAMESPACE
from tests.support.shop_system import LIFTED_ORDER_LIMITS
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import PEER_SECRET, bearer
from tests.support.tracing import recording
from tests.support.waiting import until

Run = Callable[..., AbstractAsyncContextManager[RunningService]]
KEYS = map(str, count())
LAMP = {"sku": "lamp", "quantity": 1}
PARTICIPANT: dict[str, Any] = {"callers": ["order"], "peer_secrets": {"order": PEER_SECRET}}


@pytest.fixture
def run(make_database: DatabaseFactory, clean_redis: str, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Return a context manager that runs a service on a new database with the given tables."""
    for name in LIFTED_ORDER_LIMITS:  # Settings of the shop's service with the same name.
        monkeypatch.delenv(f"DOCKYARD_ORDER_{name.upper()}")

    @asynccontextmanager
    async def run(
        service: Service, *tables: Table, **settings: Any
    ) -> AsyncIterator[RunningService]:
        url = await make_database(service.name, seed_sql=["SELECT 1"])
        for table in tables:
            await rows(url, str(CreateTable(table)))
        settings |= {"redis_url": clean_redis, "redis_namespace": NAMESPACE}
        async with run_service(service, url, background_tasks=True, **settings) as running:
            print(f"{service.name} starts")
            running.http.event_hooks = {"response": [print_exchange]}
            yield running
            for table in tables:
                print(
                    f"{service.name} has {table.name} {table.c.keys()}: {await running.rows(f'TABLE {table.name}')}"
                )

    return run


async def print_exchange(response: httpx.Response) -> None:
    request, key = response.request, response.request.headers.get("Idempotency-Key")
    print(request.method, request.url.path, request.content.decode(), f"(key {key})" if key else "")
    wait = (
        f" (Retry-After: {response.headers['Retry-After']})"
        if "Retry-After" in response.headers
        else ""
    )
    print(f"  {response.status_code}{wait}", (await response.aread()).decode())


async def print_timelines(order: RunningService) -> None:
    for item in (
        (await order.admin_http.get("/v1/transactions?state=all"))
        .raise_for_status()
        .json()["transactions"]
    ):
        print(f"What the services did for {item['transaction_id']}:")
        for entry in (
            await order.admin_http.get(f"/v1/transactions/{item['transaction_id']}/timeline")
        ).json()["entries"]:
            if entry["kind"] in ("effect", "message"):
                print(f"  {entry['service']}: {entry['description']}")


def calling(**peers: str) -> dict[str, Any]:
    return {"peers": peers, "peer_secrets": dict.fromkeys(peers, PEER_SECRET), "callers": []}


async def post(
    service: RunningService, body: object, path: str = "/orders", key: str = ""
) -> httpx.Response:
    return await service.http.post(path, json=body, headers={"Idempotency-Key": key or next(KEYS)})


async def finish_checkout(order: RunningService, body: object) -> str:
    """Place an order, and repeat the request until its saga has ended."""
    key = next(KEYS)
    while (state := (await post(order, body, key=key)).json()["state"]) in (
        "running",
        "compensating",
    ):
        pass
    return str(state)


async def until_rows(service: RunningService, query: str, *expected: tuple[Any, ...]) -> None:
    async def has_rows() -> bool:
        return await service.rows(query) == list(expected)

    await until(has_rows)


async def test_saga_puts_the_stock_back_and_does_not_oversell(run: Run) -> None:
    async with (
        run(saga.inventory, saga.stock, **PARTICIPANT) as inventory,
        run(saga.payment, **PARTICIPANT) as payment,
        inventory.serve_grpc("internal") as inventory_address,
        payment.serve_grpc("internal") as payment_address,
        run(
            saga.order,
            saga.shipments,
            **calling(inventory=inventory_address, payment=payment_address),
        ) as order,
    ):
        await inventory.rows("INSERT INTO stock VALUES ('lamp', 1)")
        assert (
            await finish_checkout(order, {"item": LAMP, "card": {"token": "tok_declined"}})
            == "compensated"
        )
        await print_timelines(order)
        print("The only lamp is back in stock, and two orders race for it.")
        rivals = [
            finish_checkout(order, {"item": LAMP, "card": {"token": "tok_ok"}}) for _ in range(2)
        ]
        assert sorted(await asyncio.gather(*rivals)) == ["compensated", "completed"]
        assert await order.rows("SELECT count(*) FROM shipments") == [(1,)]


async def test_choreography_charges_one_order_and_restocks_a_declined_one(run: Run) -> None:
    port = free_port()  # Only for the timeline.
    async with run(
        choreography.order, choreography.stock, **calling(payment=f"127.0.0.1:{port}")
    ) as order:
        await order.rows("INSERT INTO stock VALUES ('lamp', 2)")
        for token in ("tok_ok", "tok_declined"):
            assert (await post(order, LAMP | {"card_token": token})).is_success
        await until_rows(order, "SELECT available FROM stock", (0,))
        print("Both lamps are deducted. Their events wait for the payment service.")
        async with (
            run(choreography.payment, choreography.charges, **PARTICIPANT) as payment,
            payment.serve_grpc("internal", port),
        ):
            await until_rows(order, "SELECT available FROM stock", (1,))
            await until_rows(payment, "SELECT count(*) FROM charges", (1,))
            await print_timelines(order)


async def test_tcc_holds_the_stock_and_then_confirms_or_cancels(run: Run) -> None:
    async with (
        run(tcc.inventory, tcc.stock, **PARTICIPANT) as inventory,
        inventory.serve_grpc("internal") as address,
        run(tcc.order, **calling(inventory=address)) as order,
    ):
        await inventory.rows("INSERT INTO stock VALUES ('lamp', 3, 0)")
        assert (
            await finish_checkout(order, {"item": LAMP, "card_token": "tok_declined"})
            == "compensated"
        )
        assert await inventory.rows("SELECT on_hand, held FROM stock") == [(3, 0)]
        assert await finish_checkout(order, {"item": LAMP, "card_token": "tok_ok"}) == "completed"
        assert await inventory.rows("SELECT on_hand, held FROM stock") == [(2, 0)]
        await print_timelines(order)


async def test_idempotency_charges_once_for_each_key(run: Run) -> None:
    async with run(idempotency.service, idempotency.charges) as payment:
        first, second = await asyncio.gather(
            *(post(payment, {"lamps": 1}, "/charges", "same") for _ in range(2))
        )
        assert first.json() == second.json()
        assert (await post(payment, {"lamps": 2}, "/charges", "same")).status_code == 422
        assert await payment.rows("SELECT * FROM charges") == [
            (first.json()["id"], "ada", idempotency.LAMP_CENTS)
        ]


async def test_outbox_delivers_an_event_to_a_subscriber_that_starts_later(run: Run) -> None:
    async with run(outbox.order, outbox.orders) as order:
        order_id = (await post(order, {"sku": "lamp"})).json()["order_id"]
        assert await order.rows("SELECT id FROM orders") == [(order_id,)]
        print(
            "Shipping is down. The outbox has",
            await order.rows("SELECT type, subject FROM dockyard.outbox"),
        )
        async with run(outbox.shipping, outbox.shipments) as shipping:
            await until_rows(shipping, "SELECT * FROM shipments", (order_id, "lamp"))


async def test_event_sourcing_refunds_once_and_keeps_the_history(run: Run) -> None:
    async with run(event_sourcing.service) as order:
        path = f"/orders/{(await post(order, {'sku': 'lamp'})).json()['id']}"
        await asyncio.gather(*(post(order, None, f"{path}/refund") for _ in range(2)))
        assert (await post(order, None, f"{path}/refund")).json()["code"] == "not-refundable"
        history = (await order.http.get(f"{path}/history")).json()
        assert [line.split()[-1] for line in history] == ["Placed", "Refunded"]


async def test_cqrs_lists_a_customers_own_writes(run: Run) -> None:
    async with run(cqrs.service, cqrs.order_rows) as order:
        for sku in ("lamp", "desk"):
            await post(order, {"sku": sku})
        assert [row["sku"] for row in (await order.http.get("/orders")).json()] == ["desk", "lamp"]
        print("Another customer asks:")
        assert (await order.http.get("/orders", headers=bearer("bob"))).json() == []


SCRIPTS = {
    "retry": ["attempt 3 gets 503", "the caller gets 201"],
    "circuit_breaker": ["open: about a week (at once)\nhalf-open: 2 days to 20457\nclosed"],
    "rate_limiting": ["mallory gets 429, Retry-After", "grace gets 202"],
}


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_needs_no_setting_database_or_grpc(name: str) -> None:
    command = [sys.executable, "-X", "importtime", str(ROOT / f"examples/patterns/{name}.py")]
    result = subprocess.run(command, env={}, capture_output=True, text=True, check=True)
    assert [text for text in SCRIPTS[name] if text not in result.stdout] == []
    assert {"sqlalchemy", "asyncpg", "grpc", "httpx"} & set(result.stderr.split()) == {"httpx"}


async def test_tracing_connects_the_spans_of_three_services(
    run: Run, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    caplog.set_level("INFO", tracing.log.name)
    monkeypatch.setattr(tracing.log, "handlers", [create_json_handler("example")])

    async def is_shipped() -> bool:
        return "process OrderPaid" in {span.name for span in spans.get_finished_spans()}

    def draw(parent_id: int | None, depth: int = 0) -> Iterator[str]:
        for span in sorted(spans.get_finished_spans(), key=lambda span: span.start_time or 0):
            if (span.parent.span_id if span.parent else None) == parent_id:
                milliseconds = ((span.end_time or 0) - (span.start_time or 0)) / 1e6
                print(
                    f"{milliseconds:5.0f} ms {'  ' * depth} {span.name} ({span.kind.name.lower()})"
                )
                yield "  " * depth + span.name
                yield from draw(span.context.span_id, depth + 1)

    with recording() as spans:
        async with (
            run(tracing.payment, **PARTICIPANT) as payment,
            payment.serve_grpc("internal") as address,
            run(tracing.order, **calling(payment=address)) as order,
            run(tracing.shipping),
        ):
            await post(order, {"sku": "lamp"})
            await until(is_shipped)
    print("The trace:")
    assert {"POST /orders", "  " * 4 + "check for fraud", "  " * 5 + "choose a carrier"} <= set(
        draw(None)
    )


async def test_backpressure_refuses_orders_until_shipping_has_caught_up(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reconciliation, "STARTUP_SECONDS", 0)

    async def is_accepted() -> bool:
        return (await post(order, {"sku": "lamp"})).is_success

    async def is_refused() -> bool:
        return not await is_accepted()

    async with run(backpressure.order) as order:
        assert await is_accepted()
        await order.rows("UPDATE dockyard.outbox SET written_at = now() - interval '1 hour'")
        print("Shipping is down, and this test has made its oldest event an hour old.")
        await until(is_refused, interval_seconds=2)
        assert parse_problem(await post(order, {"sku": "lamp"})) == (429, "backpressure")
        async with run(backpressure.shipping):
            await until(is_accepted, interval_seconds=2)
