import asyncio
from collections.abc import Awaitable, Callable

import pytest

from dockyard.errors import (
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    RejectedError,
    UnavailableError,
)
from dockyard.resilience.retry import RetryBudget, call_with_retries
from tests.support.fakes.manual_clock import ManualClock


class InstantSleepClock(ManualClock):
    """A fake clock whose `sleep` records its duration, advances the time and returns immediately."""

    def __init__(self) -> None:
        super().__init__()
        self.sleeps: list[float] = []

    async def sleep(self, seconds: float) -> None:
        self.sleeps.append(seconds)
        self.advance(seconds)


class FlakyPeer:
    """A fake remote service for retry tests, which raises each preset error in turn and then returns "charged"."""

    def __init__(self, *failures: Exception) -> None:
        self._failures = list(failures)
        self.calls = 0

    async def charge(self) -> str:
        self.calls += 1
        if self._failures:
            raise self._failures.pop(0)
        return "charged"


async def run_with_retries(
    work: Callable[[], Awaitable[str]],
    clock: InstantSleepClock,
    *,
    idempotent: bool = False,
    max_attempts: int = 5,
    timeout_seconds: float = 60.0,
    budget: RetryBudget | None = None,
) -> str:
    return await call_with_retries(
        work,
        idempotent=idempotent,
        max_attempts=max_attempts,
        timeout_seconds=timeout_seconds,
        budget=budget or RetryBudget(clock),
        clock=clock,
    )


async def test_a_plain_function_that_returns_an_awaitable_is_retried() -> None:
    clock, peer = InstantSleepClock(), FlakyPeer(UnavailableError("down"))
    assert await run_with_retries(lambda: peer.charge(), clock) == "charged"  # noqa: PLW0108  (tests a lambda)


@pytest.mark.parametrize(
    "error",
    [
        RejectedError("declined"),
        InvalidRequestError("no such card"),
        DockyardError("bug"),
        ValueError(),
    ],
)
async def test_permanent_errors_are_not_retried(error: Exception) -> None:
    clock, peer = InstantSleepClock(), FlakyPeer(error)
    with pytest.raises(type(error)) as raised:
        await run_with_retries(peer.charge, clock, idempotent=True)
    assert raised.value is error
    assert peer.calls == 1


async def test_a_call_in_doubt_is_retried_only_if_idempotent() -> None:
    clock, peer = InstantSleepClock(), FlakyPeer(InDoubtError("no response"))
    with pytest.raises(InDoubtError):
        await run_with_retries(peer.charge, clock, idempotent=False)
    assert peer.calls == 1
    assert (
        await run_with_retries(
            FlakyPeer(InDoubtError("no response")).charge, clock, idempotent=True
        )
        == "charged"
    )


async def test_a_call_stays_in_doubt_when_its_retry_is_unavailable() -> None:
    peer = FlakyPeer(InDoubtError("lost"), UnavailableError("down", code="peer-unreachable"))
    with pytest.raises(InDoubtError) as raised:
        await run_with_retries(peer.charge, InstantSleepClock(), idempotent=True, max_attempts=2)
    assert raised.value.code == "peer-unreachable"


async def test_exhausted_retries_raise_the_last_error() -> None:
    clock, last = InstantSleepClock(), UnavailableError("still down")
    peer = FlakyPeer(
        UnavailableError("down"), UnavailableError("down"), last, UnavailableError("not reached")
    )
    with pytest.raises(UnavailableError) as raised:
        await run_with_retries(peer.charge, clock, max_attempts=3)
    assert raised.value is last
    assert peer.calls == 3


async def test_no_attempt_starts_after_the_deadline() -> None:
    clock = InstantSleepClock()
    start_times: list[float] = []

    async def slow() -> str:
        start_times.append(clock.monotonic())
        clock.advance(3)
        raise UnavailableError("down")

    with pytest.raises(UnavailableError):
        await run_with_retries(slow, clock, max_attempts=100, timeout_seconds=10)
    assert len(start_times) in {3, 4} and all(started_at < 10 for started_at in start_times)


async def test_no_attempt_is_made_with_an_expired_deadline() -> None:
    peer = FlakyPeer()
    with pytest.raises(UnavailableError, match="deadline passed"):
        await run_with_retries(peer.charge, InstantSleepClock(), timeout_seconds=0.0)
    assert peer.calls == 0


async def test_an_attempt_that_outlives_the_deadline_is_in_doubt() -> None:
    async def hang() -> str:
        await asyncio.Event().wait()
        return "never"

    with pytest.raises(InDoubtError) as raised:
        await run_with_retries(hang, InstantSleepClock(), timeout_seconds=0.01)
    assert raised.value.code == "deadline-exceeded"


async def test_a_timeout_error_from_the_call_itself_propagates() -> None:
    with pytest.raises(TimeoutError):
        await run_with_retries(FlakyPeer(TimeoutError()).charge, InstantSleepClock())


async def test_backoff_honours_retry_after() -> None:
    clock, peer = (
        InstantSleepClock(),
        FlakyPeer(UnavailableError("down", retry_after_seconds=7), UnavailableError("down")),
    )
    assert await run_with_retries(peer.charge, clock) == "charged"
    assert clock.sleeps[0] >= 7 > clock.sleeps[1]


async def test_backoff_is_exponential_with_full_jitter() -> None:
    """Check that each retry delay is random between zero and a bound that doubles from 50 ms up to one second."""
    samples: list[list[float]] = []
    for _ in range(60):
        clock = InstantSleepClock()
        await run_with_retries(
            FlakyPeer(*[UnavailableError("down")] * 7).charge, clock, max_attempts=8
        )
        samples.append(clock.sleeps)
    for number, delays in enumerate(zip(*samples, strict=True)):
        highest = min(0.05 * 2**number, 1.0)
        assert max(delays) <= highest
        # The chance that 60 samples all miss a given quarter of the range is about 1 in 30 million.
        assert min(delays) < highest / 4 and max(delays) > highest * 3 / 4


async def test_cancellation_stops_the_retries() -> None:
    started = asyncio.Event()
    calls = 0

    async def hang() -> str:
        nonlocal calls
        calls += 1
        started.set()
        await asyncio.Event().wait()
        return "never"

    async with asyncio.TaskGroup() as group:
        task = group.create_task(run_with_retries(hang, InstantSleepClock(), idempotent=True))
        await started.wait()
        task.cancel()
    assert task.cancelled() and calls == 1


async def test_retry_budget_limits_retries_to_a_tenth_of_calls() -> None:
    clock = InstantSleepClock()
    budget, peer = RetryBudget(ManualClock()), FlakyPeer(*[UnavailableError("down")] * 10_000)
    for _ in range(1_000):
        with pytest.raises(UnavailableError):
            await run_with_retries(peer.charge, clock, max_attempts=4, budget=budget)
    assert 1_100 <= peer.calls <= 1_150


async def test_retry_budget_refills_over_time_at_low_traffic() -> None:
    clock = InstantSleepClock()
    budget = RetryBudget(clock)
    for _ in range(3):
        peer = FlakyPeer(
            UnavailableError("down"), UnavailableError("down"), UnavailableError("down")
        )
        result = await run_with_retries(peer.charge, clock, max_attempts=4, budget=budget)
        assert (result, peer.calls) == ("charged", 4)
        clock.advance(60)
