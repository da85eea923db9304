"""Model of a choreographed checkout whose charge may wait for the customer (3-D Secure), for the model checker.

The production rules say which event triggers what, and the production aggregate decides the order. The payment service
is a `PendingActionModel`. The tracker is modelled after its SQL statements, and its deadline can expire at any time.
Unlike in `choreography_model.py`, each service receives its events in any order.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import NamedTuple

from dockyard import ExecutionMode
from dockyard.choreography import tracked_rows
from dockyard.choreography.tracked_rows import ENDED, RUNNING, WAITING
from order.domain import OrderStatus
from tests.framework.guarantees.unit.checkout_model_checking import order_state_transitions
from tests.framework.guarantees.unit.checkout_model_checking.invariants import find_violation
from tests.framework.guarantees.unit.checkout_model_checking.modes.choreography_model import (
    ABORTED,
    ORDER,
    PAYMENT,
    PLACED,
    RULE_SETS,
    ChoreographyFaultBudget,
    ModelRule,
)
from tests.framework.guarantees.unit.checkout_model_checking.order_state_transitions import (
    OrderState,
)
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    REJECTED,
    ParticipantBehaviour,
    ParticipantState,
    deliver,
)
from tests.framework.guarantees.unit.checkout_model_checking.pending_action_model import (
    DO,
    FINISHED,
    UNDECIDED,
    UNDO,
    ActionState,
    Outside,
    PendingActionModel,
    Row,
)

(CHARGE_RULE,) = (rule for rule in RULE_SETS[PAYMENT].rules.values() if rule.operation is DO)
WAIT_ENDED_BY = frozenset({CHARGE_RULE.then, CHARGE_RULE.on_rejection})
# The tracker logs every participant's events. Those left out here only restart a deadline.
TRACKED = frozenset({CHARGE_RULE.on_pending, *WAIT_ENDED_BY, *RULE_SETS[ORDER].rules})
LOCAL_SERVICES = [service for service in range(len(RULE_SETS)) if service not in {ORDER, PAYMENT}]


class CheckoutState(NamedTuple):
    """One state of the model.

    Attributes:
        participants: The states of `LOCAL_SERVICES`.
        tracker: The status of the tracker's row.
        has_payment_outcome: True if the tracker has logged an event that ends the wait.
        events: The (service, event) pairs that are published and not yet consumed.
        deferred: The rules of the payment service's commands that have no result yet, one for each operation.
    """

    budget: ChoreographyFaultBudget
    payment: ActionState
    order: OrderState = order_state_transitions.PLACED
    participants: tuple[ParticipantState, ...] = (ParticipantState(),) * len(LOCAL_SERVICES)
    tracker: str = RUNNING
    has_payment_outcome: bool = False
    events: frozenset[tuple[int, str]] = frozenset()
    deferred: frozenset[ModelRule] = frozenset()

    def publish(self, event: str) -> CheckoutState:
        return self._replace(events=self.events | _deliveries(event))


Transitions = Iterator[tuple[str, CheckoutState]]


@dataclass
class PendingChargeModel:
    """A model of one checkout. A redelivery leaves a consumed event in flight, so that it arrives again at any time."""

    budget: ChoreographyFaultBudget
    payment: PendingActionModel

    def __post_init__(self) -> None:
        self._payment_steps = cache(lambda state: tuple(self.payment.successors(state)))
        self._find_payment_violation = cache(self.payment.find_violation)
        self._find_violation = cache(find_violation)

    def initial_state(self) -> CheckoutState:
        return CheckoutState(self.budget, self.payment.initial_state()).publish(PLACED)

    def successors(self, node: CheckoutState) -> Transitions:
        budget = node.budget
        for service, event in sorted(node.events):
            starts = [node._replace(events=node.events - {(service, event)})]
            if budget.redeliveries:
                starts.append(
                    node._replace(budget=budget._replace(redeliveries=budget.redeliveries - 1))
                )
            for start in starts:
                for after in self._consume(start, service, event):
                    yield f"{RULE_SETS[service].service} consumes {event}", after
        for label, payment in self._payment_steps(node.payment):
            yield f"payment: {label}", _publish_deferred(node, payment)
        yield from _aborts(node)

    def decide_order(self, order: OrderState, command: str) -> OrderState:
        return order_state_transitions.handle_command(order, command)[0]

    def begins_wait(self, node: CheckoutState) -> bool:
        """Return whether the statement `WAIT` changes the tracker's row."""
        return node.tracker in {RUNNING, WAITING} and not node.has_payment_outcome

    def _consume(self, node: CheckoutState, service: int, event: str) -> Iterator[CheckoutState]:
        if service == ORDER:
            yield self._track(node, event)
        elif service == PAYMENT:
            yield self._record_command(node, RULE_SETS[PAYMENT].rules[event])
        else:
            yield from _apply_local_rule(
                node, LOCAL_SERVICES.index(service), RULE_SETS[service].rules[event]
            )

    def _track(self, node: CheckoutState, event: str) -> CheckoutState:
        """Return the state after the order service's tracker has handled an event."""
        if event == CHARGE_RULE.on_pending:
            tracker = WAITING if self.begins_wait(node) else node.tracker
            return node._replace(
                order=order_state_transitions.ask_customer(node.order), tracker=tracker
            )
        if event in WAIT_ENDED_BY:
            return node._replace(
                has_payment_outcome=True,
                tracker=RUNNING if node.tracker == WAITING else node.tracker,
            )
        order = self.decide_order(node.order, RULE_SETS[ORDER].rules[event].effect)
        return node._replace(order=order, tracker=ENDED if order.is_decided else node.tracker)

    def _record_command(self, node: CheckoutState, rule: ModelRule) -> CheckoutState:
        """Return the state after the payment service's consumer, which leaves the calls to the background."""
        payment, _ = self.payment.begin(node.payment, rule.operation)
        node, row = _publish_deferred(node, payment), getattr(payment, rule.operation)
        if row in FINISHED:
            return node.publish(_event_for(rule, row))
        is_deferred = any(other.operation is rule.operation for other in node.deferred)
        return node if is_deferred else node._replace(deferred=node.deferred | {rule})

    def find_violation(self, node: CheckoutState) -> str:
        order, outside = node.order, node.payment.outside
        is_confirmed = order.status is OrderStatus.CONFIRMED
        if is_confirmed and (order.abort_code or order.cancel_requested):
            return "a late success revived an order"
        if is_confirmed and (outside is not Outside.SUCCEEDED or node.payment.undo is not Row.NONE):
            return "a confirmed order is not paid"
        if order.is_decided and not is_confirmed and outside in {*UNDECIDED, Outside.SUCCEEDED}:
            return "the charge of an order that was not confirmed is pending or kept"
        return (
            _find_wait_violation(node)
            or self._find_payment_violation(node.payment)
            or self._find_violation(order, node.participants)
        )

    def outcome(self, node: CheckoutState) -> str:
        """Return the status of the order and of its charge once nothing is left to do, or else an empty string."""
        is_over = (
            node.tracker == ENDED and not node.events and not node.deferred and node.payment.is_idle
        )
        return f"{node.order.status} with the charge {node.payment.outside}" if is_over else ""

    def describe(self, node: CheckoutState) -> str:
        events = [
            f"{event} for {RULE_SETS[service].service}" for service, event in sorted(node.events)
        ]
        return f"order {node.order.status}; tracker {node.tracker}; {self.payment.describe(node.payment)}; {events}"


def _find_wait_violation(node: CheckoutState) -> str:
    """Check that the order and the tracker wait for the customer when they should, and no longer."""
    order, is_waiting = node.order, node.tracker == WAITING
    can_be_confirmed = not (order.is_decided or order.abort_code or order.cancel_requested)
    if order.is_asking_customer and not can_be_confirmed:
        return "the customer is asked to pay for an order that cannot be confirmed"
    if is_waiting and (node.has_payment_outcome or not can_be_confirmed):
        return "the tracker waits although there is nothing to confirm"
    is_reported = (
        node.payment.do is Row.PENDING and (ORDER, CHARGE_RULE.on_pending) not in node.events
    )
    if is_reported and can_be_confirmed and not (is_waiting and order.is_asking_customer):
        return "the checkout does not wait for its pending charge"
    return ""


@cache
def _deliveries(event: str) -> frozenset[tuple[int, str]]:
    consumed = [
        TRACKED if service == ORDER else rule_set.rules
        for service, rule_set in enumerate(RULE_SETS)
    ]
    return frozenset(
        (service, event) for service, events in enumerate(consumed) if event and event in events
    )


def _event_for(rule: ModelRule, row: Row) -> str:
    return {
        Row.SUCCEEDED: rule.then,
        Row.REJECTED: rule.on_rejection,
        Row.PENDING: rule.on_pending,
    }.get(row, "")


def _publish_deferred(node: CheckoutState, payment: ActionState) -> CheckoutState:
    """Return the state after a step of the payment service, with the events for the outcomes that it has stored."""
    after = node._replace(payment=payment)
    for rule in node.deferred:
        old, new = (
            (node.payment.undo, payment.undo)
            if rule.operation is UNDO
            else (node.payment.do, payment.do)
        )
        if new is not old:
            after = after.publish(_event_for(rule, new))
        if new in FINISHED:
            after = after._replace(deferred=after.deferred - {rule})
    return after


def _apply_local_rule(node: CheckoutState, index: int, rule: ModelRule) -> Iterator[CheckoutState]:
    before = node.participants
    for participant, result in deliver(
        before[index], rule.operation, ExecutionMode.IMMEDIATE, ParticipantBehaviour()
    ):
        after = node._replace(participants=(*before[:index], participant, *before[index + 1 :]))
        yield after.publish(rule.on_rejection if result == REJECTED else rule.then)


def _aborts(node: CheckoutState) -> Transitions:
    """Yield the states after the customer cancels, or the tracker's deadline expires."""
    budget = node.budget

    def abort(order: OrderState, left: ChoreographyFaultBudget) -> CheckoutState:
        return node._replace(order=order, tracker=tracked_rows.ABORTED, budget=left).publish(
            ABORTED
        )

    if budget.cancels and not node.order.is_decided:
        order = order_state_transitions.request_cancel(node.order)
        yield "the customer cancels", abort(order, budget._replace(cancels=0))
    if budget.deadlines and node.tracker in {RUNNING, WAITING}:
        order = order_state_transitions.abort(node.order)
        yield (
            f"the deadline of the {node.tracker} checkout expires",
            abort(order, budget._replace(deadlines=0)),
        )
