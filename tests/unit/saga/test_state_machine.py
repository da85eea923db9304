"""The saga's state is a table, and what comes next follows from the log alone."""

from typing import get_args

import pytest

from libs.saga.definition import NOTHING_TO_UNDO, RetryPolicy, Saga, Step
from libs.saga.entries import (
    AnyEntry,
    BaseEntry,
    CancelRequested,
    Ended,
    FaultKind,
    ForceClosed,
    Parked,
    PivotDecided,
    Resumed,
    Skipped,
    Started,
    StepDone,
    StepFailed,
    StepRejected,
    TakenOver,
    UndoDecided,
    UndoDone,
    UndoFailed,
)
from libs.saga.state_machine import (
    TRANSITIONS,
    DoAction,
    LogAction,
    SagaPhase,
    SagaState,
    UndoAction,
    apply,
    fold,
    next_actions,
    skippable_steps,
)
from tests.unit.saga.step_builders import command, pivot, retriable, step

Log = list[AnyEntry]

CHECKOUT = Saga("checkout", (step("take"), step("charge", attempts=3), pivot("confirm"), retriable("tell")))
DONE_BEFORE_PIVOT: tuple[AnyEntry, ...] = (Started(), StepDone("take"), StepDone("charge"))
COMMITTING: tuple[AnyEntry, ...] = (*DONE_BEFORE_PIVOT, PivotDecided("confirm"))
EXAMPLES: tuple[AnyEntry, ...] = (
    Started(),
    TakenOver("run_2"),
    StepDone("take", {"sku": "lamp"}),
    StepRejected("take", "out-of-stock", "no lamp left"),
    StepFailed("take", 1, FaultKind.IN_DOUBT, "no answer"),
    PivotDecided("confirm"),
    UndoDecided("take", "out-of-stock", "no lamp left"),
    UndoDone("take"),
    UndoFailed("take", 1, "no answer"),
    CancelRequested("changed my mind"),
    Parked("step tell failed"),
    Resumed("ops", "fixed it"),
    Skipped("tell", "ops", "told them by phone", "ticket 7"),
    ForceClosed("ops", "nobody will fix it"),
    Ended("completed"),
)
LOGS: dict[SagaPhase, tuple[AnyEntry, ...]] = {
    SagaPhase.RUNNING: (Started(),),
    SagaPhase.COMMITTING: COMMITTING,
    SagaPhase.COMPENSATING: (Started(), UndoDecided("take", "out-of-stock", "")),
    SagaPhase.PARKED_COMMITTING: (*COMMITTING, Parked("stuck")),
    SagaPhase.PARKED_COMPENSATING: (Started(), UndoDecided("take", "out-of-stock", ""), Parked("stuck")),
    SagaPhase.ENDED: (Started(), Ended("completed")),
}


def actions_after(*log: AnyEntry, saga: Saga = CHECKOUT) -> tuple[object, ...]:
    return next_actions(saga, fold(log))


def failed(name: str, attempt: int, kind: FaultKind = FaultKind.UNAVAILABLE) -> StepFailed:
    return StepFailed(name, attempt, kind, "closed" if kind is FaultKind.UNAVAILABLE else "no answer")


def test_examples_cover_every_entry_type() -> None:
    assert {type(entry) for entry in EXAMPLES} == set(get_args(AnyEntry))


@pytest.mark.parametrize("phase", SagaPhase)
@pytest.mark.parametrize("entry", EXAMPLES, ids=lambda entry: type(entry).__name__)
def test_entry_follows_the_transition_table_or_raises(phase: SagaPhase, entry: AnyEntry) -> None:
    state = fold(LOGS[phase])
    assert state.phase is phase
    kind: type[BaseEntry] = type(entry)
    if kind in TRANSITIONS[phase]:
        assert apply(state, entry).phase is TRANSITIONS[phase][kind]
    else:
        with pytest.raises(AssertionError, match=f"{kind.__name__} is not allowed in phase {phase}"):
            apply(state, entry)


def test_steps_run_in_order_and_the_saga_completes() -> None:
    assert actions_after(Started()) == (DoAction("take", 1, 0),)
    assert actions_after(Started(), StepDone("take")) == (DoAction("charge", 1, 0),)
    assert actions_after(*DONE_BEFORE_PIVOT) == (LogAction(PivotDecided("confirm")),)
    assert actions_after(*COMMITTING) == (DoAction("confirm", 1, 0),)
    assert actions_after(*COMMITTING, StepDone("confirm")) == (DoAction("tell", 1, 0),)
    assert actions_after(*COMMITTING, StepDone("confirm"), StepDone("tell")) == (LogAction(Ended("completed")),)
    assert actions_after(*COMMITTING, StepDone("confirm"), StepDone("tell"), Ended("completed")) == ()


def test_step_results_are_available_to_later_steps() -> None:
    state = fold([Started(), StepDone("take", {"lot": 7}), StepDone("charge", {"id": "ch_1"})])
    assert state.results == {"take": {"lot": 7}, "charge": {"id": "ch_1"}}


def test_rejection_compensates_only_the_earlier_steps() -> None:
    log: Log = [Started(), StepDone("take"), StepRejected("charge", "card-declined", "no money")]
    decision = UndoDecided("charge", "card-declined", "no money")
    assert actions_after(*log) == (LogAction(decision),)
    assert actions_after(*log, decision) == (UndoAction("take", 1, 0),)
    assert actions_after(*log, decision, UndoDone("take")) == (LogAction(Ended("undone")),)


def test_failed_attempt_is_retried_with_backoff() -> None:
    log: Log = [Started(), StepDone("take"), failed("charge", 1)]
    assert actions_after(*log) == (DoAction("charge", 2, 0.1),)
    assert actions_after(*log, failed("charge", 2)) == (DoAction("charge", 3, 0.2),)


@pytest.mark.parametrize(("kind", "code"), [(FaultKind.IN_DOUBT, "in-doubt"), (FaultKind.NO_RESPONSE, "unavailable")])
def test_exhausted_in_doubt_step_is_compensated_too(kind: FaultKind, code: str) -> None:
    log: Log = [Started(), StepDone("take"), *(failed("charge", attempt, kind) for attempt in (1, 2, 3))]
    decision = UndoDecided("charge", code, log[-1].message)  # type: ignore[union-attr]
    assert actions_after(*log) == (LogAction(decision),)
    assert actions_after(*log, decision) == (UndoAction("charge", 1, 0),)
    assert actions_after(*log, decision, UndoDone("charge")) == (UndoAction("take", 1, 0),)


def test_step_that_was_always_unavailable_is_not_compensated() -> None:
    log: Log = [Started(), StepDone("take"), *(failed("charge", attempt) for attempt in (1, 2, 3))]
    decision = UndoDecided("charge", "unavailable", "closed")
    assert actions_after(*log) == (LogAction(decision),)
    assert actions_after(*log, decision) == (UndoAction("take", 1, 0),)


def test_first_step_is_compensated_even_if_it_never_ran() -> None:
    log: Log = [Started(), failed("take", 1), failed("take", 2), UndoDecided("take", "unavailable", "closed")]
    assert actions_after(*log) == (UndoAction("take", 1, 0),)


@pytest.mark.parametrize("kind", [FaultKind.UNAVAILABLE, FaultKind.NO_RESPONSE])
def test_outage_after_the_pivot_or_while_compensating_is_waited_out(kind: FaultKind) -> None:
    log: Log = [*COMMITTING, StepDone("confirm"), failed("tell", 1, kind)]
    assert actions_after(*log) == (DoAction("tell", 1, 5.0),)
    waiting = fold(log)
    assert apply(waiting, StepFailed("tell", 1, kind, "said in another way")) == waiting
    log += [failed("tell", 1, FaultKind.IN_DOUBT)]
    assert actions_after(*log) == (DoAction("tell", 2, 0.1),)
    compensating: Log = [
        Started(),
        StepDone("take"),
        UndoDecided("charge", "no", ""),
        UndoFailed("take", 1, "closed", kind),
    ]
    assert actions_after(*compensating) == (UndoAction("take", 1, 5.0),)


def test_outage_wait_before_the_pivot_does_not_cover_real_failures() -> None:
    attempts: Log = [Started(), StepDone("take"), failed("charge", 1), failed("charge", 2)]
    uncounted = StepFailed("charge", 3, FaultKind.UNAVAILABLE, "closed", awaits_recovery=True)
    assert actions_after(*attempts, uncounted) == (DoAction("charge", 3, 5.0),)
    assert fold([*attempts, uncounted, uncounted]) == fold([*attempts, uncounted])
    decision = UndoDecided("charge", "unavailable", "closed")
    assert actions_after(*attempts, uncounted, failed("charge", 3)) == (LogAction(decision),)
    counted = StepFailed("charge", 3, FaultKind.IN_DOUBT, "no answer", awaits_recovery=True)
    assert actions_after(*attempts, counted, counted, counted) == (
        LogAction(UndoDecided("charge", "in-doubt", "no answer")),
    )


@pytest.mark.parametrize("kind", [FaultKind.UNAVAILABLE, FaultKind.NO_RESPONSE])
def test_attempts_during_an_outage_leave_the_full_retry_budget(kind: FaultKind) -> None:
    log: Log = [Started(), StepDone("take"), failed("charge", 1, kind), failed("charge", 2, kind)]
    assert actions_after(*log) == (DoAction("charge", 3, 0.2),)
    log += [failed("charge", attempt, FaultKind.IN_DOUBT) for attempt in (3, 4)]
    assert actions_after(*log) == (DoAction("charge", 5, 0.8),)
    last = failed("charge", 5, FaultKind.IN_DOUBT)
    assert actions_after(*log, last) == (LogAction(UndoDecided("charge", "in-doubt", last.message)),)


@pytest.mark.parametrize("kind", [FaultKind.UNAVAILABLE, FaultKind.NO_RESPONSE])
def test_compensation_keeps_its_retry_budget_during_an_outage(kind: FaultKind) -> None:
    log: Log = [Started(), StepDone("take"), UndoDecided("charge", "no", "")]
    log += [UndoFailed("take", 1, "connection refused", kind)] * 100
    assert actions_after(*log, UndoFailed("take", 1, "timeout", FaultKind.IN_DOUBT)) == (UndoAction("take", 2, 0.1),)


def test_cancel_request_before_the_pivot_starts_compensation() -> None:
    log: Log = [Started(), StepDone("take"), CancelRequested("changed my mind")]
    decision = UndoDecided("charge", "cancel-requested", "changed my mind")
    assert actions_after(*log) == (LogAction(decision),)
    # Charge was never sent: there is nothing of it to undo.
    assert actions_after(*log, decision) == (UndoAction("take", 1, 0),)


def test_a_cancel_request_is_honoured_while_the_pivot_certainly_failed() -> None:
    log: Log = [*COMMITTING, failed("confirm", 1), CancelRequested("late")]
    assert actions_after(*log) == (LogAction(UndoDecided("confirm", "cancel-requested", "late")),)


def test_a_cancel_request_waits_while_the_pivot_is_in_doubt() -> None:
    log: Log = [*COMMITTING, failed("confirm", 1, FaultKind.IN_DOUBT), CancelRequested("late")]
    assert actions_after(*log) == (DoAction("confirm", 2, 0.1),)
    assert actions_after(*log, StepRejected("confirm", "cancelled", "")) == (
        LogAction(UndoDecided("confirm", "cancelled", "")),
    )


def test_in_doubt_pivot_stays_in_doubt_after_an_unavailable_attempt() -> None:
    log: Log = [*COMMITTING, failed("confirm", 1, FaultKind.IN_DOUBT), failed("confirm", 2), CancelRequested("late")]
    assert [type(action) for action in actions_after(*log)] == [DoAction]


def test_a_cancel_request_after_the_pivot_changes_nothing() -> None:
    assert actions_after(*COMMITTING, StepDone("confirm"), CancelRequested("late")) == (DoAction("tell", 1, 0),)


def test_exhausted_in_doubt_pivot_parks_the_saga() -> None:
    log: Log = [*COMMITTING, failed("confirm", 1, FaultKind.IN_DOUBT), failed("confirm", 2, FaultKind.IN_DOUBT)]
    assert actions_after(*log) == (LogAction(Parked("step confirm failed 2 times: no answer")),)


def test_failure_or_rejection_after_the_pivot_parks_the_saga() -> None:
    log: Log = [*COMMITTING, StepDone("confirm")]
    exhausted: Log = [*log, *(failed("tell", attempt, FaultKind.IN_DOUBT) for attempt in (1, 2))]
    assert actions_after(*exhausted) == (LogAction(Parked("step tell failed 2 times: no answer")),)
    rejected: Log = [*log, StepRejected("tell", "no-such-address", "who is that?")]
    assert actions_after(*rejected) == (LogAction(Parked("step tell was rejected: who is that?")),)


def test_resume_retries_a_rejected_step() -> None:
    log: Log = [*COMMITTING, StepDone("confirm"), StepRejected("tell", "no", ""), Parked("no"), Resumed("ops", "fixed")]
    assert actions_after(*log[:-1]) == ()
    assert actions_after(*log) == (DoAction("tell", 1, 0),)


PARKED_AFTER_RETRIES: tuple[AnyEntry, ...] = (
    *COMMITTING,
    StepDone("confirm"),
    *(failed("tell", attempt, FaultKind.IN_DOUBT) for attempt in (1, 2)),
    Parked("stuck"),
)


def test_skipped_step_is_not_sent_again() -> None:
    assert skippable_steps(CHECKOUT, fold(PARKED_AFTER_RETRIES)) == ("tell",)
    assert actions_after(*PARKED_AFTER_RETRIES, Skipped("tell", "ops", "told by phone", "ticket 7")) == (
        LogAction(Ended("completed")),
    )


def test_skipping_one_compensation_retries_the_others() -> None:
    both = (step("take", group="reserve"), step("hold", group="reserve"))
    saga = Saga("checkout", (step("look"), *both, pivot("confirm")))
    log: Log = [Started(), StepDone("look"), StepDone("take"), StepDone("hold"), CancelRequested("no")]
    log += [UndoDecided("confirm", "cancel-requested", "no"), UndoFailed("take", 1, ""), UndoFailed("hold", 1, "")]
    log += [UndoFailed("take", 2, ""), UndoFailed("hold", 2, ""), Parked("stuck")]
    assert skippable_steps(saga, fold(log)) == ("take", "hold", "look")
    log += [Skipped("hold", "ops", "put back by hand", "ticket 7")]
    assert actions_after(*log, saga=saga) == (UndoAction("take", 1, 0),)
    assert actions_after(*log, UndoDone("take"), saga=saga) == (UndoAction("look", 1, 0),)


def test_stuck_step_is_listed_first_among_skippable_steps() -> None:
    saga = Saga("checkout", (pivot("confirm"), retriable("tell"), retriable("thank")))
    log: Log = [Started(), PivotDecided("confirm"), StepDone("confirm"), StepRejected("tell", "no", ""), Parked("no")]
    assert skippable_steps(saga, fold(log)) == ("tell", "thank")
    log = [Started(), StepDone("take"), StepDone("charge"), TakenOver("run_2"), CancelRequested("no")]
    log += [UndoDecided("confirm", "cancel-requested", "no"), UndoDone("charge")]
    log += [UndoFailed("take", 1, ""), UndoFailed("take", 2, ""), Parked("stuck")]
    assert skippable_steps(CHECKOUT, fold(log)) == ("take",)


def test_no_step_is_skippable_while_the_pivot_is_in_doubt() -> None:
    log: Log = [
        *COMMITTING,
        failed("confirm", 1, FaultKind.IN_DOUBT),
        failed("confirm", 2, FaultKind.IN_DOUBT),
        Parked("stuck"),
    ]
    assert skippable_steps(CHECKOUT, fold(log)) == ()


@pytest.mark.parametrize("phase", [SagaPhase.RUNNING, SagaPhase.COMMITTING, SagaPhase.COMPENSATING, SagaPhase.ENDED])
def test_only_steps_of_a_parked_saga_may_be_skipped(phase: SagaPhase) -> None:
    assert skippable_steps(CHECKOUT, fold(LOGS[phase])) == ()


def test_skipping_a_finished_step_raises() -> None:
    with pytest.raises(AssertionError, match="step take is already finished"):
        fold([*PARKED_AFTER_RETRIES, Skipped("take", "ops", "", "")])


@pytest.mark.parametrize("phase", [SagaPhase.PARKED_COMMITTING, SagaPhase.PARKED_COMPENSATING])
def test_forced_end_is_terminal(phase: SagaPhase) -> None:
    state = fold([*LOGS[phase], ForceClosed("ops", "nobody will fix it")])
    assert (state.phase, state.outcome, state.parked) == (SagaPhase.ENDED, "forced", None)
    assert next_actions(CHECKOUT, state) == ()


def test_pivot_rejected_after_resume_starts_compensation() -> None:
    log: Log = [
        *COMMITTING,
        failed("confirm", 1, FaultKind.IN_DOUBT),
        failed("confirm", 2, FaultKind.IN_DOUBT),
        Parked("stuck"),
    ]
    log += [Resumed("ops", "turn back"), TakenOver("run_2")]
    assert actions_after(*log) == (DoAction("confirm", 1, 0),)
    rejected: Log = [*log, StepRejected("confirm", "compensated-by-operator", "")]
    assert actions_after(*rejected) == (LogAction(UndoDecided("confirm", "compensated-by-operator", "")),)


def test_compensation_decision_records_the_cancel_code() -> None:
    log: Log = [Started(), StepDone("take"), CancelRequested("wrong price", "compensated-by-operator")]
    assert actions_after(*log) == (LogAction(UndoDecided("charge", "compensated-by-operator", "wrong price")),)


def test_compensation_uses_its_own_retry_policy_then_parks() -> None:
    take = Step("take", command("take"), command("untake"), retry=RetryPolicy(1), undo_retry=RetryPolicy(2, 0.5, 5))
    saga = Saga("checkout", (take,))
    log: Log = [Started(), failed("take", 1), UndoDecided("take", "unavailable", "closed")]
    assert actions_after(*log, saga=saga) == (UndoAction("take", 1, 0),)
    assert actions_after(*log, UndoFailed("take", 1, "closed"), saga=saga) == (UndoAction("take", 2, 0.5),)
    log += [UndoFailed("take", 1, "closed"), UndoFailed("take", 2, "closed")]
    assert actions_after(*log, saga=saga) == (LogAction(Parked("compensation of take failed 2 times: closed")),)


def test_resumed_compensation_still_covers_an_in_doubt_step() -> None:
    log: Log = [Started(), StepDone("take"), *(failed("charge", attempt, FaultKind.IN_DOUBT) for attempt in (1, 2, 3))]
    log += [UndoDecided("charge", "unavailable", "closed"), UndoFailed("charge", 1, ""), UndoFailed("charge", 2, "")]
    assert actions_after(*log, Parked("stuck"), Resumed("ops", "fixed")) == (UndoAction("charge", 1, 0),)


def test_takeover_compensates_steps_that_may_have_been_sent() -> None:
    """The log stops after take; charge may be done, or not. Only its undo can tell."""
    log: Log = [Started(), StepDone("take"), TakenOver("run_2"), CancelRequested("changed my mind")]
    log += [UndoDecided("charge", "cancel-requested", "changed my mind")]
    assert actions_after(*log) == (UndoAction("charge", 1, 0),)
    assert actions_after(*log, UndoDone("charge")) == (UndoAction("take", 1, 0),)


def test_takeover_compensates_steps_after_a_rejected_step() -> None:
    log: Log = [Started(), TakenOver("run_2"), StepRejected("take", "already-compensated", "")]
    log.append(UndoDecided("take", "already-compensated", ""))
    assert actions_after(*log) == (UndoAction("charge", 1, 0),)
    assert actions_after(*log, UndoDone("charge")) == (LogAction(Ended("undone")),)


def test_saga_cancelled_at_the_start_still_runs_its_first_step() -> None:
    log: Log = [Started(), CancelRequested("rain")]
    assert actions_after(*log) == (DoAction("take", 1, 0),)
    assert actions_after(*log, StepDone("take")) == (LogAction(UndoDecided("charge", "cancel-requested", "rain")),)


def test_takeover_after_the_pivot_decision_ignores_a_cancel_request() -> None:
    log: Log = [*COMMITTING, TakenOver("run_2"), CancelRequested("late")]
    assert actions_after(*log) == (DoAction("confirm", 1, 0),)
    exhausted: Log = [*log, *(failed("confirm", attempt, FaultKind.IN_DOUBT) for attempt in (1, 2))]
    assert actions_after(*exhausted) == (LogAction(Parked("step confirm failed 2 times: no answer")),)


def test_steps_of_a_group_run_and_are_compensated_together() -> None:
    both = (step("take", group="reserve", attempts=3), step("hold", group="reserve"))
    saga = Saga("checkout", (*both, pivot("confirm")))
    assert actions_after(Started(), saga=saga) == (DoAction("take", 1, 0), DoAction("hold", 1, 0))
    log: Log = [Started(), failed("take", 1), StepDone("hold")]
    assert actions_after(*log, saga=saga) == (DoAction("take", 2, 0.1),)
    log += [StepRejected("take", "out-of-stock", ""), UndoDecided("take", "out-of-stock", "")]
    assert actions_after(*log, saga=saga) == (UndoAction("hold", 1, 0),)
    done: Log = [
        Started(),
        StepDone("take"),
        StepDone("hold"),
        PivotDecided("confirm"),
        StepRejected("confirm", "no", ""),
    ]
    assert actions_after(*done, UndoDecided("confirm", "no", ""), saga=saga) == (
        UndoAction("take", 1, 0),
        UndoAction("hold", 1, 0),
    )


def test_no_compensation_is_sent_for_a_nothing_to_undo_step() -> None:
    saga = Saga("checkout", (Step("check", command("check"), NOTHING_TO_UNDO), step("take")))
    log: Log = [Started(), StepDone("check"), StepRejected("take", "no", ""), UndoDecided("take", "no", "")]
    assert actions_after(*log, saga=saga) == (LogAction(Ended("undone")),)


def test_saga_without_a_pivot_decides_before_its_first_retriable_step() -> None:
    saga = Saga("checkout", (step("take"), retriable("tell")))
    log: Log = [Started(), StepDone("take")]
    assert actions_after(*log, saga=saga) == (LogAction(PivotDecided("tell")),)
    assert actions_after(*log, PivotDecided("tell"), CancelRequested("late"), saga=saga) == (DoAction("tell", 1, 0),)


def test_initial_state_starts_with_the_first_step() -> None:
    assert next_actions(CHECKOUT, SagaState()) == (DoAction("take", 1, 0),)
