"""Tests of the policy for calls to another service: circuit breaker, bulkhead, retries, deadlines and hedging."""

import asyncio
import math

import pytest

from dockyard.clock import Clock
from dockyard.errors import (
    DockyardError,
    InDoubtError,
    OverloadedError,
    RejectedError,
    UnavailableError,
)
from dockyard.request.metadata import (
    ClientDisconnectFlag,
    Priority,
    RequestMetadata,
    use_request_metadata,
)
from dockyard.resilience.bulkhead import Bulkhead
from dockyard.resilience.call_policy import MAX_READ_ATTEMPTS, CallPolicy
from dockyard.resilience.circuit_breaker import BreakerConfig, CircuitBreaker
from dockyard.resilience.hedge import MIN_SAMPLES, RequestHedger
from dockyard.resilience.retry import RetryBudget
from tests.support.fakes.manual_clock import ManualClock
from tests.support.virtual_time import LoopClock, in_virtual_time
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, work_for

TIMEOUT_SECONDS = 5.0


class GatedFakeBankService:
    """A fake remote service that first raises preset errors, then returns each call's number once `gate` is set."""

    def __init__(self, *failures: DockyardError) -> None:
        self.failures = list(failures)
        self.calls = 0
        self.gate = asyncio.Event()
        self.gate.set()
        self.called = asyncio.Condition()

    async def balance(self) -> int:
        self.calls += 1
        number = self.calls
        async with self.called:
            self.called.notify_all()
        if self.failures:
            raise self.failures.pop(0)
        await self.gate.wait()
        return number

    async def wait_for_calls(self, times: int) -> None:
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), self.called:
            await self.called.wait_for(lambda: self.calls >= times)


class InstantSleepClock(ManualClock):
    """A fake clock whose `sleep` advances the time and returns immediately."""

    async def sleep(self, seconds: float) -> None:
        self.advance(seconds)
        await asyncio.sleep(0)


def make_policy(clock: Clock, max_calls: int = 8) -> CallPolicy:
    breaker = CircuitBreaker("bank", BreakerConfig(min_calls=3, open_seconds=60), clock)
    return CallPolicy("bank", clock, breaker=breaker, max_calls=max_calls)


async def outcome(
    policy: CallPolicy, bank: GatedFakeBankService, request: RequestMetadata
) -> int | str:
    with use_request_metadata(request):
        try:
            return await policy.call(
                bank.balance, idempotent=False, max_attempts=1, timeout_seconds=math.inf
            )
        except DockyardError as error:
            return f"{type(error).__name__} {error.code}"


async def test_critical_calls_bypass_an_open_breaker() -> None:
    bank, policy = GatedFakeBankService(*[UnavailableError("down")] * 3), make_policy(ManualClock())
    for _ in range(3):
        assert await outcome(policy, bank, RequestMetadata()) == "UnavailableError unavailable"
    assert await outcome(policy, bank, RequestMetadata()) == "UnavailableError breaker-open"
    assert await outcome(policy, bank, RequestMetadata(priority=Priority.CRITICAL)) == 4


async def test_full_bulkhead_queues_by_priority_and_drops_abandoned_calls() -> None:
    bank, policy, caller = (
        GatedFakeBankService(),
        make_policy(ManualClock(), max_calls=2),
        ClientDisconnectFlag(),
    )
    bank.gate.clear()
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(outcome(policy, bank, RequestMetadata())) for _ in range(3)]
        tasks.append(group.create_task(outcome(policy, bank, RequestMetadata(client=caller))))
        tasks.append(
            group.create_task(outcome(policy, bank, RequestMetadata(priority=Priority.SHEDDABLE)))
        )
        tasks.append(
            group.create_task(outcome(policy, bank, RequestMetadata(priority=Priority.CRITICAL)))
        )
        await bank.wait_for_calls(3)
        caller.is_disconnected = True
        bank.gate.set()
    assert [task.result() for task in tasks] == [
        1,
        2,
        4,
        "UnavailableError deadline-exceeded",
        "OverloadedError overloaded",
        3,
    ]
    assert await outcome(policy, bank, RequestMetadata(priority=Priority.SHEDDABLE)) == 5, (
        "all slots must be free again"
    )


async def test_bulkhead_rejects_when_its_queue_is_full() -> None:
    bulkhead = Bulkhead("bank", max_calls=1, max_waiting=1)
    async with bulkhead.slot(), asyncio.TaskGroup() as group:
        waiting = group.create_task(bulkhead.slot().__aenter__())
        await asyncio.sleep(0)
        with pytest.raises(OverloadedError):
            await bulkhead.slot().__aenter__()
        waiting.cancel()
    async with bulkhead.slot():
        pass


async def test_a_read_is_retried_after_a_failure_but_not_after_a_rejection() -> None:
    bank, policy = (
        GatedFakeBankService(InDoubtError("lost"), UnavailableError("down")),
        make_policy(InstantSleepClock()),
    )
    assert await policy.read(bank.balance, TIMEOUT_SECONDS) == 3
    bank.failures = [RejectedError("no")]
    with pytest.raises(RejectedError):
        await policy.read(bank.balance, TIMEOUT_SECONDS)
    assert bank.calls == 4


async def test_a_read_within_a_retried_request_is_not_retried() -> None:
    bank, policy = (
        GatedFakeBankService(*[UnavailableError("down")] * MAX_READ_ATTEMPTS),
        make_policy(InstantSleepClock()),
    )
    with use_request_metadata(RequestMetadata(attempt=2)), pytest.raises(UnavailableError):
        await policy.read(bank.balance, TIMEOUT_SECONDS)
    assert bank.calls == 1


async def test_a_read_respects_the_request_deadline() -> None:
    bank, clock = GatedFakeBankService(), ManualClock()
    clock.advance(10)
    with (
        use_request_metadata(RequestMetadata(deadline=10.0)),
        pytest.raises(UnavailableError) as raised,
    ):
        await make_policy(clock).read(bank.balance, TIMEOUT_SECONDS)
    assert (raised.value.code, bank.calls) == ("deadline-exceeded", 0)


async def warmed_up_policy(bank: GatedFakeBankService, max_calls: int = 8) -> CallPolicy:
    """Return a policy for remote calls that has seen enough 10 ms reads to start hedging (duplicating) slow ones."""

    async def read() -> int:
        await work_for(0.01)
        return await bank.balance()

    policy = make_policy(LoopClock(), max_calls)
    for _ in range(MIN_SAMPLES):
        await policy.read(read, TIMEOUT_SECONDS)
    return policy


@in_virtual_time
async def test_a_slow_read_is_hedged_and_the_first_response_wins() -> None:
    bank = GatedFakeBankService()
    policy = await warmed_up_policy(bank)
    bank.gate.clear()
    async with asyncio.TaskGroup() as group:
        slow_read = group.create_task(policy.read(bank.balance, TIMEOUT_SECONDS))
        await work_for(0.009)
        assert bank.calls == MIN_SAMPLES + 1
        await work_for(0.002)
        assert bank.calls == MIN_SAMPLES + 2
        bank.gate.set()
    assert slow_read.result() in {MIN_SAMPLES + 1, MIN_SAMPLES + 2}


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ((0.02, 1), (1.0, 2), 1),
        ((1.0, 1), (0.02, 2), 2),
        ((0.02, 1), (0.01, 2), 1),
        ((0.02, InDoubtError), (0.05, 2), 2),
        ((0.05, 1), (0.0, UnavailableError), 1),
        ((1.0, 1), (0.0, RejectedError), RejectedError),
        ((0.02, InDoubtError), (0.05, UnavailableError), InDoubtError),
    ],
)
@in_virtual_time
async def test_the_first_final_outcome_of_a_hedged_call_wins_and_ends_the_other(
    first, second, expected
) -> None:
    clock = LoopClock()
    hedger = RequestHedger(clock, RetryBudget(clock), min_delay_seconds=0.011)
    calls = [first, second]

    async def call():
        seconds, outcome = calls.pop(0)
        await work_for(seconds)
        if isinstance(outcome, type):
            raise outcome("no")
        return outcome

    try:
        outcome = await hedger.run(call)
    except DockyardError as error:
        outcome = type(error)

    assert (outcome, calls) == (expected, [])
    assert clock.monotonic() < 1
    assert asyncio.all_tasks() == {asyncio.current_task()}
    await work_for(1)  # No cancellation is left over for the caller.


@in_virtual_time
async def test_the_callers_timeout_ends_both_hedged_calls() -> None:
    clock = LoopClock()
    hedger = RequestHedger(clock, RetryBudget(clock), min_delay_seconds=0.01)

    with pytest.raises(TimeoutError):
        async with asyncio.timeout(1):
            await hedger.run(asyncio.Event().wait)
    assert asyncio.all_tasks() == {asyncio.current_task()}


@in_virtual_time
async def test_the_retry_budget_limits_hedging() -> None:
    bank = GatedFakeBankService()
    policy = await warmed_up_policy(bank, max_calls=1000)
    bank.gate.clear()
    before, reads = bank.calls, 500
    async with asyncio.TaskGroup() as group:
        for _ in range(reads):
            group.create_task(policy.read(bank.balance, TIMEOUT_SECONDS))
        await work_for(0.011)
        hedged = bank.calls - before - reads
        bank.gate.set()
    assert 0 < hedged <= 10
