"""Pure rules that turn an operator's admin action into a saga log entry, an order event or a rejection.

No action can apply an effect twice: `retry` resends commands with the same idempotency keys, `skip` and `close` send no
command, and `compensate` only prevents the order from being confirmed.

Unless it is forced, no action can leave a payment without goods or goods without a payment. `skip` accepts evidence
only for remote steps, never for the pivot or the order's own steps. `close` is rejected while a remote step may be
outstanding; the operator must retry or skip that step first. A checkout without a coordinator has no record of
outstanding steps, so closing it requires evidence that there are none.

Evidence is checked against each participant's records. The action is rejected if they contradict it or cannot be
fetched. See ADR 12.
"""

from collections.abc import Sequence
from datetime import datetime

from dockyard.errors import ConflictError
from dockyard.saga.definition import StepKind
from dockyard.saga.log import ENDED, PARKED
from dockyard.saga.log_entries import ForceClosed, Resumed, Skipped
from dockyard.saga.state_machine import SagaPhase, skippable_steps
from dockyard.validation import JUSTIFICATION, KEYWORD, OPERATOR, TRANSACTION_ID
from order import domain
from order.admin_ports import (
    AdminActionRequest,
    AdminActionTarget,
    AdminActionType,
    ExpectedParticipantEffects,
    ParticipantEffectsReport,
    SagaActionTarget,
    UncoordinatedActionTarget,
)
from order.domain import CHOREOGRAPHED, Order, OrderStatus

COMPENSATED_BY_OPERATOR = "compensated-by-operator"
FORCED_CLOSE = "force-closed"

AdminSagaLogEntry = Resumed | Skipped | ForceClosed


def validate_request(request: AdminActionRequest) -> AdminActionRequest:
    """Validate the fields of an admin action request and return it. `skip` requires evidence.

    Raises:
        InvalidRequestError: If a field is missing or malformed.
    """
    TRANSACTION_ID.check("transaction_id", request.transaction_id)
    OPERATOR.check("operator", request.operator)
    JUSTIFICATION.check("justification", request.justification)
    if request.evidence or request.action_type is AdminActionType.SKIP:
        JUSTIFICATION.check("evidence", request.evidence)
    if request.step:
        KEYWORD.check("step", request.step)
    return request


def decide_log_entry(request: AdminActionRequest, target: SagaActionTarget, order: Order) -> AdminSagaLogEntry | None:
    """Return the saga log entry that records an operator's retry, skip, compensate or close of a saga.

    Returns None for compensating a saga that is not parked, because aborting its order is sufficient.

    Raises:
        ConflictError: If the saga's state does not allow the action, or the action could leave a step outstanding.
    """
    state, operator, justification = target.state, request.operator, request.justification
    if state.phase is SagaPhase.ENDED:
        raise ConflictError(f"the transaction has ended: {state.outcome}", code="already-ended")
    if request.action_type is AdminActionType.COMPENSATE:
        return _decide_compensate_entry(request, target)
    if state.parked is None:
        raise ConflictError(f"the transaction is not parked; it is waiting for {target.waits_for}", code="not-parked")
    match request.action_type:
        case AdminActionType.RETRY:
            return Resumed(operator, justification)
        case AdminActionType.SKIP:
            return Skipped(_choose_step_to_skip(request, target), operator, justification, request.evidence)
        case AdminActionType.CLOSE:
            if not request.force:
                _require_no_outstanding_steps(target, order)
            return ForceClosed(operator, justification)


def _decide_compensate_entry(request: AdminActionRequest, target: SagaActionTarget) -> Resumed | None:
    """Return the saga log entry for an operator's `compensate`: `Resumed` if the saga is parked, otherwise None.

    The resumed saga retries its pivot, the step that confirms the order. The aborted order rejects that step, which
    starts the compensation.

    Raises:
        ConflictError: If the saga is a cancellation or is already compensating.
    """
    state = target.state
    if not target.is_checkout:
        raise ConflictError("a cancellation cannot be compensated; retry, skip or close it", code="not-a-checkout")
    if state.phase in {SagaPhase.COMPENSATING, SagaPhase.PARKED_COMPENSATING}:
        advice = "retry it, or skip the stuck step" if state.parked is not None else "wait for it to finish"
        raise _already_compensating_error(advice)
    return Resumed(request.operator, request.justification) if state.parked is not None else None


def _choose_step_to_skip(request: AdminActionRequest, target: SagaActionTarget) -> str:
    candidates = target.skippable_steps
    if request.step and request.step in candidates:
        return request.step
    if not skippable_steps(target.saga, target.state):
        raise ConflictError(
            "the transaction is stuck at its pivot step, which cannot be skipped; retry it", code="pivot-not-skippable"
        )
    if not candidates:
        raise ConflictError(
            "only the order service's own steps remain, and they cannot be skipped; retry or close the transaction",
            code="local-step-not-skippable",
        )
    if request.step:
        raise ConflictError(
            f"step {request.step} cannot be skipped; skippable steps: {', '.join(candidates)}", code="not-skippable"
        )
    return candidates[0]


def _require_no_outstanding_steps(target: SagaActionTarget, order: Order) -> None:
    outstanding = list_outstanding_steps(target, order)
    if outstanding:
        raise ConflictError(
            f"steps may be outstanding: {', '.join(outstanding)}; retry the transaction, or skip each with evidence",
            code="steps-outstanding",
            details={"outstanding": ", ".join(outstanding)},
        )


def list_outstanding_steps(target: SagaActionTarget, order: Order) -> tuple[str, ...]:
    """Return the remote actions or compensations that may have to run before a parked saga can be closed.

    If the pivot is a local step without a logged result, the order's status shows whether it succeeded.
    """
    saga, state = target.saga, target.state
    if state.phase is SagaPhase.PARKED_COMPENSATING:
        return tuple(f"compensation of {name}" for name in target.skippable_steps)
    remote_steps = [step for step in saga.steps if not target.is_local(step)]
    outstanding = tuple(step.name for step in remote_steps if not state.step_state(step.name).done)
    pivot = next((step for step in saga.steps if step.kind is StepKind.PIVOT), None)
    is_pivot_pending = pivot is not None and target.is_local(pivot) and not state.step_state(pivot.name).done
    if is_pivot_pending and order.status not in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED}:
        return tuple(f"compensation of {step.name}" for step in remote_steps if step.compensation is not None)
    return outstanding


def decide_saga_event(
    request: AdminActionRequest, target: SagaActionTarget, order: Order, at: datetime
) -> domain.OrderChangeEvent | None:
    """Return the order event, if any, that results from an admin action on a saga.

    Raises:
        ConflictError: If the action is `compensate` and the order is already decided.
    """
    match request.action_type:
        case AdminActionType.RETRY | AdminActionType.SKIP:
            return None
        case AdminActionType.COMPENSATE:
            return _abort_checkout(order, request.justification, at)
        case AdminActionType.CLOSE if target.is_checkout:
            code = target.state.undo.code if target.state.undo is not None else FORCED_CLOSE
            return _close_pending_order(order, code, request.justification, at)
        case AdminActionType.CLOSE:
            return _close_cancellation(target, order, at)


def _close_cancellation(target: SagaActionTarget, order: Order, at: datetime) -> domain.OrderChangeEvent | None:
    """Return the order event, if any, for closing a cancellation saga that has no outstanding steps.

    If the saga was compensating, the cancellation is rejected. Otherwise the order is cancelled.
    """
    if target.state.undo is not None:
        return domain.reject_cancel(order, target.state.undo.code, at)
    return domain.cancel(order, at) if order.status is OrderStatus.CONFIRMED else None


def decide_uncoordinated_event(
    request: AdminActionRequest, order: Order, target: UncoordinatedActionTarget, at: datetime
) -> domain.OrderChangeEvent | None:
    """Return the order event, if any, that results from an admin action on a checkout without a coordinator.

    Raises:
        ConflictError: If the checkout's state or coordination mode does not allow the action.
    """
    if target.status == ENDED:
        raise ConflictError(f"the transaction has ended: {target.reason}", code="already-ended")
    if request.action_type is AdminActionType.CLOSE:
        if not target.is_abandoned:
            raise ConflictError(
                f"the transaction is still active; it is waiting for {target.waits_for}", code="transaction-active"
            )
        _require_evidence_to_close(request, order, target)
        return _close_pending_order(order, FORCED_CLOSE, request.justification, at)
    if target.coordination != CHOREOGRAPHED or request.action_type is AdminActionType.SKIP:
        advice = "retry or compensate it" if target.coordination == CHOREOGRAPHED else "close it"
        raise ConflictError(
            f"{request.action_type} is not possible because this checkout has no coordinator; {advice}",
            code="no-coordinator",
        )
    if request.action_type is AdminActionType.RETRY:
        return _repeat_abort(order, target, at)
    if order.abort_code or order.cancel_requested:
        raise _already_compensating_error("retry it once it is parked")
    return _abort_checkout(order, request.justification, at)


def _require_evidence_to_close(request: AdminActionRequest, order: Order, target: UncoordinatedActionTarget) -> None:
    """Raise `ConflictError` unless a checkout without a coordinator may be closed.

    Closing requires evidence. A choreographed checkout must also be aborted first, so that a participant that processes
    its events late compensates them.
    """
    if target.coordination == CHOREOGRAPHED and not (order.abort_code or order.cancel_requested or order.is_decided):
        raise ConflictError(
            "participants may still continue this checkout; compensate it first", code="checkout-not-aborted"
        )
    if not request.evidence:
        raise ConflictError(
            "this checkout has no record of its steps; provide evidence that nothing is left to compensate",
            code="steps-outstanding",
            details={"outstanding": "any stock deduction, charge or booking of the order"},
        )


def _repeat_abort(order: Order, target: UncoordinatedActionTarget, at: datetime) -> domain.CheckoutAborted:
    """Return a new `CheckoutAborted` event for a parked choreography, so that participants retry compensation.

    A participant that has already compensated publishes its earlier result again.
    """
    if target.status != PARKED:
        raise ConflictError(f"the transaction is not parked; it is waiting for {target.waits_for}", code="not-parked")
    code = order.abort_code or order.cancel_requested
    if not code or order.is_decided:
        raise ConflictError(
            "the checkout was not aborted, so there is no compensation to retry", code="checkout-not-aborted"
        )
    return domain.CheckoutAborted(code, "republished by an operator", at)


def _abort_checkout(order: Order, justification: str, at: datetime) -> domain.CheckoutAborted | None:
    """Return the event that aborts a pending order's checkout for an operator, or None if already aborted.

    Raises:
        ConflictError: If the order is already decided.
    """
    if order.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED}:
        raise ConflictError(f"the order is {order.status}: cancel it instead", code=f"order-{order.status}")
    return domain.abort_checkout(order, COMPENSATED_BY_OPERATOR, justification, at)


def _close_pending_order(order: Order, code: str, justification: str, at: datetime) -> domain.OrderChangeEvent | None:
    """Return the event that rejects or cancels a pending order, or None if the order is already decided."""
    return None if order.is_decided else domain.close_unconfirmed(order, code, justification, at)


def build_evidence_claim(
    request: AdminActionRequest, target: AdminActionTarget, step: str, order: Order
) -> ExpectedParticipantEffects | None:
    """Return the effects that participants must report to back an operator's `skip` or `close`, or else None.

    For example, after a checkout is closed as rejected, no charge may remain. `order` is the order after the action has
    been applied.
    """
    match request.action_type:
        case AdminActionType.SKIP:
            assert isinstance(target, SagaActionTarget), "only a saga has steps to skip"
            is_done = target.is_checkout and target.state.phase is SagaPhase.PARKED_COMMITTING
            return ExpectedParticipantEffects(is_done, frozenset({target.get_participant(target.saga.step(step))}))
        case AdminActionType.CLOSE:
            return ExpectedParticipantEffects(order.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED})
        case _:
            return None


def verify_evidence(claim: ExpectedParticipantEffects, states: Sequence[ParticipantEffectsReport]) -> None:
    """Raise `ConflictError`, naming the participants, if their records contradict an operator's evidence.

    A participant whose records could not be fetched counts as contradicting it.
    """
    contradicting = [state for state in states if claim.is_contradicted_by(state)]
    if contradicting:
        expectation = "the effects must be applied and final" if claim.is_applied else "no effect may remain"
        raise ConflictError(
            f"{expectation}, but {'; '.join(map(str, contradicting))}; use `force` to override, which is audited",
            code="evidence-contradicted",
            details={state.service: str(state) for state in contradicting},
        )


def _already_compensating_error(advice: str) -> ConflictError:
    return ConflictError(f"the transaction is already compensating; {advice}", code="already-compensating")
