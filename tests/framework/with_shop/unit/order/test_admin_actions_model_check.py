"""Model checking tests that no sequence of permitted operator actions leaves an order's saga half applied.

The production code decides each action, and `tests/framework/saga/unit/model_checker.py` explores the states.
Each step has one attempt. Remote steps are all handled alike, so most of them are omitted.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

import order.checkout.coordinator  # noqa: F401  (it adds a hook to CHECKOUT, which must precede compilation)
from dockyard import ConflictError, Saga
from dockyard.admin import repair_rules as rules
from dockyard.admin.saga_timeline import SagaTarget
from dockyard.admin.types import OperatorActionType, OperatorRequest
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.saga.declaration.builder import compile_saga
from dockyard.saga.declaration.compiler import CompiledSaga
from dockyard.saga.declaration.definition import Decision, Step, StepKind
from dockyard.saga.log.entries import AnyLogEntry, CancelRequested
from dockyard.saga.log.interface import SagaInstance, StoredSaga
from dockyard.saga.state_machine import FORCED, SagaPhase, SagaState
from order.checkout.cancellation import CANCELLATION
from order.checkout.orchestrated import CHECKOUT
from tests.framework.saga.unit.model_checker import (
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

SINGLE_ATTEMPT = RetryPolicy(max_attempts=1)
STORED = StoredSaga(
    SagaInstance("ord_1", "checkout", 1, {}, "", datetime(2026, 1, 31, tzinfo=UTC)), "", ()
)


def with_steps(saga: Saga[Any], *names: str) -> CompiledSaga:
    """Compile a saga with only the named steps, and one attempt for each."""
    compiled = compile_saga(saga)
    steps = tuple(
        replace(compiled.plan.step(name), retry=SINGLE_ATTEMPT, undo_retry=SINGLE_ATTEMPT)
        for name in names
    )
    return replace(compiled, plan=replace(compiled.plan, steps=steps))


SMALL_CHECKOUT = with_steps(CHECKOUT, "place-order", "charge", "confirm-order")
SMALL_TCC = with_steps(
    CHECKOUT.as_tcc(parallel=True), "place-order", "hold-stock", "decide-confirm", "confirm-stock"
)
SMALL_TWO_PHASE = with_steps(
    CHECKOUT.as_two_phase(),
    "place-order",
    "prepare-stock",
    "prepare-payment",
    "decide-commit",
    "commit-stock",
)
SMALL_CANCELLATION = with_steps(
    CANCELLATION, "request-cancel", "cancel-booking", "refund", "mark-cancelled"
)


class AdminActionModelChecker(SagaModelChecker):
    """A saga model checker that also explores operator actions, which the production rules decide."""

    def __init__(self, compiled: CompiledSaga, budget: FaultBudget) -> None:
        super().__init__(compiled.plan, budget)
        self._compiled = compiled
        self._pivot = next(
            index for index, step in enumerate(self.saga.steps) if step.kind is StepKind.PIVOT
        )

    def _recovery_steps(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        log = self._states[node.log]
        if log.phase not in PARKED:
            yield from super()._recovery_steps(node)
            return
        for action_type, step in self._actions_within_budget(node.budget, log):
            yield from self._apply_action(node, action_type, step)

    def _actions_within_budget(
        self, budget: FaultBudget, log: SagaState
    ) -> Iterator[tuple[OperatorActionType, str]]:
        if budget.resumes:
            yield OperatorActionType.RETRY, ""
        if budget.forced:
            yield OperatorActionType.CLOSE, ""
        if budget.cancels:
            yield OperatorActionType.COMPENSATE, ""
        for step in self._names if budget.skips else ():
            yield OperatorActionType.SKIP, step

    def _apply_action(
        self, node: ModelCheckerNode, action_type: OperatorActionType, step: str
    ) -> Iterator[ModelCheckerNode]:
        log = self._states[node.log]
        is_allowed, entry = self._decide(node, action_type, step)
        if not is_allowed or (
            action_type is OperatorActionType.SKIP and not self._has_evidence(node, step, log.phase)
        ):
            return
        assert entry is not None, "an action on a parked saga is logged"
        fenced = tuple(
            coordinator._replace(is_last_writer=False) for coordinator in node.coordinators
        )
        written = self._intern(self.rules.apply(log, entry))
        yield ModelCheckerNode(
            written,
            fenced,
            self._local_effects(node, action_type),
            spend_budget(node.budget, action_type),
        )

    def _cancels(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        """Yield the states after an operator aborts a running saga, whose coordinator may or may not be notified."""
        log = self._states[node.log]
        if not node.budget.cancels or log.phase in {*PARKED, SagaPhase.ENDED}:
            return
        is_allowed, entry = self._decide(node, OperatorActionType.COMPENSATE, "")
        assert entry is None, "only the owner of a running saga may write to its log"
        if not is_allowed:
            return
        aborted = node._replace(
            participants=self._local_effects(node, OperatorActionType.COMPENSATE),
            budget=spend_budget(node.budget, OperatorActionType.COMPENSATE),
        )
        yield aborted
        for index, coordinator in enumerate(node.coordinators):
            if self._states[coordinator.state].outcome is None:
                notified = self.rules.apply(
                    self._states[coordinator.state],
                    CancelRequested("wrong price", rules.COMPENSATED_BY_OPERATOR),
                )
                yield self._replace_coordinator(
                    aborted, index, coordinator._replace(state=self._intern(notified))
                )

    def _target(self, node: ModelCheckerNode) -> tuple[SagaTarget, Decision]:
        """Return the saga as an operator finds it. A local pivot commits together with the decision."""
        is_committed = self._compiled.is_abortable and node.participants[self._pivot].row == DONE
        target = SagaTarget(self._compiled, STORED, self._states[node.log])
        return target, Decision.COMMIT if is_committed else Decision.OPEN

    def _decide(
        self, node: ModelCheckerNode, action_type: OperatorActionType, step: str
    ) -> tuple[bool, AnyLogEntry | None]:
        request = OperatorRequest("k", action_type, "ord_1", "olga", "test", step, "ticket 7")
        try:
            return True, rules.decide_log_entry(request, *self._target(node))
        except ConflictError:
            return False, None

    def _local_effects(
        self, node: ModelCheckerNode, action_type: OperatorActionType
    ) -> ModelledParticipantStates:
        """Return the states of the steps after what an action commits in the coordinator's own database."""
        (target, decision), effects = self._target(node), list(node.participants)
        is_close, completes = action_type is OperatorActionType.CLOSE, target.completes(decision)
        if self._compiled.is_abortable and (
            action_type is OperatorActionType.COMPENSATE or (is_close and not completes)
        ):
            effects[self._pivot] = effects[self._pivot]._replace(row=REJECTED)
        for activity in rules.list_closing_activities(target, decision) if is_close else ():
            effects[self._names.index(activity.key)] = ModelledParticipantState(
                DONE, undone=not completes
            )
        return tuple(effects)

    def _check_end(self, node: ModelCheckerNode) -> None:
        super()._check_end(node)
        if self._states[node.log].outcome == FORCED:
            active = [effect.is_applied for effect in node.participants]
            self._expect(all(active) or not any(active), "ended, but with partial effects", node)
            has_late_command = any(effect.late and not effect.row for effect in node.participants)
            self._expect(
                not has_late_command, "ended, but a delayed action can still take effect", node
            )


def spend_budget(budget: FaultBudget, action_type: OperatorActionType) -> FaultBudget:
    match action_type:
        case OperatorActionType.RETRY:
            return budget._replace(resumes=budget.resumes - 1)
        case OperatorActionType.SKIP:
            return budget._replace(skips=budget.skips - 1)
        case OperatorActionType.COMPENSATE:
            return budget._replace(cancels=budget.cancels - 1)
        case OperatorActionType.CLOSE:
            return budget._replace(forced=budget.forced - 1)
        case OperatorActionType.SIGNAL:
            raise AssertionError("these sagas have no wait")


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
    ids=lambda value: value.plan.name if isinstance(value, CompiledSaga) else "",
)
def test_no_admin_action_sequence_leaves_partial_effects(
    saga: CompiledSaga, budget: FaultBudget
) -> None:
    result = AdminActionModelChecker(saga, budget).run()
    print(
        f"{saga.plan.name}: {result.visited} states, ends {sorted({outcome for outcome, _ in result.end_states})}"
    )
    assert result.visited > 500
    assert {"completed", "compensated", FORCED} <= {outcome for outcome, _ in result.end_states}


Remaining = list[tuple[str, Step]]


def _nothing_outstanding(target: SagaTarget, decision: Decision) -> Remaining:
    return []


def _outstanding_from_log_only(target: SagaTarget, decision: Decision) -> Remaining:
    return [
        (step.name, step)
        for step in target.saga.plan.steps
        if not target.state.step_state(step.name).done
    ]


@pytest.mark.parametrize(
    ("saga", "list_outstanding"),
    [
        (SMALL_CHECKOUT, _nothing_outstanding),
        (SMALL_TCC, _nothing_outstanding),
        (SMALL_TWO_PHASE, _nothing_outstanding),
        (SMALL_CANCELLATION, _nothing_outstanding),
        (SMALL_CHECKOUT, _outstanding_from_log_only),
    ],
    ids=lambda value: value.plan.name if isinstance(value, CompiledSaga) else value.__name__,
)
def test_exploration_detects_a_close_with_outstanding_steps(
    saga: CompiledSaga,
    list_outstanding: Callable[[SagaTarget, Decision], Remaining],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(rules, "_remaining_work", list_outstanding)
    with pytest.raises(InvariantViolationError, match="ended, but"):
        AdminActionModelChecker(saga, EACH_ACTION_ONCE).run()
