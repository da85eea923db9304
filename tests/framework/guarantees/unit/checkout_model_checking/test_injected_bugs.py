"""Tests that the model checker finds a violation when a safeguard is removed or a plausible bug is injected."""

from collections.abc import Sequence

import pytest

from dockyard.participant.termination import CoordinatorOutcome
from dockyard.saga import state_machine
from dockyard.saga.declaration.definition import SagaPlan, StepKind
from dockyard.saga.state_machine import DoStepInstruction, ExecutorInstruction, SagaState
from tests.framework.guarantees.unit.checkout_model_checking import order_state_transitions
from tests.framework.guarantees.unit.checkout_model_checking.coordinator_model import (
    CoordinatorModel,
    ProtocolOverrides,
)
from tests.framework.guarantees.unit.checkout_model_checking.coordinator_model_state import (
    FaultBudget,
)
from tests.framework.guarantees.unit.checkout_model_checking.injected_bugs import (
    NO_BARRIER,
    NO_SUSPENSION,
    expect_violation,
)
from tests.framework.guarantees.unit.checkout_model_checking.model_checker import explore
from tests.framework.guarantees.unit.checkout_model_checking.order_state_transitions import (
    OrderState,
)
from tests.framework.guarantees.unit.checkout_model_checking.reduced_sagas import (
    ORCHESTRATED,
    TCC,
    TWO_PHASE,
)


def _confirms_before_the_decision(
    saga: SagaPlan, state: SagaState
) -> tuple[ExecutorInstruction, ...]:
    """Return a saga's next instructions with a bug: later steps do not wait for the deciding step (pivot)."""
    actions = state_machine.next_instructions(saga, state)
    if (
        len(actions) == 1
        and isinstance(actions[0], DoStepInstruction)
        and saga.step(actions[0].step).kind is StepKind.PIVOT
    ):
        following = [
            step
            for step in saga.steps
            if step.kind is StepKind.RETRIABLE and not state.step_state(step.name).done
        ]
        return (*actions, *(DoStepInstruction(step.name, 1, 0.0) for step in following))
    return actions


def _cancels_without_logging(order: OrderState) -> tuple[OrderState, CoordinatorOutcome]:
    return order, order_state_transitions.resolve(order)[1]


def _case_ids(modes: Sequence[str], *bugs: str) -> list[str]:
    return [f"{mode}-{bug}" for bug in bugs for mode in modes]


@pytest.mark.parametrize(
    ("saga", "budget", "rules", "violation"),
    [
        (
            ORCHESTRATED,
            FaultBudget(),
            ProtocolOverrides(behaviour=NO_BARRIER),
            "an effect happened twice",
        ),
        (TCC, FaultBudget(), ProtocolOverrides(behaviour=NO_BARRIER), "an effect happened twice"),
        (
            TWO_PHASE,
            FaultBudget(),
            ProtocolOverrides(behaviour=NO_BARRIER),
            "an action ran after its compensation",
        ),
        (
            ORCHESTRATED,
            FaultBudget(),
            ProtocolOverrides(behaviour=NO_SUSPENSION),
            "an action ran after its compensation",
        ),
        (
            TCC,
            FaultBudget(),
            ProtocolOverrides(behaviour=NO_SUSPENSION),
            "an action ran after its compensation",
        ),
        (
            TWO_PHASE,
            FaultBudget(),
            ProtocolOverrides(behaviour=NO_SUSPENSION),
            "an action ran after its compensation",
        ),
        (
            ORCHESTRATED,
            FaultBudget(crashes=1),
            ProtocolOverrides(logs_before_each_step=False),
            "a rejected order still has an effect",
        ),
        (
            TCC,
            FaultBudget(crashes=1),
            ProtocolOverrides(logs_before_each_step=False),
            "a rejected order still has an effect",
        ),
        (
            TWO_PHASE,
            FaultBudget(crashes=1),
            ProtocolOverrides(logs_before_each_step=False),
            "a transaction is still prepared",
        ),
        (
            TCC,
            FaultBudget(),
            ProtocolOverrides(queries_coordinator_on_expiry=False),
            "a confirmed order lost an effect",
        ),
        (
            TWO_PHASE,
            FaultBudget(),
            ProtocolOverrides(queries_coordinator_on_expiry=False),
            "a confirmed order lost an effect",
        ),
        (
            TCC,
            FaultBudget(),
            ProtocolOverrides(_confirms_before_the_decision),
            "a hold was confirmed before its order",
        ),
        (
            TWO_PHASE,
            FaultBudget(),
            ProtocolOverrides(_confirms_before_the_decision),
            "a hold was confirmed before its order",
        ),
        (
            TCC,
            FaultBudget(),
            ProtocolOverrides(resolve=_cancels_without_logging),
            "a confirmed order lost an effect",
        ),
        (
            TWO_PHASE,
            FaultBudget(),
            ProtocolOverrides(resolve=_cancels_without_logging),
            "a confirmed order lost an effect",
        ),
    ],
    ids=[
        *_case_ids(
            ("saga", "tcc", "two-phase"),
            "without-barrier",
            "without-suspension",
            "continues-unlogged",
        ),
        *_case_ids(
            ("tcc", "two-phase"),
            "releases-without-query",
            "confirms-too-early",
            "cancels-without-logging",
        ),
    ],
)
def test_model_checker_detects_injected_bugs(
    saga: SagaPlan, budget: FaultBudget, rules: ProtocolOverrides, violation: str
) -> None:
    counterexample = expect_violation(lambda: explore(CoordinatorModel(saga, None, budget, rules)))
    assert counterexample.startswith(violation)
