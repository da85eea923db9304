"""One policy for every call to a peer: whether at all, how many at once, how often again, and how long."""

import asyncio

import pytest

from libs.kernel.errors import DockyardError, InDoubt, Overloaded, Refused, Unavailable
from libs.resilience.breaker import BreakerConfig, CircuitBreaker
from libs.resilience.bulkhead import Bulkhead
from libs.resilience.call_policy import READ_ATTEMPTS_MAX, CallPolicy
from libs.resilience.hedge import SAMPLES_MIN
from libs.runtime.request_context import Caller, Priority, RequestContext, serving
from tests.fakes.manual_clock import ManualClock
from tests.waiting import HANGS_SECONDS

SECONDS = 5.0


class Bank:
    """Answers when it is told to, or fails in the way that comes next."""

    def __init__(self, *failures: DockyardError) -> None:
        self.failures = list(failures)
        self.asked = 0
        self.open = asyncio.Event()
        self.open.set()
        self.heard = asyncio.Condition()

    async def balance(self) -> int:
        self.asked += 1
        number = self.asked
        async with self.heard:
            self.heard.notify_all()
        if self.failures:
            raise self.failures.pop(0)
        await self.open.wait()
        return number

    async def until_asked(self, times: int) -> None:
        async with asyncio.timeout(HANGS_SECONDS), self.heard:
            await self.heard.wait_for(lambda: self.asked >= times)


class QuickClock(ManualClock):
    """Time passes when somebody sleeps."""

    async def sleep(self, seconds: float) -> None:
        self.advance(seconds)
        await asyncio.sleep(0)


def policy_of(clock: ManualClock, calls_max: int = 8) -> CallPolicy:
    breaker = CircuitBreaker("bank", BreakerConfig(calls_min=3, open_seconds=60), clock)
    return CallPolicy("bank", clock, breaker=breaker, calls_max=calls_max)


async def outcome(policy: CallPolicy, bank: Bank, request: RequestContext) -> int | str:
    with serving(request):
        try:
            return await policy.attempt(bank.balance)
        except DockyardError as error:
            return f"{type(error).__name__} {error.code}"


async def test_what_is_critical_is_tried_though_the_breaker_is_open() -> None:
    bank, policy = Bank(*[Unavailable("down")] * 3), policy_of(ManualClock())
    for _ in range(3):
        assert await outcome(policy, bank, RequestContext()) == "Unavailable unavailable"
    assert await outcome(policy, bank, RequestContext()) == "Unavailable breaker-open"
    assert await outcome(policy, bank, RequestContext(priority=Priority.CRITICAL)) == 4


async def test_so_many_calls_are_under_way_and_who_waits_for_a_place_is_worth_it() -> None:
    bank, policy, caller = Bank(), policy_of(ManualClock(), calls_max=2), Caller()
    bank.open.clear()
    async with asyncio.TaskGroup() as group:
        asked = [group.create_task(outcome(policy, bank, RequestContext())) for _ in range(3)]
        asked.append(group.create_task(outcome(policy, bank, RequestContext(caller=caller))))
        asked.append(group.create_task(outcome(policy, bank, RequestContext(priority=Priority.SHEDDABLE))))
        asked.append(group.create_task(outcome(policy, bank, RequestContext(priority=Priority.CRITICAL))))
        await bank.until_asked(3)
        caller.has_left = True
        bank.open.set()
    assert [one.result() for one in asked] == [1, 2, 4, "Unavailable deadline-exceeded", "Overloaded overloaded", 3]
    assert await outcome(policy, bank, RequestContext(priority=Priority.SHEDDABLE)) == 5, "all places are free again"


async def test_no_more_wait_than_there_is_room_for() -> None:
    bulkhead = Bulkhead("bank", calls_max=1, waiting_max=1)
    async with bulkhead, asyncio.TaskGroup() as group:
        waiting = group.create_task(bulkhead.__aenter__())
        await asyncio.sleep(0)
        with pytest.raises(Overloaded):
            await bulkhead.__aenter__()
        waiting.cancel()
    async with bulkhead:
        pass


async def test_a_read_is_tried_again_when_its_answer_is_lost_and_not_when_it_is_no() -> None:
    bank, policy = Bank(InDoubt("lost"), Unavailable("down")), policy_of(QuickClock())
    assert await policy.read(bank.balance, SECONDS) == 3
    bank.failures = [Refused("no")]
    with pytest.raises(Refused):
        await policy.read(bank.balance, SECONDS)
    assert bank.asked == 4


async def test_who_asks_again_is_not_asked_again_for() -> None:
    bank, policy = Bank(*[Unavailable("down")] * READ_ATTEMPTS_MAX), policy_of(QuickClock())
    with serving(RequestContext(attempt=2)), pytest.raises(Unavailable):
        await policy.read(bank.balance, SECONDS)
    assert bank.asked == 1


async def test_a_read_has_no_more_time_than_its_request() -> None:
    bank, clock = Bank(), ManualClock()
    clock.advance(10)
    with serving(RequestContext(until=10.0)), pytest.raises(Unavailable) as refused:
        await policy_of(clock).read(bank.balance, SECONDS)
    assert (refused.value.code, bank.asked) == ("deadline-exceeded", 0)


async def learned(clock: ManualClock, bank: Bank, calls_max: int = 8) -> CallPolicy:
    """A policy that knows that nearly all reads take ten milliseconds."""

    async def read() -> int:
        clock.advance(0.01)
        return await bank.balance()

    policy = policy_of(clock, calls_max)
    for _ in range(SAMPLES_MIN):
        await policy.read(read, SECONDS)
    return policy


async def test_a_read_that_is_late_is_asked_a_second_time_and_the_first_answer_counts() -> None:
    bank, clock = Bank(), ManualClock()
    policy = await learned(clock, bank)
    bank.open.clear()
    async with asyncio.TaskGroup() as group:
        late = group.create_task(policy.read(bank.balance, SECONDS))
        await bank.until_asked(SAMPLES_MIN + 1)
        clock.advance(0.009)
        for _ in range(5):
            await asyncio.sleep(0)
        assert bank.asked == SAMPLES_MIN + 1
        clock.advance(0.002)
        await bank.until_asked(SAMPLES_MIN + 2)
        bank.open.set()
    assert late.result() in {SAMPLES_MIN + 1, SAMPLES_MIN + 2}


async def test_the_second_try_answers_though_the_first_one_fails() -> None:
    bank, clock = Bank(), ManualClock()
    policy = await learned(clock, bank)
    first = asyncio.Event()

    async def read() -> int:
        number = await bank.balance()
        if number == SAMPLES_MIN + 1:
            await first.wait()
            raise InDoubt("lost")
        first.set()
        await asyncio.sleep(0)
        return number

    async with asyncio.TaskGroup() as group:
        late = group.create_task(policy.read(read, SECONDS))
        await bank.until_asked(SAMPLES_MIN + 1)
        clock.advance(0.011)
    assert late.result() == SAMPLES_MIN + 2


async def test_when_all_reads_are_late_few_are_asked_twice() -> None:
    bank, clock = Bank(), ManualClock()
    policy = await learned(clock, bank, calls_max=1000)
    bank.open.clear()
    before, reads = bank.asked, 500
    async with asyncio.TaskGroup() as group:
        for _ in range(reads):
            group.create_task(policy.read(bank.balance, SECONDS))
        await bank.until_asked(before + reads)
        clock.advance(0.011)
        for _ in range(10):
            await asyncio.sleep(0)
        twice = bank.asked - before - reads
        bank.open.set()
    assert 0 < twice <= 10
