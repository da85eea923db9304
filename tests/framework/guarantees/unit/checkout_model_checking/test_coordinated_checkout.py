"""Model checking tests that saga, try-confirm-cancel and two-phase commit checkouts always stay consistent.

The models have two participants and run production code: the saga definitions, the state machine, the barrier's claim
logic and the domain decisions. Every state must satisfy `invariants.py` and must be able to reach a terminal state.
"""

import pytest

from tests.framework.guarantees.unit.checkout_model_checking.coordinator_model import (
    CoordinatorModel,
    ProtocolOverrides,
)
from tests.framework.guarantees.unit.checkout_model_checking.coordinator_model_state import (
    FaultBudget,
)
from tests.framework.guarantees.unit.checkout_model_checking.model_checker import (
    StateCountReporter,
    explore,
)
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    ParticipantBehaviour,
)
from tests.framework.guarantees.unit.checkout_model_checking.reduced_sagas import (
    CANCELLING,
    ORCHESTRATED,
    TCC,
    TWO_PHASE,
    with_one_attempt,
    with_two_attempts,
)

LOCAL_ONLY, CALLS_PROVIDER = ParticipantBehaviour(), ParticipantBehaviour(calls_provider=True)
COORDINATION_MODES = {"orchestrated": ORCHESTRATED, "tcc": TCC, "two-phase": TWO_PHASE}


def _budget_label(budget: FaultBudget) -> str:
    return ",".join(f"{name}={count}" for name, count in budget._asdict().items() if count)


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("coordination", "budget"),
    [
        ("orchestrated", FaultBudget(crashes=1, rivals=1, resumes=1)),
        ("orchestrated", FaultBudget(crashes=1, cancels=1, resumes=1)),
        ("tcc", FaultBudget(crashes=1, cancels=1)),
        ("two-phase", FaultBudget(crashes=1, cancels=1)),
    ],
    ids=lambda value: _budget_label(value) if isinstance(value, FaultBudget) else value,
)
def test_invariants_hold_in_every_reachable_state(
    coordination: str, budget: FaultBudget, report: StateCountReporter
) -> None:
    result = explore(
        CoordinatorModel(COORDINATION_MODES[coordination], None, budget, ProtocolOverrides())
    )
    report(f"{coordination} {_budget_label(budget)}", result)
    assert result.states > 20_000
    assert {"confirmed", "rejected"} <= set(result.ends)


@pytest.mark.parametrize("coordination", COORDINATION_MODES)
def test_invariants_hold_when_a_participant_calls_a_provider(
    coordination: str, report: StateCountReporter
) -> None:
    result = explore(
        CoordinatorModel(
            COORDINATION_MODES[coordination],
            None,
            FaultBudget(crashes=1),
            ProtocolOverrides(),
            (CALLS_PROVIDER, LOCAL_ONLY),
        )
    )
    report(f"{coordination} with a provider, crashes=1", result)
    assert {"confirmed", "rejected"} <= set(result.ends)


@pytest.mark.sweep
@pytest.mark.parametrize("coordination", COORDINATION_MODES)
def test_invariants_hold_when_a_cancellation_races_the_confirms(
    coordination: str, report: StateCountReporter
) -> None:
    result = explore(
        CoordinatorModel(
            with_one_attempt(COORDINATION_MODES[coordination]),
            with_one_attempt(CANCELLING),
            FaultBudget(cancels=1),
            ProtocolOverrides(),
        )
    )
    report(f"{coordination} with cancellation, one attempt", result)
    assert {"confirmed", "rejected", "cancelled"} <= set(result.ends)


@pytest.mark.sweep
def test_invariants_hold_with_a_stale_coordinator(report: StateCountReporter) -> None:
    """Check that the checkout invariants hold while a replaced coordinator is still running.

    After a takeover, the previous coordinator keeps sending commands until its next log write fails.
    """
    result = explore(
        CoordinatorModel(with_one_attempt(TCC), None, FaultBudget(rivals=1), ProtocolOverrides())
    )
    report("tcc rivals=1, one attempt", result)
    assert {"confirmed", "rejected"} <= set(result.ends)


def test_invariants_hold_with_retries(report: StateCountReporter) -> None:
    result = explore(
        CoordinatorModel(
            with_two_attempts(ORCHESTRATED), None, FaultBudget(resumes=1), ProtocolOverrides()
        )
    )
    report("orchestrated resumes=1, two attempts", result)
    assert {"confirmed", "rejected"} <= set(result.ends)


@pytest.mark.parametrize(
    "coordination",
    [
        "orchestrated",
        *(pytest.param(name, marks=pytest.mark.sweep) for name in ("tcc", "two-phase")),
    ],
)
def test_invariants_hold_when_a_rejection_is_not_stored(
    coordination: str, report: StateCountReporter
) -> None:
    saga, budget = (
        with_one_attempt(COORDINATION_MODES[coordination]),
        FaultBudget(crashes=1, unstored_rejections=1),
    )
    result = explore(CoordinatorModel(saga, None, budget, ProtocolOverrides()))
    report(f"{coordination} {_budget_label(budget)}, one attempt", result)
    assert {"confirmed", "rejected"} <= set(result.ends)


def test_checkout_cancelled_at_the_start_finalises_its_order() -> None:
    result = explore(
        CoordinatorModel(ORCHESTRATED, None, FaultBudget(cancels=1), ProtocolOverrides())
    )
    assert set(result.ends) == {"confirmed", "rejected", "cancelled", "parked"}
