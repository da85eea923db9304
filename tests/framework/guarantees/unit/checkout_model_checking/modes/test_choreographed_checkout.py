"""Model checking tests that an event-driven (choreographed) checkout is consistent in every reachable state."""

import pytest

from tests.framework.guarantees.unit.checkout_model_checking.model_checker import (
    StateCountReporter,
    explore,
)
from tests.framework.guarantees.unit.checkout_model_checking.modes.choreography_model import (
    ChoreographyFaultBudget,
    ChoreographyModel,
)
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    ParticipantBehaviour,
)


def test_fault_free_checkout_is_confirmed_or_rejected(report: StateCountReporter) -> None:
    result = explore(ChoreographyModel(ChoreographyFaultBudget()))
    report("choreographed", result)
    assert set(result.ends) == {"confirmed", "rejected"}


@pytest.mark.parametrize(
    "behaviour",
    [ParticipantBehaviour(), ParticipantBehaviour(calls_provider=True)],
    ids=["immediate", "calls-provider"],
)
@pytest.mark.parametrize(
    "budget",
    [
        ChoreographyFaultBudget(cancels=1, deadlines=1),
        # The second abort waits behind a first one that has failed.
        ChoreographyFaultBudget(deadlines=1, republishes=1, failures=1),
        # A redelivery bypasses the inbox, so the barrier alone must preserve the invariants.
        ChoreographyFaultBudget(cancels=1, redeliveries=1),
        # Only the deadline ends a checkout whose forward trigger is skipped, or stays a dead letter.
        ChoreographyFaultBudget(deadlines=1, skips=1, failures=2),
    ],
    ids=lambda budget: ",".join(
        f"{name}={count}" for name, count in budget._asdict().items() if count
    ),
)
def test_invariants_hold_and_every_checkout_terminates(
    budget: ChoreographyFaultBudget, behaviour: ParticipantBehaviour, report: StateCountReporter
) -> None:
    result = explore(ChoreographyModel(budget, behaviour))
    budget_label = ",".join(f"{name}={count}" for name, count in budget._asdict().items() if count)
    report(f"choreographed{' with a provider' * behaviour.calls_provider} {budget_label}", result)
    assert {"confirmed", "rejected"} <= set(result.ends)
    assert ("cancelled" in result.ends) == bool(budget.cancels)
