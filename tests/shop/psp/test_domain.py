"""Tests of the behaviour that each test card of the simulated payment provider selects."""

from psp.domain import (
    FAILING_ATTEMPTS,
    SimulatedBehaviour,
    choose_behaviour,
)

KEYS = [f"pay_{number}" for number in range(50)]


def behaviours_for(token: str, key: str = "pay_1", attempts: int = 4) -> list[SimulatedBehaviour]:
    """Return how the simulated payment provider responds to each of the first attempts to charge a test card."""
    return [choose_behaviour(token, key, number) for number in range(attempts)]


def test_a_flaky_card_fails_before_charging_and_then_charges() -> None:
    for key in KEYS:
        assert set(behaviours_for("tok_flaky", key)[:FAILING_ATTEMPTS]) <= {
            SimulatedBehaviour.FAIL,
            SimulatedBehaviour.HANG_UP,
        }
        assert (
            behaviours_for("tok_flaky", key)[FAILING_ATTEMPTS:] == [SimulatedBehaviour.CHARGE] * 2
        )


def test_flaky_failure_mode_is_deterministic_per_key() -> None:
    sequences = [behaviours_for("tok_flaky", key) for key in KEYS]
    assert {behaviour for sequence in sequences for behaviour in sequence} == {
        SimulatedBehaviour.FAIL,
        SimulatedBehaviour.HANG_UP,
        SimulatedBehaviour.CHARGE,
    }
    assert sequences == [behaviours_for("tok_flaky", key) for key in KEYS]
