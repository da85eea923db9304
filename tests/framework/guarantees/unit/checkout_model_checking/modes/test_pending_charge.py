"""Model checking tests that a choreographed checkout with 3-D Secure keeps the money only for a confirmed order."""

import pytest

from dockyard.choreography.tracked_rows import RUNNING, WAITING
from order.domain import OrderStatus
from tests.framework.guarantees.unit.checkout_model_checking.model_checker import (
    InvariantViolationError,
    StateCountReporter,
    explore,
)
from tests.framework.guarantees.unit.checkout_model_checking.modes.choreography_model import (
    ChoreographyFaultBudget as Budget,
)
from tests.framework.guarantees.unit.checkout_model_checking.modes.pending_charge_model import (
    CheckoutState,
    PendingChargeModel,
)
from tests.framework.guarantees.unit.checkout_model_checking.order_state_transitions import (
    OrderState,
)
from tests.framework.guarantees.unit.checkout_model_checking.pending_action_model import (
    ActionBudget,
    PendingActionModel,
)

# Each case has the checkout's budget, the number of webhooks, and the number of payment replicas.
QUICK = [
    (Budget(redeliveries=1), 1, 1),
    (Budget(cancels=1, deadlines=1), 1, 1),
    (Budget(deadlines=1, redeliveries=1), 0, 1),
]
SWEEP = [
    (Budget(cancels=1, deadlines=1, redeliveries=2), 0, 1),
    (Budget(deadlines=1, redeliveries=1), 1, 2),
]


def _describe(value: object) -> str:
    if isinstance(value, Budget):
        return ",".join(f"{name}={count}" for name, count in value._asdict().items() if count)
    return str(value)


@pytest.mark.parametrize(
    ("budget", "webhooks", "replicas"),
    [*QUICK, *(pytest.param(*case, marks=pytest.mark.sweep) for case in SWEEP)],
    ids=_describe,
)
def test_money_is_kept_if_and_only_if_the_order_is_confirmed(
    budget: Budget, webhooks: int, replicas: int, report: StateCountReporter
) -> None:
    # Only an abort ends the checkout if the customer never decides.
    can_abort = bool(budget.cancels or budget.deadlines)
    payment = PendingActionModel(
        ActionBudget(webhooks=webhooks), replicas, may_never_decide=can_abort
    )

    result = explore(PendingChargeModel(budget, payment))

    report(
        f"choreographed with 3-D Secure {_describe(budget)},webhooks={webhooks},replicas={replicas}",
        result,
    )
    statuses = ["rejected", "cancelled"] if budget.cancels else ["rejected"]
    unpaid = {
        f"{status} with the charge {charge}"
        for status in statuses
        for charge in ("unknown", "rejected", "compensated")
    }
    assert set(result.ends) == {"confirmed with the charge succeeded", *unpaid}


class ConfirmsAfterAbort(PendingChargeModel):
    def decide_order(self, order: OrderState, command: str) -> OrderState:
        if command == "confirm-order" and not order.is_decided:
            return order._replace(status=OrderStatus.CONFIRMED, is_asking_customer=False)
        return super().decide_order(order, command)


class WaitsAfterOutcome(PendingChargeModel):
    def begins_wait(self, node: CheckoutState) -> bool:
        return node.tracker in {RUNNING, WAITING}


@pytest.mark.parametrize(
    ("model", "budget", "violation"),
    [
        (ConfirmsAfterAbort, Budget(deadlines=1), "a late success revived an order"),
        (WaitsAfterOutcome, Budget(), "the tracker waits although there is nothing to confirm"),
    ],
    ids=["confirms-after-abort", "waits-after-outcome"],
)
def test_model_checker_detects_injected_bugs(
    model: type[PendingChargeModel], budget: Budget, violation: str
) -> None:
    with pytest.raises(InvariantViolationError, match=f"^{violation}"):
        explore(model(budget, PendingActionModel(ActionBudget())))
