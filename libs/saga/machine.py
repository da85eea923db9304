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

from libs.saga.definition import Group, Kind, Retry, Saga, Step
from libs.saga.entries import (
    AnyEntry,
    CancelRequested,
    Ended,
    Entry,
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


class Phase(StrEnum):
    RUNNING = "running"
    COMMITTING = "committing"
    COMPENSATING = "compensating"
    PARKED_COMMITTING = "parked-committing"
    PARKED_COMPENSATING = "parked-compensating"
    ENDED = "ended"


_TRIES_OF_DO = (StepDone, StepRejected, StepFailed)
_TRIES_OF_UNDO = (UndoDone, UndoFailed)


def _stays(phase: Phase, *entries: type[Entry]) -> dict[type[Entry], Phase]:
    return dict.fromkeys(entries, phase)


TRANSITIONS: Mapping[Phase, Mapping[type[Entry], Phase]] = {
    Phase.RUNNING: {
        **_stays(Phase.RUNNING, Started, TakenOver, CancelRequested, *_TRIES_OF_DO),
        PivotDecided: Phase.COMMITTING,
        UndoDecided: Phase.COMPENSATING,
        Ended: Phase.ENDED,
    },
    Phase.COMMITTING: {
        **_stays(Phase.COMMITTING, TakenOver, CancelRequested, *_TRIES_OF_DO),
        UndoDecided: Phase.COMPENSATING,
        Parked: Phase.PARKED_COMMITTING,
        Ended: Phase.ENDED,
    },
    Phase.COMPENSATING: {
        **_stays(Phase.COMPENSATING, TakenOver, CancelRequested, *_TRIES_OF_UNDO),
        Parked: Phase.PARKED_COMPENSATING,
        Ended: Phase.ENDED,
    },
    Phase.PARKED_COMMITTING: {
        **_stays(Phase.PARKED_COMMITTING, CancelRequested),
        Resumed: Phase.COMMITTING,
        Skipped: Phase.COMMITTING,
        ForceClosed: Phase.ENDED,
    },
    Phase.PARKED_COMPENSATING: {
        **_stays(Phase.PARKED_COMPENSATING, CancelRequested),
        Resumed: Phase.COMPENSATING,
        Skipped: Phase.COMPENSATING,
        ForceClosed: Phase.ENDED,
    },
    Phase.ENDED: _stays(Phase.ENDED, CancelRequested),
}


Try = StepDone | StepRejected | StepFailed | UndoDone | UndoFailed


class Progress(msgspec.Struct, frozen=True):
    """How far one step is. `failures` counts tries of the do, `undo_failures` of the undo, since the last resume.

    `absences` counts the attempts before the pivot that found the participant absent; they are not `failures`.
    `away`: the last try was none, for nobody was there; it is made again until somebody is.
    """

    done: bool = False
    refused: bool = False
    undone: bool = False
    in_doubt: bool = False
    failures: int = 0
    absences: int = 0
    undo_failures: int = 0
    away: bool = False
    code: str = ""
    message: str = ""


_NOTHING = Progress()


class State(msgspec.Struct, frozen=True):
    """What the log so far adds up to.

    `lagging`: steps may have been sent of which the log knows nothing.
    """

    phase: Phase = Phase.RUNNING
    steps: Mapping[str, Progress] = {}
    results: Mapping[str, Any] = {}
    lagging: bool = False
    undo: UndoDecided | None = None
    cancel: CancelRequested | None = None
    parked: str | None = None
    outcome: str | None = None

    def of(self, step: str) -> Progress:
        return self.steps.get(step, _NOTHING)


class Do(msgspec.Struct, frozen=True):
    step: str
    attempt: int
    delay_seconds: float


class Undo(msgspec.Struct, frozen=True):
    step: str
    attempt: int
    delay_seconds: float


class Record(msgspec.Struct, frozen=True):
    """Write this down durably before going on."""

    entry: PivotDecided | UndoDecided | Parked | Ended


Action = Do | Undo | Record


def fold(entries: Iterable[AnyEntry]) -> State:
    """The state a log adds up to."""
    state = State()
    for entry in entries:
        state = apply(state, entry)
    return state


def apply(state: State, entry: AnyEntry) -> State:
    """The state after one more line; a line that cannot follow is a bug."""
    phase = TRANSITIONS[state.phase].get(type(entry))
    assert phase is not None, f"{type(entry).__name__} cannot follow while {state.phase}"
    match entry:
        case StepDone(step=step, result=result):
            steps = {**state.steps, step: _after(state.of(step), entry)}
            return replace(state, steps=steps, results={**state.results, step: result})
        case StepRejected() | StepFailed() | UndoDone() | UndoFailed():
            return _with(state, entry)
        case CancelRequested():
            return replace(state, cancel=entry)
        case PivotDecided():
            return replace(state, phase=phase, lagging=False)
        case UndoDecided():
            return replace(state, phase=phase, undo=entry)
        case Parked(reason=reason):
            return replace(state, phase=phase, parked=reason)
        case Resumed():
            return replace(state, phase=phase, parked=None, steps=_asked_again(state.steps, phase))
        case Skipped(step=step):
            return replace(state, phase=phase, parked=None, steps=_taken_as_done(state, step, phase))
        case ForceClosed():
            return replace(state, phase=phase, parked=None, outcome=FORCED)
        case Ended(outcome=outcome):
            return replace(state, phase=phase, outcome=outcome)
        case TakenOver():
            # What led to going back was durable with the decision: of that nothing lags.
            return state if phase is Phase.COMPENSATING else replace(state, lagging=True)
        case Started():
            return state


def _with(state: State, entry: Try) -> State:
    before = state.of(entry.step)
    after = _after(before, entry)
    if isinstance(entry, StepFailed | UndoFailed) and _is_no_try(state.phase, entry):
        waiting = replace(after, absences=before.absences, undo_failures=before.undo_failures, away=True)
        # Still away: what was said first stands, so that waiting on changes nothing.
        after = replace(waiting, code=before.code, message=before.message) if before.away else waiting
    return replace(state, steps={**state.steps, entry.step: after})


def _is_no_try(phase: Phase, entry: StepFailed | UndoFailed) -> bool:
    waits = phase is not Phase.RUNNING or (isinstance(entry, StepFailed) and entry.awaits_recovery)
    return waits and entry.kind is not FaultKind.IN_DOUBT


def _after(before: Progress, entry: Try) -> Progress:
    before = replace(before, away=False)
    match entry:
        case StepDone():
            return replace(before, done=True)
        case StepRejected(code=code, message=message):
            return replace(before, refused=True, code=code, message=message)
        case StepFailed(kind=kind, message=message):
            doubt = before.in_doubt or kind is not FaultKind.UNAVAILABLE
            failed = replace(before, in_doubt=doubt, message=message)
            if kind is FaultKind.IN_DOUBT:
                return replace(failed, failures=before.failures + 1, code=str(FaultKind.IN_DOUBT))
            return replace(failed, absences=before.absences + 1, code=str(FaultKind.UNAVAILABLE))
        case UndoDone():
            return replace(before, undone=True)
        case UndoFailed(message=message):
            return replace(before, undo_failures=before.undo_failures + 1, message=message)


def _asked_again(steps: Mapping[str, Progress], phase: Phase) -> Mapping[str, Progress]:
    """The operator's new chance: tries count from the start, and what must succeed may be asked again after a no."""
    if phase is Phase.COMPENSATING:
        return {name: replace(one, undo_failures=0) for name, one in steps.items()}
    return {name: replace(one, failures=0, refused=False) for name, one in steps.items()}


def _taken_as_done(state: State, step: str, phase: Phase) -> Mapping[str, Progress]:
    """The operator's proof stands for the answer that never came; the others' tries count from the start."""
    proven = {"undone": True} if phase is Phase.COMPENSATING else {"done": True}
    before = state.of(step)
    assert not (before.undone if phase is Phase.COMPENSATING else before.done), f"{step} needs no proof any more"
    steps = _asked_again(state.steps, phase)
    return {**steps, step: replace(steps.get(step, _NOTHING), **proven)}


def skippable(saga: Saga, state: State) -> tuple[str, ...]:
    """The steps of a parked saga that an operator may prove to be done or undone, the one it is stuck at first.

    Never the pivot, and nothing after it while its answer is not known: whoever decides must be asked.
    """
    match state.phase:
        case Phase.PARKED_COMPENSATING:
            left = [
                (step, state.of(step.name).undo_failures >= step.undo_retry.attempts_max)
                for group in reversed(_reached(saga, state))
                for step in group
                if _needs_undo(saga, step, state)
            ]
        case Phase.PARKED_COMMITTING:
            undone = [step for step in saga.steps if not state.of(step.name).done]
            decided = all(step.kind is not Kind.PIVOT for step in undone)
            left = [(step, _is_stuck(step, state.of(step.name))) for step in undone if decided]
        case _:
            return ()
    return tuple(step.name for step, stuck in sorted(left, key=lambda one: not one[1]))


def step_at(saga: Saga, state: State) -> str:
    """The step that an unfinished saga is at, the one it is stuck at first; empty when only its log is left."""
    if state.outcome is not None:
        return ""
    if state.undo is None:
        left = [step for step in _current(saga, state) or () if not state.of(step.name).done]
        return min(left, key=lambda step: not _is_stuck(step, state.of(step.name))).name if left else ""
    groups = ([step for step in group if _needs_undo(saga, step, state)] for group in reversed(_reached(saga, state)))
    left = next((group for group in groups if group), [])
    return max(left, key=lambda step: state.of(step.name).undo_failures).name if left else ""


def next_actions(saga: Saga, state: State) -> tuple[Action, ...]:
    """What to do now: tries to make together, or one line to write; nothing when the saga rests."""
    match state.phase:
        case Phase.RUNNING | Phase.COMMITTING:
            return _going_on(saga, state)
        case Phase.COMPENSATING:
            return _going_back(saga, state)
        case Phase.PARKED_COMMITTING | Phase.PARKED_COMPENSATING | Phase.ENDED:
            return ()


def _going_on(saga: Saga, state: State) -> tuple[Action, ...]:
    group = _current(saga, state)
    if group is None:
        return (Record(Ended(COMPLETED)),)
    if state.cancel is not None and _has_begun(group, state) and _may_turn_back(group, state):
        return (Record(UndoDecided(group[0].name, state.cancel.code, state.cancel.reason)),)
    stuck = next((step for step in group if _is_stuck(step, state.of(step.name))), None)
    if stuck is not None:
        return (Record(_when_stuck(stuck, state)),)
    if state.phase is Phase.RUNNING and group[0].kind is not Kind.COMPENSATABLE:
        return (Record(PivotDecided(group[0].name)),)
    return tuple(_do(step, state.of(step.name)) for step in group if not state.of(step.name).done)


def _current(saga: Saga, state: State) -> Group | None:
    """The first group in which something is left to do."""
    for group in saga.groups():
        for step in group:
            if not state.of(step.name).done:
                return group
    return None


def _has_begun(group: Group, state: State) -> bool:
    """Whether there is something to go back over: what opens a saga is done first, for its undo closes it."""
    return bool(state.steps) or state.lagging or group[0].kind is not Kind.COMPENSATABLE


def _may_turn_back(group: Group, state: State) -> bool:
    """Whether nothing that cannot be undone was done: the pivot was not sent, or each try of it certainly failed."""
    if state.phase is Phase.RUNNING:
        return True
    in_doubt = state.lagging or any(state.of(step.name).in_doubt for step in group)
    return group[0].kind is Kind.PIVOT and not in_doubt


def _is_stuck(step: Step, progress: Progress) -> bool:
    is_exhausted = max(progress.failures, progress.absences) >= step.retry.attempts_max
    return progress.refused or (not progress.done and is_exhausted)


def _when_stuck(step: Step, state: State) -> UndoDecided | Parked:
    """Giving up means going back while that is possible, and waiting for an operator when it is not."""
    progress = state.of(step.name)
    refused_pivot = step.kind is Kind.PIVOT and progress.refused
    if refused_pivot or state.phase is Phase.RUNNING:
        return UndoDecided(step.name, progress.code, progress.message)
    what = "was refused" if progress.refused else f"failed {progress.failures} times"
    return Parked(f"step {step.name} {what}: {progress.message or progress.code}")


def _do(step: Step, progress: Progress) -> Do:
    attempt = progress.failures + progress.absences + 1
    return Do(step.name, attempt, _delay_seconds(step.retry, progress, attempt))


def _delay_seconds(retry: Retry, progress: Progress, attempt: int) -> float:
    return retry.delay_seconds_max if progress.away else retry.delay_seconds(attempt)


def _going_back(saga: Saga, state: State) -> tuple[Action, ...]:
    for group in reversed(_reached(saga, state)):
        left = [step for step in group if _needs_undo(saga, step, state)]
        exhausted = next(
            (step for step in left if state.of(step.name).undo_failures >= step.undo_retry.attempts_max), None
        )
        if exhausted is not None:
            progress = state.of(exhausted.name)
            reason = f"undo of {exhausted.name} failed {progress.undo_failures} times: {progress.message}"
            return (Record(Parked(reason)),)
        if left:
            return tuple(_undo(step, state.of(step.name)) for step in left)
    return (Record(Ended(UNDONE)),)


def _reached(saga: Saga, state: State) -> tuple[Group, ...]:
    """The groups of which something may have been sent.

    Behind a step that was refused as well: what was prepared, and rolled back when its participant asked, is refused
    when it is asked for again, and by then the steps behind it had been sent.
    """
    assert state.undo is not None, "going back was decided somewhere"
    if state.lagging:
        return saga.groups()
    last = next(at for at, group in enumerate(saga.groups()) if saga.step(state.undo.step) in group)
    return saga.groups()[: last + 1]


def _needs_undo(saga: Saga, step: Step, state: State) -> bool:
    """Done, or perhaps done: the barrier makes compensating what never happened safe. Refused means not done.

    What was only ever unavailable did not happen, and its participant may be away for long. What opens a saga was there
    before it was asked: its undo closes it.
    """
    progress = state.of(step.name)
    may_stand = progress.done or progress.in_doubt or state.lagging or step in saga.groups()[0]
    return step.undone_by is not None and may_stand and not progress.refused and not progress.undone


def _undo(step: Step, progress: Progress) -> Undo:
    attempt = progress.undo_failures + 1
    return Undo(step.name, attempt, _delay_seconds(step.undo_retry, progress, attempt))
