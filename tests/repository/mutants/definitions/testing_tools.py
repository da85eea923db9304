"""Deliberate bugs in the tools with which applications test their sagas, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

COMPARISON = "tests/framework/saga/test_simulation.py"

MUTANTS = (
    Mutant(
        "advancing a system skips the deadlines on the way",
        "libs/dockyard/testing/deadlines.py",
        "[duration - moved, *await _read_delays(connections, NEXT_DEADLINE)]",
        "[duration - moved]",
        (f"{COMPARISON}::test_real_saga",),
    ),
    Mutant(
        "a simulated wait takes a signal after its deadline",
        "libs/dockyard/testing/simulated_participants.py",
        "if not is_reachable or (deadline and deadline <= self._clock.now()):",
        "if not is_reachable:",
        (f"{COMPARISON}::test_simulated_saga",),
    ),
    Mutant(
        "a simulated saga retries a bug in its own code",
        "libs/dockyard/testing/simulated_participants.py",
        'pytest.fail(f"{name} raised {type(error).__name__}: {error}")',
        "raise",
        (
            "tests/framework/testing/unit/test_simulate.py::test_mistake_fails_the_test_instead_of_compensating",
        ),
    ),
)
