"""What a saga does next, from its definition and its log alone: pure, so recovery is the ordinary path.

running ──all compensatable steps done──▶ committing ──every step done──▶ ended(completed)
   │ refused, given up, or cancelled          │ the pivot was refused, or certainly not done
   └────────────────▶ compensating ◀───────────────┘
                         └──every done step undone──▶ ended(undone)
committing, compensating ──a step that must succeed was given up──▶ parked ──an operator──▶ back to where it was
                                                                     └──an operator──▶ ended(forced)

The log may lag behind: what was sent and answered since its last line is lost with the process that ran the saga.
Two lines keep that harmless. `TakenOver` marks where another run carries on from a log that may lag; going back from
there undoes every step that could have been sent. `PivotDecided` is durable before the pivot is sent; without it the
pivot was never sent, with it nobody turns back before its answer is known.

An attempt that finds the participant absent never counts as a failure, so an outage does not use up the retries that
are needed after it. Before the pivot a client is waiting, so such attempts have their own limit, which
`Saga.patience_seconds` extends. After the pivot, and while compensating, the saga waits until the outage ends.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Any

import msgspec
from msgspec.structs import replace

from libs.saga.definition import RetryPolicy, Saga, Step, StepGroup, StepKind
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

COMPLETED = "completed"
UNDONE = "undone"
FORCED = "forced"


class SagaPhase(StrEnum):
    RUNNING = "running"
    COMMITTING = "committing"
    COMPENSATING = "compensating"
    PARKED_COMMITTING = "parked-committing"
    PARKED_COMPENSATING = "parked-compensating"
    ENDED = "ended"


_DO_ATTEMPTS = (StepDone, StepRejected, StepFailed)
_UNDO_ATTEMPTS = (UndoDone, UndoFailed)


def _self_transitions(phase: SagaPhase, *entries: type[BaseEntry]) -> dict[type[BaseEntry], SagaPhase]:
    return dict.fromkeys(entries, phase)


TRANSITIONS: Mapping[SagaPhase, Mapping[type[BaseEntry], SagaPhase]] = {
    SagaPhase.RUNNING: {
        **_self_transitions(SagaPhase.RUNNING, Started, TakenOver, CancelRequested, *_DO_ATTEMPTS),
        PivotDecided: SagaPhase.COMMITTING,
        UndoDecided: SagaPhase.COMPENSATING,
        Ended: SagaPhase.ENDED,
    },
    SagaPhase.COMMITTING: {
        **_self_transitions(SagaPhase.COMMITTING, TakenOver, CancelRequested, *_DO_ATTEMPTS),
        UndoDecided: SagaPhase.COMPENSATING,
        Parked: SagaPhase.PARKED_COMMITTING,
        Ended: SagaPhase.ENDED,
    },
    SagaPhase.COMPENSATING: {
        **_self_transitions(SagaPhase.COMPENSATING, TakenOver, CancelRequested, *_UNDO_ATTEMPTS),
        Parked: SagaPhase.PARKED_COMPENSATING,
        Ended: SagaPhase.ENDED,
    },
    SagaPhase.PARKED_COMMITTING: {
        **_self_transitions(SagaPhase.PARKED_COMMITTING, CancelRequested),
        Resumed: SagaPhase.COMMITTING,
        Skipped: SagaPhase.COMMITTING,
        ForceClosed: SagaPhase.ENDED,
    },
    SagaPhase.PARKED_COMPENSATING: {
        **_self_transitions(SagaPhase.PARKED_COMPENSATING, CancelRequested),
        Resumed: SagaPhase.COMPENSATING,
        Skipped: SagaPhase.COMPENSATING,
        ForceClosed: SagaPhase.ENDED,
    },
    SagaPhase.ENDED: _self_transitions(SagaPhase.ENDED, CancelRequested),
}


AttemptEntry = StepDone | StepRejected | StepFailed | UndoDone | UndoFailed


class StepState(msgspec.Struct, frozen=True):
    """How far one step is. `failures` counts tries of the do, `undo_failures` of the undo, since the last resume.

    `absences` counts the attempts before the pivot that found the participant absent; they are not `failures`.
    `away`: the last try was none, for nobody was there; it is made again until somebody is.
    """

    done: bool = False
    rejected: bool = False
    undone: bool = False
    in_doubt: bool = False
    failures: int = 0
    unreachable_attempts: int = 0
    undo_failures: int = 0
    unreachable: bool = False
    code: str = ""
    message: str = ""


_NOT_STARTED = StepState()


class SagaState(msgspec.Struct, frozen=True):
    """What the log so far adds up to.

    `lagging`: steps may have been sent of which the log knows nothing.
    """

    phase: SagaPhase = SagaPhase.RUNNING
    steps: Mapping[str, StepState] = {}
    results: Mapping[str, Any] = {}
    log_may_lag: bool = False
    undo: UndoDecided | None = None
    cancel: CancelRequested | None = None
    parked: str | None = None
    outcome: str | None = None

    def step_state(self, step: str) -> StepState:
        return self.steps.get(step, _NOT_STARTED)


class DoAction(msgspec.Struct, frozen=True):
    step: str
    attempt: int
    delay_seconds: float


class UndoAction(msgspec.Struct, frozen=True):
    step: str
    attempt: int
    delay_seconds: float


class LogAction(msgspec.Struct, frozen=True):
    """Write this down durably before going on."""

    entry: PivotDecided | UndoDecided | Parked | Ended


SagaAction = DoAction | UndoAction | LogAction


def fold(entries: Iterable[AnyEntry]) -> SagaState:
    """The state a log adds up to."""
    state = SagaState()
    for entry in entries:
        state = apply(state, entry)
    return state


def apply(state: SagaState, entry: AnyEntry) -> SagaState:
    """The state after one more line; a line that cannot follow is a bug."""
    phase = TRANSITIONS[state.phase].get(type(entry))
    assert phase is not None, f"{type(entry).__name__} cannot follow while {state.phase}"
    match entry:
        case StepDone(step=step, result=result):
            steps = {**state.steps, step: _next_step_state(state.step_state(step), entry)}
            return replace(state, steps=steps, results={**state.results, step: result})
        case StepRejected() | StepFailed() | UndoDone() | UndoFailed():
            return _apply_attempt(state, entry)
        case CancelRequested():
            return replace(state, cancel=entry)
        case PivotDecided():
            return replace(state, phase=phase, log_may_lag=False)
        case UndoDecided():
            return replace(state, phase=phase, undo=entry)
        case Parked(reason=reason):
            return replace(state, phase=phase, parked=reason)
        case Resumed():
            return replace(state, phase=phase, parked=None, steps=_reset_attempts(state.steps, phase))
        case Skipped(step=step):
            return replace(state, phase=phase, parked=None, steps=_apply_skip(state, step, phase))
        case ForceClosed():
            return replace(state, phase=phase, parked=None, outcome=FORCED)
        case Ended(outcome=outcome):
            return replace(state, phase=phase, outcome=outcome)
        case TakenOver():
            # What led to going back was durable with the decision: of that nothing lags.
            return state if phase is SagaPhase.COMPENSATING else replace(state, log_may_lag=True)
        case Started():
            return state


def _apply_attempt(state: SagaState, entry: AttemptEntry) -> SagaState:
    before = state.step_state(entry.step)
    after = _next_step_state(before, entry)
    if isinstance(entry, StepFailed | UndoFailed) and _is_uncounted_attempt(state.phase, entry):
        waiting = replace(
            after,
            unreachable_attempts=before.unreachable_attempts,
            undo_failures=before.undo_failures,
            unreachable=True,
        )
        # Still away: what was said first stands, so that waiting on changes nothing.
        after = replace(waiting, code=before.code, message=before.message) if before.unreachable else waiting
    return replace(state, steps={**state.steps, entry.step: after})


def _is_uncounted_attempt(phase: SagaPhase, entry: StepFailed | UndoFailed) -> bool:
    waits = phase is not SagaPhase.RUNNING or (isinstance(entry, StepFailed) and entry.awaits_recovery)
    return waits and entry.kind is not FaultKind.IN_DOUBT


def _next_step_state(before: StepState, entry: AttemptEntry) -> StepState:
    before = replace(before, unreachable=False)
    match entry:
        case StepDone():
            return replace(before, done=True)
        case StepRejected(code=code, message=message):
            return replace(before, rejected=True, code=code, message=message)
        case StepFailed(kind=kind, message=message):
            in_doubt = before.in_doubt or kind is not FaultKind.UNAVAILABLE
            failed = replace(before, in_doubt=in_doubt, message=message)
            if kind is FaultKind.IN_DOUBT:
                return replace(failed, failures=before.failures + 1, code=str(FaultKind.IN_DOUBT))
            return replace(
                failed, unreachable_attempts=before.unreachable_attempts + 1, code=str(FaultKind.UNAVAILABLE)
            )
        case UndoDone():
            return replace(before, undone=True)
        case UndoFailed(message=message):
            return replace(before, undo_failures=before.undo_failures + 1, message=message)


def _reset_attempts(steps: Mapping[str, StepState], phase: SagaPhase) -> Mapping[str, StepState]:
    """The operator's new chance: tries count from the start, and what must succeed may be asked again after a no."""
    if phase is SagaPhase.COMPENSATING:
        return {name: replace(step_state, undo_failures=0) for name, step_state in steps.items()}
    return {name: replace(step_state, failures=0, rejected=False) for name, step_state in steps.items()}


def _apply_skip(state: SagaState, step: str, phase: SagaPhase) -> Mapping[str, StepState]:
    """The operator's proof stands for the answer that never came; the others' tries count from the start."""
    changes = {"undone": True} if phase is SagaPhase.COMPENSATING else {"done": True}
    before = state.step_state(step)
    assert not (before.undone if phase is SagaPhase.COMPENSATING else before.done), f"{step} needs no proof any more"
    steps = _reset_attempts(state.steps, phase)
    return {**steps, step: replace(steps.get(step, _NOT_STARTED), **changes)}


def skippable_steps(saga: Saga, state: SagaState) -> tuple[str, ...]:
    """The steps of a parked saga that an operator may prove to be done or undone, the one it is stuck at first.

    Never the pivot, and nothing after it while its answer is not known: whoever decides must be asked.
    """
    match state.phase:
        case SagaPhase.PARKED_COMPENSATING:
            remaining = [
                (step, state.step_state(step.name).undo_failures >= step.undo_retry.attempts_max)
                for group in reversed(_reached_groups(saga, state))
                for step in group
                if _needs_undo(saga, step, state)
            ]
        case SagaPhase.PARKED_COMMITTING:
            not_done = [step for step in saga.steps if not state.step_state(step.name).done]
            is_pivot_done = all(step.kind is not StepKind.PIVOT for step in not_done)
            remaining = [(step, _is_stuck(step, state.step_state(step.name))) for step in not_done if is_pivot_done]
        case _:
            return ()
    return tuple(step.name for step, stuck in sorted(remaining, key=lambda candidate: not candidate[1]))


def current_step(saga: Saga, state: SagaState) -> str:
    """The step that an unfinished saga is at, the one it is stuck at first; empty when only its log is left."""
    if state.outcome is not None:
        return ""
    if state.undo is None:
        remaining = [step for step in _current_group(saga, state) or () if not state.step_state(step.name).done]
        return (
            min(remaining, key=lambda step: not _is_stuck(step, state.step_state(step.name))).name if remaining else ""
        )
    groups = (
        [step for step in group if _needs_undo(saga, step, state)] for group in reversed(_reached_groups(saga, state))
    )
    remaining = next((group for group in groups if group), [])
    return max(remaining, key=lambda step: state.step_state(step.name).undo_failures).name if remaining else ""


def next_actions(saga: Saga, state: SagaState) -> tuple[SagaAction, ...]:
    """What to do now: tries to make together, or one line to write; nothing when the saga rests."""
    match state.phase:
        case SagaPhase.RUNNING | SagaPhase.COMMITTING:
            return _forward_actions(saga, state)
        case SagaPhase.COMPENSATING:
            return _compensating_actions(saga, state)
        case SagaPhase.PARKED_COMMITTING | SagaPhase.PARKED_COMPENSATING | SagaPhase.ENDED:
            return ()


def _forward_actions(saga: Saga, state: SagaState) -> tuple[SagaAction, ...]:
    group = _current_group(saga, state)
    if group is None:
        return (LogAction(Ended(COMPLETED)),)
    if state.cancel is not None and _has_begun(group, state) and _can_compensate(group, state):
        return (LogAction(UndoDecided(group[0].name, state.cancel.code, state.cancel.reason)),)
    stuck = next((step for step in group if _is_stuck(step, state.step_state(step.name))), None)
    if stuck is not None:
        return (LogAction(_give_up(stuck, state)),)
    if state.phase is SagaPhase.RUNNING and group[0].kind is not StepKind.COMPENSATABLE:
        return (LogAction(PivotDecided(group[0].name)),)
    return tuple(
        _do_action(step, state.step_state(step.name)) for step in group if not state.step_state(step.name).done
    )


def _current_group(saga: Saga, state: SagaState) -> StepGroup | None:
    """The first group in which something is left to do."""
    for group in saga.groups():
        for step in group:
            if not state.step_state(step.name).done:
                return group
    return None


def _has_begun(group: StepGroup, state: SagaState) -> bool:
    """Whether there is something to go back over: what opens a saga is done first, for its undo closes it."""
    return bool(state.steps) or state.log_may_lag or group[0].kind is not StepKind.COMPENSATABLE


def _can_compensate(group: StepGroup, state: SagaState) -> bool:
    """Whether nothing that cannot be undone was done: the pivot was not sent, or each try of it certainly failed."""
    if state.phase is SagaPhase.RUNNING:
        return True
    in_doubt = state.log_may_lag or any(state.step_state(step.name).in_doubt for step in group)
    return group[0].kind is StepKind.PIVOT and not in_doubt


def _is_stuck(step: Step, step_state: StepState) -> bool:
    is_exhausted = max(step_state.failures, step_state.unreachable_attempts) >= step.retry.attempts_max
    return step_state.rejected or (not step_state.done and is_exhausted)


def _give_up(step: Step, state: SagaState) -> UndoDecided | Parked:
    """Giving up means going back while that is possible, and waiting for an operator when it is not."""
    step_state = state.step_state(step.name)
    is_pivot_rejected = step.kind is StepKind.PIVOT and step_state.rejected
    if is_pivot_rejected or state.phase is SagaPhase.RUNNING:
        return UndoDecided(step.name, step_state.code, step_state.message)
    failure = "was refused" if step_state.rejected else f"failed {step_state.failures} times"
    return Parked(f"step {step.name} {failure}: {step_state.message or step_state.code}")


def _do_action(step: Step, step_state: StepState) -> DoAction:
    attempt = step_state.failures + step_state.unreachable_attempts + 1
    return DoAction(step.name, attempt, _delay_seconds(step.retry, step_state, attempt))


def _delay_seconds(retry: RetryPolicy, step_state: StepState, attempt: int) -> float:
    return retry.delay_seconds_max if step_state.unreachable else retry.delay_seconds(attempt)


def _compensating_actions(saga: Saga, state: SagaState) -> tuple[SagaAction, ...]:
    for group in reversed(_reached_groups(saga, state)):
        remaining = [step for step in group if _needs_undo(saga, step, state)]
        exhausted = next(
            (step for step in remaining if state.step_state(step.name).undo_failures >= step.undo_retry.attempts_max),
            None,
        )
        if exhausted is not None:
            step_state = state.step_state(exhausted.name)
            reason = f"undo of {exhausted.name} failed {step_state.undo_failures} times: {step_state.message}"
            return (LogAction(Parked(reason)),)
        if remaining:
            return tuple(_undo_action(step, state.step_state(step.name)) for step in remaining)
    return (LogAction(Ended(UNDONE)),)


def _reached_groups(saga: Saga, state: SagaState) -> tuple[StepGroup, ...]:
    """The groups of which something may have been sent.

    Behind a step that was refused as well: what was prepared, and rolled back when its participant asked, is refused
    when it is asked for again, and by then the steps behind it had been sent.
    """
    assert state.undo is not None, "going back was decided somewhere"
    if state.log_may_lag:
        return saga.groups()
    last = next(index for index, group in enumerate(saga.groups()) if saga.step(state.undo.step) in group)
    return saga.groups()[: last + 1]


def _needs_undo(saga: Saga, step: Step, state: SagaState) -> bool:
    """Done, or perhaps done: the barrier makes compensating what never happened safe. Refused means not done.

    What was only ever unavailable did not happen, and its participant may be away for long. What opens a saga was there
    before it was asked: its undo closes it.
    """
    step_state = state.step_state(step.name)
    may_be_applied = step_state.done or step_state.in_doubt or state.log_may_lag or step in saga.groups()[0]
    return step.compensation is not None and may_be_applied and not step_state.rejected and not step_state.undone


def _undo_action(step: Step, step_state: StepState) -> UndoAction:
    attempt = step_state.undo_failures + 1
    return UndoAction(step.name, attempt, _delay_seconds(step.undo_retry, step_state, attempt))
