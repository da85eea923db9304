"""A fixture that reports how many states each model check visited, so that a shrinking state space is noticed."""

from collections.abc import Callable

import pytest

from tests.framework.guarantees.unit.checkout_model_checking.model_checker import (
    ModelCheckResult,
    StateCountReporter,
)
from tests.support.summary_sections import EXPLORED


@pytest.fixture
def report(record_property: Callable[[str, object], None]) -> StateCountReporter:
    """Return a function that records a model check's state counts for the summary at the end of the test run."""

    def record(name: str, result: ModelCheckResult) -> None:
        summary = ", ".join(f"{count} {end}" for end, count in sorted(result.ends.items()))
        record_property(
            EXPLORED,
            f"model {name}: {result.states} states, {result.ends.total()} ends ({summary})",
        )

    return record
