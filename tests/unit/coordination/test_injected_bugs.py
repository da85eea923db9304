"""Tests that the model checker finds a violation when a safeguard is removed or a plausible bug is injected."""

from collections.abc import Callable, Sequence

import pytest

from libs.participant.outcomes import Outcome
from libs.saga import state_machine
from libs.saga.definition import Saga, StepKind
from libs.saga.state_machine import DoAction, SagaAction, SagaState
from services.order.domain import Order
from tests.unit.coordination import choreography_model, order_model
from tests.unit.coordination.choreography_model import ChoreographyModel
from tests.unit.coordination.coordinator_model import CoordinatorModel, ProtocolRules
from tests.unit.coordination.model_checker import InvariantViolationError, explore
from tests.unit.coordination.model_state import FaultBudget
from tests.unit.coordination.participant_model import ParticipantBehaviour
from tests.unit.coordination.reduced_sagas import ORCHESTRATED, TCC, TWO_PHASE

NO_BARRIER, NO_SUSPENSION = ParticipantBehaviour(barrier=False), ParticipantBehaviour(suspends=False)


def _confirms_before_the_decision(saga: Saga, state: SagaState) -> tuple[SagaAction, ...]:
    """Inject a bug that sends the steps after the pivot together with the pivot, without waiting for its result."""
    actions = state_machine.next_actions(saga, state)
    if len(actions) == 1 and isinstance(actions[0], DoAction) and saga.step(actions[0].step).kind is StepKind.PIVOT:
        following = [
            step for step in saga.steps if step.kind is StepKind.RETRIABLE and not state.step_state(step.name).done
        ]
        return (*actions, *(DoAction(step.name, 1, 0.0) for step in following))
    return actions


def _cancels_without_logging(order: Order) -> tuple[Order, Outcome]:
    return order, order_model.resolve(order)[1]


def _expect_violation(run: Callable[[], object]) -> str:
    """Run a model check that must find a violation, then print and return its counterexample."""
    with pytest.raises(InvariantViolationError) as error:
        run()
    print(error.value)
    return str(error.value)


def _case_ids(modes: Sequence[str], *bugs: str) -> list[str]:
    return [f"{mode}-{bug}" for bug in bugs for mode in modes]


@pytest.mark.parametrize(
    ("saga", "budget", "rules", "violation"),
    [
        (ORCHESTRATED, FaultBudget(), ProtocolRules(behaviour=NO_BARRIER), "an effect happened twice"),
        (TCC, FaultBudget(), ProtocolRules(behaviour=NO_BARRIER), "an effect happened twice"),
        (TWO_PHASE, FaultBudget(), ProtocolRules(behaviour=NO_BARRIER), "an action ran after its compensation"),
        (ORCHESTRATED, FaultBudget(), ProtocolRules(behaviour=NO_SUSPENSION), "an action ran after its compensation"),
        (TCC, FaultBudget(), ProtocolRules(behaviour=NO_SUSPENSION), "an action ran after its compensation"),
        (TWO_PHASE, FaultBudget(), ProtocolRules(behaviour=NO_SUSPENSION), "an action ran after its compensation"),
        (
            ORCHESTRATED,
            FaultBudget(crashes=1),
            ProtocolRules(logs_the_decision=False),
            "a confirmed order lost an effect",
        ),
        (TCC, FaultBudget(crashes=1), ProtocolRules(logs_the_decision=False), "a confirmed order lost an effect"),
        (TWO_PHASE, FaultBudget(crashes=1), ProtocolRules(logs_the_decision=False), "a confirmed order lost an effect"),
        (TCC, FaultBudget(), ProtocolRules(queries_coordinator_on_expiry=False), "a confirmed order lost an effect"),
        (
            TWO_PHASE,
            FaultBudget(),
            ProtocolRules(queries_coordinator_on_expiry=False),
            "a confirmed order lost an effect",
        ),
        (
            TCC,
            FaultBudget(),
            ProtocolRules(_confirms_before_the_decision),
            "a hold was confirmed before its order",
        ),
        (
            TWO_PHASE,
            FaultBudget(),
            ProtocolRules(_confirms_before_the_decision),
            "a hold was confirmed before its order",
        ),
        (TCC, FaultBudget(), ProtocolRules(resolve=_cancels_without_logging), "a confirmed order lost an effect"),
        (TWO_PHASE, FaultBudget(), ProtocolRules(resolve=_cancels_without_logging), "a confirmed order lost an effect"),
    ],
    ids=[
        *_case_ids(("saga", "tcc", "two-phase"), "without-barrier", "without-suspension", "decides-unlogged"),
        *_case_ids(("tcc", "two-phase"), "releases-without-query", "confirms-too-early", "cancels-without-logging"),
    ],
)
def test_model_checker_detects_injected_bugs(
    saga: Saga, budget: FaultBudget, rules: ProtocolRules, violation: str
) -> None:
    counterexample = _expect_violation(lambda: explore(CoordinatorModel(saga, None, budget, rules)))
    assert counterexample.startswith(violation)


@pytest.mark.parametrize(
    ("budget", "behaviour", "violation"),
    [
        (choreography_model.FaultBudget(redeliveries=1), NO_BARRIER, "an effect happened twice"),
        (choreography_model.FaultBudget(cancels=1), NO_SUSPENSION, "an action ran after its compensation"),
        (choreography_model.FaultBudget(deadlines=1), NO_SUSPENSION, "an action ran after its compensation"),
    ],
    ids=["without-barrier", "without-suspension-cancelled", "without-suspension-deadline"],
)
def test_model_checker_detects_injected_choreography_bugs(
    budget: choreography_model.FaultBudget, behaviour: ParticipantBehaviour, violation: str
) -> None:
    counterexample = _expect_violation(lambda: explore(ChoreographyModel(budget, behaviour)))
    assert counterexample.startswith(violation)
