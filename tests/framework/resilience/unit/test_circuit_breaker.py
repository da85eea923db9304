import asyncio
import inspect
from collections.abc import AsyncIterator
from typing import Any

import pytest

from dockyard.errors import (
    InDoubtError,
    NotFoundError,
    OverloadedError,
    RejectedError,
    UnavailableError,
)
from dockyard.request.metadata import RequestMetadata, use_request_metadata
from dockyard.resilience.circuit_breaker import BreakerConfig, CircuitBreaker
from dockyard.resilience.failure_classification import requested_wait_seconds
from dockyard.telemetry import metrics, names
from tests.support.fakes.manual_clock import ManualClock

OPEN_SECONDS = 30.0
CONFIG = BreakerConfig(
    min_calls=3, slow_seconds=3, open_seconds=OPEN_SECONDS, exclude=(LookupError,)
)


class FakeBankService:
    """A fake remote service for circuit breaker tests, which returns "charged" or raises `failure` if it is set."""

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
def bank() -> FakeBankService:
    return FakeBankService()


@pytest.fixture
def breaker(clock: ManualClock) -> CircuitBreaker:
    return CircuitBreaker("bank", CONFIG, clock)


async def fail(
    breaker: CircuitBreaker, bank: FakeBankService, error: BaseException, times: int
) -> None:
    bank.failure = error
    for _ in range(times):
        with pytest.raises(type(error)) as raised:
            await breaker.call(bank.charge)
        assert raised.value is error
    bank.failure = None


async def test_an_outage_is_logged_once_at_its_start_and_at_its_end(
    breaker: CircuitBreaker,
    bank: FakeBankService,
    clock: ManualClock,
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level("INFO")
    for failures in (3, 1):
        await fail(breaker, bank, UnavailableError("down"), failures)
        clock.advance(OPEN_SECONDS)
    await breaker.call(bank.charge)
    assert caplog.messages == ["circuit breaker for bank opened", "circuit breaker for bank closed"]


async def test_open_breaker_fails_fast_with_retry_after(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock
) -> None:
    await fail(breaker, bank, UnavailableError("down"), times=3)
    clock.advance(12)
    with pytest.raises(UnavailableError) as raised:
        await breaker.call(bank.charge)
    assert raised.value.code == "breaker-open"
    assert raised.value.retry_after_seconds == pytest.approx(OPEN_SECONDS - 12)
    assert bank.calls == 3


@pytest.mark.parametrize(
    "rejection",
    [
        RejectedError("declined"),
        NotFoundError("no such account"),
        OverloadedError("too many"),
        KeyError(),
    ],
)
async def test_rejections_never_open_the_breaker(
    breaker: CircuitBreaker, bank: FakeBankService, rejection: Exception
) -> None:
    await fail(breaker, bank, rejection, times=20)
    assert breaker.state == "closed"


async def test_opens_at_a_failure_rate_of_one_half(
    breaker: CircuitBreaker, bank: FakeBankService
) -> None:
    await breaker.call(bank.charge)
    await fail(breaker, bank, UnavailableError("down"), times=1)
    await breaker.call(bank.charge)
    await breaker.call(bank.charge)
    await fail(breaker, bank, UnavailableError("down"), times=1)
    assert breaker.state == "closed"
    await fail(breaker, bank, UnavailableError("down"), times=1)
    assert breaker.state == "open"


async def test_calls_outside_the_window_do_not_count(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock
) -> None:
    for _ in range(5):
        await fail(breaker, bank, UnavailableError("down"), times=2)
        clock.advance(CONFIG.window_seconds)
        await breaker.call(bank.charge)
        clock.advance(CONFIG.window_seconds)
    assert breaker.state == "closed"
    for _ in range(50):
        await breaker.call(bank.charge)
    clock.advance(CONFIG.window_seconds)
    await fail(breaker, bank, UnavailableError("down"), times=3)
    assert breaker.state == "open"


@pytest.mark.parametrize(
    "error", [UnavailableError("down"), ConnectionError(), TimeoutError(), Exception("an SDK's")]
)
async def test_rare_failures_in_a_row_open_the_breaker(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock, error: Exception
) -> None:
    for _ in range(CONFIG.min_calls):
        assert breaker.state == "closed"
        clock.advance(CONFIG.window_seconds)
        await fail(breaker, bank, error, times=1)
    assert breaker.state == "open"


async def test_slow_calls_open_the_breaker(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock
) -> None:
    async def slow() -> str:
        clock.advance(CONFIG.slow_seconds + 0.1)
        return await bank.charge()

    for _ in range(3):
        assert await breaker.call(slow) == "charged"
    assert breaker.state == "open"
    clock.advance(OPEN_SECONDS)
    assert await breaker.call(slow) == "charged"
    assert breaker.state == "open"


async def test_window_is_cleared_when_the_breaker_opens(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock
) -> None:
    await fail(breaker, bank, UnavailableError("down"), times=3)
    clock.advance(OPEN_SECONDS)
    await breaker.call(bank.charge)
    await fail(breaker, bank, UnavailableError("down"), times=2)
    assert breaker.state == "closed"


async def test_a_failed_trial_reopens_the_breaker(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock
) -> None:
    await fail(breaker, bank, UnavailableError("down"), times=3)
    clock.advance(OPEN_SECONDS + 1)
    await fail(breaker, bank, UnavailableError("still down"), times=1)
    assert breaker.state == "open"
    with pytest.raises(UnavailableError) as raised:
        await breaker.call(bank.charge)
    assert raised.value.retry_after_seconds == pytest.approx(OPEN_SECONDS)


async def test_half_open_breaker_admits_one_trial_at_a_time(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock
) -> None:
    await fail(breaker, bank, UnavailableError("down"), times=3)
    clock.advance(OPEN_SECONDS + 1)
    started, release = asyncio.Event(), asyncio.Event()

    async def slow() -> str:
        started.set()
        await release.wait()
        return "charged"

    async with asyncio.TaskGroup() as group:
        trial = group.create_task(breaker.call(slow))
        await started.wait()
        with pytest.raises(UnavailableError) as raised:
            await breaker.call(bank.charge)
        assert raised.value.code == "breaker-open" and raised.value.retry_after_seconds
        release.set()
    assert await trial == "charged"
    assert await breaker.call(bank.charge) == "charged"


async def test_a_cancelled_trial_leaves_the_breaker_half_open(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock
) -> None:
    await fail(breaker, bank, UnavailableError("down"), times=3)
    clock.advance(OPEN_SECONDS + 1)
    started = asyncio.Event()

    async def hang() -> str:
        started.set()
        await asyncio.Event().wait()
        return "never"

    async with asyncio.TaskGroup() as group:
        trial = group.create_task(breaker.call(hang))
        await started.wait()
        trial.cancel()
    assert breaker.state == "half-open"
    assert await breaker.call(bank.charge) == "charged"


@pytest.mark.parametrize(
    "error",
    [
        asyncio.CancelledError(),
        UnavailableError("the deadline has passed", code="deadline-exceeded"),
        InDoubtError("no response", code="grpc-deadline-exceeded"),
    ],
    ids=lambda error: type(error).__name__,
)
async def test_short_deadlines_and_cancellations_are_not_counted(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock, error: BaseException
) -> None:
    impatient_client = RequestMetadata(deadline=clock.monotonic())
    with use_request_metadata(impatient_client):
        await fail(breaker, bank, error, times=20)
    assert breaker.state == "closed"
    await fail(breaker, bank, UnavailableError("down"), times=2)
    with use_request_metadata(impatient_client):
        await fail(breaker, bank, error, times=1)
    await fail(breaker, bank, UnavailableError("down"), times=1)
    assert breaker.state == "open"


async def test_own_timeouts_open_the_breaker(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock
) -> None:
    async def time_out() -> str:
        clock.advance(0.1)
        raise InDoubtError("no response", code="grpc-deadline-exceeded")

    for _ in range(3):
        with pytest.raises(InDoubtError):
            await breaker.call(time_out)
    assert breaker.state == "open"


async def test_failures_of_a_single_key_do_not_open_the_breaker(
    breaker: CircuitBreaker, bank: FakeBankService
) -> None:
    bank.failure = InDoubtError("connection lost")
    for _ in range(20):
        with pytest.raises(InDoubtError):
            await breaker.call(bank.charge, key="mallory")
    assert breaker.state == "closed"
    for customer in ("ada", "grace"):
        with pytest.raises(InDoubtError):
            await breaker.call(bank.charge, key=customer)
    assert breaker.state == "open"


async def test_calls_in_flight_when_the_breaker_opens_do_not_close_it(
    breaker: CircuitBreaker, bank: FakeBankService
) -> None:
    started, release = asyncio.Event(), asyncio.Event()

    async def slow() -> str:
        started.set()
        await release.wait()
        return "charged"

    async with asyncio.TaskGroup() as group:
        early = group.create_task(breaker.call(slow))
        await started.wait()
        await fail(breaker, bank, UnavailableError("down"), times=3)
        release.set()
    assert await early == "charged"
    assert breaker.state == "open"


async def test_state_is_exported_as_a_metric(
    breaker: CircuitBreaker, bank: FakeBankService, clock: ManualClock
) -> None:
    def gauge_value() -> float | None:
        return metrics.REGISTRY.get_sample_value(names.METRIC_BREAKER_OPEN, {"peer": "bank"})

    assert gauge_value() == 0
    await fail(breaker, bank, UnavailableError("down"), times=3)
    assert gauge_value() == 1
    clock.advance(OPEN_SECONDS + 1)
    await breaker.call(bank.charge)
    assert gauge_value() == 0


@pytest.mark.parametrize(("asked", "passed_on"), [(None, 0), (50, 40)])
async def test_an_open_breaker_passes_on_only_a_requested_wait(
    breaker: CircuitBreaker,
    bank: FakeBankService,
    clock: ManualClock,
    asked: int | None,
    passed_on: int,
) -> None:
    await fail(breaker, bank, InDoubtError("503", retry_after_seconds=asked), CONFIG.min_calls)
    clock.advance(10)
    with pytest.raises(UnavailableError, match="is open") as raised:
        breaker.check()
    assert requested_wait_seconds(raised.value) == pytest.approx(passed_on)


async def test_slowness_alone_opens_no_breaker_by_default(clock: ManualClock) -> None:
    async def slow() -> None:
        clock.advance(600)

    await (breaker := CircuitBreaker("bank", BreakerConfig(min_calls=1), clock)).call(slow)
    assert breaker.state == "closed"


async def test_the_breaker_decorates_a_method(breaker: CircuitBreaker) -> None:
    class Bill:
        @breaker
        async def split(self, *, guests: int) -> float:
            return 12 / guests

    assert list(inspect.signature(Bill().split).parameters) == ["guests"]
    assert await Bill().split(guests=4) == 3

    for error in (
        ZeroDivisionError,
        ZeroDivisionError,
        UnavailableError,
    ):  # Two of three calls have failed.
        with pytest.raises(error):
            await Bill().split(guests=0)


async def stream_charges() -> AsyncIterator[str]:
    yield "charged"


@pytest.mark.parametrize("function", [lambda: None, lambda: (yield None), stream_charges])
def test_the_decorator_refuses_synchronous_functions_and_generators(
    breaker: CircuitBreaker, function: Any
) -> None:
    with pytest.raises(TypeError, match="only an `async def` without `yield`"):
        breaker(function)
