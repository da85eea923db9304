"""Tests of `examples/plain/circuit_breaker.py`. `make plain-circuit_breaker` shows the first one."""

import asyncio
from collections.abc import AsyncIterator

import httpx
import pybreaker
import pytest
import pytest_asyncio

import circuit_breaker
from circuit_breaker import breaker
from dockyard_cli.local.ports import free_port
from tests.repository.examples.plain.stand_ins.scripted_provider import Reply, ScriptedProvider
from tests.repository.examples.plain.system import System, say
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

PAID, DECLINED, NOT_SENT, IN_DOUBT = 204, 409, 503, 504


@pytest_asyncio.fixture
async def provider() -> AsyncIterator[ScriptedProvider]:
    provider = ScriptedProvider(free_port())
    async with provider.listen():
        yield provider


@pytest_asyncio.fixture
async def order(
    provider: ScriptedProvider, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[httpx.AsyncClient]:
    """Yield a client of the application in this process. Only the test ends a call or the pause."""
    monkeypatch.setattr(circuit_breaker, "TIMEOUT_SECONDS", WAIT_TIMEOUT_SECONDS)
    monkeypatch.setattr(breaker, "reset_timeout", 3600)
    breaker.close()

    transport = httpx.ASGITransport(circuit_breaker.app)
    async with (
        httpx.AsyncClient(base_url=provider.url, timeout=WAIT_TIMEOUT_SECONDS) as client,
        httpx.AsyncClient(base_url="http://127.0.0.1", transport=transport) as order,
    ):
        monkeypatch.setattr(circuit_breaker, "provider", client)
        yield order


async def pay(order: httpx.AsyncClient, order_id: int = 1) -> int:
    body = {"card": "ok", "cents": 4999}
    return (await order.post(f"/orders/{order_id}/payment", json=body)).status_code


async def pay_times(order: httpx.AsyncClient, count: int) -> list[int]:
    return [await pay(order) for _ in range(count)]


def open_and_end_pause() -> None:
    breaker.open()
    breaker.reset_timeout = 0


async def test_demonstration(system: System, provider: ScriptedProvider) -> None:
    system.environ["PROVIDER_URL"] = provider.url
    order = await system.start("order", "controlled_breaker:app")

    async with httpx.AsyncClient(
        base_url=order.http.base_url, timeout=WAIT_TIMEOUT_SECONDS
    ) as control:

        async def show_state() -> str:
            state: str = (await control.get("/breaker")).json()
            print(f"  The breaker is {state}.")
            return state

        say(
            "The provider fails three times. Above a request, in brackets, is the call that it caused."
        )
        provider.script = [Reply(500)]
        assert [await pay(order.http, order_id) for order_id in (1, 2, 3)] == [IN_DOUBT] * 3
        assert await show_state() == "open"

        say("Ada's payment fails at once. The provider is not called.")
        refusal = await order.http.post("/orders/4/payment", json={"card": "ok", "cents": 4999})
        assert (refusal.status_code, refusal.headers["Retry-After"]) == (NOT_SENT, "10")

        say("The provider recovers, and we skip the pause. Ada's retry is the trial call.")
        provider.script = [Reply(201)]
        await control.delete("/breaker/pause")
        assert await pay(order.http, 4) == PAID
        assert await show_state() == "closed"

    assert provider.keys == ["order-1", "order-2", "order-3", "order-4"]


@pytest.mark.parametrize(
    "reply", [Reply(500), Reply(408), Reply(303), Reply(None), Reply(None, is_last=True)]
)
async def test_three_failures_open_the_breaker_and_the_third_is_in_doubt(
    order: httpx.AsyncClient, provider: ScriptedProvider, reply: Reply
) -> None:
    provider.script = [reply]

    assert await pay_times(order, 4) == [IN_DOUBT, IN_DOUBT, IN_DOUBT, NOT_SENT]


async def test_timeouts_open_the_breaker(
    order: httpx.AsyncClient, provider: ScriptedProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(circuit_breaker, "TIMEOUT_SECONDS", 0.1)
    provider.script = [Reply(201, after=asyncio.Event())]

    async with asyncio.timeout(10):
        assert await pay_times(order, 4) == [IN_DOUBT, IN_DOUBT, IN_DOUBT, NOT_SENT]


@pytest.mark.parametrize(("status", "outcome"), [(402, DECLINED), (429, 503)])
async def test_refusals_do_not_open_the_breaker(
    order: httpx.AsyncClient, provider: ScriptedProvider, status: int, outcome: int
) -> None:
    provider.script = [Reply(status)]

    assert await pay_times(order, 5) == [outcome] * 5
    assert len(provider.keys) == 5


async def test_a_success_resets_the_count(
    order: httpx.AsyncClient, provider: ScriptedProvider
) -> None:
    provider.script = [Reply(500), Reply(500), Reply(201)] * 2

    assert await pay_times(order, 6) == [IN_DOUBT, IN_DOUBT, PAID] * 2


async def test_the_decorator_misses_the_failure_of_an_awaited_call() -> None:
    decorator = pybreaker.CircuitBreaker(fail_max=1)

    async def fail() -> None:
        raise TimeoutError

    with pytest.raises(TimeoutError):
        await decorator(fail)()

    assert decorator.current_state == "closed"


async def test_a_running_call_holds_no_lock(
    order: httpx.AsyncClient, provider: ScriptedProvider
) -> None:
    release = asyncio.Event()
    provider.script = [Reply(201, after=release)]

    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as tasks:
        calls = [tasks.create_task(pay(order)) for _ in range(5)]
        await provider.wait_for_requests(5)

        # The lock is reentrant, so only another thread would wait for it.
        assert await asyncio.to_thread(breaker.call, lambda: True)
        release.set()

    assert [call.result() for call in calls] == [PAID] * 5


@pytest.mark.parametrize(("status", "state"), [(201, "closed"), (402, "closed"), (500, "open")])
async def test_a_half_open_breaker_admits_one_trial(
    order: httpx.AsyncClient, provider: ScriptedProvider, status: int, state: str
) -> None:
    release = asyncio.Event()
    provider.script = [Reply(status, after=release), Reply(201)]
    open_and_end_pause()

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(pay(order))
        await provider.wait_for_requests(1)
        others = await asyncio.gather(*(pay(order) for _ in range(5)))
        release.set()

    assert others == [NOT_SENT] * 5
    assert len(provider.keys) == 1
    assert breaker.current_state == state


async def test_a_cancelled_trial_opens_the_breaker_until_the_next_trial(
    order: httpx.AsyncClient, provider: ScriptedProvider
) -> None:
    provider.script = [Reply(201, after=asyncio.Event()), Reply(201)]
    open_and_end_pause()

    async with asyncio.TaskGroup() as tasks:
        trial = tasks.create_task(pay(order))
        await provider.wait_for_requests(1)
        trial.cancel()

    assert trial.cancelled()
    assert breaker.current_state == "open"
    assert await pay(order) == PAID


@pytest.mark.parametrize(("status", "outcome"), [(201, PAID), (500, IN_DOUBT)])
async def test_a_call_from_before_the_opening_leaves_the_breaker_open(
    order: httpx.AsyncClient, provider: ScriptedProvider, status: int, outcome: int
) -> None:
    release = asyncio.Event()
    provider.script = [Reply(status, after=release), Reply(500)]

    async with asyncio.TaskGroup() as tasks:
        slow = tasks.create_task(pay(order))
        await provider.wait_for_requests(1)
        await pay_times(order, 3)
        release.set()

    assert slow.result() == outcome
    assert await pay(order) == NOT_SENT


async def test_a_call_that_outlasts_the_pause_reopens_a_half_open_breaker(
    order: httpx.AsyncClient, provider: ScriptedProvider
) -> None:
    release = asyncio.Event()
    failures = [Reply(500)] * 3
    provider.script = [Reply(500, after=release), *failures, Reply(201, after=asyncio.Event())]

    async with asyncio.TaskGroup() as tasks:
        slow = tasks.create_task(pay(order))
        await provider.wait_for_requests(1)
        await pay_times(order, 3)

        breaker.reset_timeout = 0
        trial = tasks.create_task(pay(order))
        await provider.wait_for_requests(5)
        release.set()
        await slow

        assert breaker.current_state == "open"
        trial.cancel()


def test_the_pause_outlasts_any_call() -> None:
    assert breaker.reset_timeout > circuit_breaker.TIMEOUT_SECONDS
