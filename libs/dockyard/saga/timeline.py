"""Human-readable descriptions of a saga's log, its status and the step that it is waiting for."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

from dockyard.saga.definition import SagaPlan
from dockyard.saga.log import LogRecord, StoredSaga
from dockyard.saga.log_entries import (
    AnyLogEntry,
    CancelRequested,
    Ended,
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
from dockyard.saga.state_machine import (
    ExecutorInstruction,
    RunStepInstruction,
    SagaState,
    UndoStepInstruction,
    WriteLogInstruction,
    fold,
    next_actions,
)


@dataclass(frozen=True, slots=True)
class TimelineEvent:
    """One human-readable event in a saga's timeline.

    `step` is empty for an event of the whole saga. `attempt` is 0 unless the event is a failed attempt.
    """

    at: datetime
    description: str
    step: str = ""
    attempt: int = 0
    detail: str = ""


def to_events(records: Sequence[LogRecord]) -> list[TimelineEvent]:
    """Convert a saga's log records to human-readable timeline events, in the same order."""
    rejections = {record.entry.step: record.entry for record in records if isinstance(record.entry, StepRejected)}
    return [TimelineEvent(record.at, *_describe_entry(record.entry, rejections)) for record in records]


def saga_events(saga: StoredSaga) -> list[TimelineEvent]:
    """Return the timeline events of a stored saga.

    If its first process crashed before it wrote the log, `Started` has the time of the takeover. The saga's stored
    start time replaces that.
    """
    events = to_events(saga.records)
    if len(events) > 1 and isinstance(saga.records[1].entry, TakenOver):
        events[0] = replace(events[0], at=saga.instance.started_at)
    return events


def describe_state(state: SagaState) -> str:
    """Return a saga's status as one word: running, compensating, parked, completed, compensated or forced."""
    if state.outcome is not None:
        return state.outcome
    if state.parked is not None:
        return "parked"
    return "compensating" if state.undo is not None else "running"


def describe_wait_since(saga: SagaPlan, records: Sequence[LogRecord]) -> str:
    """Describe what a saga is waiting for and since when, or return an empty string if it has ended."""
    blocker, colon, reason = describe_wait(saga, records).partition(": ")
    since = f" since {last_progress_at(records).isoformat(timespec='milliseconds')}" if blocker and records else ""
    return f"{blocker}{since}{colon}{reason}"


def last_progress_at(records: Sequence[LogRecord]) -> datetime:
    """Return the time of a saga's last log entry, ignoring takeovers, which are not progress."""
    return next((record.at for record in reversed(records) if not isinstance(record.entry, TakenOver)), records[0].at)


def describe_wait(saga: SagaPlan, records: Sequence[LogRecord]) -> str:
    """Describe what a saga is waiting for, such as "reserve-room (attempt 2)".

    Returns an empty string if the saga has ended.
    """
    state = fold(record.entry for record in records)
    if state.outcome is not None:
        return ""
    if state.parked is not None:
        return f"an operator: {state.parked}"
    actions = next_actions(saga, state)
    step_states = [
        state.step_state(action.step)
        for action in actions
        if isinstance(action, RunStepInstruction | UndoStepInstruction)
    ]
    cause = next((f": {step_state.message}" for step_state in step_states if step_state.unreachable), "")
    return " and ".join(_describe_action(action) for action in actions) + cause


def _describe_action(action: ExecutorInstruction) -> str:
    match action:
        case RunStepInstruction(step=step, attempt=attempt):
            return f"{step} (attempt {attempt})"
        case UndoStepInstruction(step=step, attempt=attempt):
            return f"the compensation of {step} (attempt {attempt})"
        case WriteLogInstruction():
            return "a saga log write"


def _describe_entry(entry: AnyLogEntry, rejections: Mapping[str, StepRejected]) -> tuple[str, str, int, str]:
    """Return the (description, step, attempt, detail) of the timeline event for a saga log entry."""
    match entry:
        case Started():
            return "saga started", "", 0, ""
        case TakenOver(replica=replica):
            return "taken over by another process", "", 0, f"{replica}; steps without a logged result are retried"
        case StepDone(step=step, result=result):
            return f"{step} done", step, 0, _format_result(result)
        case StepRejected(step=step, code=code, message=message):
            return f"{step} rejected: {code}", step, 0, message
        case StepFailed(step=step, attempt=attempt, kind=kind, message=message):
            return f"{step} failed: {kind}", step, attempt, message
        case PivotDecided(step=step):
            return f"pivot reached: {step}", step, 0, "if this step succeeds, the saga will not be compensated"
        case UndoDecided(step=step, code=code, message=message):
            return f"compensation started: {code}", step, 0, message
        case UndoDone(step=step) if step in rejections:
            return _describe_undone_rejection(rejections[step])
        case UndoDone(step=step, result=result):
            return f"{step} compensated", step, 0, _format_result(result)
        case UndoFailed(step=step, attempt=attempt, message=message):
            return f"compensation of {step} failed", step, attempt, message
        case CancelRequested(reason=reason, code=code):
            return code.replace("-", " "), "", 0, reason
        case Parked(reason=reason):
            return "parked", "", 0, reason
        case Resumed(operator=operator, justification=justification):
            return f"resumed by {operator}", "", 0, justification
        case Skipped(step=step, operator=operator, justification=justification, evidence=evidence):
            return f"{step} skipped by {operator}", step, 0, f"{justification}; evidence: {evidence}"
        case ForceClosed(operator=operator, justification=justification):
            return f"closed by {operator}", "", 0, justification
        case Ended(outcome=outcome):
            return f"saga ended: {outcome}", "", 0, ""


def _describe_undone_rejection(rejection: StepRejected) -> tuple[str, str, int, str]:
    """Describe the compensation of a rejected step, without claiming that the step had an effect."""
    step = rejection.step
    if rejection.is_stored:
        return f"{step} needed no compensation", step, 0, "no attempt took effect"
    return f"{step} compensated as a precaution", step, 0, "an attempt before the rejection may have taken effect"


def _format_result(result: Any) -> str:
    if isinstance(result, dict):
        return " ".join(
            f"{name}=({_format_result(value)})" if isinstance(value, dict | list) else f"{name}={value}"
            for name, value in result.items()
        )
    if isinstance(result, list):
        return ", ".join(map(_format_result, result))
    return "" if result is None else str(result)
