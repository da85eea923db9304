"""Tests of `examples/plain/backpressure.py`. `make plain-backpressure` shows the first one."""

import asyncio

import httpx
import pytest_asyncio

from tests.repository.examples.plain.stand_ins.scripted_provider import Reply, ScriptedProvider
from tests.repository.examples.plain.system import Process, System, say
from tests.support.waiting import until


@pytest_asyncio.fixture
async def order(system: System) -> Process:
    """Return the order service. The payment service is down until a test starts it."""
    return await system.start("order", "backpressure:app")


async def place(order: Process, key: str, card: str = "ok") -> httpx.Response:
    body = {"card": card, "cents": 4999}
    headers = {"Idempotency-Key": key}
    return await order.request_until_answered("POST", "/orders", json=body, headers=headers)


async def add_orders(order: Process, count: int, cents: int = 4999) -> None:
    sql = "INSERT INTO orders (card, cents, status) SELECT 'ok', $2, 'pending' FROM generate_series(1, $1)"
    await order.database.rows(sql, count, cents)


async def let_a_minute_pass(order: Process) -> None:
    await order.database.rows("UPDATE orders SET accepted_at = accepted_at - interval '61 s'")


async def statuses(order: Process) -> list[str]:
    return await order.database.column("SELECT status FROM orders ORDER BY id")


async def drain(order: Process) -> None:
    """Skip the delays of retries until no order is pending."""

    async def is_drained() -> bool:
        await order.database.rows("UPDATE orders SET due_at = now() WHERE due_at > now()")
        return "pending" not in await statuses(order)

    await until(is_drained)


async def assert_each_order_was_charged_once(order: Process, payment: Process) -> None:
    accepted = await order.database.column("SELECT id::text FROM orders")
    charged = await payment.database.column("SELECT order_id FROM ledger")
    assert sorted(charged) == sorted(accepted)


async def test_demonstration(system: System, order: Process) -> None:
    say("The payment service is down. Three orders are accepted, and wait.")
    accepted = [await place(order, key) for key in "abc"]

    say("We skip a minute. Ada's new order is refused, but the retry of an accepted order is not.")
    await let_a_minute_pass(order)
    refusal = await place(order, "ada")
    retry = await place(order, "a")
    await order.database.show("orders", "id, status, date_trunc('second', now() - accepted_at) age")

    assert (refusal.status_code, refusal.headers["Retry-After"]) == (429, "10")
    assert retry.json() == accepted[0].json()
    assert await order.database.column("SELECT key FROM barrier ORDER BY key") == ["a", "b", "c"]

    say("The payment service starts, and the backlog drains. Ada tries again.")
    payment = await system.start("payment", "idempotency:app")
    await drain(order)
    assert (await place(order, "ada")).status_code == 202
    await drain(order)
    await payment.database.show("ledger", order_by="order_id")

    assert await statuses(order) == ["paid"] * 4
    await assert_each_order_was_charged_once(order, payment)


async def test_a_kill_at_any_commit_neither_loses_nor_repeats_an_order(
    system: System, order: Process
) -> None:
    payment = await system.start("payment", "idempotency:app")

    async for round_number in order.kill_at_each_commit():
        first = await place(order, str(round_number))
        await drain(order)
        retry = await place(order, str(round_number))

        assert retry.json() == first.json()
        assert await statuses(order) == ["paid"] * round_number
        await assert_each_order_was_charged_once(order, payment)

    assert order.kills == 6


async def test_concurrent_requests_on_two_replicas_fill_the_backlog_exactly(
    system: System, order: Process
) -> None:
    replicas = [order, await system.start("order", "backpressure:app")]
    await add_orders(order, 97)

    async def are_all_waiting() -> bool:
        sql = """SELECT FROM pg_locks JOIN pg_database ON database = oid
                 WHERE datname = current_database() AND NOT granted"""
        return len(await order.database.rows(sql)) == len(requests) + len(replicas)

    # This lock blocks inserts and the two workers, but not reads. So all requests overlap.
    await order.database.rows("BEGIN")
    await order.database.rows("LOCK orders IN SHARE MODE")
    async with asyncio.TaskGroup() as tasks:
        requests = [tasks.create_task(place(replicas[n % 2], str(n))) for n in range(10)]
        await until(are_all_waiting)
        await order.database.rows("COMMIT")

    assert sorted(request.result().status_code for request in requests) == [202] * 3 + [429] * 7
    assert len(await statuses(order)) == 100


async def test_duplicates_of_the_order_that_fills_the_backlog_are_accepted(
    system: System, order: Process
) -> None:
    replicas = [order, await system.start("order", "backpressure:app")]
    await add_orders(order, 99)

    responses = await asyncio.gather(*(place(replica, "1") for replica in replicas * 5))

    assert {response.text for response in responses} == {'{"order_id":100}'}
    assert (await place(order, "1", card="another")).status_code == 409
    assert (await place(order, "2")).status_code == 429


async def test_two_workers_call_once_for_each_order(system: System, order: Process) -> None:
    await system.start("order", "backpressure:app")
    provider = ScriptedProvider(system.ports["payment"])

    async def are_all_paid() -> bool:
        return set(await statuses(order)) == {"paid"}

    async with provider.listen():
        await add_orders(order, 100)
        await until(are_all_paid)

    assert len(provider.keys) == len(set(provider.keys)) == 100


async def test_an_order_stays_pending_until_payment_accepts_or_declines_it(
    system: System, order: Process
) -> None:
    provider = ScriptedProvider(system.ports["payment"])
    provider.script = [Reply(500), Reply(429), Reply(None), Reply(409)]

    async with provider.listen():
        await place(order, "1")
        await drain(order)

    assert provider.keys == ["order-1"] * 4
    assert await statuses(order) == ["declined"]


async def test_two_bad_orders_do_not_stop_the_others(system: System, order: Process) -> None:
    payment = await system.start("payment", "idempotency:app")
    await add_orders(order, 2, cents=-1)
    await let_a_minute_pass(order)

    assert (await place(order, "1")).status_code == 202
    await until(lambda: payment.database.rows("SELECT FROM ledger"), timeout_seconds=20)
    assert "422" in order.log.read_text()


async def test_the_order_that_has_been_due_for_longest_is_first(
    system: System, order: Process
) -> None:
    provider = ScriptedProvider(system.ports["payment"])
    sql = """INSERT INTO orders (card, cents, status, due_at)
             VALUES ('ok', 1, 'pending', now()), ('ok', 1, 'pending', now() - interval '1 s')"""

    async with provider.listen():
        await order.database.rows(sql)
        await drain(order)

    assert provider.keys == ["order-2", "order-1"]


async def test_the_worker_survives_the_loss_of_its_connections(
    system: System, order: Process
) -> None:
    await place(order, "1")
    await order.database.rows(
        """SELECT pg_terminate_backend(pid) FROM pg_stat_activity
           WHERE datname = current_database() AND pid <> pg_backend_pid()"""
    )
    payment = await system.start("payment", "idempotency:app")

    await drain(order)

    await assert_each_order_was_charged_once(order, payment)
