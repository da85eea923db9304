"""Tests of `examples/plain/retry.py`. `make plain-retry` shows the first one."""

import asyncio
from collections.abc import AsyncIterator
from ssl import SSLError

import httpx
import pytest
import pytest_asyncio
import tenacity

import retry
from dockyard_cli.local.ports import free_port
from retry import CallError, InDoubtError, NotSentError, RejectedError, UnavailableError
from tests.repository.examples.plain.stand_ins.scripted_provider import Reply, ScriptedProvider
from tests.repository.examples.plain.system import Process, System, say
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

LOST = Reply(None)


@pytest_asyncio.fixture
async def provider() -> AsyncIterator[ScriptedProvider]:
    provider = ScriptedProvider(free_port())
    async with provider.listen():
        yield provider


@pytest_asyncio.fixture
async def client(
    provider: ScriptedProvider, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[httpx.AsyncClient]:
    """Yield a client for calls in this process, which have no backoff and a distant deadline."""
    monkeypatch.setattr(retry, "backoff", tenacity.wait_none())
    monkeypatch.setattr(retry, "DEADLINE_SECONDS", WAIT_TIMEOUT_SECONDS)
    async with httpx.AsyncClient(base_url=provider.url, follow_redirects=True) as client:
        client.timeout = httpx.Timeout(WAIT_TIMEOUT_SECONDS)
        yield client


async def send(client: httpx.AsyncClient, key: str | None, method: str = "POST") -> int | type:
    """Return the status of a call, or the class of its error."""
    headers = {} if key is None else {"Idempotency-Key": key}
    request = client.build_request(method, "/charges", headers=headers)
    try:
        return (await retry.send_with_retries(client, request)).status_code
    except CallError as error:
        return type(error)


async def pay(order: Process, order_id: int) -> int:
    body = {"card": "ok", "cents": 4999}
    response = await order.request_until_answered("POST", f"/orders/{order_id}/payment", json=body)
    return response.status_code


async def pay_until_paid(order: Process, order_id: int) -> None:
    async def is_paid() -> bool:
        return await pay(order, order_id) == 204

    await until(is_paid)


async def start_behind(system: System, provider: ScriptedProvider) -> tuple[Process, Process, str]:
    """Start both services with the provider between them, and also return the URL of payment."""
    payment = await system.start("payment", "idempotency:app")
    payment_url = system.environ["PAYMENT_URL"]
    system.environ["PAYMENT_URL"] = provider.url
    return await system.start("order", "patient_retry:app"), payment, payment_url


async def test_demonstration(system: System, provider: ScriptedProvider) -> None:
    order, payment, url = await start_behind(system, provider)

    say("Ada pays over a bad network. Above each request, in brackets, are the attempts it caused.")
    busy = Reply(429, {"Retry-After": "1"})
    provider.script = [busy, Reply(None, forward_to=url), Reply(201, forward_to=url)]
    assert await pay(order, 1) == 204
    assert provider.keys == ["order-1"] * 3

    say("A declined card is not retried.")
    provider.script = [Reply(402)]
    assert await pay(order, 2) == 409

    say("A response is lost, and then the network is down. The card may have been charged.")
    provider.script = [Reply(None, forward_to=url, is_last=True)]
    assert await pay(order, 3) == 504

    say("No attempt for the next order gets a connection, so its card was not charged.")
    assert await pay(order, 4) == 503

    await payment.database.show("ledger")
    assert await payment.database.column("SELECT order_id FROM ledger ORDER BY id") == ["1", "3"]


async def test_a_kill_of_payment_at_any_commit_charges_once(system: System) -> None:
    payment = await system.start("payment", "idempotency:app")
    order = await system.start("order", "retry:app")

    async for order_id in payment.kill_at_each_commit():
        # The attempts can run out before the service is back.
        assert await pay(order, order_id) in (204, 504)
        await pay_until_paid(order, order_id)

    assert payment.kills == 2
    charged = await payment.database.column("SELECT order_id FROM ledger ORDER BY id")
    assert charged == ["1", "2", "3"]


async def test_a_kill_of_the_caller_charges_once(
    system: System, provider: ScriptedProvider
) -> None:
    order, payment, url = await start_behind(system, provider)
    held = Reply(201, forward_to=url, after=asyncio.Event())
    provider.script = [held, Reply(201, forward_to=url)]

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(pay_until_paid(order, 1))
        await until(lambda: payment.database.rows("SELECT FROM ledger"))
        await order.kill()
        await order.start()

    assert provider.keys == ["order-1"] * 2
    assert await payment.database.column("SELECT cents FROM ledger") == [4999]


@pytest.mark.parametrize(
    ("script", "outcome", "attempts"),
    [
        ([LOST, Reply(500), Reply(408), Reply(429), Reply(201)], 201, 5),
        ([Reply(402)], RejectedError, 1),
        ([Reply(429), Reply(402)], RejectedError, 2),
        ([Reply(429)], UnavailableError, 5),
        ([Reply(503)], InDoubtError, 5),
        ([LOST, Reply(403)], InDoubtError, 2),
        ([LOST, Reply(429)], InDoubtError, 5),
        ([Reply(None, is_last=True)], InDoubtError, 1),
        ([Reply(303, {"Location": "/receipt"}, is_last=True)], InDoubtError, 1),
    ],
)
async def test_the_outcome_covers_all_attempts(
    client: httpx.AsyncClient,
    provider: ScriptedProvider,
    script: list[Reply],
    outcome: int | type,
    attempts: int,
) -> None:
    provider.script = list(script)

    assert await send(client, "7") == outcome
    assert provider.keys == ["7"] * attempts


@pytest.mark.parametrize("key", [None, ""])
@pytest.mark.parametrize(
    ("status", "error"), [(None, InDoubtError), (503, InDoubtError), (429, UnavailableError)]
)
async def test_a_post_without_a_key_is_not_sent_twice(
    client: httpx.AsyncClient,
    provider: ScriptedProvider,
    key: str | None,
    status: int | None,
    error: type,
) -> None:
    provider.script = [Reply(status), Reply(201)]

    assert await send(client, key) == error
    assert len(provider.keys) == 1


async def test_a_post_without_a_key_is_retried_if_it_was_not_sent(
    client: httpx.AsyncClient, provider: ScriptedProvider
) -> None:
    attempts = []

    async def record(request: httpx.Request) -> None:
        attempts.append(request)

    client.event_hooks = {"request": [record]}
    provider.stop_listening()

    assert await send(client, None) == NotSentError
    assert len(attempts) == 5


async def test_a_get_needs_no_key(client: httpx.AsyncClient, provider: ScriptedProvider) -> None:
    provider.script = [LOST, Reply(200)]

    assert await send(client, None, "GET") == 200


async def test_a_read_timeout_is_in_doubt(
    client: httpx.AsyncClient, provider: ScriptedProvider
) -> None:
    provider.script = [Reply(201, after=asyncio.Event())]
    client.timeout = httpx.Timeout(None, read=0.05)

    assert await send(client, None) == InDoubtError


async def test_the_deadline_ends_a_running_attempt(
    client: httpx.AsyncClient, provider: ScriptedProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retry, "DEADLINE_SECONDS", 0.1)
    provider.script = [Reply(201, after=asyncio.Event())]

    async with asyncio.timeout(10):
        assert await send(client, "7") == InDoubtError


async def test_a_cancelled_call_is_not_retried(
    client: httpx.AsyncClient, provider: ScriptedProvider
) -> None:
    provider.script = [Reply(201, after=asyncio.Event()), Reply(201)]

    async with asyncio.TaskGroup() as tasks:
        call = tasks.create_task(send(client, "7"))
        await provider.wait_for_requests(1)
        call.cancel()

    assert call.cancelled()
    assert provider.keys == ["7"]


@pytest.mark.parametrize(
    ("retry_after", "attempts"),
    [
        ("3600", 1),
        ("Fri, 31 Dec 2100 23:59:59 GMT", 1),
        ("Fri Dec 31 23:59:59 2100", 1),
        ("Sun, 06 Nov 1994 08:49:37 GMT", 5),
        ("soon", 5),
    ],
)
@pytest.mark.parametrize(("status", "error"), [(429, UnavailableError), (503, InDoubtError)])
async def test_a_retry_after_beyond_the_deadline_ends_the_call(
    client: httpx.AsyncClient,
    provider: ScriptedProvider,
    retry_after: str,
    attempts: int,
    status: int,
    error: type,
) -> None:
    provider.script = [Reply(status, {"Retry-After": retry_after})]

    async with asyncio.timeout(10):
        assert await send(client, "7") == error
    assert len(provider.keys) == attempts


@pytest.mark.parametrize(("attempt", "max_backoff"), [(1, 0.1), (2, 0.2), (4, 0.8)])
def test_a_delay_is_retry_after_plus_a_random_backoff(attempt: int, max_backoff: float) -> None:
    state = tenacity.RetryCallState(tenacity.Retrying(), None, (), {})
    state.attempt_number = attempt
    state.set_exception((UnavailableError, UnavailableError("busy", 3), None))

    backoffs = [retry.choose_delay(state) - 3 for _ in range(200)]

    assert 0 <= min(backoffs) < max_backoff / 2 < max(backoffs) <= max_backoff


async def test_a_corrupt_tls_record_leaves_a_request_in_doubt() -> None:
    def fail(request: httpx.Request) -> httpx.Response:
        raise SSLError("httpx does not translate this error while it reads a response")

    transport = httpx.MockTransport(fail)
    async with httpx.AsyncClient(base_url="https://127.0.0.1", transport=transport) as client:
        assert await send(client, key=None) == InDoubtError
