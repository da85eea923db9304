"""What an operator's intervention leads to: a line of the saga's log, an event of the order, or a refusal.

No verb has an effect of its own: retry asks again under the same keys, skip and end send nothing, and compensate only
makes sure that the order cannot be confirmed any more. So none of them can make anything happen twice.

None can leave money without goods or goods without money either, unless it is forced. Skip takes the word of a proof
for what another service did, never for what this one knows by itself: the pivot and the order's own steps. End is
refused while anything may still be owed elsewhere; what it says is owed can be retried, or proven with skip. A
checkout without a coordinator has no record of what is owed, so there end needs the proof that nothing is.

A proof is checked: each service is asked for its own record, and what that contradicts is refused. So is what cannot be
checked, because a service does not answer.
"""

from collections.abc import Sequence
from datetime import datetime

from libs.kernel.errors import ConflictError
from libs.kernel.field_constraints import validate_field
from libs.saga.definition import StepKind
from libs.saga.entries import ForceClosed, Resumed, Skipped
from libs.saga.log import ENDED, PARKED
from libs.saga.state_machine import SagaPhase, skippable_steps
from services.order import domain
from services.order.admin import (
    ActionType,
    AdminActionRequest,
    AdminActionTarget,
    EvidenceClaim,
    ParticipantState,
    SagaTransaction,
    UncoordinatedTransaction,
)
from services.order.domain import CHOREOGRAPHED, Order, OrderStatus

COMPENSATED_BY_OPERATOR = "compensated-by-operator"
FORCED_CLOSE = "force-closed"

AdminLogEntry = Resumed | Skipped | ForceClosed


def validate_request(request: AdminActionRequest) -> AdminActionRequest:
    """The intervention, if it says on what, who, why, and on what proof. Raises Invalid."""
    for name in ("transaction_id", "operator", "justification"):
        validate_field(name, getattr(request, name))
    for name, is_required in (("evidence", request.action_type is ActionType.SKIP), ("step", False)):
        if is_required or getattr(request, name):
            validate_field(name, getattr(request, name))
    return request


def decide_log_entry(request: AdminActionRequest, target: SagaTransaction, order: Order) -> AdminLogEntry | None:
    """What the intervention writes into a saga's log; nothing when the order's withdrawal is all it takes.

    Raises Conflict where the saga's table has no place for it, or it could leave something half done.
    """
    state, operator, justification = target.state, request.operator, request.justification
    if state.phase is SagaPhase.ENDED:
        raise ConflictError(f"the transaction has ended: {state.outcome}", code="already-ended")
    if request.action_type is ActionType.COMPENSATE:
        return _decide_compensate_entry(request, target)
    if state.parked is None:
        raise ConflictError(f"the transaction is not parked, it waits for {target.waits_for}", code="not-parked")
    match request.action_type:
        case ActionType.RETRY:
            return Resumed(operator, justification)
        case ActionType.SKIP:
            return Skipped(_choose_step_to_skip(request, target), operator, justification, request.evidence)
        case ActionType.CLOSE:
            if not request.force:
                _require_no_outstanding_steps(target, order)
            return ForceClosed(operator, justification)


def _decide_compensate_entry(request: AdminActionRequest, target: SagaTransaction) -> Resumed | None:
    """A pivot that is tried again is refused by the withdrawn order, and so the machine goes back by itself."""
    state = target.state
    if not target.is_checkout:
        raise ConflictError("a cancellation takes an order back already: retry, skip or end it", code="not-a-checkout")
    if state.phase in {SagaPhase.COMPENSATING, SagaPhase.PARKED_COMPENSATING}:
        advice = "retry it, or skip the step it is stuck at" if state.parked is not None else "wait for it"
        raise _already_compensating_error(advice)
    return Resumed(request.operator, request.justification) if state.parked is not None else None


def _choose_step_to_skip(request: AdminActionRequest, target: SagaTransaction) -> str:
    candidates = target.skippable_steps
    if request.step and request.step in candidates:
        return request.step
    if not skippable_steps(target.saga, target.state):
        raise ConflictError(
            "it waits for the step that decides, which nobody can prove: retry it", code="pivot-not-skippable"
        )
    if not candidates:
        raise ConflictError(
            "what is left is the order's own, which needs no proof: retry or end it", code="local-step-not-skippable"
        )
    if request.step:
        raise ConflictError(
            f"{request.step} cannot be skipped; what can: {', '.join(candidates)}", code="not-skippable"
        )
    return candidates[0]


def _require_no_outstanding_steps(target: SagaTransaction, order: Order) -> None:
    outstanding = list_outstanding_steps(target, order)
    if outstanding:
        raise ConflictError(
            f"this may still be owed: {', '.join(outstanding)}; retry it, or skip each with a proof",
            code="steps-outstanding",
            details={"owed": ", ".join(outstanding)},
        )


def list_outstanding_steps(target: SagaTransaction, order: Order) -> tuple[str, ...]:
    """What may still have to be done or undone elsewhere before a parked saga can be left as it is.

    Of a step that decides, and has not answered, the order says how it went if it is the order's own.
    """
    saga, state = target.saga, target.state
    if state.phase is SagaPhase.PARKED_COMPENSATING:
        return tuple(f"undo of {name}" for name in target.skippable_steps)
    remote_steps = [step for step in saga.steps if not target.is_local(step)]
    outstanding = tuple(step.name for step in remote_steps if not state.step_state(step.name).done)
    pivot = next((step for step in saga.steps if step.kind is StepKind.PIVOT), None)
    is_pivot_pending = pivot is not None and target.is_local(pivot) and not state.step_state(pivot.name).done
    if is_pivot_pending and order.status not in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED}:
        return tuple(f"undo of {step.name}" for step in remote_steps if step.compensation is not None)
    return outstanding


def decide_saga_event(
    request: AdminActionRequest, target: SagaTransaction, order: Order, at: datetime
) -> domain.OrderChangeEvent | None:
    """What the intervention means for the order of a saga. Raises Conflict."""
    match request.action_type:
        case ActionType.RETRY | ActionType.SKIP:
            return None
        case ActionType.COMPENSATE:
            return _abort_checkout(order, request.justification, at)
        case ActionType.CLOSE if target.is_checkout:
            code = target.state.undo.code if target.state.undo is not None else FORCED_CLOSE
            return _close_pending_order(order, code, request.justification, at)
        case ActionType.CLOSE:
            return _close_cancellation(target, order, at)


def _close_cancellation(target: SagaTransaction, order: Order, at: datetime) -> domain.OrderChangeEvent | None:
    """Nothing is owed: either everything was taken back, or nothing is and the order stays."""
    if target.state.undo is not None:
        return domain.reject_cancel(order, target.state.undo.code, at)
    return domain.cancel(order, at) if order.status is OrderStatus.CONFIRMED else None


def decide_uncoordinated_event(
    request: AdminActionRequest, order: Order, target: UncoordinatedTransaction, at: datetime
) -> domain.OrderChangeEvent | None:
    """What the intervention means for an order whose checkout nobody coordinates. Raises Conflict."""
    if target.status == ENDED:
        raise ConflictError(f"the transaction has ended: {target.reason}", code="already-ended")
    if request.action_type is ActionType.CLOSE:
        if not target.is_abandoned:
            raise ConflictError(
                f"the transaction still moves, it waits for {target.waits_for}", code="transaction-active"
            )
        _require_evidence_to_close(request, order, target)
        return _close_pending_order(order, FORCED_CLOSE, request.justification, at)
    if target.coordination != CHOREOGRAPHED or request.action_type is ActionType.SKIP:
        advice = "retry or compensate it" if target.coordination == CHOREOGRAPHED else "end it"
        raise ConflictError(
            f"nobody coordinates this checkout: {request.action_type} cannot be done, {advice}",
            code="no-coordinator",
        )
    if request.action_type is ActionType.RETRY:
        return _repeat_abort(order, target, at)
    if order.withdrawn or order.cancel_requested:
        raise _already_compensating_error("retry it once it is parked")
    return _abort_checkout(order, request.justification, at)


def _require_evidence_to_close(request: AdminActionRequest, order: Order, target: UncoordinatedTransaction) -> None:
    """Whoever hears of the checkout after its end must take it back: so it is withdrawn first where anybody listens."""
    if target.coordination == CHOREOGRAPHED and not (order.withdrawn or order.cancel_requested or order.is_decided):
        raise ConflictError("its services may still go on with it: compensate it first", code="checkout-not-aborted")
    if not request.evidence:
        raise ConflictError(
            "anything it did may still be owed, and nobody here knows: say what shows that nothing is (proof)",
            code="steps-outstanding",
            details={"owed": "whatever stock, charge and booking it has"},
        )


def _repeat_abort(order: Order, target: UncoordinatedTransaction, at: datetime) -> domain.CheckoutAborted:
    """Says once more that the checkout is given up: each service answers what it answered before, if it can."""
    if target.status != PARKED:
        raise ConflictError(f"the transaction is not parked, it waits for {target.waits_for}", code="not-parked")
    code = order.withdrawn or order.cancel_requested
    if not code or order.is_decided:
        raise ConflictError("the checkout was not given up, there is nothing to say again", code="checkout-not-aborted")
    return domain.CheckoutAborted(code, "said again", at)


def _abort_checkout(order: Order, justification: str, at: datetime) -> domain.CheckoutAborted | None:
    """Keeps a pending order from ever being confirmed; nothing when that is so already. Raises Conflict."""
    if order.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED}:
        raise ConflictError(f"the order is {order.status}: cancel it instead", code=f"order-{order.status}")
    return domain.abort_checkout(order, COMPENSATED_BY_OPERATOR, justification, at)


def _close_pending_order(order: Order, code: str, justification: str, at: datetime) -> domain.OrderChangeEvent | None:
    """Ends a pending order of whose checkout nothing is left; one that is decided stays as it is."""
    return None if order.is_decided else domain.close_unconfirmed(order, code, justification, at)


def build_evidence_claim(
    request: AdminActionRequest, target: AdminActionTarget, step: str, order: Order
) -> EvidenceClaim | None:
    """What must be true elsewhere, if the intervention is to leave nothing half done; `after` is the order then."""
    match request.action_type:
        case ActionType.SKIP:
            assert isinstance(target, SagaTransaction), "only a saga has steps to skip"
            is_done = target.is_checkout and target.state.phase is SagaPhase.PARKED_COMMITTING
            return EvidenceClaim(is_done, frozenset({target.get_participant(target.saga.step(step))}))
        case ActionType.CLOSE:
            return EvidenceClaim(order.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED})
        case _:
            return None


def verify_evidence(claim: EvidenceClaim, states: Sequence[ParticipantState]) -> None:
    """Raises Conflict that says which service's record is another one."""
    contradicting = [state for state in states if claim.is_contradicted_by(state)]
    if contradicting:
        expectation = "what was done must stand" if claim.is_applied else "nothing may stand"
        raise ConflictError(
            f"{expectation}, but {'; '.join(map(str, contradicting))}; with `force` it is done all the same, and the audit tells",
            code="evidence-contradicted",
            details={state.service: str(state) for state in contradicting},
        )


def _already_compensating_error(advice: str) -> ConflictError:
    return ConflictError(f"the transaction is going back already: {advice}", code="already-compensating")
