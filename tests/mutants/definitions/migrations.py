"""Deliberate bugs in schema migrations, for mutation testing."""

from tests.mutants.mutant import Mutant

LIVE = "tests/integration/runtime/test_live_migrations.py"
ROLES = "tests/integration/local/test_database_roles.py"
SCHEMA = "tests/integration/runtime/test_database_schema.py"

MUTANTS = (
    Mutant(
        "a service whose DATABASE_SCHEMA has changed starts with empty tables",
        "libs/dockyard/db/framework_schema.py",
        "if other is not found and",
        "if False and",
        (f"{SCHEMA}::test_a_collision_and_a_changed_setting_are_refused",),
    ),
    Mutant(
        "the framework's functions use their caller's search path",
        "libs/dockyard/db/migration_runner.py",
        "if record.is_separate:",
        "if False:",
        (f"{SCHEMA}::test_every_feature_works_beside_tables_with_the_same_names",),
    ),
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
    Mutant(
        "a schema change is skipped because the journal has it",
        "libs/dockyard/db/migration_journal.py",
        "            _repeat(connection, statement)\n",
        "",
        (f"{LIVE}::test_schema_changes_that_were_undone_by_hand_are_made_again",),
    ),
    Mutant(
        "a committed data change is repeated",
        "libs/dockyard/db/migration_runner.py",
        "if part.has_changed_data and not",
        "if False and not",
        (f"{LIVE}::test_a_committed_data_change_is_not_repeated_after_an_edit",),
    ),
    Mutant(
        "a service's role gets every privilege on an append-only table",
        "libs/dockyard/db/roles.py",
        "WHEN relkind <> 'S' AND marker.oid IS NOT NULL THEN",
        "WHEN false THEN",
        (f"{ROLES}::test_new_tables_need_no_grant_and_one_line_makes_one_append_only",),
    ),
)
