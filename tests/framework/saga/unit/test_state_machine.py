"""Tests of the saga state machine: its transition table, and the next actions that follow from a log."""

from datetime import UTC, datetime
from typing import get_args

import pytest

from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.saga.declaration.definition import SagaPlan, Step, StepKind
from dockyard.saga.log.entries import (
    AnyLogEntry,
    BaseLogEntry,
    CancelRequested,
    ConditionDecided,
    DefaultUsed,
    Ended,
    FaultKind,
    ForceClosed,
    ItemsDecided,
    Parked,
    PivotDecided,
    Resumed,
    Skipped,
    Started,
    StepDone,
    StepFailed,
    StepPending,
    StepRejected,
    Suspended,
    TakenOver,
    UndoDecided,
    UndoDone,
    UndoFailed,
    WokeUp,
)
from dockyard.saga.state_machine import (
    TRANSITIONS,
    DoStepInstruction,
    SagaPhase,
    UndoStepInstruction,
    WriteLogInstruction,
    apply,
    current_step,
    fold,
    next_instructions,
    skippable_steps,
    steps_in_flight,
)
from tests.framework.saga.unit.step_builders import (
    pivot,
    remote,
    retriable,
    step,
    without_compensation,
)

SagaLogEntries = list[AnyLogEntry]
NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)

CHECKOUT = SagaPlan(
    "checkout", (step("deduct"), step("charge", attempts=3), pivot("confirm"), retriable("notify"))
)
DONE_BEFORE_PIVOT: tuple[AnyLogEntry, ...] = (Started(), StepDone("deduct"), StepDone("charge"))
COMMITTING: tuple[AnyLogEntry, ...] = (*DONE_BEFORE_PIVOT, PivotDecided("confirm"))
EXAMPLES: tuple[AnyLogEntry, ...] = (
    Started(),
    TakenOver("run_2"),
    Suspended(NOON),
    WokeUp("run_3"),
    ConditionDecided("charge", True),
    ItemsDecided("deduct", ("lamp",)),
    StepPending("charge", "the bank decides later", NOON),
    DefaultUsed("approval"),
    StepDone("deduct", {"sku": "lamp"}),
    StepRejected("deduct", "out-of-stock", "no lamp left"),
    StepFailed("deduct", 1, FaultKind.IN_DOUBT, "no response"),
    PivotDecided("confirm"),
    UndoDecided("deduct", "out-of-stock", "no lamp left"),
    UndoDone("deduct"),
    UndoFailed("deduct", 1, "no response"),
    CancelRequested("changed my mind"),
    Parked("step notify failed"),
    Resumed("ops", "fixed it"),
    Skipped("notify", "ops", "notified by phone", "ticket 7"),
    ForceClosed("ops", "cannot be fixed"),
    Ended("completed"),
)
LOGS: dict[SagaPhase, tuple[AnyLogEntry, ...]] = {
    SagaPhase.RUNNING: (Started(),),
    SagaPhase.COMMITTING: COMMITTING,
    SagaPhase.WAITING_RUNNING: (Started(), Suspended(NOON)),
    SagaPhase.WAITING_COMMITTING: (*COMMITTING, Suspended(NOON)),
    SagaPhase.COMPENSATING: (Started(), UndoDecided("deduct", "out-of-stock", "")),
    SagaPhase.PARKED_RUNNING: (Started(), Parked("stuck")),
    SagaPhase.PARKED_COMMITTING: (*COMMITTING, Parked("stuck")),
    SagaPhase.PARKED_COMPENSATING: (
        Started(),
        UndoDecided("deduct", "out-of-stock", ""),
        Parked("stuck"),
    ),
    SagaPhase.ENDED: (Started(), Ended("completed")),
}


def instructions_after(*log: AnyLogEntry, saga: SagaPlan = CHECKOUT) -> tuple[object, ...]:
    return next_instructions(saga, fold(log))


def failed(name: str, attempt: int, kind: FaultKind = FaultKind.UNAVAILABLE) -> StepFailed:
    return StepFailed(
        name, attempt, kind, "closed" if kind is FaultKind.UNAVAILABLE else "no response"
    )


def test_examples_cover_every_entry_type() -> None:
    assert {type(entry) for entry in EXAMPLES} == set(get_args(AnyLogEntry))


@pytest.mark.parametrize("phase", SagaPhase)
@pytest.mark.parametrize("entry", EXAMPLES, ids=lambda entry: type(entry).__name__)
def test_entry_follows_the_transition_table_or_raises(phase: SagaPhase, entry: AnyLogEntry) -> None:
    state = fold(LOGS[phase])
    assert state.phase is phase
    kind: type[BaseLogEntry] = type(entry)
    if kind in TRANSITIONS[phase]:
        assert apply(state, entry).phase is TRANSITIONS[phase][kind]
    else:
        with pytest.raises(
            AssertionError, match=f"{kind.__name__} is not allowed in phase {phase}"
        ):
            apply(state, entry)


@pytest.mark.parametrize(
    ("kind", "code"), [(FaultKind.IN_DOUBT, "in-doubt"), (FaultKind.NO_RESPONSE, "unavailable")]
)
def test_exhausted_in_doubt_step_is_compensated_too(kind: FaultKind, code: str) -> None:
    log: SagaLogEntries = [
        Started(),
        StepDone("deduct"),
        *(failed("charge", attempt, kind) for attempt in (1, 2, 3)),
    ]
    decision = UndoDecided("charge", code, log[-1].message)  # type: ignore[union-attr]
    assert instructions_after(*log) == (WriteLogInstruction(decision),)
    assert instructions_after(*log, decision) == (UndoStepInstruction("charge", 1, 0),)
    assert instructions_after(*log, decision, UndoDone("charge")) == (
        UndoStepInstruction("deduct", 1, 0),
    )


def test_first_step_is_compensated_even_if_it_never_ran() -> None:
    log: SagaLogEntries = [
        Started(),
        failed("deduct", 1),
        failed("deduct", 2),
        UndoDecided("deduct", "unavailable", "closed"),
    ]
    assert instructions_after(*log) == (UndoStepInstruction("deduct", 1, 0),)


@pytest.mark.parametrize("kind", [FaultKind.UNAVAILABLE, FaultKind.NO_RESPONSE])
def test_outage_after_the_pivot_or_while_compensating_is_waited_out(kind: FaultKind) -> None:
    log: SagaLogEntries = [*COMMITTING, StepDone("confirm"), failed("notify", 1, kind)]
    assert instructions_after(*log) == (DoStepInstruction("notify", 1, 5.0),)
    waiting = fold(log)
    assert apply(waiting, StepFailed("notify", 1, kind, "a different message")) == waiting
    log += [failed("notify", 1, FaultKind.IN_DOUBT)]
    assert instructions_after(*log) == (DoStepInstruction("notify", 2, 0.1),)
    compensating: SagaLogEntries = [
        Started(),
        StepDone("deduct"),
        UndoDecided("charge", "no", ""),
        UndoFailed("deduct", 1, "closed", kind),
    ]
    assert instructions_after(*compensating) == (UndoStepInstruction("deduct", 1, 5.0),)


def test_outage_wait_before_the_pivot_does_not_cover_real_failures() -> None:
    attempts: SagaLogEntries = [
        Started(),
        StepDone("deduct"),
        failed("charge", 1),
        failed("charge", 2),
    ]
    uncounted = StepFailed("charge", 3, FaultKind.UNAVAILABLE, "closed", awaits_recovery=True)
    assert instructions_after(*attempts, uncounted) == (DoStepInstruction("charge", 3, 5.0),)
    assert fold([*attempts, uncounted, uncounted]) == fold([*attempts, uncounted])
    decision = UndoDecided("charge", "unavailable", "closed")
    assert instructions_after(*attempts, uncounted, failed("charge", 3)) == (
        WriteLogInstruction(decision),
    )
    counted = StepFailed("charge", 3, FaultKind.IN_DOUBT, "no response", awaits_recovery=True)
    assert instructions_after(*attempts, counted, counted, counted) == (
        WriteLogInstruction(UndoDecided("charge", "in-doubt", "no response")),
    )


@pytest.mark.parametrize("kind", [FaultKind.UNAVAILABLE, FaultKind.NO_RESPONSE])
def test_attempts_during_an_outage_leave_the_full_retry_budget(kind: FaultKind) -> None:
    log: SagaLogEntries = [
        Started(),
        StepDone("deduct"),
        failed("charge", 1, kind),
        failed("charge", 2, kind),
    ]
    assert instructions_after(*log) == (DoStepInstruction("charge", 3, 0.2),)
    log += [failed("charge", attempt, FaultKind.IN_DOUBT) for attempt in (3, 4)]
    assert instructions_after(*log) == (DoStepInstruction("charge", 5, 0.8),)
    last = failed("charge", 5, FaultKind.IN_DOUBT)
    assert instructions_after(*log, last) == (
        WriteLogInstruction(UndoDecided("charge", "in-doubt", last.message)),
    )


@pytest.mark.parametrize("kind", [FaultKind.UNAVAILABLE, FaultKind.NO_RESPONSE])
def test_compensation_keeps_its_retry_budget_during_an_outage(kind: FaultKind) -> None:
    log: SagaLogEntries = [Started(), StepDone("deduct"), UndoDecided("charge", "no", "")]
    log += [UndoFailed("deduct", 1, "connection refused", kind)] * 100
    assert instructions_after(*log, UndoFailed("deduct", 1, "timeout", FaultKind.IN_DOUBT)) == (
        UndoStepInstruction("deduct", 2, 0.1),
    )


def test_cancel_request_before_the_pivot_starts_compensation() -> None:
    log: SagaLogEntries = [Started(), StepDone("deduct"), CancelRequested("changed my mind")]
    decision = UndoDecided("charge", "cancel-requested", "changed my mind")
    assert instructions_after(*log) == (WriteLogInstruction(decision),)
    # The charge was never sent, so it needs no compensation.
    assert instructions_after(*log, decision) == (UndoStepInstruction("deduct", 1, 0),)


def test_a_cancel_request_waits_while_the_pivot_is_in_doubt() -> None:
    log: SagaLogEntries = [
        *COMMITTING,
        failed("confirm", 1, FaultKind.IN_DOUBT),
        CancelRequested("late"),
    ]
    assert instructions_after(*log) == (DoStepInstruction("confirm", 2, 0.1),)
    assert instructions_after(*log, StepRejected("confirm", "cancelled", "", is_stored=True)) == (
        WriteLogInstruction(UndoDecided("confirm", "cancelled", "")),
    )


def test_in_doubt_pivot_stays_in_doubt_after_an_unavailable_attempt() -> None:
    log: SagaLogEntries = [
        *COMMITTING,
        failed("confirm", 1, FaultKind.IN_DOUBT),
        failed("confirm", 2),
        CancelRequested("late"),
    ]
    assert [type(action) for action in instructions_after(*log)] == [DoStepInstruction]


def test_exhausted_in_doubt_pivot_parks_the_saga() -> None:
    log: SagaLogEntries = [
        *COMMITTING,
        failed("confirm", 1, FaultKind.IN_DOUBT),
        failed("confirm", 2, FaultKind.IN_DOUBT),
    ]
    assert instructions_after(*log) == (
        WriteLogInstruction(Parked("step confirm failed 2 times: no response")),
    )


def test_failure_or_rejection_after_the_pivot_parks_the_saga() -> None:
    log: SagaLogEntries = [*COMMITTING, StepDone("confirm")]
    exhausted: SagaLogEntries = [
        *log,
        *(failed("notify", attempt, FaultKind.IN_DOUBT) for attempt in (1, 2)),
    ]
    assert instructions_after(*exhausted) == (
        WriteLogInstruction(Parked("step notify failed 2 times: no response")),
    )
    rejected: SagaLogEntries = [
        *log,
        StepRejected("notify", "no-such-address", "unknown recipient"),
    ]
    assert instructions_after(*rejected) == (
        WriteLogInstruction(Parked("step notify was rejected: unknown recipient")),
    )


PARKED_AFTER_RETRIES: tuple[AnyLogEntry, ...] = (
    *COMMITTING,
    StepDone("confirm"),
    *(failed("notify", attempt, FaultKind.IN_DOUBT) for attempt in (1, 2)),
    Parked("stuck"),
)


def test_skipping_one_compensation_retries_the_others() -> None:
    both = (step("deduct", group="reserve"), step("hold", group="reserve"))
    saga = SagaPlan("checkout", (step("check"), *both, pivot("confirm")))
    log: SagaLogEntries = [
        Started(),
        StepDone("check"),
        StepDone("deduct"),
        StepDone("hold"),
        CancelRequested("no"),
    ]
    log += [
        UndoDecided("confirm", "cancel-requested", "no"),
        UndoFailed("deduct", 1, ""),
        UndoFailed("hold", 1, ""),
    ]
    log += [UndoFailed("deduct", 2, ""), UndoFailed("hold", 2, ""), Parked("stuck")]
    assert skippable_steps(saga, fold(log)) == ("deduct", "hold", "check")
    log += [Skipped("hold", "ops", "restocked manually", "ticket 7")]
    assert instructions_after(*log, saga=saga) == (UndoStepInstruction("deduct", 1, 0),)
    assert instructions_after(*log, UndoDone("deduct"), saga=saga) == (
        UndoStepInstruction("check", 1, 0),
    )


def test_stuck_step_is_listed_first_among_skippable_steps() -> None:
    saga = SagaPlan("checkout", (pivot("confirm"), retriable("notify"), retriable("archive")))
    log: SagaLogEntries = [
        Started(),
        PivotDecided("confirm"),
        StepDone("confirm"),
        StepRejected("notify", "no", ""),
        Parked("no"),
    ]
    assert skippable_steps(saga, fold(log)) == ("notify", "archive")
    log = [
        Started(),
        StepDone("deduct"),
        StepDone("charge"),
        TakenOver("run_2"),
        CancelRequested("no"),
    ]
    log += [UndoDecided("confirm", "cancel-requested", "no"), UndoDone("charge")]
    log += [UndoFailed("deduct", 1, ""), UndoFailed("deduct", 2, ""), Parked("stuck")]
    assert skippable_steps(CHECKOUT, fold(log)) == ("deduct",)


def test_no_step_is_skippable_while_the_pivot_is_in_doubt() -> None:
    log: SagaLogEntries = [
        *COMMITTING,
        failed("confirm", 1, FaultKind.IN_DOUBT),
        failed("confirm", 2, FaultKind.IN_DOUBT),
        Parked("stuck"),
    ]
    assert skippable_steps(CHECKOUT, fold(log)) == ()


@pytest.mark.parametrize(
    "phase", [SagaPhase.RUNNING, SagaPhase.COMMITTING, SagaPhase.COMPENSATING, SagaPhase.ENDED]
)
def test_only_steps_of_a_parked_saga_may_be_skipped(phase: SagaPhase) -> None:
    assert skippable_steps(CHECKOUT, fold(LOGS[phase])) == ()


def test_skipping_a_finished_step_raises() -> None:
    with pytest.raises(AssertionError, match="step deduct is already finished"):
        fold([*PARKED_AFTER_RETRIES, Skipped("deduct", "ops", "", "")])


@pytest.mark.parametrize(
    "phase", [SagaPhase.PARKED_RUNNING, SagaPhase.PARKED_COMMITTING, SagaPhase.PARKED_COMPENSATING]
)
def test_forced_end_is_terminal(phase: SagaPhase) -> None:
    state = fold([*LOGS[phase], ForceClosed("ops", "cannot be fixed")])
    assert (state.phase, state.outcome, state.parked) == (SagaPhase.ENDED, "forced", None)
    assert next_instructions(CHECKOUT, state) == ()


def test_compensation_uses_its_own_retry_policy_then_parks() -> None:
    deduct = Step(
        "deduct",
        remote("deduct"),
        remote("restock"),
        retry=RetryPolicy(1),
        undo_retry=RetryPolicy(2, 0.5, 5),
    )
    saga = SagaPlan("checkout", (deduct,))
    log: SagaLogEntries = [
        Started(),
        failed("deduct", 1),
        UndoDecided("deduct", "unavailable", "closed"),
    ]
    assert instructions_after(*log, saga=saga) == (UndoStepInstruction("deduct", 1, 0),)
    assert instructions_after(*log, UndoFailed("deduct", 1, "closed"), saga=saga) == (
        UndoStepInstruction("deduct", 2, 0.5),
    )
    log += [UndoFailed("deduct", 1, "closed"), UndoFailed("deduct", 2, "closed")]
    assert instructions_after(*log, saga=saga) == (
        WriteLogInstruction(Parked("compensation of deduct failed 2 times: closed")),
    )


def test_parked_call_uses_up_the_attempts_before_the_pivot_even_in_an_outage() -> None:
    parked = StepFailed(
        "charge", 1, FaultKind.IN_DOUBT, "parked", awaits_recovery=True, is_parked=True
    )
    log: SagaLogEntries = [Started(), StepDone("deduct"), parked]
    decision = UndoDecided("charge", "in-doubt", "parked")

    assert instructions_after(*log) == (WriteLogInstruction(decision),)
    assert instructions_after(*log, decision) == (UndoStepInstruction("charge", 1, 0),)


@pytest.mark.parametrize(
    ("log", "reason", "resumed"),
    [
        (
            [*COMMITTING, StepFailed("confirm", 1, FaultKind.IN_DOUBT, "parked", is_parked=True)],
            "step confirm cannot continue: parked",
            DoStepInstruction("confirm", 1, 0),
        ),
        (
            [
                Started(),
                StepDone("deduct"),
                UndoDecided("charge", "declined", ""),
                UndoFailed("deduct", 1, "parked", is_parked=True),
            ],
            "compensation of deduct cannot continue: parked",
            UndoStepInstruction("deduct", 1, 0),
        ),
    ],
    ids=["pivot", "compensation"],
)
def test_parked_call_parks_the_saga_until_it_is_resumed(
    log: SagaLogEntries, reason: str, resumed: object
) -> None:
    assert instructions_after(*log) == (WriteLogInstruction(Parked(reason)),)
    assert instructions_after(*log, Parked(reason), Resumed("ops", "resolved")) == (resumed,)


@pytest.mark.parametrize("answer", [StepDone("text"), StepPending("text", "queued", NOON)])
def test_parked_call_parks_the_saga_only_after_a_parallel_step_has_answered(
    answer: AnyLogEntry,
) -> None:
    both = [step(name, StepKind.RETRIABLE, group="notify") for name in ("mail", "text")]
    saga = SagaPlan("checkout", (pivot("confirm"), *both))
    log: SagaLogEntries = [
        Started(),
        PivotDecided("confirm"),
        StepDone("confirm"),
        StepFailed("mail", 1, FaultKind.IN_DOUBT, "parked", is_parked=True),
        StepFailed("text", 1, FaultKind.UNAVAILABLE, "restarting"),
    ]

    (retry,) = next_instructions(saga, fold(log))
    assert isinstance(retry, DoStepInstruction) and retry.step == "text"

    parked = WriteLogInstruction(Parked("step mail cannot continue: parked"))
    assert next_instructions(saga, fold([*log, answer])) == (parked,)


def test_parked_call_parks_the_saga_only_after_a_parallel_compensation() -> None:
    both = [step(name, group="reserve") for name in ("charge", "deduct")]
    saga = SagaPlan("checkout", (*both, step("ship")))
    log: SagaLogEntries = [
        Started(),
        StepDone("charge"),
        StepDone("deduct"),
        UndoDecided("ship", "no-courier", ""),
        UndoFailed("charge", 1, "parked", is_parked=True),
        UndoFailed("deduct", 1, "restarting", FaultKind.UNAVAILABLE),
    ]

    (retry,) = next_instructions(saga, fold(log))
    assert isinstance(retry, UndoStepInstruction) and retry.step == "deduct"

    parked = WriteLogInstruction(Parked("compensation of charge cannot continue: parked"))
    assert next_instructions(saga, fold([*log, UndoDone("deduct")])) == (parked,)


def test_resumed_compensation_still_covers_an_in_doubt_step() -> None:
    log: SagaLogEntries = [
        Started(),
        StepDone("deduct"),
        *(failed("charge", attempt, FaultKind.IN_DOUBT) for attempt in (1, 2, 3)),
    ]
    log += [
        UndoDecided("charge", "unavailable", "closed"),
        UndoFailed("charge", 1, ""),
        UndoFailed("charge", 2, ""),
    ]
    assert instructions_after(*log, Parked("stuck"), Resumed("ops", "fixed")) == (
        UndoStepInstruction("charge", 1, 0),
    )


def test_takeover_compensates_steps_that_may_have_been_sent() -> None:
    """Check that after a takeover, a saga compensates an unlogged step that the previous owner may have sent."""
    log: SagaLogEntries = [
        Started(),
        StepDone("deduct"),
        TakenOver("run_2", ("charge",)),
        CancelRequested("changed my mind"),
    ]
    log += [UndoDecided("charge", "cancel-requested", "changed my mind")]
    assert instructions_after(*log) == (UndoStepInstruction("charge", 1, 0),)
    assert instructions_after(*log, UndoDone("charge")) == (UndoStepInstruction("deduct", 1, 0),)


def test_takeover_does_not_put_later_steps_in_doubt() -> None:
    saga = SagaPlan(
        "loan", (step("fetch"), without_compensation("score", 3), step("book"), pivot("confirm"))
    )
    takeover = TakenOver("run_2", steps_in_flight(saga, fold([Started()])))
    log: SagaLogEntries = [Started(), takeover, StepDone("fetch"), StepRejected("score", "low", "")]
    decision = UndoDecided("score", "low", "")
    assert instructions_after(*log, saga=saga) == (WriteLogInstruction(decision),)
    assert instructions_after(*log, decision, saga=saga) == (UndoStepInstruction("fetch", 1, 0),)


def test_saga_cancelled_at_the_start_still_runs_its_first_step() -> None:
    log: SagaLogEntries = [Started(), CancelRequested("changed my mind")]
    assert instructions_after(*log) == (DoStepInstruction("deduct", 1, 0),)
    assert instructions_after(*log, StepDone("deduct")) == (
        WriteLogInstruction(UndoDecided("charge", "cancel-requested", "changed my mind")),
    )


def test_saga_without_a_pivot_decides_before_its_first_retriable_step() -> None:
    saga = SagaPlan("checkout", (step("deduct"), retriable("notify")))
    log: SagaLogEntries = [Started(), StepDone("deduct")]
    assert instructions_after(*log, saga=saga) == (WriteLogInstruction(PivotDecided("notify")),)
    assert instructions_after(*log, PivotDecided("notify"), CancelRequested("late"), saga=saga) == (
        DoStepInstruction("notify", 1, 0),
    )


DOUBTS = ["in-doubt", "no-response", "takeover"]
REGISTRATION = SagaPlan(
    "registration", (step("deduct"), without_compensation("register", 3), pivot("confirm"))
)


def doubt(name: str, cause: str) -> AnyLogEntry:
    """Return an entry after which an attempt of the step may have taken effect."""
    return TakenOver("run_2", (name,)) if cause == "takeover" else failed(name, 1, FaultKind(cause))


def reject_until_stuck(saga: SagaPlan, log: SagaLogEntries, name: str) -> int:
    """Add an unstored rejection for every attempt that the saga makes, and return their number."""
    count = 0
    while isinstance(instructions_after(*log, saga=saga)[0], DoStepInstruction):
        log.append(StepRejected(name, "idempotency-key-reused", "another request"))
        count += 1
        assert count <= saga.step(name).retry.max_attempts
    return count


def parked_in_doubt(name: str) -> Parked:
    return Parked(
        f"step {name} was rejected, but an earlier attempt may have taken effect: another request"
    )


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("cause", DOUBTS)
def test_rejected_step_is_compensated_if_an_earlier_attempt_may_have_taken_effect(
    cause: str, is_stored: bool
) -> None:
    log: SagaLogEntries = [
        Started(),
        StepDone("deduct"),
        doubt("charge", cause),
        StepRejected("charge", "no", "", is_stored),
    ]
    decision = UndoDecided("charge", "no", "")
    assert instructions_after(*log) == (WriteLogInstruction(decision),)
    assert instructions_after(*log, decision) == (UndoStepInstruction("charge", 1, 0),)


def test_rejected_first_step_is_compensated_only_after_an_attempt_in_doubt() -> None:
    rejected: SagaLogEntries = [StepRejected("deduct", "no", ""), UndoDecided("deduct", "no", "")]
    assert instructions_after(Started(), failed("deduct", 1), *rejected) == (
        WriteLogInstruction(Ended("compensated")),
    )
    assert instructions_after(Started(), doubt("deduct", "in-doubt"), *rejected) == (
        UndoStepInstruction("deduct", 1, 0),
    )


def test_parallel_step_that_is_rejected_in_doubt_is_compensated_with_its_group() -> None:
    saga = SagaPlan("checkout", (step("check"), step("deduct", group="g"), step("hold", group="g")))
    log: SagaLogEntries = [
        Started(),
        StepDone("check"),
        failed("deduct", 1),
        doubt("hold", "in-doubt"),
    ]
    log += [
        StepRejected("deduct", "no", ""),
        StepRejected("hold", "no", ""),
        UndoDecided("deduct", "no", ""),
    ]
    assert instructions_after(*log, saga=saga) == (UndoStepInstruction("hold", 1, 0),)


@pytest.mark.parametrize("cause", DOUBTS)
@pytest.mark.parametrize(
    ("saga", "before", "name"),
    [
        (CHECKOUT, COMMITTING, "confirm"),
        (CHECKOUT, (*COMMITTING, StepDone("confirm")), "notify"),
        (REGISTRATION, (Started(), StepDone("deduct")), "register"),
    ],
)
def test_step_without_a_compensation_is_retried_and_parked_after_an_unstored_rejection(
    saga: SagaPlan, before: SagaLogEntries, name: str, cause: str
) -> None:
    log: SagaLogEntries = [*before, doubt(name, cause)]
    assert reject_until_stuck(saga, log, name) >= saga.step(name).retry.max_attempts - 1
    assert instructions_after(*log, saga=saga) == (WriteLogInstruction(parked_in_doubt(name)),)
    log += [parked_in_doubt(name), Resumed("ops", "rolled back")]
    assert instructions_after(*log, saga=saga) == (DoStepInstruction(name, 1, 0),)
    assert current_step(saga, fold([*log, StepDone(name)])) != name


@pytest.mark.parametrize(
    ("saga", "before", "name"),
    [
        (CHECKOUT, COMMITTING, "confirm"),
        (REGISTRATION, (Started(), StepDone("deduct")), "register"),
    ],
)
def test_step_without_a_compensation_fails_the_saga_if_no_attempt_took_effect(
    saga: SagaPlan, before: SagaLogEntries, name: str
) -> None:
    unstored, stored = StepRejected(name, "no", ""), StepRejected(name, "no", "", is_stored=True)
    compensation = (WriteLogInstruction(UndoDecided(name, "no", "")),)
    assert instructions_after(*before, unstored, saga=saga) == compensation
    assert instructions_after(*before, unstored, TakenOver("run_2"), saga=saga) == compensation
    assert (
        instructions_after(*before, TakenOver("run_2", (name,)), unstored, stored, saga=saga)
        == compensation
    )


def test_cancel_request_waits_while_a_rejected_pivot_is_in_doubt() -> None:
    log: SagaLogEntries = [
        *COMMITTING,
        TakenOver("run_2", ("confirm",)),
        StepRejected("confirm", "no", ""),
        CancelRequested("late"),
    ]
    assert instructions_after(*log) == (DoStepInstruction("confirm", 2, 0.1),)


def test_only_the_stuck_step_of_a_saga_parked_before_its_pivot_is_skippable() -> None:
    log: SagaLogEntries = [Started(), StepDone("deduct"), TakenOver("run_2", ("register",))]
    reject_until_stuck(REGISTRATION, log, "register")
    log.append(parked_in_doubt("register"))
    assert skippable_steps(REGISTRATION, fold(log)) == ("register",)
    log.append(Skipped("register", "ops", "it is registered", "ticket 7"))
    assert instructions_after(*log, saga=REGISTRATION) == (
        WriteLogInstruction(PivotDecided("confirm")),
    )
