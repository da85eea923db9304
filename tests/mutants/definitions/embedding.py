"""Deliberate bugs in joining an application's transaction, for mutation testing."""

from tests.mutants.mutant import Mutant

UNIT, TESTS = "libs/dockyard/core/joined_unit.py", "tests/integration/embedding/test_own_transaction.py"
NOT_COMMITTED = (f"{TESTS}::test_nothing_is_stored_or_started_unless_the_session_commits_it",)

MUTANTS = (
    Mutant(
        "a saga starts although its savepoint was rolled back",
        UNIT,
        "if number <= self._committing_count:",
        "if True:",
        NOT_COMMITTED,
    ),
    Mutant(
        "a saga starts while the transaction of the session's connection is still open",
        UNIT,
        " and not self._connection.is_in_transaction:",
        ":",
        NOT_COMMITTED,
    ),
    Mutant(
        "a block commits what was buffered in a savepoint that was rolled back",
        UNIT,
        "if self._is_partly_rolled_back:",
        "if False:",
        NOT_COMMITTED,
    ),
)
