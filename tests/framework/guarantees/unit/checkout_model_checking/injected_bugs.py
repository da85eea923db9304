"""Barriers that lack a safeguard, and the assertion that the model checker finds the violation."""

from collections.abc import Callable

import pytest

from tests.framework.guarantees.unit.checkout_model_checking.model_checker import (
    InvariantViolationError,
)
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    ParticipantBehaviour,
)

NO_BARRIER, NO_SUSPENSION = (
    ParticipantBehaviour(barrier=False),
    ParticipantBehaviour(suspends=False),
)


def expect_violation(run: Callable[[], object]) -> str:
    """Run a model check that must find a violation, then print and return its counterexample."""
    with pytest.raises(InvariantViolationError) as error:
        run()
    print(error.value)
    return str(error.value)
