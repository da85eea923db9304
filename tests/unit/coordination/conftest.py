"""Says how much was explored; a search that suddenly has little to search is no search."""

from collections.abc import Callable

import pytest

from tests.conftest import EXPLORED
from tests.unit.coordination.model_checker import ExplorationResult

Report = Callable[[str, ExplorationResult], None]


@pytest.fixture
def report(record_property: Callable[[str, object], None]) -> Report:
    """Keeps a line for each model; they are printed when all tests have run."""

    def record(name: str, result: ExplorationResult) -> None:
        summary = ", ".join(f"{count} {end}" for end, count in sorted(result.ends.items()))
        record_property(EXPLORED, f"model {name}: {result.states} states, {result.ends.total()} ends ({summary})")

    return record
