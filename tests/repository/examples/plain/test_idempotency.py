"""Tests of `examples/plain/idempotency.py`. `make plain-idempotency` shows the first one."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress

import httpx
import pytest
import pytest_asyncio
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine

from idempotency import Json, RejectedError, Sessions, ledger, run_once, undo_once
from tests.repository.examples.plain.system import Process, System, say


@pytest_asyncio.fixture
async def payment(system: System) -> Process:
    return await system.start("payment", "idempotency:app")


@pytest_asyncio.fixture
async def sessions(payment: Process) -> AsyncIterator[Sessions]:
    engine = create_async_engine(payment.database.sqlalchemy_url)
    yield async_sessionmaker(engine)
    await engine.dispose()


async def charge(payment: Process, key: str, cents: int = 4999, card: str = "ok") -> httpx.Response:
    body = {"order_id": f"order-{key}", "card": card, "cents": cents}
    headers = {"Idempotency-Key": key}
    return await payment.request_until_answered("POST", "/charges", json=body, headers=headers)


async def refund(payment: Process, key: str) -> httpx.Response:
    headers = {"Idempotency-Key": key}
    return await payment.request_until_answered("POST", "/refunds", headers=headers)


async def booked_cents(payment: Process, key: str) -> list[int]:
    sql = "SELECT cents FROM ledger WHERE order_id = $1 ORDER BY id"
    return await payment.database.column(sql, f"order-{key}")


async def book(session: AsyncSession) -> Json:
    await session.execute(ledger.insert().values(order_id="order-1", cents=1))
    return {}


async def hide_an_error(session: AsyncSession) -> Json:
    with suppress(IntegrityError):
        await session.execute(ledger.insert().values(order_id=None))
    return {}


async def test_demonstration(payment: Process) -> None:
    say("Ada pays. The service is killed and restarts, and her app sends the request again.")
    first = await charge(payment, "1")
    await payment.kill()
    await payment.start()
    second = await charge(payment, "1")

    say("A refund overtakes its charge. The barrier blocks the late charge.")
    await refund(payment, "2")
    late = await charge(payment, "2")

    await payment.database.show("barrier")
    await payment.database.show("ledger")

    assert second.json() == first.json()
    assert await booked_cents(payment, "1") == [4999]
    assert late.status_code == 409
    assert await booked_cents(payment, "2") == []


async def test_a_kill_at_any_commit_neither_loses_nor_repeats_an_entry(payment: Process) -> None:
    async for round_number in payment.kill_at_each_commit():
        key = str(round_number)

        assert (await charge(payment, key)).status_code == 201
        assert (await refund(payment, key)).status_code == 204
        assert await booked_cents(payment, key) == [4999, -4999]

    assert payment.kills == 4


async def test_concurrent_duplicates_on_two_replicas_get_one_response(
    system: System, payment: Process
) -> None:
    replicas = [payment, await system.start("payment", "idempotency:app")]

    responses = await asyncio.gather(*(charge(replica, "1") for replica in replicas * 10))

    assert {response.text for response in responses} == {'{"charge_id":1}'}
    assert await booked_cents(payment, "1") == [4999]


async def test_charges_and_refunds_in_any_order_leave_nothing_charged(
    system: System, payment: Process
) -> None:
    other = await system.start("payment", "idempotency:app")

    for key in map(str, range(20)):
        await asyncio.gather(
            charge(payment, key), refund(other, key), refund(payment, key), charge(other, key)
        )

        assert await booked_cents(payment, key) in ([], [4999, -4999])


async def test_a_retry_of_a_refunded_charge_is_rejected(payment: Process) -> None:
    await charge(payment, "1")
    await refund(payment, "1")

    assert (await charge(payment, "1")).json() == {"detail": "the request has been cancelled"}


async def test_a_key_is_refused_for_another_request(payment: Process) -> None:
    await charge(payment, "1", cents=100)

    assert (await charge(payment, "1", cents=200)).status_code == 409
    assert await booked_cents(payment, "1") == [100]


async def test_a_declined_charge_is_not_refunded(payment: Process) -> None:
    assert (await charge(payment, "1", card="declined")).status_code == 409
    assert (await refund(payment, "1")).status_code == 204
    assert await booked_cents(payment, "1") == []


async def test_a_rejection_is_final_and_keeps_none_of_its_writes(
    payment: Process, sessions: Sessions
) -> None:
    async def book_and_reject(session: AsyncSession) -> Json:
        await book(session)
        raise RejectedError("the card has no credit")

    for action in (book_and_reject, book):
        with pytest.raises(RejectedError, match="the card has no credit"):
            await run_once(sessions, "1", {}, action)

    assert await booked_cents(payment, "1") == []


async def test_an_action_or_a_compensation_that_hides_an_sql_error_fails(
    payment: Process, sessions: Sessions
) -> None:
    async def compensate(session: AsyncSession, request: Json) -> None:
        await hide_an_error(session)

    with pytest.raises(DBAPIError, match="current transaction is aborted"):
        await run_once(sessions, "1", {}, hide_an_error)

    await run_once(sessions, "1", {}, book)
    with pytest.raises(DBAPIError, match="current transaction is aborted"):
        await undo_once(sessions, "1", compensate)

    assert await booked_cents(payment, "1") == [1]


async def test_a_retry_is_recognised_although_json_changes_its_values(sessions: Sessions) -> None:
    request = {"seats": (1, 2), "prices": {1: 1e23}}
    runs = []

    async def action(session: AsyncSession) -> Json:
        runs.append("run")
        return {}

    for _ in range(2):
        await run_once(sessions, "key", request, action)

    assert runs == ["run"]


@pytest.mark.parametrize("app", ["retry:app", "circuit_breaker:app"])
async def test_a_caller_tells_a_second_card_from_a_declined_one(system: System, app: str) -> None:
    payment = await system.start("payment", "idempotency:app")
    system.environ["PROVIDER_URL"] = system.environ["PAYMENT_URL"]
    order = await system.start("order", app)

    async def pay(order_id: int, card: str) -> str:
        body = {"card": card, "cents": 4999}
        response = await order.http.post(f"/orders/{order_id}/payment", json=body)
        return "paid" if response.is_success else f"{response.status_code} {response.text}"

    assert "the card was declined" in await pay(1, "declined")
    assert await pay(2, "ok") == "paid"

    for order_id in (1, 2):
        refusal = await pay(order_id, "another")
        assert refusal.startswith("409") and "the key belongs to another request" in refusal
    assert await payment.database.column("SELECT order_id FROM ledger") == ["2"]
