"""Deliberate bugs in schema migrations, for mutation testing."""

from tests.mutants.mutant import Mutant

LIVE = "tests/integration/runtime/test_live_migrations.py"

MUTANTS = (
    Mutant(
        "a migration inserted before an applied one is skipped",
        "libs/dockyard/db/migration_history.py",
        "if item not in recorded]",
        "if False]",
        (f"{LIVE}::test_a_migration_inserted_before_an_applied_one_is_refused",),
    ),
    Mutant(
        "an invalid index counts as built",
        "libs/dockyard/db/migration_journal.py",
        "if index and index.is_valid:",
        "if index:",
        (f"{LIVE}::test_an_index_build_whose_connection_is_lost_is_resumed",),
    ),
)
