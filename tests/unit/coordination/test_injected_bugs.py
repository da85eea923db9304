"""What each part is for: without it, or with a plausible mistake in it, the same search finds a broken promise."""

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
    """Sends what follows the pivot together with it, so that nobody waits for the decision."""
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
    """The shortest way to the broken promise, shown when it is not the one that was expected."""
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
        (TWO_PHASE, FaultBudget(), ProtocolRules(behaviour=NO_BARRIER), "a do acted after its undo"),
        (ORCHESTRATED, FaultBudget(), ProtocolRules(behaviour=NO_SUSPENSION), "a do acted after its undo"),
        (TCC, FaultBudget(), ProtocolRules(behaviour=NO_SUSPENSION), "a do acted after its undo"),
        (TWO_PHASE, FaultBudget(), ProtocolRules(behaviour=NO_SUSPENSION), "a do acted after its undo"),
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
            "a hold was used before its order was confirmed",
        ),
        (
            TWO_PHASE,
            FaultBudget(),
            ProtocolRules(_confirms_before_the_decision),
            "a hold was used before its order was confirmed",
        ),
        (TCC, FaultBudget(), ProtocolRules(resolve=_cancels_without_logging), "a confirmed order lost an effect"),
        (TWO_PHASE, FaultBudget(), ProtocolRules(resolve=_cancels_without_logging), "a confirmed order lost an effect"),
    ],
    ids=[
        *_case_ids(("saga", "tcc", "two-phase"), "without-barrier", "without-suspension", "decides-unlogged"),
        *_case_ids(("tcc", "two-phase"), "lets-go-unasked", "confirms-too-early", "forgets-what-it-said"),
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
        (choreography_model.FaultBudget(cancels=1), NO_SUSPENSION, "a do acted after its undo"),
        (choreography_model.FaultBudget(deadlines=1), NO_SUSPENSION, "a do acted after its undo"),
    ],
    ids=["without-barrier", "without-suspension-cancelled", "without-suspension-too-late"],
)
def test_model_checker_detects_injected_choreography_bugs(
    budget: choreography_model.FaultBudget, behaviour: ParticipantBehaviour, violation: str
) -> None:
    counterexample = _expect_violation(lambda: explore(ChoreographyModel(budget, behaviour)))
    assert counterexample.startswith(violation)
