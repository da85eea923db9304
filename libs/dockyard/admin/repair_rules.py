"""Pure rules that turn an operator's action on a saga into a log entry or a rejection, and check its evidence.

No action can apply an effect twice: `retry` resends commands with the same idempotency keys, `skip` and `close` send no
command, and `compensate` only prevents the pivot from committing.

Unless it is forced, no action can leave a transaction half done. `skip` accepts evidence only for steps in other
systems, never for the pivot or a local step. `close` is rejected while such a step may be outstanding, and runs the
remaining local steps itself. Evidence is rejected if a participant's records contradict it or cannot be fetched. See
ADR 15.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from dockyard.admin.audit_trail import ActiveEffect, AuditTrail
from dockyard.admin.saga_timeline import FORCE_CLOSED, SagaTarget
from dockyard.admin.timeline_entries import Trails
from dockyard.admin.types import OperatorActionType, OperatorRequest
from dockyard.errors import ConflictError, DockyardError
from dockyard.idempotency.barrier import Operation
from dockyard.idempotency.results import RECORD_LOST
from dockyard.saga.declaration.definition import (
    Decision,
    LocalActivity,
    RemoteActivity,
    Step,
    StepKind,
)
from dockyard.saga.declaration.run import Failure
from dockyard.saga.log.entries import CancelRequested, ForceClosed, Resumed, Skipped
from dockyard.saga.state_machine import SagaPhase, describe_state, skippable_steps

COMPENSATED_BY_OPERATOR = "compensated-by-operator"
OPERATOR_ABORT = Failure(COMPENSATED_BY_OPERATOR, "aborted by an operator")


@dataclass(frozen=True, slots=True)
class ExpectedEffect:
    """A claim about a participant's records: a step's effect is applied and final, or it is absent.

    An empty `step` stands for all steps.
    """

    participant: str
    step: str
    is_applied: bool


class DryRunRollbackError(Exception):
    """An error that rolls back the database transaction of a dry run."""


def decide_log_entry(
    request: OperatorRequest, target: SagaTarget, decision: Decision
) -> Resumed | Skipped | ForceClosed | None:
    """Return the log entry that records an operator's action, or None if aborting the saga is enough.

    Raises:
        ConflictError: If the saga's state does not allow the action, or the action could leave a step outstanding.
    """
    state = target.state
    operator = request.operator
    justification = request.justification

    if state.phase is SagaPhase.ENDED:
        raise ConflictError(
            f"the transaction has ended: {describe_state(state)}", code="already-ended"
        )

    if request.action_type is OperatorActionType.COMPENSATE:
        _require_abortable(target, decision)
        # A resumed saga retries its pivot, which the abort rejects.
        return Resumed(operator, justification) if state.parked is not None else None

    if state.parked is None:
        raise ConflictError(
            f"the transaction is not parked; it is waiting for {target.waits_for}",
            code="not-parked",
        )

    match request.action_type:
        case OperatorActionType.RETRY:
            return Resumed(operator, justification)
        case OperatorActionType.SKIP:
            step = _choose_step_to_skip(request, target)
            return Skipped(
                step, operator, justification, request.evidence, is_verified=not request.force
            )
        case OperatorActionType.CLOSE:
            if not request.force:
                _require_no_outstanding_steps(target, decision)
            return ForceClosed(operator, justification)
        case OperatorActionType.SIGNAL:
            raise AssertionError("a signal has no log entry")


def concurrent_update_error() -> ConflictError:
    """Return the error for an action whose target has changed since it was loaded."""
    return ConflictError(
        "the transaction was modified concurrently; check its state again", code="concurrent-update"
    )


def list_preceding_entries(request: OperatorRequest, target: SagaTarget) -> list[CancelRequested]:
    """Return the log entries to write before the one that records an operator's action.

    A saga that is parked before its pivot would not reach the pivot when resumed, so its log must show the abort.
    """
    is_needed = (
        request.action_type is OperatorActionType.COMPENSATE
        and target.state.phase is SagaPhase.PARKED_RUNNING
    )
    return [CancelRequested(OPERATOR_ABORT.message, OPERATOR_ABORT.code)] if is_needed else []


def _require_abortable(target: SagaTarget, decision: Decision) -> None:
    if target.state.undo is not None:
        is_parked = target.state.parked is not None
        advice = "retry it, or skip the stuck step" if is_parked else "wait for it to finish"
        raise ConflictError(
            f"the transaction is already compensating; {advice}", code="already-compensating"
        )
    if target.completes(decision):
        raise ConflictError(
            "the transaction has reached its pivot and cannot be compensated", code="pivot-reached"
        )


def _choose_step_to_skip(request: OperatorRequest, target: SagaTarget) -> str:
    candidates = target.skippable
    if not skippable_steps(target.saga.plan, target.state):
        raise ConflictError(
            "the transaction is stuck at its pivot step, which cannot be skipped; retry it",
            code="pivot-not-skippable",
        )
    if not candidates:
        raise ConflictError(
            "only local steps remain, and they cannot be skipped; retry or close the transaction",
            code="local-step-not-skippable",
        )
    if request.step and request.step not in candidates:
        raise ConflictError(
            f"step {request.step} cannot be skipped; skippable steps: {', '.join(candidates)}",
            code="not-skippable",
        )

    name = request.step or candidates[0]
    if not request.force:
        _require_verifiable(target, name)
    return name


def _require_verifiable(target: SagaTarget, name: str) -> None:
    remedy = "so no evidence can be checked; retry it, or use `force`, which is audited"
    if target.saga.plan.step(name).undoes:
        raise ConflictError(
            f"the keys that {name} must undo are not known, {remedy}", code="not-skippable"
        )
    if target.state.step_state(name).message.startswith(f"{RECORD_LOST}:"):
        raise ConflictError(
            f"the participant of {name} has lost its record, {remedy}", code="not-skippable"
        )


def _require_no_outstanding_steps(target: SagaTarget, decision: Decision) -> None:
    outstanding = ", ".join(
        name
        for name, step in _remaining_work(target, decision)
        if step.selector or not isinstance(step.do, LocalActivity)
    )
    if outstanding:
        raise ConflictError(
            f"steps may be outstanding: {outstanding}; retry the transaction, or skip each with evidence",
            code="steps-outstanding",
            details={"outstanding": outstanding},
        )


def _remaining_work(target: SagaTarget, decision: Decision) -> list[tuple[str, Step]]:
    """Return the steps or compensations that a parked saga may still need, each with a description."""
    plan = target.saga.plan
    state = target.state
    if target.completes(decision):
        return [(step.name, step) for step in plan.steps if not state.step_state(step.name).done]

    if state.phase is SagaPhase.PARKED_COMPENSATING:
        names = list(skippable_steps(plan, state))
    else:
        names = [step.name for step in plan.steps if not step.selector]

    return [
        (f"compensation of {name}", plan.step(name))
        for name in names
        if plan.step(name).compensation
    ]


def list_closing_activities(target: SagaTarget, decision: Decision) -> list[LocalActivity]:
    """Return the local steps or compensations that closing a saga runs, in order."""
    remaining = {step.name for _, step in _remaining_work(target, decision)}
    steps = [step for step in target.saga.plan.steps if step.name in remaining]

    if target.completes(decision):
        activities = [
            step.do for step in steps if step.kind is StepKind.RETRIABLE and not step.selector
        ]
        return [activity for activity in activities if isinstance(activity, LocalActivity)]

    return [
        step.compensation
        for step in reversed(steps)
        if isinstance(step.compensation, LocalActivity)
    ]


def get_closing_failure(target: SagaTarget, decision: Decision) -> Failure | None:
    """Return the failure that the local compensations of a closed saga see, or None if closing completes it."""
    if target.completes(decision):
        return None

    code = target.state.undo.code if target.state.undo else FORCE_CLOSED
    return Failure(code, "closed by an operator")


def expect_after_skip(target: SagaTarget, step_name: str) -> list[ExpectedEffect]:
    """Return what the participant's records must show if a skipped step was really done or compensated."""
    activity = target.saga.plan.step(step_name).do
    if not isinstance(activity, RemoteActivity):
        return []
    return [_expect(activity, completes=target.state.undo is None)]


def expect_after_close(target: SagaTarget, decision: Decision) -> list[ExpectedEffect]:
    """Return what the participants' records must show if nothing is left to do for a closed saga."""
    completes = target.completes(decision)
    expected = []

    for step in target.saga.plan.steps:
        if not isinstance(step.do, RemoteActivity) or step.selector:
            continue
        if target.state.step_state(step.name).continued:
            continue

        # The effect of an action without a compensation may remain after a failure.
        if completes or step.compensation or step.kind is not StepKind.COMPENSATABLE:
            expected.append(_expect(step.do, completes=completes))

    return expected


def _expect(activity: RemoteActivity, *, completes: bool) -> ExpectedEffect:
    is_applied = not completes if activity.operation is Operation.UNDO else completes
    return ExpectedEffect(activity.action.participant, activity.key, is_applied)


def add_logged_calls(target: SagaTarget, trail: AuditTrail) -> AuditTrail:
    """Extend the coordinator's audit trail with the external steps that are recorded only in the saga's log."""
    recorded = {event.step for event in trail.events}
    effects = list(trail.active_effects)

    for step in target.saga.plan.steps:
        if step.is_external and isinstance(step.do, RemoteActivity) and step.do.key not in recorded:
            if step.name in target.state.results:
                effects.append(ActiveEffect(f"{step.name} done", step.do.key, final=True))
            elif target.state.step_state(step.name).in_doubt:
                effects.append(ActiveEffect(f"{step.name} in progress", step.do.key, final=False))
    return replace(trail, active_effects=effects)


def describe_records(service: str, trail: AuditTrail | DockyardError) -> str:
    """Describe a participant's active effects of a distributed transaction, or the reason why they are unknown."""
    if isinstance(trail, DockyardError):
        return f"{service} could not be checked: {trail.message}"
    if trail.purged:
        return f"{service} could not be checked: its records of this transaction have been purged"

    effects = ", ".join(effect.description for effect in trail.active_effects)
    return f"{service} has {effects or 'nothing'}"


def verify_evidence(expected: Sequence[ExpectedEffect], trails: Trails) -> None:
    """Raise `ConflictError`, naming the participants, unless their records support all claims."""
    contradicted = [claim for claim in expected if not _supports(trails[claim.participant], claim)]
    if not contradicted:
        return

    participants = [claim.participant for claim in contradicted]
    details = {name: describe_records(name, trails[name]) for name in participants}
    expectation = (
        "the effects must be applied and final"
        if contradicted[0].is_applied
        else "no effect may remain"
    )

    raise ConflictError(
        f"{expectation}, but {'; '.join(details.values())}; use `force` to override, which is audited",
        code="evidence-contradicted",
        details=details,
    )


def _supports(trail: AuditTrail | DockyardError, claim: ExpectedEffect) -> bool:
    if isinstance(trail, DockyardError) or trail.purged:
        return False

    effects = [effect for effect in trail.active_effects if claim.step in {"", effect.step}]
    is_applied = bool(effects) and all(effect.final for effect in effects)
    return is_applied if claim.is_applied else not effects
