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

from libs.kernel.errors import Conflict
from libs.kernel.fields import check
from libs.saga.definition import Kind
from libs.saga.entries import ForceClosed, Resumed, Skipped
from libs.saga.log import ENDED, PARKED
from libs.saga.machine import Phase, skippable
from services.order import domain
from services.order.domain import CHOREOGRAPHED, Order, Status
from services.order.operations import (
    ActionType,
    Intervention,
    OrderSubject,
    ProofClaim,
    Record,
    SagaSubject,
    Subject,
)

COMPENSATED = "compensated-by-operator"
FORCED_END = "force-closed"

LogEntry = Resumed | Skipped | ForceClosed


def checked(intervention: Intervention) -> Intervention:
    """The intervention, if it says on what, who, why, and on what proof. Raises Invalid."""
    for name in ("transaction_id", "operator", "justification"):
        check(name, getattr(intervention, name))
    for name, needed in (("evidence", intervention.action_type is ActionType.SKIP), ("step", False)):
        if needed or getattr(intervention, name):
            check(name, getattr(intervention, name))
    return intervention


def line_for(intervention: Intervention, subject: SagaSubject, order: Order) -> LogEntry | None:
    """What the intervention writes into a saga's log; nothing when the order's withdrawal is all it takes.

    Raises Conflict where the saga's table has no place for it, or it could leave something half done.
    """
    state, operator, justification = subject.state, intervention.operator, intervention.justification
    if state.phase is Phase.ENDED:
        raise Conflict(f"the transaction has ended: {state.outcome}", code="already-ended")
    if intervention.action_type is ActionType.COMPENSATE:
        return _turned_back(intervention, subject)
    if state.parked is None:
        raise Conflict(f"the transaction is not parked, it waits for {subject.waits_for}", code="not-parked")
    match intervention.action_type:
        case ActionType.RETRY:
            return Resumed(operator, justification)
        case ActionType.SKIP:
            return Skipped(_step_to_skip(intervention, subject), operator, justification, intervention.evidence)
        case ActionType.CLOSE:
            if not intervention.force:
                _expect_nothing_owed(subject, order)
            return ForceClosed(operator, justification)


def _turned_back(intervention: Intervention, subject: SagaSubject) -> Resumed | None:
    """A pivot that is tried again is refused by the withdrawn order, and so the machine goes back by itself."""
    state = subject.state
    if not subject.is_checkout:
        raise Conflict("a cancellation takes an order back already: retry, skip or end it", code="not-a-checkout")
    if state.phase in {Phase.COMPENSATING, Phase.PARKED_COMPENSATING}:
        what = "retry it, or skip the step it is stuck at" if state.parked is not None else "wait for it"
        raise _going_back_already(what)
    return Resumed(intervention.operator, intervention.justification) if state.parked is not None else None


def _step_to_skip(intervention: Intervention, subject: SagaSubject) -> str:
    may = subject.provable
    if intervention.step and intervention.step in may:
        return intervention.step
    if not skippable(subject.saga, subject.state):
        raise Conflict(
            "it waits for the step that decides, which nobody can prove: retry it", code="pivot-not-skippable"
        )
    if not may:
        raise Conflict(
            "what is left is the order's own, which needs no proof: retry or end it", code="local-step-not-skippable"
        )
    if intervention.step:
        raise Conflict(f"{intervention.step} cannot be skipped; what can: {', '.join(may)}", code="not-skippable")
    return may[0]


def _expect_nothing_owed(subject: SagaSubject, order: Order) -> None:
    left = owed(subject, order)
    if left:
        raise Conflict(
            f"this may still be owed: {', '.join(left)}; retry it, or skip each with a proof",
            code="steps-outstanding",
            details={"owed": ", ".join(left)},
        )


def owed(subject: SagaSubject, order: Order) -> tuple[str, ...]:
    """What may still have to be done or undone elsewhere before a parked saga can be left as it is.

    Of a step that decides, and has not answered, the order says how it went if it is the order's own.
    """
    saga, state = subject.saga, subject.state
    if state.phase is Phase.PARKED_COMPENSATING:
        return tuple(f"undo of {name}" for name in subject.provable)
    others = [step for step in saga.steps if not subject.is_own(step)]
    left = tuple(step.name for step in others if not state.of(step.name).done)
    pivot = next((step for step in saga.steps if step.kind is Kind.PIVOT), None)
    is_open = pivot is not None and subject.is_own(pivot) and not state.of(pivot.name).done
    if is_open and order.status not in {Status.CONFIRMED, Status.SHIPPED}:
        return tuple(f"undo of {step.name}" for step in others if step.undone_by is not None)
    return left


def event_of_saga(intervention: Intervention, subject: SagaSubject, order: Order, at: datetime) -> domain.Change | None:
    """What the intervention means for the order of a saga. Raises Conflict."""
    match intervention.action_type:
        case ActionType.RETRY | ActionType.SKIP:
            return None
        case ActionType.COMPENSATE:
            return _withdrawal(order, intervention.justification, at)
        case ActionType.CLOSE if subject.is_checkout:
            code = subject.state.undo.code if subject.state.undo is not None else FORCED_END
            return _settlement(order, code, intervention.justification, at)
        case ActionType.CLOSE:
            return _end_of_cancellation(subject, order, at)


def _end_of_cancellation(subject: SagaSubject, order: Order, at: datetime) -> domain.Change | None:
    """Nothing is owed: either everything was taken back, or nothing is and the order stays."""
    if subject.state.undo is not None:
        return domain.refuse_cancel(order, subject.state.undo.code, at)
    return domain.cancel(order, at) if order.status is Status.CONFIRMED else None


def event_of_order(
    intervention: Intervention, order: Order, subject: OrderSubject, at: datetime
) -> domain.Change | None:
    """What the intervention means for an order whose checkout nobody coordinates. Raises Conflict."""
    if subject.status == ENDED:
        raise Conflict(f"the transaction has ended: {subject.reason}", code="already-ended")
    if intervention.action_type is ActionType.CLOSE:
        if not subject.is_abandoned:
            raise Conflict(f"the transaction still moves, it waits for {subject.waits_for}", code="transaction-active")
        _expect_proof_of_nothing_owed(intervention, order, subject)
        return _settlement(order, FORCED_END, intervention.justification, at)
    if subject.coordination != CHOREOGRAPHED or intervention.action_type is ActionType.SKIP:
        possible = "retry or compensate it" if subject.coordination == CHOREOGRAPHED else "end it"
        raise Conflict(
            f"nobody coordinates this checkout: {intervention.action_type} cannot be done, {possible}",
            code="no-coordinator",
        )
    if intervention.action_type is ActionType.RETRY:
        return _said_again(order, subject, at)
    if order.withdrawn or order.cancel_requested:
        raise _going_back_already("retry it once it is parked")
    return _withdrawal(order, intervention.justification, at)


def _expect_proof_of_nothing_owed(intervention: Intervention, order: Order, subject: OrderSubject) -> None:
    """Whoever hears of the checkout after its end must take it back: so it is withdrawn first where anybody listens."""
    if subject.coordination == CHOREOGRAPHED and not (order.withdrawn or order.cancel_requested or order.decided):
        raise Conflict("its services may still go on with it: compensate it first", code="checkout-not-aborted")
    if not intervention.evidence:
        raise Conflict(
            "anything it did may still be owed, and nobody here knows: say what shows that nothing is (proof)",
            code="steps-outstanding",
            details={"owed": "whatever stock, charge and booking it has"},
        )


def _said_again(order: Order, subject: OrderSubject, at: datetime) -> domain.CheckoutAborted:
    """Says once more that the checkout is given up: each service answers what it answered before, if it can."""
    if subject.status != PARKED:
        raise Conflict(f"the transaction is not parked, it waits for {subject.waits_for}", code="not-parked")
    code = order.withdrawn or order.cancel_requested
    if not code or order.decided:
        raise Conflict("the checkout was not given up, there is nothing to say again", code="checkout-not-aborted")
    return domain.CheckoutAborted(code, "said again", at)


def _withdrawal(order: Order, justification: str, at: datetime) -> domain.CheckoutAborted | None:
    """Keeps a pending order from ever being confirmed; nothing when that is so already. Raises Conflict."""
    if order.status in {Status.CONFIRMED, Status.SHIPPED}:
        raise Conflict(f"the order is {order.status}: cancel it instead", code=f"order-{order.status}")
    return domain.withdraw(order, COMPENSATED, justification, at)


def _settlement(order: Order, code: str, justification: str, at: datetime) -> domain.Change | None:
    """Ends a pending order of whose checkout nothing is left; one that is decided stays as it is."""
    return None if order.decided else domain.end_unconfirmed(order, code, justification, at)


def claim_of(intervention: Intervention, subject: Subject, step: str, after: Order) -> ProofClaim | None:
    """What must be true elsewhere, if the intervention is to leave nothing half done; `after` is the order then."""
    match intervention.action_type:
        case ActionType.SKIP:
            assert isinstance(subject, SagaSubject), "only a saga has steps to skip"
            is_done = subject.is_checkout and subject.state.phase is Phase.PARKED_COMMITTING
            return ProofClaim(is_done, frozenset({subject.participant(subject.saga.step(step))}))
        case ActionType.CLOSE:
            return ProofClaim(after.status in {Status.CONFIRMED, Status.SHIPPED})
        case _:
            return None


def expect_no_contradiction(claim: ProofClaim, records: Sequence[Record]) -> None:
    """Raises Conflict that says which service's record is another one."""
    others = [record for record in records if claim.is_contradicted(record)]
    if others:
        wanted = "what was done must stand" if claim.stands else "nothing may stand"
        raise Conflict(
            f"{wanted}, but {'; '.join(map(str, others))}; with `force` it is done all the same, and the audit tells",
            code="evidence-contradicted",
            details={record.service: str(record) for record in others},
        )


def _going_back_already(what: str) -> Conflict:
    return Conflict(f"the transaction is going back already: {what}", code="already-compensating")
