"""Sagas that wait: signals, timeouts, sleeps and aborts, and the races between them (G15)."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import pytest_asyncio

from dockyard import (
    NotFoundError,
    PendingError,
    RejectedError,
    SagaRun,
    ServiceSettings,
    SignalOutcome,
    Transaction,
)
from dockyard.saga.coordinator.runtime import SAGA_BACKLOG, STALLED_SAGA_BACKLOG
from dockyard.saga.steps import waits
from tests.framework.saga.loans import (
    APPROVED,
    DECLINED,
    THREE_DAYS,
    Application,
    Loans,
    Review,
    declare_approval,
    new_saga,
    one_night,
)
from tests.framework.saga.trips import RESERVE_ROOM, SEND_VOUCHER, FakeParticipant
from tests.support.waiting import until

APPROVAL = declare_approval()[1]
COMPLETED = ["do reserve-room", "do send-voucher"]
COMPENSATED = ["do reserve-room", "undo reserve-room"]


@pytest_asyncio.fixture
async def loans(settings: ServiceSettings) -> AsyncIterator[Loans]:
    async with Loans(declare_approval()[0]).running(settings) as loans:
        yield loans


async def outcome_of(loans: Loans, loan_id: str) -> str:
    status = await loans.wait(loan_id)
    return status.failure.code if status.failure else status.state


async def test_signal_continues_the_saga_without_repeating_earlier_steps(
    loans: Loans, hotels: FakeParticipant
) -> None:
    loan_id = await loans.start_waiting()
    (pending,) = (await loans.wait(loan_id)).pending
    assert pending.step == "approval"
    assert timedelta(days=2) < pending.until - loans.service.context.clock.now() <= THREE_DAYS

    assert await loans.signal(loan_id, APPROVAL, DECLINED) == "accepted"

    status = await loans.wait(loan_id)
    assert (status.state, status[APPROVAL], hotels.reached) == ("completed", DECLINED, COMPLETED)


async def test_signal_that_is_retried_after_the_saga_has_ended_is_a_duplicate(loans: Loans) -> None:
    loan_id = await loans.start_waiting()
    await loans.signal(loan_id, APPROVAL)
    assert await outcome_of(loans, loan_id) == "completed"
    log = await loans.log(loan_id)

    assert await loans.signal(loan_id, APPROVAL) == "duplicate"
    assert await loans.signal(loan_id, APPROVAL, DECLINED) == "too-late", (
        "a different signal is no duplicate"
    )
    assert await loans.log(loan_id) == log


async def test_signal_or_abort_without_await_fails_its_transaction(loans: Loans) -> None:
    loan_id = await loans.start_waiting()
    with pytest.raises(TypeError, match=r"Coordinator\.signal was not awaited"):
        async with loans.service.transaction() as tx:
            _ = loans.sagas.signal(tx, loan_id, APPROVAL, APPROVED)
    with pytest.raises(TypeError, match=r"Coordinator\.abort was not awaited"):
        async with loans.service.transaction() as tx:
            __ = loans.sagas.abort(tx, loan_id, "withdrawn", "")


@dataclass(eq=False)
class Vote:
    voter: str


async def test_duplicate_is_recognised_by_its_fields_whatever_its_type_calls_equal(
    settings: ServiceSettings,
) -> None:
    saga = new_saga()
    vote = saga.wait("vote", signal=Vote, timeout=THREE_DAYS)
    async with Loans(saga).running(settings) as loans:
        loan_id = await loans.start_waiting()
        async with loans.service.transaction() as tx:
            outcomes = [
                await loans.sagas.signal(tx, loan_id, vote, Vote(voter))
                for voter in ("ada", "ada", "bob")
            ]

    assert outcomes == ["accepted", "duplicate", "too-late"]


async def test_signal_of_a_transaction_that_rolls_back_has_no_effect(loans: Loans) -> None:
    loan_id = await loans.start_waiting()

    async def send_and_fail() -> None:
        async with loans.service.transaction() as tx:
            await loans.sagas.signal(tx, loan_id, APPROVAL, DECLINED)
            raise RejectedError("the reviewer may not decide this")

    with pytest.raises(RejectedError):
        await send_and_fail()

    assert await outcome_of(loans, loan_id) == "waiting"
    assert await loans.signal(loan_id, APPROVAL) == "accepted"


@pytest.mark.parametrize(("event", "outcome"), [("signal", "completed"), ("abort", "withdrawn")])
async def test_wake_up_between_the_check_and_the_suspension_is_not_lost(
    loans: Loans, monkeypatch: pytest.MonkeyPatch, event: str, outcome: str
) -> None:
    execute, has_checked, may_suspend = waits.WaitRunner.execute, asyncio.Event(), asyncio.Event()

    async def check_and_pause(*arguments: Any) -> Any:
        try:
            return await execute(*arguments)
        finally:
            has_checked.set()
            await may_suspend.wait()

    monkeypatch.setattr(waits.WaitRunner, "execute", check_and_pause)
    # As if the abort came from another replica, and its notification were lost.
    runtime = loans.sagas._running().runtime
    monkeypatch.setattr(runtime, "_announce_abort", lambda *_: None)
    monkeypatch.setattr(runtime._watcher, "_tracked", tuple)
    loan_id = await loans.start()
    await has_checked.wait()

    assert await (
        loans.signal(loan_id, APPROVAL) if event == "signal" else loans.abort(loan_id)
    ) in {"accepted", True}
    may_suspend.set()

    assert await outcome_of(loans, loan_id) == outcome
    assert "Suspended" in await loans.log(loan_id)


async def test_timeout_compensates_and_a_later_signal_does_not_resume(
    loans: Loans, hotels: FakeParticipant
) -> None:
    loan_id = await loans.start_waiting()

    async with loans.service.transaction() as tx:
        await loans.advance(THREE_DAYS, tx)
        assert await loans.sagas.signal(tx, loan_id, APPROVAL, APPROVED) == "too-late", (
            "no replica has seen the timeout"
        )

    assert await outcome_of(loans, loan_id) == "wait-timed-out"
    assert await loans.signal(loan_id, APPROVAL) == "too-late"
    assert hotels.reached == COMPENSATED


async def test_deadline_that_passes_after_a_signal_does_not_override_it(loans: Loans) -> None:
    loan_id = await loans.start_waiting()

    async with loans.service.transaction() as tx:
        assert await loans.sagas.signal(tx, loan_id, APPROVAL, APPROVED) == "accepted"
        await loans.advance(2 * THREE_DAYS, tx)

    assert await outcome_of(loans, loan_id) == "completed"


async def test_timeout_does_not_start_again_after_a_restart_or_a_wake_up(
    settings: ServiceSettings, hotels: FakeParticipant
) -> None:
    async with Loans(declare_approval()[0]).running(settings) as first:
        loan_id = await first.start_waiting()
        await first.advance(timedelta(days=2))

    async with Loans(declare_approval()[0]).running(settings) as second:
        await second.sagas._running().outcomes.wake([loan_id])
        assert await outcome_of(second, loan_id) == "waiting"
        assert (await second.log(loan_id)).count("Suspended") == 2
        await second.advance(timedelta(days=1))

        assert await outcome_of(second, loan_id) == "wait-timed-out"
    assert hotels.reached == COMPENSATED


async def test_abort_ends_a_wait_at_once(loans: Loans, hotels: FakeParticipant) -> None:
    loan_id = await loans.start_waiting()

    async with loans.service.transaction() as tx:
        assert await loans.sagas.abort(tx, loan_id, "withdrawn", "the applicant withdrew")
        assert await loans.sagas.signal(tx, loan_id, APPROVAL, APPROVED) == "too-late"

    assert await outcome_of(loans, loan_id) == "withdrawn"
    assert hotels.reached == COMPENSATED


async def test_signals_and_the_timeout_race_on_two_replicas_and_the_senders_learn_the_winner(
    settings: ServiceSettings,
) -> None:
    def timeout(run: SagaRun[Application]) -> timedelta:
        return timedelta(milliseconds=run.input.amount)

    first, second = (Loans(declare_approval(timeout=timeout)[0]) for _ in range(2))
    async with first.running(settings), second.running(settings):

        async def race(timeout_ms: int) -> None:
            loan_id = await first.start(Application(timeout_ms))
            await until(
                lambda: first.query(
                    "SELECT true FROM dockyard.saga_waits WHERE saga_id = :id", id=loan_id
                )
            )
            reviews = [APPROVED, DECLINED]
            outcomes = await first.race(
                *map(
                    Loans.signal,
                    (first, second),
                    [loan_id] * 2,
                    [APPROVAL] * 2,
                    reviews,
                    strict=True,
                )
            )

            async def has_ended() -> bool:
                return "Ended" in await second.log(loan_id)

            await until(has_ended)
            status = await second.wait(loan_id)
            winners = [
                review
                for review, outcome in zip(reviews, outcomes, strict=True)
                if outcome != "too-late"
            ]
            assert winners == ([status[APPROVAL]] if status.state == "completed" else [])

        await first.race(*(race(2**index) for index in range(12)))


async def test_wait_with_a_default_continues_after_its_timeout(settings: ServiceSettings) -> None:
    async with Loans(declare_approval(default=DECLINED)[0]).running(settings) as loans:
        loan_id = await loans.start_waiting()
        await loans.advance(THREE_DAYS)

        status = await loans.wait(loan_id)

        assert (status.state, status[APPROVAL]) == ("completed", DECLINED)
        assert await loans.signal(loan_id, APPROVAL, DECLINED) == "too-late"


async def test_parallel_waits_need_all_signals_and_a_sleep_after_the_pivot_cannot_be_aborted(
    settings: ServiceSettings,
) -> None:
    saga = new_saga()
    with saga.parallel():
        risk, legal = (
            saga.wait(name, signal=Review, timeout=THREE_DAYS) for name in ("risk", "legal")
        )
    skipped = saga.wait("board", signal=Review, timeout=THREE_DAYS, when=lambda run: False)

    @saga.pivot
    async def pay_out(tx: Transaction, run: SagaRun[Application]) -> None:
        assert (run[risk], run[legal]) == (APPROVED, DECLINED)

    saga.sleep("cool-off", lambda run: datetime(2035, 1, 1, tzinfo=UTC))
    async with Loans(saga).running(settings) as loans:
        loan_id = await loans.start_waiting()
        await loans.signal(loan_id, legal, DECLINED)
        assert [pending.step for pending in (await loans.wait(loan_id)).pending] == ["risk"]
        await loans.signal(loan_id, risk)
        assert [pending.step for pending in (await loans.wait(loan_id)).pending] == ["cool-off"]

        assert (await loans.abort(loan_id), await loans.signal(loan_id, skipped)) == (
            False,
            "too-late",
        )
        await loans.advance(timedelta(days=3660))

        assert await outcome_of(loans, loan_id) == "completed"


async def test_invalid_result_of_a_timeout_function_compensates(
    settings: ServiceSettings, hotels: FakeParticipant
) -> None:
    timeouts = [3, datetime(2030, 1, 1), timedelta.max, None]  # noqa: DTZ001
    async with Loans(declare_approval(timeout=lambda run: timeouts[run.input.amount])[0]).running(
        settings
    ) as loans:
        for index, timeout in enumerate(timeouts):
            assert (
                await outcome_of(loans, await loans.start(Application(index))) == "request-failed"
            ), timeout

    assert hotels.reached == COMPENSATED * len(timeouts)


async def test_timeout_function_that_fails_later_does_not_discard_an_accepted_signal(
    settings: ServiceSettings,
) -> None:
    timeouts = [THREE_DAYS]
    async with Loans(declare_approval(timeout=lambda run: timeouts.pop())[0]).running(
        settings
    ) as loans:
        loan_id = await loans.start_waiting()

        assert await loans.signal(loan_id, APPROVAL) == "accepted"
        assert await outcome_of(loans, loan_id) == "completed"


async def test_on_pending_function_that_rejects_is_called_again(
    settings: ServiceSettings, hotels: FakeParticipant
) -> None:
    saga, errors = new_saga(), [RejectedError("the loan is locked")]

    async def show_link(tx: Transaction, run: SagaRun[Application], pending: object) -> None:
        if errors:
            raise errors.pop()

    saga.step(RESERVE_ROOM, one_night, on_pending=show_link)
    hotels.errors["do reserve-room"] = PendingError("the guest must confirm", timeout=THREE_DAYS)
    async with Loans(saga).running(settings) as loans:
        assert await outcome_of(loans, await loans.start()) == "waiting"


async def test_signal_needs_a_saga_and_one_of_its_waits(loans: Loans) -> None:
    loan_id = await loans.start_waiting()

    with pytest.raises(NotFoundError, match="not found"):
        await loans.signal("loan_0", APPROVAL)
    with pytest.raises(NotFoundError, match="has no wait review; its waits: approval"):
        await loans.signal(loan_id, new_saga().wait("review", signal=Review, timeout=THREE_DAYS))
    with pytest.raises(TypeError, match="expected Review"):
        await loans.signal(loan_id, APPROVAL, "yes")  # type: ignore[arg-type]
    assert await loans.signal(loan_id, APPROVAL) is SignalOutcome.ACCEPTED


async def test_waiting_sagas_are_only_rows_and_their_waits_do_not_count_as_lag(
    loans: Loans, hotels: FakeParticipant
) -> None:
    runtime = loans.sagas._running().runtime
    loan_ids = await loans.race(*(loans.start_waiting() for _ in range(60)))
    await loans.query(
        "UPDATE dockyard.sagas SET started_at = now() - interval '2 days', updated_at = started_at RETURNING 1"
    )

    async def read_lags() -> list[float]:
        async with loans.service.context.database.read() as connection:
            stalled = await connection.execute(
                STALLED_SAGA_BACKLOG,
                {"kinds": ["loan"], "runnable_keys": runtime.declared.runnable_keys},
            )
            return [stalled.one()[1], (await connection.execute(SAGA_BACKLOG)).one()[1]]

    assert (len(runtime.scheduler.drivers), await read_lags()) == (0, [0, 0])
    assert await loans.query("SELECT DISTINCT owner_token FROM dockyard.sagas") == [0]
    hotels.pause("undo reserve-room")
    await loans.advance(THREE_DAYS)
    await hotels.until_reached("undo reserve-room", len(loan_ids))
    assert max(await read_lags()) < timedelta(days=1).total_seconds()
    hotels.release_all()


async def test_woken_sagas_that_are_stuck_leave_room_for_new_ones(
    settings: ServiceSettings, hotels: FakeParticipant
) -> None:
    other = new_saga("voucher")
    other.step(SEND_VOUCHER, one_night, compensate=False)
    small = settings.model_copy(update={"max_sagas_in_flight": 2})
    async with Loans(declare_approval()[0], other).running(small) as loans:
        loan_ids = [await loans.start_waiting() for _ in range(5)]
        release = hotels.pause("undo reserve-room")
        await loans.advance(THREE_DAYS)
        await hotels.until_reached("undo reserve-room", 2)

        assert await outcome_of(loans, await loans.start(saga=other)) == "completed"
        assert await loans.query(
            "SELECT count(*) FROM dockyard.sagas WHERE status = 'waiting'"
        ) == [3]

        release.set()
        assert [await outcome_of(loans, loan_id) for loan_id in loan_ids] == ["wait-timed-out"] * 5


async def test_tcc_holds_for_as_long_as_it_may_wait(
    settings: ServiceSettings, hotels: FakeParticipant
) -> None:
    saga = new_saga()
    saga.step(RESERVE_ROOM, one_night)
    approval = saga.wait("approval", signal=Review, timeout=timedelta(minutes=10))
    async with Loans(saga.as_tcc(hold_timeout=timedelta(minutes=15))).running(settings) as loans:
        loan_id = await loans.start_waiting()
        await loans.signal(loan_id, approval)

        assert await outcome_of(loans, loan_id) == "completed"
    assert hotels.reached == ["do reserve-room", "confirm reserve-room"]
    assert hotels.commands[0].hold_timeout_ms == 15 * 60_000
