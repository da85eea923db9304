"""A saga's log in words, for people: what was tried, what came of it, and what it waits for."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from libs.saga.definition import Saga
from libs.saga.entries import (
    AnyEntry,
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
from libs.saga.log import LogRecord
from libs.saga.state_machine import DoAction, LogAction, SagaAction, UndoAction, fold, next_actions


@dataclass(frozen=True, slots=True)
class TimelineEvent:
    """One line of a timeline; `step` and `attempt` are empty and 0 where it is about the whole saga."""

    at: datetime
    description: str
    step: str = ""
    attempt: int = 0
    detail: str = ""


def to_events(records: Sequence[LogRecord]) -> list[TimelineEvent]:
    """The log in words, oldest first."""
    return [TimelineEvent(record.at, *_describe_entry(record.entry)) for record in records]


def describe_state(records: Sequence[LogRecord]) -> str:
    """running, compensating, parked, completed, undone or forced."""
    state = fold(record.entry for record in records)
    if state.outcome is not None:
        return state.outcome
    if state.parked is not None:
        return "parked"
    return "compensating" if state.undo is not None else "running"


def describe_wait_since(saga: Saga, records: Sequence[LogRecord]) -> str:
    """What an unfinished saga waits for since when; "" when it has ended."""
    blocker, colon, reason = describe_wait(saga, records).partition(": ")
    since = f" since {last_progress_at(records).isoformat(timespec='milliseconds')}" if blocker and records else ""
    return f"{blocker}{since}{colon}{reason}"


def last_progress_at(records: Sequence[LogRecord]) -> datetime:
    """When something last happened to it; that another process carries on changes nothing."""
    return next((record.at for record in reversed(records) if not isinstance(record.entry, TakenOver)), records[0].at)


def describe_wait(saga: Saga, records: Sequence[LogRecord]) -> str:
    """What an unfinished saga waits for since its last line; "" when it has ended."""
    state = fold(record.entry for record in records)
    if state.outcome is not None:
        return ""
    if state.parked is not None:
        return f"an operator: {state.parked}"
    actions = next_actions(saga, state)
    step_states = [state.step_state(action.step) for action in actions if isinstance(action, DoAction | UndoAction)]
    cause = next((f": {step_state.message}" for step_state in step_states if step_state.unreachable), "")
    return " and ".join(_describe_action(action) for action in actions) + cause


def _describe_action(action: SagaAction) -> str:
    match action:
        case DoAction(step=step, attempt=attempt):
            return f"{step} (try {attempt})"
        case UndoAction(step=step, attempt=attempt):
            return f"the undo of {step} (try {attempt})"
        case LogAction():
            return "its log"


def _describe_entry(entry: AnyEntry) -> tuple[str, str, int, str]:
    """What happened, at which step, at which try, and what more there is to say."""
    match entry:
        case Started():
            return "saga started", "", 0, ""
        case TakenOver(replica=replica):
            return (
                "carried on by another process",
                "",
                0,
                f"{replica}; what was answered since the line before is asked again",
            )
        case StepDone(step=step, result=result):
            return f"{step} done", step, 0, _format_result(result)
        case StepRejected(step=step, code=code, message=message):
            return f"{step} refused: {code}", step, 0, message
        case StepFailed(step=step, attempt=attempt, kind=kind, message=message):
            return f"{step} {kind}", step, attempt, message
        case PivotDecided(step=step):
            return f"pivot decided: {step}", step, 0, "nothing is undone before its answer is known"
        case UndoDecided(step=step, code=code, message=message):
            return f"undo decided: {code}", step, 0, message
        case UndoDone(step=step, result=result):
            return f"{step} undone", step, 0, _format_result(result)
        case UndoFailed(step=step, attempt=attempt, message=message):
            return f"undo of {step} failed", step, attempt, message
        case CancelRequested(reason=reason, code=code):
            return code.replace("-", " "), "", 0, reason
        case Parked(reason=reason):
            return "parked", "", 0, reason
        case Resumed(operator=operator, justification=justification):
            return f"resumed by {operator}", "", 0, justification
        case Skipped(step=step, operator=operator, justification=justification, evidence=evidence):
            return f"{step} skipped by {operator}", step, 0, f"{justification}; proof: {evidence}"
        case ForceClosed(operator=operator, justification=justification):
            return f"ended by {operator}", "", 0, justification
        case Ended(outcome=outcome):
            return f"saga ended: {outcome}", "", 0, ""


def _format_result(result: Any) -> str:
    if isinstance(result, dict):
        return " ".join(f"{name}={value}" for name, value in result.items())
    return "" if result is None else str(result)
