"""Pure functions that describe a stored saga for operators: its summary, its timeline and the progress of its steps."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from typing import cast

from msgspec import structs

from dockyard.admin.audit_trail import AuditTrail
from dockyard.admin.signals import describe_type
from dockyard.admin.timeline_entries import format_time, merge_entries, service_of
from dockyard.admin.types import (
    DistributedTransactionStatus,
    DistributedTransactionSummary,
    StepProgress,
    StepStatus,
    Timeline,
    TimelineHold,
)
from dockyard.errors import DockyardError, format_error
from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.barrier import Operation
from dockyard.saga.declaration.compiler import CompiledSaga
from dockyard.saga.declaration.definition import (
    Decision,
    LocalActivity,
    RemoteActivity,
    SagaPlan,
    Step,
    StepKind,
    WaitActivity,
)
from dockyard.saga.declaration.run import PendingStep, transaction_id_of
from dockyard.saga.declaration.selection import apply_saga_id, apply_selections
from dockyard.saga.log.entries import (
    AnyLogEntry,
    CancelRequested,
    DefaultUsed,
    FaultKind,
    Skipped,
    StepDone,
    StepFailed,
    StepPending,
    StepRejected,
    TakenOver,
    UndoDecided,
    UndoDone,
    UndoFailed,
)
from dockyard.saga.log.interface import ENDED, WAITING, StoredSaga
from dockyard.saga.state_machine import (
    FORCED,
    AttemptEntry,
    DoStepInstruction,
    ExecutorInstruction,
    SagaState,
    SagaStepState,
    SelectInstruction,
    UndoStepInstruction,
    WriteLogInstruction,
    current_step,
    describe_state,
    fold,
    next_instructions,
    skippable_steps,
    steps_to_compensate,
)
from dockyard.saga.steps.invoker import NO_RESPONSE_CODES
from dockyard.telemetry.tracing import parse_trace_id

FORCE_CLOSED = "force-closed"
MAX_WAITS_NAMED = 3
NOT_PROGRESS = (TakenOver, StepFailed, UndoFailed, CancelRequested)
PROBLEMS = {
    FaultKind.UNAVAILABLE: "is unavailable",
    FaultKind.QUEUED: "is busy",
    FaultKind.NO_RESPONSE: "has no result yet",
    FaultKind.IN_DOUBT: "reports an error",
}


@dataclass(frozen=True)
class SagaTarget:
    """A saga that an operator inspects or acts on: its definition, its log and the state that follows from it.

    What the description of each step needs is cached, because a saga with items can have thousands of steps.
    """

    saga: CompiledSaga
    stored: StoredSaga
    state: SagaState

    @classmethod
    def of(cls, saga: CompiledSaga, stored: StoredSaga) -> SagaTarget:
        """Create the target from a stored saga. Its plan has the steps that the saga has selected so far."""
        entries = stored.entries
        plan = apply_saga_id(saga.plan, stored.instance.saga_id)
        plan = apply_selections(plan, entries)
        return cls(replace(saga, plan=plan), stored, fold(entries))

    @property
    def waits_for(self) -> str:
        """A description of the saga's current wait, with its start time."""
        return describe_wait_since(self.saga.plan, self.stored, self.state)

    @property
    def skippable(self) -> tuple[str, ...]:
        """The names of the steps that an operator may skip with evidence, starting with the stuck one."""
        plan = self.saga.plan
        names = skippable_steps(plan, self.state)
        return tuple(name for name in names if not isinstance(plan.step(name).do, LocalActivity))

    @cached_property
    def next_attempts(self) -> Mapping[str, type[ExecutorInstruction]]:
        """The kind of instruction for each step whose action or compensation is attempted next."""
        instructions = next_instructions(self.saga.plan, self.state)
        return {
            item.step: type(item)
            for item in instructions
            if isinstance(item, DoStepInstruction | UndoStepInstruction)
        }

    @cached_property
    def to_compensate(self) -> Collection[str]:
        """The names of the steps whose compensation is outstanding."""
        return {step.name for step in steps_to_compensate(self.saga.plan, self.state)}

    @cached_property
    def attempts(self) -> Mapping[str, list[AttemptEntry]]:
        """The logged attempts of the actions and the compensations, by step."""
        by_step: dict[str, list[AttemptEntry]] = {}
        for record in self.stored.records:
            if isinstance(record.entry, AttemptEntry):
                by_step.setdefault(record.entry.step, []).append(record.entry)
        return by_step

    @cached_property
    def skipped(self) -> Collection[tuple[str, Operation]]:
        """The actions and the compensations that an operator has skipped, with the names of their steps."""
        skipped = set()
        operation = Operation.DO
        for record in self.stored.records:
            if isinstance(record.entry, UndoDecided):
                operation = Operation.UNDO
            elif isinstance(record.entry, Skipped):
                skipped.add((record.entry.step, operation))
        return skipped

    def completes(self, decision: Decision) -> bool:
        """Return whether closing the saga ends it as a success, given the decision in its row."""
        is_abortable = self.saga.is_abortable or self.stored.blocked_by or self.stored.abort
        return self.state.undo is None and (decision is Decision.COMMIT or not is_abortable)


def hide_abort_message(stored: StoredSaga) -> StoredSaga:
    """Return a saga without the message of its abort, which may be a user's own text. The abort's code remains."""
    aborts = [
        entry for entry in (stored.abort, *stored.entries) if isinstance(entry, CancelRequested)
    ]
    messages = {abort.reason for abort in aborts}

    def hide(entry: AnyLogEntry) -> AnyLogEntry:
        if isinstance(entry, CancelRequested):
            return structs.replace(entry, reason="")
        if isinstance(entry, StepRejected | UndoDecided) and entry.message in messages:
            return structs.replace(entry, message="")
        return entry

    records = [structs.replace(record, entry=hide(record.entry)) for record in stored.records]
    return structs.replace(stored, records=records)


def hide_results(stored: StoredSaga) -> StoredSaga:
    """Return a saga without its steps' results and its signals, which may have a user's own text."""

    def hide(entry: AnyLogEntry) -> AnyLogEntry:
        has_result = isinstance(entry, StepDone | UndoDone | DefaultUsed)
        return structs.replace(entry, result=None) if has_result else entry

    records = [structs.replace(record, entry=hide(record.entry)) for record in stored.records]
    return structs.replace(stored, records=records)


def summarise(stored: StoredSaga, saga: CompiledSaga | None) -> DistributedTransactionSummary:
    """Return the summary of a saga, without its age. `saga` is None if this replica does not declare its steps."""
    target = SagaTarget.of(saga, stored) if saga else None
    instance = stored.instance
    state = target.state if target else fold(stored.entries)

    summary = DistributedTransactionSummary(
        transaction_id=instance.saga_id,
        kind=instance.saga,
        status=cast(DistributedTransactionStatus, stored.status),
        state=_describe_stored_state(stored, state),
        phase=str(state.phase) if target or state.outcome else "unknown-version",
        reason=describe_state(state) if state.outcome else "",
        waits_for=target.waits_for if target else _describe_undeclared_wait(stored),
        started_at=instance.started_at,
        since=last_progress_at(stored),
        version=instance.version,
        business_key=instance.business_key,
        failure=_describe_failure(state),
        wake_at=stored.wake_at if stored.status == WAITING else None,
    )
    if target is None:
        return summary

    reason = state.parked or summary.reason
    if state.parked and instance.turn:
        reason += f"; it blocks the later sagas with the key {instance.business_key}"

    plan = target.saga.plan
    awaited = {wait.step for wait in list_waits(stored, state)}

    return replace(
        summary,
        reason=reason,
        mode=plan.mode,
        skippable=target.skippable,
        step=current_step(plan, state),
        signals={
            step.name: describe_type(step.result_codec)
            for step in plan.signal_steps
            if step.name in awaited
        },
    )


def list_waits(stored: StoredSaga, state: SagaState) -> list[PendingStep]:
    """Return the steps that a saga waits for. Their deadlines are moved from the log writer's clock to the row's."""
    if stored.status != WAITING or stored.wake_at is None or not state.pending:
        return []

    offset = stored.wake_at - min(step.until for step in state.pending)
    return [replace(step, until=step.until + offset) for step in state.pending]


def _describe_stored_state(stored: StoredSaga, state: SagaState) -> str:
    """Return a saga's state. Its wait may be over, although no replica has logged that yet."""
    return "running" if state.is_waiting and stored.status != WAITING else describe_state(state)


def _describe_failure(state: SagaState) -> str:
    if state.undo is not None:
        return format_error(state.undo.code, state.undo.message)
    return f"{FORCE_CLOSED}: closed by an operator" if state.outcome == FORCED else ""


def _describe_undeclared_wait(stored: StoredSaga) -> str:
    instance = stored.instance
    wait = f"a replica that declares version {instance.version} of {instance.saga} with its original steps"
    return "" if stored.status == ENDED else wait


def describe_wait_since(saga: SagaPlan, stored: StoredSaga, state: SagaState) -> str:
    """Describe what a saga is waiting for and since when, or return an empty string if it has ended."""
    if stored.blocked_by:
        return f"its turn: the key {stored.instance.business_key} belongs to {stored.blocked_by}"
    if not stored.records:
        return f"its turn: a replica runs at most {saga.max_concurrency} sagas of this kind at once"

    waits = list_waits(stored, state)
    blocker, colon, reason = _describe_wait(saga, state, waits).partition(": ")

    since = ""
    if blocker and not waits:  # For a wait, the deadline matters more.
        since = f" since {last_progress_at(stored).isoformat(timespec='milliseconds')}"
    return f"{blocker}{since}{colon}{reason}"


def last_progress_at(stored: StoredSaga) -> datetime:
    """Return the time of a saga's last wake-up or log entry. Some entries, such as failed attempts, do not count."""
    records = stored.records
    woke_at = stored.instance.woke_at
    progress = (
        record.at for record in reversed(records) if not isinstance(record.entry, NOT_PROGRESS)
    )
    logged_at = next(progress, records[0].at if records else stored.instance.started_at)
    return max(logged_at, woke_at or logged_at)


def _describe_wait(saga: SagaPlan, state: SagaState, waits: Sequence[PendingStep]) -> str:
    """Describe what a saga is waiting for, such as "reserve-room (attempt 2): the last attempt's error".

    `waits` is the result of `list_waits`. Returns an empty string if the saga has ended.
    """
    if state.outcome is not None:
        return ""
    if state.parked is not None:
        return f"an operator: {state.parked}"

    if state.is_waiting:
        named = [
            _describe_pending(saga.step(wait.step), wait.until) for wait in waits[:MAX_WAITS_NAMED]
        ]
        others = f" and {len(waits) - len(named)} more" if len(waits) > len(named) else ""
        return " and ".join(named) + others if named else "its next step: the wait is over"

    instructions = next_instructions(saga, state)
    description = " and ".join(_describe_instruction(instruction) for instruction in instructions)
    for instruction in instructions:
        if isinstance(instruction, DoStepInstruction | UndoStepInstruction):
            progress = state.step_state(instruction.step)
            if progress.message and (progress.unreachable or instruction.attempt > 1):
                return f"{description}: {progress.message}"
    return description


def _describe_pending(step: Step, until: datetime) -> str:
    if not isinstance(step.do, WaitActivity):
        return f"the result of {step.name} until {format_time(until)}"
    if step.do.has_signal:
        return f"the signal for {step.name} until {format_time(until)}"
    return f"the end of {step.name} at {format_time(until)}"


def _describe_instruction(instruction: ExecutorInstruction) -> str:
    match instruction:
        case DoStepInstruction(step=step, attempt=attempt):
            return f"{step} (attempt {attempt})"
        case UndoStepInstruction(step=step, attempt=attempt):
            return f"the compensation of {step} (attempt {attempt})"
        case SelectInstruction() | WriteLogInstruction():
            return "a saga log write"


def build_timeline(
    service: str,
    own: Timeline | None,
    sagas: Sequence[tuple[StoredSaga, SagaPlan | None]],
    trails: Mapping[str, AuditTrail | DockyardError],
    now: datetime,
) -> Timeline:
    """Merge a service's own timeline, the logs of a transaction id's sagas (oldest first) and the audit trails.

    A saga has no plan if this replica does not declare its steps.
    """
    base = _timeline_of_sagas(sagas, own) if sagas else own
    assert base is not None, "a timeline needs a saga or the service's own part"

    own_entries = own.entries if own else ()
    entries = [*own_entries, *merge_entries(service, sagas, trails, now)]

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


def _timeline_of_sagas(
    sagas: Sequence[tuple[StoredSaga, SagaPlan | None]], own: Timeline | None
) -> Timeline:
    oldest, _ = sagas[0]
    newest, plan = sagas[-1]
    instance = newest.instance
    state = fold(newest.entries)

    waits_for = (
        _describe_wait(plan, state, list_waits(newest, state))
        if plan
        else _describe_undeclared_wait(newest)
    )
    if plan and newest.blocked_by:
        waits_for = describe_wait_since(plan, newest, state)

    return Timeline(
        transaction_id=transaction_id_of(instance.saga_id),
        trace_id=own.trace_id if own else parse_trace_id(oldest.instance.traceparent),
        kind=instance.saga,
        state=_describe_stored_state(newest, state),
        waits_for=waits_for,
        waits_since=last_progress_at(newest) if waits_for else None,
        steps=own.steps if own else (),
    )


def describe_progress(
    coordinator: str, declared: SagaPlan, target: SagaTarget
) -> Iterator[StepProgress]:
    """Yield the progress of a saga's steps and items, in order, including the steps that it did not need.

    Args:
        coordinator: The service that runs the saga's local steps.
        declared: The saga's plan before any condition or item list was applied.
        target: The saga.
    """
    deadlines = {wait.step: wait.until for wait in list_waits(target.stored, target.state)}
    for stage, group in enumerate(declared.groups()):
        for step in group:
            selected = [item for item in target.saga.plan.steps if item.declared_name == step.name]
            for item in selected:
                yield _describe_step(coordinator, target, stage, item, deadlines.get(item.name))
            if not selected:
                service = service_of(step, coordinator)
                yield StepProgress(
                    name=step.name, service=service, stage=stage, status="not-needed"
                )


def _describe_step(
    coordinator: str, target: SagaTarget, stage: int, step: Step, until: datetime | None
) -> StepProgress:
    status = _action_status(target, step)
    progress = target.state.step_state(step.name)
    pending = progress.pending
    service = service_of(step, coordinator)
    attempts = _list_attempts(target, step)
    activity = step.do if isinstance(step.do, RemoteActivity) and not step.undoes else None

    return StepProgress(
        name=step.name,
        service=service,
        stage=stage,
        is_pivot=step.kind is StepKind.PIVOT,
        status=status,
        compensation=_compensation_status(target, step),
        detail=pending.message if pending and status == "pending" else _last_error(target, step),
        until=until,
        mode=activity.mode if activity else ExecutionMode.IMMEDIATE,
        attempts=len(attempts),
        problem=_describe_problem(service if activity else step.name, attempts, progress),
        key=activity.key if activity and activity.operation is Operation.DO else "",
    )


def _list_attempts(target: SagaTarget, step: Step) -> list[AttemptEntry]:
    """Return the logged attempts of a step's action, or of its compensation if one of those has failed."""
    attempts = target.attempts.get(step.name, [])
    # The participant has responded to an attempt that is pending, so only later ones count.
    responses = [
        number for number, entry in enumerate(attempts, 1) if isinstance(entry, StepPending)
    ]
    attempts = attempts[max(responses, default=0) :]

    if any(isinstance(entry, UndoFailed) for entry in attempts):
        return [entry for entry in attempts if isinstance(entry, UndoDone | UndoFailed)]
    return [entry for entry in attempts if not isinstance(entry, UndoDone)]


def _describe_problem(
    subject: str, attempts: Sequence[AttemptEntry], progress: SagaStepState
) -> str:
    last = attempts[-1] if attempts else None
    if not isinstance(last, StepFailed | UndoFailed):
        return ""

    is_skipped_by_operator = progress.undone if isinstance(last, UndoFailed) else progress.done
    if is_skipped_by_operator:
        return ""

    has_responded = last.message.partition(":")[0] not in NO_RESPONSE_CODES
    kind = FaultKind.IN_DOUBT if last.is_own_failure else last.kind
    problem = PROBLEMS[kind] if has_responded else "is not responding"
    count = "1 attempt" if len(attempts) == 1 else f"{len(attempts)} attempts"
    if progress.unreachable:
        count = f"at least {count}"
    return f"{subject} {problem}, {count}"


def _last_error(target: SagaTarget, step: Step) -> str:
    progress = target.state.step_state(step.name)
    undo = target.state.undo
    if progress.undone:
        # The step's own message may be that of a compensation attempt, which no longer matters.
        return undo.message if undo and (undo.step, undo.code) == (step.name, progress.code) else ""

    has_problem = progress.continued or progress.undo_failures or progress.unreachable
    has_succeeded = progress.done and not has_problem
    return "" if has_succeeded else progress.message


def _action_status(target: SagaTarget, step: Step) -> StepStatus:
    state = target.state
    progress = target.state.step_state(step.name)

    if (step.name, Operation.DO) in target.skipped:
        return "skipped"
    if progress.done or progress.rejected:
        return "done" if progress.done and not progress.continued else "rejected"
    if target.next_attempts.get(step.name) is DoStepInstruction:
        return "running"
    if progress.code:
        return "failed"
    if state.undo is None and state.outcome is None:
        return "pending" if progress.pending else "waiting"
    if progress.has_deadline:
        return "abandoned"
    return "unknown" if progress.in_doubt else "not-run"


def _compensation_status(target: SagaTarget, step: Step) -> StepStatus | None:
    state = target.state
    progress = target.state.step_state(step.name)

    if progress.undone:
        return "skipped" if (step.name, Operation.UNDO) in target.skipped else "done"
    if step.name not in target.to_compensate:
        return None
    if target.next_attempts.get(step.name) is UndoStepInstruction:
        return "running"
    if progress.undo_failures:
        return "failed"
    return "waiting" if state.outcome is None else "not-run"
