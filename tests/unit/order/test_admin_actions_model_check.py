"""Model checking tests that no sequence of permitted operator actions leaves an order's saga half applied.

The order service's production code decides each action, and `tests/unit/saga/model_checker.py` explores the states.
Each step has one attempt. Remote steps are all handled alike, so most of them are omitted.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from dockyard.errors import ConflictError
from dockyard.saga.definition import RetryPolicy, SagaPlan, StepKind
from dockyard.saga.log_entries import CancelRequested
from dockyard.saga.state_machine import FORCED, SagaPhase, SagaState
from order import admin_action_rules, domain
from order.admin_action_rules import (
    COMPENSATED_BY_OPERATOR,
    AdminSagaLogEntry,
    decide_log_entry,
    decide_saga_event,
)
from order.admin_ports import AdminActionRequest, AdminActionType, SagaActionTarget
from order.domain import Order
from order.saga import CANCELLATION, CHECKOUT, CHECKOUT_TCC, CHECKOUT_TWO_PHASE
from tests.unit.order.builders import LATER, make_order, make_saga_transaction
from tests.unit.saga.model_checker import (
    DONE,
    PARKED,
    REJECTED,
    FaultBudget,
    InvariantViolationError,
    ModelCheckerNode,
    ModelledParticipantState,
    ModelledParticipantStates,
    SagaModelChecker,
)

SINGLE_ATTEMPT = RetryPolicy(attempts_max=1)


def with_steps(saga: SagaPlan, *names: str) -> SagaPlan:
    """Return a copy of a saga that has only the named steps, with one attempt each."""
    steps = tuple(replace(saga.step(name), retry=SINGLE_ATTEMPT, undo_retry=SINGLE_ATTEMPT) for name in names)
    return SagaPlan(saga.name, steps)


SMALL_CHECKOUT = with_steps(CHECKOUT, "place-order", "charge", "confirm-order")
SMALL_TCC = with_steps(CHECKOUT_TCC, "place-order", "hold-stock", "decide-confirm", "confirm-stock")
SMALL_TWO_PHASE = with_steps(
    CHECKOUT_TWO_PHASE, "place-order", "prepare-stock", "prepare-payment", "decide-commit", "commit-stock"
)
SMALL_CANCELLATION = with_steps(CANCELLATION, "request-cancel", "cancel-booking", "refund", "mark-cancelled")


class AdminActionModelChecker(SagaModelChecker):
    """A saga model checker that also explores operator actions (retry, skip, compensate, close) on an order.

    The order service's production rules decide each action, which may also update the order.
    """

    def _recovery_steps(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        log = self._states[node.log]
        if log.phase not in PARKED:
            yield from super()._recovery_steps(node)
            return
        for action_type, step in self._actions_within_budget(node.budget, log):
            yield from self._apply_action(node, action_type, step)

    def _actions_within_budget(self, budget: FaultBudget, log: SagaState) -> Iterator[tuple[AdminActionType, str]]:
        if budget.resumes:
            yield AdminActionType.RETRY, ""
        if budget.forced:
            yield AdminActionType.CLOSE, ""
        if budget.cancels:
            yield AdminActionType.COMPENSATE, ""
        for step in self._names if budget.skips else ():
            yield AdminActionType.SKIP, step

    def _apply_action(
        self, node: ModelCheckerNode, action_type: AdminActionType, step: str
    ) -> Iterator[ModelCheckerNode]:
        log = self._states[node.log]
        entry, event = self._decide(node, action_type, step)
        if entry is None or (action_type is AdminActionType.SKIP and not self._has_evidence(node, step, log.phase)):
            return
        fenced = tuple(coordinator._replace(is_last_writer=False) for coordinator in node.coordinators)
        written = self._intern(self.rules.apply(log, entry))
        yield ModelCheckerNode(
            written, fenced, self._apply_event(node.participants, event), spend_budget(node.budget, action_type)
        )

    def _cancels(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        """Yield the model checker's next states after an operator requests compensation of a running saga.

        The order's abort is durable, but the coordinator may or may not be notified.
        """
        log = self._states[node.log]
        if not node.budget.cancels or log.phase in {*PARKED, SagaPhase.ENDED}:
            return
        entry, event = self._decide(node, AdminActionType.COMPENSATE, "")
        assert entry is None, "only the owner of a running saga may write to its log"
        if event is None:
            return
        aborted = node._replace(
            participants=self._apply_event(node.participants, event),
            budget=spend_budget(node.budget, AdminActionType.COMPENSATE),
        )
        yield aborted
        for index, coordinator in enumerate(node.coordinators):
            if self._states[coordinator.state].outcome is None:
                notified = self.rules.apply(
                    self._states[coordinator.state], CancelRequested("wrong price", COMPENSATED_BY_OPERATOR)
                )
                yield self._replace_coordinator(aborted, index, coordinator._replace(state=self._intern(notified)))

    def _decide(
        self, node: ModelCheckerNode, action_type: AdminActionType, step: str
    ) -> tuple[AdminSagaLogEntry | None, domain.OrderChangeEvent | None]:
        target, order = make_saga_transaction(self.saga, self._states[node.log]), self._derive_order(node.participants)
        request = AdminActionRequest("k", action_type, "ord_1", "olga", "test", step, "ticket 7")
        try:
            return decide_log_entry(request, target, order), decide_saga_event(request, target, order, LATER)
        except ConflictError:
            return None, None

    def _derive_order(self, participants: ModelledParticipantStates) -> Order:
        """Rebuild an order from the model checker's state of the saga steps that run in the order service."""
        effects = dict(zip(self._names, participants, strict=True))
        pivot = next(effects[step.name] for step in self.saga.steps if step.kind is StepKind.PIVOT)
        if self.saga.name == CANCELLATION.name:
            events: list[domain.OrderChangeEvent] = [
                domain.OrderConfirmed(LATER),
                domain.CancelRequested("too late", LATER),
            ]
            if effects["mark-cancelled"].row == DONE:
                events.append(domain.OrderCancelled("too late", LATER))
            elif effects["request-cancel"].undone:
                events.append(domain.CancelRejected("shipped", LATER))
            return make_order(*events)
        if pivot.row == DONE:
            return make_order(domain.OrderConfirmed(LATER))
        aborted = [domain.CheckoutAborted(COMPENSATED_BY_OPERATOR, "", LATER)] if pivot.row == REJECTED else []
        closed = "place-order" in effects and effects["place-order"].undone
        return make_order(*aborted, *([domain.OrderRejected("no", "", LATER)] if closed else []))

    def _apply_event(
        self, participants: ModelledParticipantStates, event: domain.OrderChangeEvent | None
    ) -> ModelledParticipantStates:
        """Return the modelled participant states after an order event, as if its local saga step had run."""
        match event:
            case None:
                return participants
            case domain.CheckoutAborted():
                return self._with_effect(
                    participants,
                    self._pivot_index(),
                    ModelledParticipantState(row=REJECTED, late=participants[self._pivot_index()].late),
                )
            case domain.OrderRejected():
                return self._with_effect(
                    participants, self._names.index("place-order"), ModelledParticipantState(DONE, undone=True)
                )
            case domain.CancelRejected():
                return self._with_effect(
                    participants, self._names.index("request-cancel"), ModelledParticipantState(DONE, undone=True)
                )
            case domain.OrderCancelled():
                return self._with_effect(
                    participants, self._names.index("mark-cancelled"), ModelledParticipantState(DONE)
                )
            case _:
                raise AssertionError(f"no admin action produces {event}")

    def _pivot_index(self) -> int:
        return next(index for index, step in enumerate(self.saga.steps) if step.kind is StepKind.PIVOT)

    def _with_effect(
        self, participants: ModelledParticipantStates, index: int, effect: ModelledParticipantState
    ) -> ModelledParticipantStates:
        return (*participants[:index], effect, *participants[index + 1 :])

    def _check_end(self, node: ModelCheckerNode) -> None:
        super()._check_end(node)
        if self._states[node.log].outcome == FORCED:
            active = [effect.is_applied for effect in node.participants]
            self._expect(all(active) or not any(active), "ended, but with partial effects", node)
            has_late_command = any(effect.late and not effect.row for effect in node.participants)
            self._expect(not has_late_command, "ended, but a delayed action can still take effect", node)


def spend_budget(budget: FaultBudget, action_type: AdminActionType) -> FaultBudget:
    match action_type:
        case AdminActionType.RETRY:
            return budget._replace(resumes=budget.resumes - 1)
        case AdminActionType.SKIP:
            return budget._replace(skips=budget.skips - 1)
        case AdminActionType.COMPENSATE:
            return budget._replace(cancels=budget.cancels - 1)
        case AdminActionType.CLOSE:
            return budget._replace(forced=budget.forced - 1)


EACH_ACTION_ONCE = FaultBudget(cancels=1, resumes=1, skips=1, forced=1)


@pytest.mark.parametrize(
    ("saga", "budget"),
    [
        (SMALL_CHECKOUT, EACH_ACTION_ONCE),
        (SMALL_CHECKOUT, FaultBudget(crashes=1, cancels=1, skips=1, forced=1)),
        (SMALL_CHECKOUT, FaultBudget(rivals=1, cancels=1, forced=1)),
        (SMALL_TCC, EACH_ACTION_ONCE),
        (SMALL_TCC, FaultBudget(crashes=1, cancels=1, forced=1)),
        (SMALL_TWO_PHASE, EACH_ACTION_ONCE),
        (SMALL_CANCELLATION, FaultBudget(crashes=1, resumes=1, skips=2, forced=1)),
        (SMALL_CANCELLATION, EACH_ACTION_ONCE._replace(outages=1)),
    ],
    ids=lambda value: value.name if isinstance(value, SagaPlan) else "",
)
def test_no_admin_action_sequence_leaves_partial_effects(saga: SagaPlan, budget: FaultBudget) -> None:
    result = AdminActionModelChecker(saga, budget).run()
    print(f"{saga.name}: {result.visited} states, ends {sorted({outcome for outcome, _ in result.end_states})}")
    assert result.visited > 500
    assert {"completed", "compensated", FORCED} <= {outcome for outcome, _ in result.end_states}


def _nothing_outstanding(target: SagaActionTarget, order: Order) -> tuple[str, ...]:
    return ()


def _outstanding_from_log_only(target: SagaActionTarget, order: Order) -> tuple[str, ...]:
    return tuple(
        step.name
        for step in target.saga.steps
        if not target.is_local(step) and not target.state.step_state(step.name).done
    )


@pytest.mark.parametrize(
    ("saga", "list_outstanding"),
    [
        (SMALL_CHECKOUT, _nothing_outstanding),
        (SMALL_TCC, _nothing_outstanding),
        (SMALL_TWO_PHASE, _nothing_outstanding),
        (SMALL_CANCELLATION, _nothing_outstanding),
        (SMALL_CHECKOUT, _outstanding_from_log_only),
    ],
    ids=lambda value: value.name if isinstance(value, SagaPlan) else value.__name__,
)
def test_exploration_detects_a_close_with_outstanding_steps(
    saga: SagaPlan,
    list_outstanding: Callable[[SagaActionTarget, Order], tuple[str, ...]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(admin_action_rules, "list_outstanding_steps", list_outstanding)
    with pytest.raises(InvariantViolationError, match="ended, but"):
        AdminActionModelChecker(saga, EACH_ACTION_ONCE).run()
