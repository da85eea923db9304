"""Tests of the saga scheduler and driver: running steps, durable log writes, retries, limits and recovery."""

import asyncio
from collections.abc import Collection
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Any

import pytest

from dockyard.errors import (
    QUEUE_TIMEOUT,
    ConflictError,
    DockyardError,
    InDoubtError,
    OverloadedError,
    RateLimitedError,
    RejectedError,
    UnavailableError,
)
from dockyard.execution_mode import ExecutionMode
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.saga.coordinator.scheduler import REJOIN_DELAY_SECONDS, RETRY_SECONDS
from dockyard.saga.declaration.builder import Saga, compile_saga
from dockyard.saga.declaration.definition import Activity, SagaPlan, Step
from dockyard.saga.log.entries import (
    AnyLogEntry,
    CancelRequested,
    FaultKind,
    StepDone,
    StepFailed,
    Suspended,
    TakenOver,
    UndoDecided,
)
from dockyard.saga.log.interface import PARKED, RUNNING, LogAppendRequest, LogRecord
from dockyard.saga.steps.invoker import ActivityAttempt
from tests.framework.guarantees.simulation.fake_participant import (
    DeliverCommandCallback,
    advance_time,
    run_until_idle,
)
from tests.framework.saga.unit.scheduler_harness import (
    CHECKOUT,
    SchedulerHarness,
    http_error,
    running_scheduler,
)
from tests.framework.saga.unit.step_builders import Request, pivot, remote, step
from tests.support.fakes.lease_store import LEASE_TTL_SECONDS
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


@pytest.mark.parametrize(
    "rejected_steps", [[], [("o1", "confirm")]], ids=["completed", "compensated"]
)
async def test_every_entry_is_durable_before_the_next_step_begins(
    rejected_steps: list[tuple[str, str]],
) -> None:
    last_entries: list[str] = []

    async def network(
        _: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback
    ) -> Any:
        last = (await harness.entries("o1"))[-1]
        last_entries.append(f"{last.wire_name} {getattr(last, 'step', '')}".strip())
        return await deliver()

    async with running_scheduler(network=network, rejected_steps=rejected_steps) as harness:
        harness.start("o1")
        await run_until_idle()

    rest = ["UndoDecided confirm", "UndoDone charge"] if rejected_steps else ["StepDone confirm"]
    assert last_entries == ["Started", "StepDone deduct", "PivotDecided confirm", *rest]


async def test_stop_hook_runs_only_after_the_end_is_durable() -> None:
    async with running_scheduler() as harness:
        proceed = harness.shop.pause("notify.do")
        harness.start("o1")
        await run_until_idle()
        harness.log.gate.clear()
        proceed.set()
        await run_until_idle()
        assert harness.stopped == []
        harness.log.gate.set()
        await run_until_idle()
        assert [saga_id for saga_id, _ in harness.stopped] == ["o1"]


async def test_timed_out_step_is_retried_then_compensated() -> None:
    saga = SagaPlan(
        "checkout", (step("deduct"), replace(step("charge"), do=remote("charge", 0.001)))
    )
    async with running_scheduler(sagas=[saga]) as harness:
        harness.shop.pause("charge.do")
        harness.start("o1", saga=saga)
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while not harness.stopped:
                await advance_time(harness.clock, 0.1)
        assert harness.shop.calls.count("o1 charge.do") == 2
        decided = next(
            entry for entry in await harness.entries("o1") if isinstance(entry, UndoDecided)
        )
        assert (decided.step, decided.code) == ("charge", "unavailable")
        assert decided.message == "timeout: no response within 0.001 s"
        assert harness.shop.calls[-2:] == ["o1 charge.undo", "o1 deduct.undo"]


async def test_each_attempt_has_its_own_backoff_and_deadline() -> None:
    slow = Step("deduct", remote("deduct", 5), remote("restock"), retry=RetryPolicy(3, 10.0, 60.0))
    saga = SagaPlan("checkout", (slow,))
    async with running_scheduler(sagas=[saga]) as harness:
        harness.shop.errors["deduct.do"] = UnavailableError("closed")
        harness.start("o1", saga=saga)
        await advance_time(harness.clock, 4.8, tick_seconds=0.3)
        assert len(harness.shop.calls) == 1
        await advance_time(harness.clock, 30, tick_seconds=0.5)
        first, second, *_ = harness.shop.attempts
        assert (first.number, second.number) == (1, 2)
        assert first.deadline.at == 5.0
        assert second.deadline.at - first.deadline.at >= 5.0


async def test_saga_waits_out_an_outage_up_to_its_limit() -> None:
    saga = SagaPlan("checkout", (step("deduct"), step("charge")), outage_wait_seconds=100)
    async with running_scheduler(sagas=[saga]) as harness:
        harness.shop.errors |= dict.fromkeys(
            ("o1 charge.do", "o2 charge.do"), UnavailableError("closed")
        )
        harness.start("o1", "o2", saga=saga)
        await advance_time(harness.clock, 90, tick_seconds=0.5)
        assert harness.stopped == []
        assert (await harness.entry_types("o1")).count("StepFailed") == 2, (
            "a continuing outage must add no entries"
        )
        del harness.shop.errors["o1 charge.do"]
        await advance_time(harness.clock, 5, tick_seconds=0.5)
        assert [state.outcome for _, state in harness.stopped] == ["completed"]
        await advance_time(harness.clock, 20, tick_seconds=0.5)
        assert [state.outcome for _, state in harness.stopped] == ["completed", "compensated"]


@pytest.mark.parametrize("outage_seconds", [0.05, 25])
async def test_first_failure_after_an_outage_is_retried(outage_seconds: float) -> None:
    saga = SagaPlan(
        "checkout", (step("deduct"), step("charge", attempts=2)), outage_wait_seconds=100
    )
    errors = [InDoubtError("the row is busy")]

    async def network(
        _: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback
    ) -> Any:
        if (attempt.step, attempt.operation) == ("charge", "do"):
            if harness.clock.monotonic() < outage_seconds:
                raise UnavailableError("connection refused")
            if errors:
                raise errors.pop()
        return await deliver()

    async with running_scheduler(network=network, sagas=[saga]) as harness:
        harness.start("o1", saga=saga)
        await advance_time(harness.clock, outage_seconds + 15, tick_seconds=0.5)
        assert ([state.outcome for _, state in harness.stopped], errors) == (["completed"], [])


async def test_compensation_gets_a_fresh_deadline() -> None:
    async with running_scheduler() as harness:
        harness.shop.errors["deduct.do"] = UnavailableError("closed")
        harness.start("o1")
        await advance_time(harness.clock, 3)
        undo = harness.shop.attempts[-1]
        assert undo.operation == "undo"
        # The compensation starts at the same instant and gets the full timeout.
        assert undo.deadline == harness.shop.attempts[-2].deadline
        assert harness.stopped[0][1].undo == UndoDecided("deduct", "unavailable", "closed")


async def test_participant_bug_fails_only_its_own_saga() -> None:
    async with running_scheduler() as harness:
        harness.shop.errors["bad deduct.do"] = KeyError("a bug")
        harness.start("bad", "good")
        await advance_time(harness.clock, 2)
        assert {saga_id: state.outcome for saga_id, state in harness.stopped} == {
            "good": "completed",
            "bad": "compensated",
        }


async def test_step_result_is_the_same_in_memory_and_in_the_log() -> None:
    @dataclass
    class SampleStepResult:
        lot: int

    async def network(
        _: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback
    ) -> Any:
        await deliver()
        return SampleStepResult(7) if attempt.step == "deduct" else object()

    saga = SagaPlan("checkout", (step("deduct"), step("charge", attempts=1)))
    async with running_scheduler(network=network, sagas=[saga]) as harness:
        harness.start("o1", saga=saga)
        await advance_time(harness.clock, 1)
        assert [state.results for _, state in harness.stopped] == [{"deduct": {"lot": 7}}]
        # A result that cannot be serialised leaves the step in doubt, so it is compensated.
        assert "o1 charge.undo" in harness.shop.calls


async def test_steps_of_a_group_run_concurrently_and_the_log_shows_the_finished_ones() -> None:
    both = SagaPlan(
        "checkout", (step("deduct", group="g"), step("hold", group="g"), pivot("confirm"))
    )
    async with running_scheduler(sagas=[both]) as harness:
        proceed = harness.shop.pause("deduct.do")
        harness.start("o1", saga=both)
        await run_until_idle()
        assert [
            entry.step for entry in await harness.entries("o1") if isinstance(entry, StepDone)
        ] == ["hold"]
        proceed.set()
        await run_until_idle()
        assert harness.stopped[0][1].outcome == "completed"


@pytest.mark.parametrize(
    "error",
    [
        UnavailableError("the circuit breaker is open", code="breaker-open"),
        InDoubtError("no response", code="grpc-deadline-exceeded"),
        InDoubtError("still processing", code="request-in-progress", retry_after_seconds=0.25),
    ],
    ids=lambda error: error.code,
)
async def test_long_outage_parks_no_saga_and_all_finish_afterwards(error: DockyardError) -> None:
    async with running_scheduler(rejected_steps=[("o2", "charge")]) as harness:
        harness.shop.errors |= dict.fromkeys(("notify.do", "deduct.undo"), error)
        harness.start("o1", "o2")
        await advance_time(harness.clock, 200)
        assert harness.stopped == []
        records = await harness.entries("o1")
        assert len(records) == 6, "an outage must be logged only once"
        harness.shop.errors.clear()
        await advance_time(harness.clock, 5.1)
        assert {saga_id: state.outcome for saga_id, state in harness.stopped} == {
            "o1": "completed",
            "o2": "compensated",
        }


async def test_delay_grows_with_an_outage_after_the_pivot_and_while_compensating() -> None:
    async with running_scheduler(rejected_steps=[("o2", "charge")]) as harness:
        harness.shop.errors |= dict.fromkeys(
            ("notify.do", "deduct.undo"), UnavailableError("connection refused")
        )
        harness.start("o1", "o2")
        await advance_time(harness.clock, 0.5)
        harness.shop.errors.clear()
        await advance_time(harness.clock, 0.5)
        assert len(harness.stopped) == 2, "a brief outage must not cost the longest delay"


async def test_timeouts_of_a_single_saga_do_not_count_as_an_outage() -> None:
    async def network(
        _: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback
    ) -> Any:
        if attempt.saga_id == "odd" and attempt.step == "notify":
            await clock_sleep(0.2)
            raise InDoubtError("no response", code="grpc-deadline-exceeded")
        return await deliver()

    async with running_scheduler(network=network) as harness:
        # Sleeps on the manual clock, not in real time.
        clock_sleep = harness.clock.sleep
        harness.start("odd")
        await run_until_idle()
        for number in range(150):
            harness.start(f"o{number}")
            await advance_time(harness.clock, 0.1)
        assert (await harness.load("odd")).status == PARKED


@pytest.mark.parametrize(
    ("mode", "seconds"), [(ExecutionMode.IMMEDIATE, 600), (ExecutionMode.RESERVE, 15)]
)
async def test_attempts_that_only_waited_in_a_queue_count_after_a_time_limit(
    mode: ExecutionMode, seconds: int
) -> None:
    declared = Saga("checkout", input=Request, retry=RetryPolicy(2, 5, 5))
    declared.step(remote("deduct").action, lambda run: Request())
    compiled = compile_saga(declared if mode is ExecutionMode.IMMEDIATE else declared.as_tcc()).plan
    saga = replace(CHECKOUT, queue_wait_seconds=compiled.queue_wait_seconds)
    async with running_scheduler(sagas=[saga]) as harness:
        harness.shop.errors["charge.do"] = OverloadedError("busy", code=QUEUE_TIMEOUT)
        harness.start("o1", saga=saga)
        await advance_time(harness.clock, seconds - 1, tick_seconds=1)
        assert await harness.entry_types("o1") == ["Started", "StepDone", "StepFailed"]
        await advance_time(harness.clock, 15, tick_seconds=1)
        assert [state.outcome for _, state in harness.stopped] == ["compensated"]
        assert "o1 charge.undo" not in harness.shop.calls


@pytest.mark.parametrize("activity", ["charge.do", "notify.do", "deduct.undo"])
@pytest.mark.parametrize(
    "error",
    [
        http_error(429, "40"),
        http_error(503, "40"),
        ExceptionGroup("tasks", [http_error(503), http_error(429, "40")]),
        OverloadedError("slow down", retry_after_seconds=40),
    ],
    ids=["429", "503", "group", "raised"],
)
async def test_a_request_to_wait_is_obeyed_and_not_counted(activity: str, error: Exception) -> None:
    times = []

    async def network(
        _: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback
    ) -> Any:
        if f"{attempt.step}.{attempt.operation}" == activity:
            times.append(harness.clock.monotonic())
            if len(times) <= 11:
                raise error
        return await deliver()

    async with running_scheduler(network=network) as harness:
        if activity == "deduct.undo":
            harness.shop.errors["charge.do"] = RejectedError("declined", is_stored=True)
        harness.start("o1")
        await advance_time(harness.clock, 550, tick_seconds=1)
        assert [state.outcome for _, state in harness.stopped] == [
            "compensated" if "undo" in activity else "completed"
        ]
    assert len(times) == 12 and min(later - earlier for earlier, later in pairwise(times)) >= 40


async def test_a_step_fails_at_once_if_it_is_asked_to_wait_for_longer_than_its_holds_last() -> None:
    saga = replace(CHECKOUT, queue_wait_seconds=15)
    async with running_scheduler(sagas=[saga]) as harness:
        harness.shop.errors["charge.do"] = OverloadedError("slow down", retry_after_seconds=40)
        harness.start("o1", saga=saga)
        await advance_time(harness.clock, 1, tick_seconds=1)
        assert [state.outcome for _, state in harness.stopped] == ["compensated"]
        assert harness.shop.calls.count("o1 charge.do") == 1


async def test_a_short_wait_beyond_the_limit_is_an_ordinary_failed_attempt() -> None:
    saga = replace(CHECKOUT, queue_wait_seconds=0)
    async with running_scheduler(sagas=[saga]) as harness:
        harness.shop.errors["charge.do"] = RateLimitedError("slow down", retry_after_seconds=0.01)
        harness.start("o1", saga=saga)
        await advance_time(harness.clock, 20, tick_seconds=1)
        assert harness.shop.calls.count("o1 charge.do") == saga.step("charge").retry.max_attempts


async def test_retries_are_spread_out_and_an_abort_ends_the_backoff() -> None:
    saga = SagaPlan(
        "checkout", (step("deduct"), replace(step("charge"), retry=RetryPolicy(5, 40, 40)))
    )
    ids = [f"o{number}" for number in range(20)]
    async with running_scheduler(sagas=[saga]) as harness:
        harness.shop.errors["charge.do"] = UnavailableError("connection refused")
        harness.start(*ids, saga=saga)
        await advance_time(harness.clock, 30, tick_seconds=1)
        attempts = [harness.shop.calls.count(f"{saga_id} charge.do") for saga_id in ids]
        assert set(attempts) == {1, 2}
        for saga_id in ids:
            harness.scheduler.request_cancel(saga_id, "withdrawn")
        await advance_time(harness.clock, 2, tick_seconds=1)
        assert [state.outcome for _, state in harness.stopped] == ["compensated"] * len(ids)
        assert [harness.shop.calls.count(f"{saga_id} charge.do") for saga_id in ids] == attempts


async def test_no_retry_follows_the_rejection_of_a_parallel_step() -> None:
    retries = {"deduct": RetryPolicy(5, 0.2, 0.2), "charge": RetryPolicy(5, 1, 1)}
    saga = SagaPlan(
        "checkout",
        tuple(replace(step(name), group="both", retry=retries[name]) for name in retries),
    )
    async with running_scheduler(sagas=[saga]) as harness:
        harness.shop.errors |= dict.fromkeys(
            ("deduct.do", "charge.do"), UnavailableError("connection refused")
        )
        harness.start("o1", saga=saga)
        await run_until_idle()
        harness.shop.errors["deduct.do"] = RejectedError("sold out", is_stored=True)
        await advance_time(harness.clock, 2)
        assert (len(harness.stopped), harness.shop.calls.count("o1 charge.do")) == (1, 1)


async def test_a_new_owner_obeys_a_logged_request_to_wait() -> None:
    async with running_scheduler() as harness:
        await harness.leave(
            "o1",
            StepFailed("deduct", 1, FaultKind.UNAVAILABLE, "slow down", True, wait_seconds=300),
        )
        await advance_time(harness.clock, 290, tick_seconds=1)
        assert harness.shop.calls == []
        await advance_time(harness.clock, 20, tick_seconds=1)
        assert [state.outcome for _, state in harness.stopped] == ["completed"]


async def test_a_saga_is_aborted_while_it_obeys_a_request_to_wait() -> None:
    async with running_scheduler() as harness:
        harness.shop.errors["charge.do"] = OverloadedError("slow down", retry_after_seconds=400)
        harness.start("o1")
        await advance_time(harness.clock, 10, tick_seconds=1)
        harness.scheduler.drivers["o1"].request_cancel(CancelRequested("changed-mind", "cancelled"))
        await advance_time(harness.clock, 2, tick_seconds=1)
        assert [state.outcome for _, state in harness.stopped] == ["compensated"]


@pytest.mark.parametrize("limit", ["max_concurrency", "max_in_flight"])
async def test_sagas_over_the_limit_of_their_kind_are_rows_and_delay_no_other_kind(
    limit: str,
) -> None:
    limited = replace(CHECKOUT, max_concurrency=2 if limit == "max_concurrency" else 100)
    other = SagaPlan("signup", (pivot("register"),))
    async with running_scheduler(
        sagas=[limited, other], max_in_flight=2 if limit == "max_in_flight" else 3
    ) as harness:
        proceed = harness.shop.pause("deduct.do")
        saga_ids = [f"o{number}" for number in range(7)]
        harness.start(*saga_ids[:-1], saga=limited)
        harness.start("s1", saga=other)
        await advance_time(harness.clock, 1)
        assert (list(harness.scheduler.drivers), await harness.entries("o2")) == (["o0", "o1"], [])
        proceed.set()
        await run_until_idle(10)
        harness.start(saga_ids[-1], saga=limited)
        await run_until_idle(500)
        assert [saga_id for saga_id, _ in harness.stopped] == ["s1", *saga_ids], (
            "each starts as soon as there is room"
        )
        assert "TakenOver" not in await harness.entry_types("o2")


async def test_only_a_saga_that_has_a_hold_or_must_compensate_skips_its_turn() -> None:
    plain = replace(CHECKOUT, max_concurrency=1)
    holds = (replace(step("deduct"), resource="stock"), pivot("confirm"))
    holding = SagaPlan("holding", holds, max_concurrency=1, mode=ExecutionMode.RESERVE)
    async with running_scheduler(sagas=[plain, holding]) as harness:
        for saga in (plain, holding):
            harness.shop.pause(f"slow-{saga.name} deduct.do")
            harness.start(f"slow-{saga.name}", f"new-{saga.name}", saga=saga)
        harness.start("aborted", saga=plain)
        harness.memory_log.abort("aborted", CancelRequested("changed my mind"))
        await harness.leave("interrupted", StepDone("deduct"), saga=plain)
        await harness.leave(
            "compensating", StepDone("deduct"), UndoDecided("charge", "no", ""), saga=plain
        )
        await harness.leave("held", saga=holding)
        await harness.leave("asleep before its hold", Suspended(harness.clock.now()), saga=holding)
        await advance_time(harness.clock, 2)
        assert {saga_id for saga_id, _ in harness.stopped} == {"aborted", "compensating", "held"}


async def test_takeover_is_durable_before_any_command_is_sent() -> None:
    async with running_scheduler() as harness:
        harness.log.gate.clear()
        await harness.leave("o1")
        await advance_time(harness.clock, 1)
        assert harness.shop.calls == []
        harness.log.gate.set()
        await run_until_idle()
        assert harness.stopped[0][1].outcome == "completed"
        assert (await harness.entry_types("o1"))[:3] == ["Started", "TakenOver", "StepDone"]


async def test_a_saga_that_ends_while_the_query_runs_is_not_run_again() -> None:
    async def run_meanwhile(found: Collection[str]) -> None:
        if found:
            harness.scheduler.offer([harness.instance("o1")])
            await run_until_idle(200)
            harness.clock.advance(0.001)

    async with running_scheduler() as harness:
        harness.log.after_search = run_meanwhile  # type: ignore[method-assign]
        harness.memory_log.start([harness.instance("o1")])
        await advance_time(harness.clock, 2 * RETRY_SECONDS)
        assert len(harness.stopped) == 1
        assert harness.shop.calls.count("o1 deduct.do") == 1


async def test_saga_runs_on_the_version_that_it_started_with_or_waits_for_it() -> None:
    newer, unknown = (
        SagaPlan("checkout", (step("deduct"),), version=2, max_concurrency=1),
        replace(CHECKOUT, version=3),
    )
    async with running_scheduler(sagas=[CHECKOUT, newer]) as harness:
        harness.memory_log.start(
            [harness.instance(f"v3-{number}", unknown) for number in range(20)]
        )
        harness.memory_log.start(
            [harness.instance(f"v{saga.version}", saga) for saga in (unknown, newer, CHECKOUT)]
        )
        await advance_time(harness.clock, 2 * RETRY_SECONDS)
        assert {saga_id: len(state.results) for saga_id, state in harness.stopped} == {
            "v1": 4,
            "v2": 1,
        }
        assert (await harness.load("v3")).status == RUNNING


async def test_turn_stops_on_a_log_conflict_and_recovers_from_the_log() -> None:
    async with running_scheduler() as harness:
        proceed = harness.shop.pause("charge.do")
        harness.start("o1")
        await run_until_idle()
        rival_entries: list[AnyLogEntry] = [
            TakenOver("rival", ("charge",)),
            UndoDecided("charge", "unavailable", "closed"),
        ]
        records = [
            LogRecord(seq, harness.clock.now(), entry) for seq, entry in enumerate(rival_entries, 3)
        ]
        await harness.memory_log.write([LogAppendRequest("o1", records)])
        proceed.set()
        await run_until_idle()
        assert "o1 confirm.do" not in harness.shop.calls
        await advance_time(harness.clock, 2 * RETRY_SECONDS)
        assert harness.stopped[-1][1].outcome == "compensated"
        assert (
            harness.shop.active_effects("o1", "deduct")
            == harness.shop.active_effects("o1", "charge")
            == 0
        )


async def test_saga_is_taken_over_after_a_failed_log_write() -> None:
    for failure in (
        UnavailableError("database unavailable"),
        InDoubtError("connection lost during commit"),
        ConflictError("no"),
        ValueError("a bug"),
    ):
        async with running_scheduler() as harness:
            harness.log.failures.append(failure)
            harness.start("o1")
            await run_until_idle()
            assert harness.stopped == [] and "o1 confirm.do" not in harness.shop.calls
            await advance_time(harness.clock, 2 * RETRY_SECONDS)
            assert harness.stopped[0][1].outcome == "completed"
            assert harness.shop.action_counts["o1", "charge"] == 1


async def test_replica_pauses_while_it_has_no_lease() -> None:
    async with running_scheduler() as harness:
        harness.shop.pause("charge.do")
        harness.start("o1")
        await run_until_idle()
        harness.leases.is_unavailable = True
        await advance_time(harness.clock, LEASE_TTL_SECONDS + 1)
        calls = len(harness.shop.calls)
        harness.start("o2")
        await run_until_idle()
        assert len(harness.shop.calls) == calls
        harness.leases.is_unavailable = False
        await advance_time(harness.clock, REJOIN_DELAY_SECONDS + 2 * RETRY_SECONDS)
        assert {"o1 charge.do", "o2 charge.do"} <= set(harness.shop.calls[calls:])


async def test_saga_started_during_lease_loss_is_recovered_later() -> None:
    """Check that a saga that is started while the replica loses its lease is recovered and finished later.

    `start` must not raise, because its caller has already committed the saga.
    """
    harnesses: list[SchedulerHarness] = []
    late: list[str] = []

    async def start_another_when_stopped(
        _: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback
    ) -> Any:
        if attempt.saga_id == "o1" and not late:
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                try:
                    harnesses[0].start("o2")
                    late.append("o2")
                except RuntimeError as error:
                    late.append(str(error))
                raise
        return await deliver()

    async with running_scheduler(
        network=start_another_when_stopped, setup=harnesses.append
    ) as harness:
        harness.start("o1")
        await run_until_idle()
        harness.leases.is_unavailable = True
        await advance_time(harness.clock, LEASE_TTL_SECONDS + 1)
        assert late == ["o2"]
        harness.leases.is_unavailable = False
        await advance_time(harness.clock, 3 * RETRY_SECONDS)
        assert {saga_id for saga_id, _ in harness.stopped} == {"o1", "o2"}
