import asyncio

import pytest

from libs.kernel.errors import DockyardError, InDoubt, NotFound, Overloaded, Refused, Unavailable
from libs.resilience.breaker import CONCLUSIVE_TIMEOUT_SECONDS, BreakerConfig, CircuitBreaker
from libs.telemetry import metrics, names
from tests.fakes.manual_clock import ManualClock

OPEN_SECONDS = 30.0
CONFIG = BreakerConfig(calls_min=3, open_seconds=OPEN_SECONDS)


class Bank:
    """Answers "charged", or fails as it is told to."""

    def __init__(self) -> None:
        self.failure: BaseException | None = None
        self.calls = 0

    async def charge(self) -> str:
        self.calls += 1
        if self.failure is not None:
            raise self.failure
        return "charged"


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def bank() -> Bank:
    return Bank()


@pytest.fixture
def breaker(clock: ManualClock) -> CircuitBreaker:
    return CircuitBreaker("bank", CONFIG, clock)


async def fail(breaker: CircuitBreaker, bank: Bank, error: BaseException, times: int) -> None:
    bank.failure = error
    for _ in range(times):
        with pytest.raises(type(error)) as raised:
            await breaker.call(bank.charge)
        assert raised.value is error
    bank.failure = None


async def test_what_works_goes_through(breaker: CircuitBreaker, bank: Bank) -> None:
    assert await breaker.call(bank.charge) == "charged"
    assert breaker.state == "closed"


@pytest.mark.parametrize("error", [Unavailable("down"), InDoubt("lost")])
async def test_when_most_calls_fail_it_opens(breaker: CircuitBreaker, bank: Bank, error: DockyardError) -> None:
    await fail(breaker, bank, error, times=2)
    assert breaker.state == "closed"
    await fail(breaker, bank, error, times=1)
    assert breaker.state == "open"


async def test_open_it_refuses_without_asking_and_says_when_to_come_back(
    breaker: CircuitBreaker, bank: Bank, clock: ManualClock
) -> None:
    await fail(breaker, bank, Unavailable("down"), times=3)
    clock.advance(12)
    with pytest.raises(Unavailable) as refused:
        await breaker.call(bank.charge)
    assert refused.value.code == "breaker-open"
    assert refused.value.retry_after_seconds == pytest.approx(OPEN_SECONDS - 12)
    assert bank.calls == 3


@pytest.mark.parametrize("answer", [Refused("declined"), NotFound("no such account"), Overloaded("too many")])
async def test_a_refusal_never_opens_it(breaker: CircuitBreaker, bank: Bank, answer: DockyardError) -> None:
    await fail(breaker, bank, answer, times=20)
    assert breaker.state == "closed"


async def test_a_peer_that_does_half_of_what_it_is_asked_is_not_well(breaker: CircuitBreaker, bank: Bank) -> None:
    await breaker.call(bank.charge)
    await fail(breaker, bank, Unavailable("down"), times=1)
    await breaker.call(bank.charge)
    await breaker.call(bank.charge)
    await fail(breaker, bank, Unavailable("down"), times=1)
    assert breaker.state == "closed"
    await fail(breaker, bank, Unavailable("down"), times=1)
    assert breaker.state == "open"


async def test_a_few_failures_among_many_answers_do_not_open_it(breaker: CircuitBreaker, bank: Bank) -> None:
    for _ in range(100):
        await fail(breaker, bank, Unavailable("down"), times=1)
        await breaker.call(bank.charge)
        await breaker.call(bank.charge)
        await breaker.call(bank.charge)
    assert breaker.state == "closed"


async def test_what_was_long_ago_does_not_count(breaker: CircuitBreaker, bank: Bank, clock: ManualClock) -> None:
    for _ in range(5):
        await fail(breaker, bank, Unavailable("down"), times=2)
        clock.advance(CONFIG.window_seconds)
    assert breaker.state == "closed"
    for _ in range(50):
        await breaker.call(bank.charge)
    clock.advance(CONFIG.window_seconds)
    await fail(breaker, bank, Unavailable("down"), times=3)
    assert breaker.state == "open"


async def test_answers_that_take_too_long_open_it(breaker: CircuitBreaker, bank: Bank, clock: ManualClock) -> None:
    async def slow() -> str:
        clock.advance(CONFIG.slow_seconds + 0.1)
        return await bank.charge()

    for _ in range(3):
        assert await breaker.call(slow) == "charged"
    assert breaker.state == "open"
    clock.advance(OPEN_SECONDS)
    assert await breaker.call(slow) == "charged"
    assert breaker.state == "open"


async def test_what_opened_it_does_not_open_it_again(breaker: CircuitBreaker, bank: Bank, clock: ManualClock) -> None:
    await fail(breaker, bank, Unavailable("down"), times=3)
    clock.advance(OPEN_SECONDS)
    await breaker.call(bank.charge)
    await fail(breaker, bank, Unavailable("down"), times=2)
    assert breaker.state == "closed"


async def test_after_a_while_one_answer_closes_it(breaker: CircuitBreaker, bank: Bank, clock: ManualClock) -> None:
    await fail(breaker, bank, Unavailable("down"), times=3)
    clock.advance(OPEN_SECONDS + 1)
    assert await breaker.call(bank.charge) == "charged"
    assert breaker.state == "closed"


async def test_after_a_while_one_failure_opens_it_again(
    breaker: CircuitBreaker, bank: Bank, clock: ManualClock
) -> None:
    await fail(breaker, bank, Unavailable("down"), times=3)
    clock.advance(OPEN_SECONDS + 1)
    await fail(breaker, bank, Unavailable("still down"), times=1)
    assert breaker.state == "open"
    with pytest.raises(Unavailable) as refused:
        await breaker.call(bank.charge)
    assert refused.value.retry_after_seconds == pytest.approx(OPEN_SECONDS)


async def test_one_call_at_a_time_may_try(breaker: CircuitBreaker, bank: Bank, clock: ManualClock) -> None:
    await fail(breaker, bank, Unavailable("down"), times=3)
    clock.advance(OPEN_SECONDS + 1)
    asked, answer = asyncio.Event(), asyncio.Event()

    async def slow() -> str:
        asked.set()
        await answer.wait()
        return "charged"

    async with asyncio.TaskGroup() as group:
        trial = group.create_task(breaker.call(slow))
        await asked.wait()
        with pytest.raises(Unavailable) as refused:
            await breaker.call(bank.charge)
        assert refused.value.code == "breaker-open" and refused.value.retry_after_seconds
        answer.set()
    assert await trial == "charged"
    assert await breaker.call(bank.charge) == "charged"


async def test_a_cancelled_trial_tells_nothing_and_the_next_one_may_try(
    breaker: CircuitBreaker, bank: Bank, clock: ManualClock
) -> None:
    await fail(breaker, bank, Unavailable("down"), times=3)
    clock.advance(OPEN_SECONDS + 1)
    asked = asyncio.Event()

    async def lost() -> str:
        asked.set()
        await asyncio.Event().wait()
        return "never"

    async with asyncio.TaskGroup() as group:
        trial = group.create_task(breaker.call(lost))
        await asked.wait()
        trial.cancel()
    assert breaker.state == "half-open"
    assert await breaker.call(bank.charge) == "charged"


@pytest.mark.parametrize(
    "error",
    [
        asyncio.CancelledError(),
        Unavailable("too late to begin", code="deadline-exceeded"),
        InDoubt("no answer", code="grpc-deadline-exceeded"),
    ],
    ids=lambda error: type(error).__name__,
)
async def test_callers_without_time_neither_open_it_nor_keep_it_closed(
    breaker: CircuitBreaker, bank: Bank, error: BaseException
) -> None:
    await fail(breaker, bank, error, times=20)
    assert breaker.state == "closed"
    await fail(breaker, bank, Unavailable("down"), times=2)
    await fail(breaker, bank, error, times=1)
    await fail(breaker, bank, Unavailable("down"), times=1)
    assert breaker.state == "open"


async def test_a_peer_that_is_silent_for_a_fair_time_is_not_well(
    breaker: CircuitBreaker, bank: Bank, clock: ManualClock
) -> None:
    async def silent() -> str:
        clock.advance(CONCLUSIVE_TIMEOUT_SECONDS)
        raise InDoubt("no answer", code="grpc-deadline-exceeded")

    for _ in range(3):
        with pytest.raises(InDoubt):
            await breaker.call(silent)
    assert breaker.state == "open"


async def test_one_odd_customer_does_not_open_it(breaker: CircuitBreaker, bank: Bank) -> None:
    bank.failure = InDoubt("the connection broke")
    for _ in range(20):
        with pytest.raises(InDoubt):
            await breaker.call(bank.charge, key="mallory")
    assert breaker.state == "closed"
    for customer in ("ada", "grace"):
        with pytest.raises(InDoubt):
            await breaker.call(bank.charge, key=customer)
    assert breaker.state == "open"


async def test_calls_under_way_when_it_opens_do_not_close_it(breaker: CircuitBreaker, bank: Bank) -> None:
    asked, answer = asyncio.Event(), asyncio.Event()

    async def slow() -> str:
        asked.set()
        await answer.wait()
        return "charged"

    async with asyncio.TaskGroup() as group:
        early = group.create_task(breaker.call(slow))
        await asked.wait()
        await fail(breaker, bank, Unavailable("down"), times=3)
        answer.set()
    assert await early == "charged"
    assert breaker.state == "open"


async def test_its_state_is_a_metric(breaker: CircuitBreaker, bank: Bank, clock: ManualClock) -> None:
    def opened() -> float | None:
        return metrics.REGISTRY.get_sample_value(names.METRIC_BREAKER_OPEN, {"peer": "bank"})

    assert opened() == 0
    await fail(breaker, bank, Unavailable("down"), times=3)
    assert opened() == 1
    clock.advance(OPEN_SECONDS + 1)
    await breaker.call(bank.charge)
    assert opened() == 0
