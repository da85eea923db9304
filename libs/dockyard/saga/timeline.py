"""Pure functions that describe a stored saga for operators: its summary, its timeline and the progress of its steps."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, cast

from dockyard.errors import DockyardError
from dockyard.participant.audit_trail import AuditTrail
from dockyard.saga.admin.types import (
    StepProgress,
    StepStatus,
    Timeline,
    TimelineEntry,
    TimelineEntryKind,
    TimelineHold,
    TransactionStatus,
    TransactionSummary,
)
from dockyard.saga.compiler import CompiledSaga
from dockyard.saga.definition import Decision, LocalCall, RemoteCall, SagaPlan, Step, StepKind
from dockyard.saga.log import ENDED, LogRecord, StoredSaga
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
from dockyard.saga.run import transaction_id_of
from dockyard.saga.state_machine import (
    FORCED,
    ExecutorInstruction,
    RunStepInstruction,
    SagaPhase,
    SagaState,
    UndoStepInstruction,
    WriteLogInstruction,
    current_step,
    fold,
    next_actions,
    skippable_steps,
    steps_to_compensate,
)
from dockyard.telemetry.tracing import parse_trace_id

FORCE_CLOSED = "force-closed"
STATUS_BY_PHASE: Mapping[SagaPhase, TransactionStatus] = {
    SagaPhase.RUNNING: "running",
    SagaPhase.COMMITTING: "running",
    SagaPhase.COMPENSATING: "compensating",
    SagaPhase.PARKED_RUNNING: "parked",
    SagaPhase.PARKED_COMMITTING: "parked",
    SagaPhase.PARKED_COMPENSATING: "parked",
    SagaPhase.ENDED: "ended",
}


@dataclass(frozen=True, slots=True)
class SagaTarget:
    """A saga that an operator inspects or acts on: its definition, its log and the state that follows from it."""

    saga: CompiledSaga
    stored: StoredSaga
    state: SagaState

    @classmethod
    def of(cls, saga: CompiledSaga, stored: StoredSaga) -> "SagaTarget":
        """Create the target from a stored saga."""
        return cls(saga, stored, fold(record.entry for record in stored.records))

    @property
    def waits_for(self) -> str:
        """A description of the saga's current wait, with its start time."""
        return describe_wait_since(self.saga.plan, self.stored.records)

    @property
    def skippable(self) -> tuple[str, ...]:
        """The names of the steps that an operator may skip with evidence, starting with the stuck one."""
        plan = self.saga.plan
        names = skippable_steps(plan, self.state)
        return tuple(name for name in names if not isinstance(plan.step(name).do, LocalCall))

    def completes(self, decision: Decision) -> bool:
        """Return whether closing the saga ends it as a success, given the decision in its row."""
        return self.state.undo is None and (decision is Decision.COMMIT or not self.saga.is_abortable)


def summarise(target: SagaTarget) -> TransactionSummary:
    """Return the summary of a saga, without its age."""
    instance, records, state = target.stored.instance, target.stored.records, target.state
    return TransactionSummary(
        transaction_id=instance.saga_id,
        kind=instance.saga,
        status=STATUS_BY_PHASE[state.phase],
        phase=str(state.phase),
        reason=state.outcome or state.parked or "",
        waits_for=target.waits_for,
        started_at=instance.started_at,
        since=last_progress_at(records) if records else instance.started_at,
        skippable=target.skippable,
        step=current_step(target.saga.plan, state),
        version=instance.version,
        failure=_describe_failure(state),
    )


def _describe_failure(state: SagaState) -> str:
    if state.undo is not None:
        return ": ".join(filter(None, (state.undo.code, state.undo.message)))
    return f"{FORCE_CLOSED}: closed by an operator" if state.outcome == FORCED else ""


def summarise_undeclared(stored: StoredSaga) -> TransactionSummary:
    """Return the summary of a saga whose steps this replica does not declare, and therefore cannot run."""
    instance, records = stored.instance, stored.records
    state = fold(record.entry for record in records)
    return TransactionSummary(
        transaction_id=instance.saga_id,
        kind=instance.saga,
        status=cast(TransactionStatus, stored.status),
        phase=str(state.phase) if state.outcome else "unknown-version",
        reason=state.outcome or "",
        waits_for=_describe_undeclared_wait(stored),
        started_at=instance.started_at,
        since=last_progress_at(records) if records else instance.started_at,
        version=instance.version,
        failure=_describe_failure(state),
    )


def _describe_undeclared_wait(stored: StoredSaga) -> str:
    instance = stored.instance
    wait = f"a replica that declares version {instance.version} of {instance.saga} with its original steps"
    return "" if stored.status == ENDED else wait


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


def build_timeline(
    service: str,
    own: Timeline | None,
    sagas: Sequence[tuple[StoredSaga, SagaPlan | None]],
    trails: Mapping[str, AuditTrail | DockyardError],
    now: datetime,
) -> Timeline:
    """Merge a service's own timeline, the logs of the transaction's sagas (oldest first) and the audit trails.

    A saga has no plan if this replica does not declare its steps.
    """
    base = _timeline_of_sagas(sagas, own) if sagas else own
    assert base is not None, "a timeline needs a saga or the service's own part"
    entries = [
        *(own.entries if own else ()),
        *(entry for stored, plan in sagas for entry in _log_entries(service, stored, plan)),
        *(entry for name, trail in trails.items() for entry in _trail_entries(name, trail, now)),
    ]
    holds = [
        TimelineHold(hold.description, hold.since, hold.until, name)
        for name, trail in trails.items()
        if isinstance(trail, AuditTrail)
        for hold in trail.holds
    ]
    return replace(
        base,
        entries=tuple(sorted(entries, key=lambda entry: entry.at)),
        holds=tuple(sorted(holds, key=lambda hold: hold.since)),
    )


def _timeline_of_sagas(sagas: Sequence[tuple[StoredSaga, SagaPlan | None]], own: Timeline | None) -> Timeline:
    (oldest, _), (newest, plan) = sagas[0], sagas[-1]
    instance, records = newest.instance, newest.records
    waits_for = describe_wait(plan, records) if plan else _describe_undeclared_wait(newest)
    return Timeline(
        transaction_id=transaction_id_of(instance.saga_id),
        trace_id=own.trace_id if own else parse_trace_id(oldest.instance.traceparent),
        kind=instance.saga,
        state=describe_state(fold(record.entry for record in records)),
        waits_for=waits_for,
        waits_since=(records[-1].at if records else instance.started_at) if waits_for else None,
        steps=own.steps if own else (),
    )


def _trail_entries(service: str, trail: AuditTrail | DockyardError, now: datetime) -> Iterator[TimelineEntry]:
    """Yield the entries of a participant's audit trail, and a placeholder at `now` for records that are missing."""
    if isinstance(trail, DockyardError):
        yield TimelineEntry(now, service, "unavailable", detail=trail.message, kind=TimelineEntryKind.UNAVAILABLE)
        return
    for event in trail.events:
        yield TimelineEntry(event.at, service, event.description, event.step, 0, event.detail, TimelineEntryKind.EFFECT)
    if trail.purged:
        yield TimelineEntry(now, service, "records purged", kind=TimelineEntryKind.PURGED)


def _log_entries(coordinator: str, stored: StoredSaga, plan: SagaPlan | None) -> list[TimelineEntry]:
    services = {step.name: _service_of(step, coordinator) for step in plan.steps} if plan else {}
    return [replace(event, service=services.get(event.step, coordinator)) for event in saga_events(stored)]


def _service_of(step: Step, coordinator: str) -> str:
    return step.do.action.participant if isinstance(step.do, RemoteCall) else coordinator


def to_events(records: Sequence[LogRecord]) -> list[TimelineEntry]:
    """Convert a saga's log records to timeline entries in the same order, without the name of a service."""
    rejections = {record.entry.step: record.entry for record in records if isinstance(record.entry, StepRejected)}
    return [
        TimelineEntry(record.at, "", *_describe_entry(record.entry, rejections), kind=TimelineEntryKind.LOG)
        for record in records
    ]


def saga_events(saga: StoredSaga) -> list[TimelineEntry]:
    """Return the timeline entries of a stored saga.

    If its first process crashed before it wrote the log, `Started` has the time of the takeover. The saga's stored
    start time replaces that.
    """
    events = to_events(saga.records)
    if len(events) > 1 and isinstance(saga.records[1].entry, TakenOver):
        events[0] = replace(events[0], at=saga.instance.started_at)
    return events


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


def describe_steps(coordinator: str, target: SagaTarget) -> tuple[StepProgress, ...]:
    """Return the progress of all steps of a saga, in order. `coordinator` is the service that runs its local steps."""
    groups = enumerate(target.saga.plan.groups())
    return tuple(_describe_step(coordinator, target, stage, step) for stage, group in groups for step in group)


def _describe_step(coordinator: str, target: SagaTarget, stage: int, step: Step) -> StepProgress:
    return StepProgress(
        name=step.name,
        service=_service_of(step, coordinator),
        stage=stage,
        is_pivot=step.kind is StepKind.PIVOT,
        status=_action_status(target, step),
        compensation=_compensation_status(target, step),
        detail=_last_error(target, step),
    )


def _last_error(target: SagaTarget, step: Step) -> str:
    progress, undo = target.state.step_state(step.name), target.state.undo
    if progress.undone:
        # The step's own message may be that of a compensation attempt, which no longer matters.
        return undo.message if undo and (undo.step, undo.code) == (step.name, progress.code) else ""
    return progress.message if not progress.done or progress.undo_failures or progress.unreachable else ""


def _action_status(target: SagaTarget, step: Step) -> StepStatus:
    state, progress = target.state, target.state.step_state(step.name)
    if progress.done or progress.rejected:
        return "done" if progress.done else "rejected"
    if _is_next(target, step, RunStepInstruction):
        return "running"
    if progress.code:
        return "failed"
    if state.undo is None and state.outcome is None:
        return "waiting"
    return "unknown" if state.log_may_lag and step.kind is StepKind.COMPENSATABLE else "not-run"


def _compensation_status(target: SagaTarget, step: Step) -> StepStatus | None:
    state, progress = target.state, target.state.step_state(step.name)
    if progress.undone:
        return "done"
    if step not in steps_to_compensate(target.saga.plan, state):
        return None
    if _is_next(target, step, UndoStepInstruction):
        return "running"
    if progress.undo_failures:
        return "failed"
    return "waiting" if state.outcome is None else "not-run"


def _is_next(target: SagaTarget, step: Step, kind: type[RunStepInstruction] | type[UndoStepInstruction]) -> bool:
    actions = next_actions(target.saga.plan, target.state)
    return any(isinstance(action, kind) and action.step == step.name for action in actions)
