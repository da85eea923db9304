"""Model checking tests of a pending action, in every order of decision, webhook, poll, compensation and crash."""

from dataclasses import replace

import pytest

from dockyard.idempotency.barrier import Operation
from dockyard.participant.external.plan import Decision, NoCall, StepState
from tests.framework.guarantees.unit.checkout_model_checking.model_checker import (
    InvariantViolationError,
    StateCountReporter,
    explore,
)
from tests.framework.guarantees.unit.checkout_model_checking.pending_action_model import (
    ActionBudget,
    ActionState,
    Attempt,
    PendingActionModel,
)

ONE_OF_EACH = ActionBudget(dos=1, undos=1, webhooks=1)


@pytest.mark.parametrize(
    "can_cancel", [True, False], ids=["with-cancel-pending", "without-cancel-pending"]
)
@pytest.mark.parametrize(
    ("budget", "replicas"),
    [
        (ONE_OF_EACH, 2),
        pytest.param(ActionBudget(dos=2, undos=2, webhooks=2), 3, marks=pytest.mark.sweep),
    ],
    ids=["two-replicas", "three-replicas-and-duplicates"],
)
def test_a_compensation_leaves_nothing_pending_or_in_effect(
    budget: ActionBudget, replicas: int, can_cancel: bool, report: StateCountReporter
) -> None:
    result = explore(PendingActionModel(budget, replicas, can_cancel, may_never_decide=can_cancel))
    report(f"pending action on {replicas} replicas, can_cancel={can_cancel}", result)
    assert set(result.ends) == {"unknown", "rejected", "compensated"}


def test_an_action_that_is_not_compensated_gets_the_result_of_the_outside_system(
    report: StateCountReporter,
) -> None:
    result = explore(PendingActionModel(ActionBudget(dos=2, webhooks=2), replicas=2))
    report("pending action without a compensation", result)
    assert set(result.ends) == {"succeeded", "rejected"}


def test_a_compensation_without_cancel_pending_needs_a_decision_of_the_outside_system() -> None:
    with pytest.raises(InvariantViolationError, match=r"^no terminal state is reachable"):
        explore(PendingActionModel(ONE_OF_EACH, can_cancel=False, may_never_decide=True))


def test_an_operator_resolves_a_call_safely_only_while_no_attempt_is_in_flight(
    report: StateCountReporter,
) -> None:
    result = explore(PendingActionModel(ONE_OF_EACH, replicas=2, has_operator=True))
    report("pending action with an operator", result)
    assert set(result.ends) == {"unknown", "rejected", "compensated"}
    with pytest.raises(InvariantViolationError, match=r"^the stored result differs"):
        explore(ResolvesDuringCall(ONE_OF_EACH, has_operator=True))


class ResolvesDuringCall(PendingActionModel):
    def is_call_in_flight(self, node: ActionState) -> bool:
        return False


class SkipsPendingAction(PendingActionModel):
    def decide(self, operation: Operation, step: StepState) -> Decision:
        return (
            NoCall.NO_EFFECT
            if operation is Operation.UNDO and step.is_pending
            else super().decide(operation, step)
        )


class NeverCancels(PendingActionModel):
    def decide(self, operation: Operation, step: StepState) -> Decision:
        return super().decide(operation, replace(step, is_pending=False))


class IgnoresRefreshDuringCall(PendingActionModel):
    def finish_action(self, node: ActionState, attempt: Attempt) -> ActionState:
        return super().finish_action(node, attempt._replace(is_stale=False))


@pytest.mark.parametrize(
    ("model", "violation"),
    [
        (SkipsPendingAction, "an action is pending or in effect after its compensation"),
        (NeverCancels, "no terminal state is reachable"),
        (IgnoresRefreshDuringCall, "a webhook was lost"),
    ],
)
def test_model_checker_detects_injected_bugs(
    model: type[PendingActionModel], violation: str
) -> None:
    with pytest.raises(InvariantViolationError, match=f"^{violation}"):
        explore(model(ONE_OF_EACH, may_never_decide=True))
