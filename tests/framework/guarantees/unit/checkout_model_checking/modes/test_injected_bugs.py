"""Tests that the model checker finds a violation when a safeguard of the choreography is removed."""

import pytest

from shop.checkout import PARTICIPANTS
from tests.framework.guarantees.unit.checkout_model_checking.injected_bugs import (
    NO_BARRIER,
    NO_SUSPENSION,
    expect_violation,
)
from tests.framework.guarantees.unit.checkout_model_checking.model_checker import explore
from tests.framework.guarantees.unit.checkout_model_checking.modes.choreography_model import (
    ChoreographyFaultBudget,
    ChoreographyModel,
)
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    ParticipantBehaviour,
)


@pytest.mark.parametrize(
    ("budget", "behaviour", "violation"),
    [
        (ChoreographyFaultBudget(redeliveries=1), NO_BARRIER, "an effect happened twice"),
        (ChoreographyFaultBudget(cancels=1), NO_SUSPENSION, "an action ran after its compensation"),
        (
            ChoreographyFaultBudget(deadlines=1),
            NO_SUSPENSION,
            "an action ran after its compensation",
        ),
    ],
    ids=["without-barrier", "without-suspension-cancelled", "without-suspension-deadline"],
)
def test_model_checker_detects_injected_choreography_bugs(
    budget: ChoreographyFaultBudget, behaviour: ParticipantBehaviour, violation: str
) -> None:
    counterexample = expect_violation(lambda: explore(ChoreographyModel(budget, behaviour)))
    assert counterexample.startswith(violation)


@pytest.mark.parametrize("service", PARTICIPANTS)
def test_a_checkout_never_ends_if_its_compensation_waits_behind_a_dead_letter(service: str) -> None:
    budget = ChoreographyFaultBudget(deadlines=1, failures=1)
    model = ChoreographyModel(budget, keeps_failed_trigger=service)

    counterexample = expect_violation(lambda: explore(model))

    assert counterexample.startswith("no terminal state is reachable")
    assert f"{service} makes a dead letter" in counterexample


def test_a_checkout_with_a_skipped_trigger_never_ends_without_its_deadline() -> None:
    model = ChoreographyModel(ChoreographyFaultBudget(skips=1))

    counterexample = expect_violation(lambda: explore(model))

    assert counterexample.startswith("no terminal state is reachable")
    assert "skips" in counterexample
