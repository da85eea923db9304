"""Model checking tests of small sagas under failures, crashes, lost log entries, takeovers and cancel requests.

`model_checker.py` checks these invariants:

- No step is compensated once the pivot is done.
- A completed saga has every effect.
- A compensated saga has no effect, and cannot get one later.
- Every saga ends or is parked.

The same search must also detect each bug that is injected into the state machine.
"""

import dataclasses
from itertools import product

import pytest
from msgspec.structs import replace

from dockyard.saga import state_machine
from dockyard.saga.declaration.definition import SagaPlan, StepKind
from dockyard.saga.log.entries import (
    AnyLogEntry,
    PivotDecided,
    Resumed,
    Skipped,
    StepRejected,
    TakenOver,
)
from dockyard.saga.state_machine import (
    ExecutorInstruction,
    SagaPhase,
    SagaState,
    WriteLogInstruction,
)
from tests.framework.saga.unit.model_checker import (
    DONE,
    REJECTED,
    FaultBudget,
    InvariantViolationError,
    SagaModelChecker,
    StateMachineOverrides,
)
from tests.framework.saga.unit.step_builders import pivot, retriable, step, without_compensation

THREE_ATTEMPTS = SagaPlan(
    "three attempts", (step("deduct", attempts=3), pivot("confirm", 3), retriable("notify", 3))
)
TWO_UNDOS = SagaPlan("two undos", (step("deduct", attempts=1), step("charge"), pivot("confirm", 1)))
SINGLE_ATTEMPT = SagaPlan(
    "single attempt",
    (step("deduct", attempts=1), step("charge", attempts=1, undo_attempts=1), pivot("confirm", 1)),
)
SHORT = SagaPlan("short", (step("deduct", attempts=2), pivot("confirm", 2)))
PARALLEL = SagaPlan(
    "parallel",
    (
        step("deduct", attempts=1, group="g"),
        step("hold", attempts=1, group="g"),
        pivot("confirm", 1),
    ),
)
NO_PIVOT = SagaPlan("no pivot", (step("deduct"), retriable("notify")))
ALL_UNDOABLE = SagaPlan("all undoable", (step("deduct"), step("charge", attempts=1)))
NO_COMPENSATION = SagaPlan(
    "no compensation", (step("deduct", attempts=1), without_compensation("register"))
)
CONTINUING = SagaPlan(
    "continuing",
    (
        step("deduct", attempts=1),
        dataclasses.replace(step("gift"), continues_if_rejected=True),
        pivot("confirm", 1),
    ),
)
PIVOT_FIRST = SagaPlan(
    "pivot first", (pivot("cancel-booking"), retriable("refund", 1), retriable("restock", 1))
)


def _param_id(value: object) -> str:
    match value:
        case SagaPlan(name=name):
            return name
        case StateMachineOverrides(apply=apply) if apply is not state_machine.apply:
            return apply.__name__.strip("_")
        case StateMachineOverrides(next_instructions=next_instructions):
            return next_instructions.__name__.strip("_")
        case FaultBudget():
            return ",".join(f"{name}={count}" for name, count in value._asdict().items() if count)
        case _:
            return str(value)


QUICK_CASES = [
    (CONTINUING, FaultBudget(crashes=1, unstored_rejections=1)),
    (THREE_ATTEMPTS, FaultBudget(crashes=1)),
    (PIVOT_FIRST, FaultBudget(crashes=1, resumes=1, skips=2, forced=1)),
    (SINGLE_ATTEMPT, FaultBudget(rivals=1, cancels=1)),
    (NO_PIVOT, FaultBudget(crashes=1, cancels=1)),
    (SHORT, FaultBudget(crashes=1, unstored_rejections=1)),
    (NO_COMPENSATION, FaultBudget(crashes=1, skips=1, unstored_rejections=1)),
    (SHORT, FaultBudget(resumes=1, parked_calls=1)),
]
SWEEP_CASES = [
    (CONTINUING, FaultBudget(rivals=1, cancels=1)),
    (TWO_UNDOS, FaultBudget(crashes=1, cancels=1)),
    (SHORT, FaultBudget(crashes=2, cancels=1)),
    (SHORT, FaultBudget(crashes=1, cancels=1, resumes=1)),
    (SHORT, FaultBudget(crashes=1, cancels=1, skips=1, forced=1)),
    (SHORT, FaultBudget(rivals=1, resumes=1, skips=1, forced=1)),
    (SINGLE_ATTEMPT, FaultBudget(cancels=1, resumes=1, skips=2, forced=1)),
    (PARALLEL, FaultBudget(resumes=1, skips=2, forced=1)),
    (SHORT, FaultBudget(outages=2, cancels=1)),
    (SINGLE_ATTEMPT, FaultBudget(outages=1, crashes=1)),
    (PARALLEL, FaultBudget(outages=2)),
    (PIVOT_FIRST, FaultBudget(outages=2, resumes=1)),
    (SHORT, FaultBudget(rivals=1)),
    (PARALLEL, FaultBudget(crashes=1)),
    (ALL_UNDOABLE, FaultBudget(crashes=1, cancels=1)),
    (PIVOT_FIRST, FaultBudget(crashes=1, cancels=1)),
    (SINGLE_ATTEMPT, FaultBudget(rivals=1, unstored_rejections=1)),
    (SHORT, FaultBudget(cancels=1, resumes=1, unstored_rejections=2)),
    (PARALLEL, FaultBudget(crashes=1, unstored_rejections=1)),
    (NO_COMPENSATION, FaultBudget(cancels=1, resumes=1, forced=1, unstored_rejections=2)),
    (SHORT, FaultBudget(crashes=1, cancels=1, skips=1, parked_calls=1)),
]


@pytest.mark.parametrize(
    ("saga", "budget"),
    [*QUICK_CASES, *(pytest.param(*item, marks=pytest.mark.sweep) for item in SWEEP_CASES)],
    ids=_param_id,
)
def test_invariants_hold_in_every_reachable_state(saga: SagaPlan, budget: FaultBudget) -> None:
    checker = SagaModelChecker(saga, budget).run()
    print(
        f"{saga.name}: {checker.visited} states, ends {sorted(outcome for outcome, _ in checker.end_states)}"
    )
    assert checker.visited > 500
    outcomes = {outcome for outcome, _ in checker.end_states}
    assert outcomes >= ({"completed", "compensated"} if saga is not PIVOT_FIRST else {"completed"})
    assert ("forced" in outcomes) == bool(budget.forced)


@pytest.mark.parametrize(
    "saga",
    [THREE_ATTEMPTS, TWO_UNDOS, PARALLEL, NO_PIVOT, ALL_UNDOABLE, PIVOT_FIRST],
    ids=_param_id,
)
def test_crashes_do_not_change_the_outcome(saga: SagaPlan) -> None:
    for results in _result_combinations(saga):
        without_crashes = SagaModelChecker(saga, fixed_results=results, faults=False).run()
        with_crashes = SagaModelChecker(
            saga, FaultBudget(crashes=2), fixed_results=results, faults=False
        ).run()
        assert len(without_crashes.end_states) == 1
        assert with_crashes.end_states == without_crashes.end_states


def _result_combinations(saga: SagaPlan) -> list[dict[str, str]]:
    choices = [
        (DONE,) if step.kind is StepKind.RETRIABLE else (DONE, REJECTED) for step in saga.steps
    ]
    return [
        dict(zip((step.name for step in saga.steps), combination, strict=True))
        for combination in product(*choices)
    ]


def _ignores_takeover(state: SagaState, entry: AnyLogEntry) -> SagaState:
    return state if isinstance(entry, TakenOver) else state_machine.apply(state, entry)


def _ignores_takeover_while_committing(state: SagaState, entry: AnyLogEntry) -> SagaState:
    return (
        state
        if isinstance(entry, TakenOver) and state.phase is SagaPhase.COMMITTING
        else state_machine.apply(state, entry)
    )


def _caps_failure_count_at_one(state: SagaState, entry: AnyLogEntry) -> SagaState:
    after = state_machine.apply(state, entry)
    return replace(
        after,
        steps={
            name: replace(item, failures=min(item.failures, 1))
            for name, item in after.steps.items()
        },
    )


def _clears_in_doubt_on_resume(state: SagaState, entry: AnyLogEntry) -> SagaState:
    after = state_machine.apply(state, entry)
    if not isinstance(entry, Resumed):
        return after
    return replace(
        after,
        steps={
            name: replace(item, failures=0, in_doubt=False) for name, item in after.steps.items()
        },
    )


def _skips_all_steps_at_once(state: SagaState, entry: AnyLogEntry) -> SagaState:
    after = state_machine.apply(state, entry)
    if not isinstance(entry, Skipped):
        return after
    return replace(
        after,
        steps={name: replace(item, done=True, undone=True) for name, item in after.steps.items()},
    )


def _trusts_every_rejection(state: SagaState, entry: AnyLogEntry) -> SagaState:
    return state_machine.apply(
        state, replace(entry, is_stored=True) if isinstance(entry, StepRejected) else entry
    )


def _never_compensates_a_rejected_step(
    saga: SagaPlan, state: SagaState
) -> tuple[ExecutorInstruction, ...]:
    steps = {
        name: replace(item, undone=item.undone or item.rejected_in_doubt)
        for name, item in state.steps.items()
    }
    return state_machine.next_instructions(saga, replace(state, steps=steps))


def _sends_pivot_without_logging(
    saga: SagaPlan, state: SagaState
) -> tuple[ExecutorInstruction, ...]:
    match state_machine.next_instructions(saga, state):
        case (WriteLogInstruction(entry=PivotDecided()),):
            return state_machine.next_instructions(saga, replace(state, phase=SagaPhase.COMMITTING))
        case actions:
            return actions


def _skips_in_doubt_compensations(
    saga: SagaPlan, state: SagaState
) -> tuple[ExecutorInstruction, ...]:
    certain = {
        name: item if item.done else replace(item, in_doubt=False)
        for name, item in state.steps.items()
    }
    return state_machine.next_instructions(
        saga, replace(state, steps=certain) if state.phase is SagaPhase.COMPENSATING else state
    )


def _never_retries_compensation(
    saga: SagaPlan, state: SagaState
) -> tuple[ExecutorInstruction, ...]:
    assumed_undone = {
        name: replace(item, undone=item.undone or item.undo_failures > 0)
        for name, item in state.steps.items()
    }
    return state_machine.next_instructions(saga, replace(state, steps=assumed_undone))


def _cancels_while_in_doubt(saga: SagaPlan, state: SagaState) -> tuple[ExecutorInstruction, ...]:
    certain = {name: replace(item, in_doubt=False) for name, item in state.steps.items()}
    return state_machine.next_instructions(
        saga, replace(state, steps=certain) if state.cancel else state
    )


def _stops_after_cancel(saga: SagaPlan, state: SagaState) -> tuple[ExecutorInstruction, ...]:
    return (
        ()
        if state.cancel and state.phase is SagaPhase.COMPENSATING
        else state_machine.next_instructions(saga, state)
    )


CRASH_AND_CANCEL = FaultBudget(crashes=1, cancels=1)
UNSTORED_REJECTION = FaultBudget(unstored_rejections=1)


@pytest.mark.parametrize(
    ("rules", "saga", "budget", "violation"),
    [
        (
            StateMachineOverrides(apply=_ignores_takeover),
            ALL_UNDOABLE,
            CRASH_AND_CANCEL,
            "an effect remains",
        ),
        (
            StateMachineOverrides(apply=_ignores_takeover_while_committing),
            SHORT,
            CRASH_AND_CANCEL,
            "although the pivot is done",
        ),
        (
            StateMachineOverrides(apply=_caps_failure_count_at_one),
            SHORT,
            FaultBudget(),
            "can loop forever",
        ),
        (
            StateMachineOverrides(apply=_clears_in_doubt_on_resume),
            SINGLE_ATTEMPT,
            FaultBudget(resumes=1),
            "an effect remains",
        ),
        (
            StateMachineOverrides(apply=_skips_all_steps_at_once),
            PARALLEL,
            FaultBudget(skips=1),
            "an effect remains",
        ),
        (
            StateMachineOverrides(next_instructions=_sends_pivot_without_logging),
            SHORT,
            CRASH_AND_CANCEL,
            "although the pivot is done",
        ),
        (
            StateMachineOverrides(next_instructions=_skips_in_doubt_compensations),
            TWO_UNDOS,
            FaultBudget(),
            "an effect remains",
        ),
        (
            StateMachineOverrides(next_instructions=_never_retries_compensation),
            SHORT,
            FaultBudget(),
            "an effect remains",
        ),
        (
            StateMachineOverrides(next_instructions=_cancels_while_in_doubt),
            SHORT,
            FaultBudget(cancels=1),
            "although the pivot is done",
        ),
        (
            StateMachineOverrides(next_instructions=_stops_after_cancel),
            SHORT,
            FaultBudget(cancels=1),
            "stopped without ending or parking",
        ),
        (
            StateMachineOverrides(apply=_trusts_every_rejection),
            SHORT,
            UNSTORED_REJECTION,
            "although the pivot is done",
        ),
        (
            StateMachineOverrides(apply=_trusts_every_rejection),
            NO_COMPENSATION,
            UNSTORED_REJECTION,
            "compensated, but",
        ),
        (
            StateMachineOverrides(next_instructions=_never_compensates_a_rejected_step),
            SHORT,
            UNSTORED_REJECTION,
            "compensated, but",
        ),
        (
            StateMachineOverrides(logs_takeover=False),
            SHORT,
            FaultBudget(rivals=1, cancels=1),
            "although the pivot is done",
        ),
    ],
    ids=_param_id,
)
def test_model_checker_detects_injected_bugs(
    rules: StateMachineOverrides, saga: SagaPlan, budget: FaultBudget, violation: str
) -> None:
    with pytest.raises(InvariantViolationError, match=violation):
        SagaModelChecker(saga, budget, rules=rules).run()
