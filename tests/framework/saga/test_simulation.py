"""The test tools that let time pass: `simulate` and a real coordinator give the same answers to the same events."""

from datetime import timedelta
from typing import Any

import pytest

from dockyard import SagaRun, ServiceSettings, Transaction
from dockyard.testing import deadlines, simulate
from dockyard.testing.deadlines import advance_deadlines
from examples.how_to import waiting
from tests.framework.saga.loans import (
    APPROVED,
    DECLINED,
    Application,
    Loans,
    Review,
    new_saga,
)
from tests.support.event_delivery import deliver, read_outbox
from tests.support.running_service import run_service
from tests.support.tokens import PEER_SECRET
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

DAY = timedelta(days=1)
LOAN = new_saga()
WAITS = {
    "risk": LOAN.wait("risk", signal=Review, timeout=DAY, default=DECLINED),
    "skipped": LOAN.wait("skipped", signal=Review, timeout=DAY, when=lambda run: False),
    "board": LOAN.wait("board", signal=Review, timeout=DAY),
}


@LOAN.pivot
async def pay_out(tx: Transaction, run: SagaRun[Application]) -> None: ...


LOAN.sleep("cool-off", DAY)

# An event is a signal, a number of days or an abort. It is followed by its answer, or for days by the saga's state.
CASES: dict[str, list[tuple[Any, Any]]] = {
    "early signals": [
        (("board", APPROVED), "kept"),
        (("board", APPROVED), "duplicate"),
        (("board", DECLINED), "too-late"),
        (("skipped", APPROVED), "kept"),
        (("risk", APPROVED), "accepted"),
        ("abort", False),
        (1, "completed"),
        (("risk", APPROVED), "duplicate"),
    ],
    "default, then a signal and a sleep": [
        (1.5, "board"),
        (("risk", DECLINED), "too-late"),
        (("skipped", APPROVED), "too-late"),
        (("board", APPROVED), "accepted"),
        (0.9, "cool-off"),
    ],
    "two timeouts at once": [
        (2, "wait-timed-out"),
        (("board", APPROVED), "too-late"),
        ("abort", True),
    ],
    "abort": [
        ("abort", True),
        (("risk", APPROVED), "too-late"),
        (("board", APPROVED), "too-late"),
        (0, "withdrawn"),
    ],
}
each_case = pytest.mark.parametrize("case", CASES.values(), ids=CASES)


def describe(status: Any) -> str:
    return str(
        status.pending[0].step
        if status.pending
        else status.failure.code
        if status.failure
        else status.state
    )


async def advance(settings: ServiceSettings, duration: timedelta) -> None:
    await advance_deadlines({"trips": settings.database_url}, duration, WAIT_TIMEOUT_SECONDS)


@each_case
async def test_simulated_saga(case: list[tuple[Any, Any]]) -> None:
    run = simulate(LOAN, Application())
    for event, answer in case:
        if event == "abort":
            assert run.abort("withdrawn") == answer
        elif isinstance(event, tuple):
            assert run.signal(WAITS[event[0]], event[1]) == answer
        else:
            run.advance(event * DAY)
            assert describe(run) == answer


@each_case
async def test_real_saga(settings: ServiceSettings, case: list[tuple[Any, Any]]) -> None:
    async with Loans(LOAN).running(settings) as loans:
        loan_id = await loans.start_waiting()
        for event, answer in case:
            await loans.wait(loan_id)
            if event == "abort":
                assert await loans.abort(loan_id) == answer
            elif isinstance(event, tuple):
                assert await loans.signal(loan_id, WAITS[event[0]], event[1]) == answer
            else:
                await advance(settings, event * DAY)
                assert describe(await loans.sagas.wait(loan_id, timeout_seconds=0)) == answer


async def test_advance_fires_a_repeating_timer_in_order_with_a_timeout_and_is_bounded(
    settings: ServiceSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    loans, seen = Loans(LOAN), []

    @loans.service.command()
    async def remind(tx: Transaction, review: Review) -> None:
        seen.append(describe(await loans.sagas.wait(tx.id, timeout_seconds=0)))
        tx.schedule(remind, review, after=0.8 * DAY, key=tx.id)

    async with loans.running(settings):
        loan_id = await loans.start_waiting()
        async with loans.service.transaction() as tx:
            tx.schedule(remind, APPROVED, after=0.8 * DAY, key=loan_id)

        await advance(settings, 3 * DAY)

        assert seen == ["risk", "board", "wait-timed-out"]
        monkeypatch.setattr(deadlines, "MAX_STOPS", 1)
        with pytest.raises(TimeoutError, match="cancel the timer that repeats"):
            await advance(settings, 365 * DAY)


async def test_the_guide_passes_on_a_review_and_answers_one_that_is_too_late(
    settings: ServiceSettings,
) -> None:
    service, peers = waiting.service, {"guarantors": settings.peers["hotels"]}
    options: dict[str, Any] = {
        "peers": peers,
        "peer_secrets": {"guarantors": PEER_SECRET},
        "background_tasks": True,
    }
    async with run_service(service, settings.database_url, **options):
        async with service.transaction() as tx:
            loan_id = tx.new_id("loan")
            waiting.sagas.start(
                tx, waiting.loan, loan_id, waiting.Application(amount=50_000, guarantors=[])
            )

        for is_approved in (True, False):
            await deliver(
                service,
                waiting.REVIEWS,
                (loan_id, waiting.LoanReviewed(loan_id=loan_id, is_approved=is_approved)),
            )

        assert describe(await waiting.sagas.wait(loan_id, WAIT_TIMEOUT_SECONDS)) == "cool-off"
        assert await read_outbox(service, waiting.LOANS) == [
            (loan_id, waiting.ReviewIgnored(loan_id=loan_id))
        ]
