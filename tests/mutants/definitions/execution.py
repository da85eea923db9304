"""Deliberate bugs in the isolation of handlers, for mutation testing."""

from tests.mutants.mutant import Mutant

ISOLATION = "tests/integration/handlers/test_handler_isolation.py"
STRAIGHT_PATH = "tests/integration/handlers/test_straight_path.py"
QUEUES = "tests/integration/handlers/test_queues.py"
SHARED_OBJECTS = "tests/integration/handlers/test_shared_objects.py"
EQUIVALENCE = "tests/integration/handlers/test_serial_equivalence.py::test_group_commit_changes_no_result_and_no_row"

MUTANTS = (
    Mutant(
        "the invocations of a group share their context variables",
        "libs/dockyard/handlers/watchdog.py",
        "await _run_with_variables(coroutine, invocation.variables.copy())",
        "await coroutine",
        (f"{ISOLATION}::test_a_group_gives_each_invocation_its_own_context_variables",),
    ),
    Mutant(
        "a slow handler's transaction is not kept alive",
        "libs/dockyard/handlers/watchdog.py",
        "await connection.keep_alive()",
        "pass",
        (
            "tests/integration/handlers/test_frozen_pivot.py::test_a_replica_frozen_inside_a_pivot_does_not_block_the_takeover",
        ),
    ),
    Mutant(
        "a handler's own OSError counts as an outage",
        "libs/dockyard/db/errors.py",
        "exc.DBAPIError, ConnectionLostError)",
        "exc.DBAPIError, OSError)",
        (f"{ISOLATION}::test_handlers_that_fail_harm_no_other_invocation[command-alone]",),
    ),
    Mutant(
        "a projection keeps a handler's database settings",
        "libs/dockyard/eventsourcing/projection.py",
        "await connection.reset_settings()",
        "pass",
        (f"{ISOLATION}::test_handlers_that_fail_harm_no_other_invocation[projection-alone]",),
    ),
    Mutant(
        "one handler can take every connection",
        "libs/dockyard/handlers/executor.py",
        "self._shares.first_attempts_max + SHORT_LOCK_POOL_SIZE // 2",
        "100",
        (f"{ISOLATION}::test_a_handler_that_always_hangs_leaves_connections_for_others",),
    ),
    Mutant(
        "a group keeps its session after a delete",
        "libs/dockyard/db/session.py",
        "self.has_changes = self.needs_reload = True",
        "self.has_changes = True",
        (f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[delete_with_a_cascade]",),
    ),
    Mutant(
        "a group expires an object together with its changed children",
        "libs/dockyard/db/session.py",
        "if mapper.relationships or ",
        "if ",
        (f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[change_a_child]",),
    ),
    Mutant(
        "a group shares a prefetched object that depends on other rows",
        "libs/dockyard/db/session.py",
        "):  # A `column_property` may read other rows.\n        return False",
        "):\n        return True",
        (f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[count_another_table]",),
    ),
    Mutant(
        "a group finds an object by its former primary key",
        "libs/dockyard/db/session.py",
        "state.persistent and any(",
        "False and any(",
        (f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[change_a_primary_key]",),
    ),
    Mutant(
        "a change to an object of an ended session is lost",
        "libs/dockyard/db/connection.py",
        "any(map(_has_unflushed_changes, self._ended_sessions))",
        "False",
        (f"{SHARED_OBJECTS}::test_a_cached_object_of_an_ended_session_loses_no_change",),
    ),
    Mutant(
        "an invocation reads its group's objects after its own SQL",
        "libs/dockyard/db/session.py",
        "self.needs_own_transaction |= self._is_outdated\n",
        "pass\n",
        (EQUIVALENCE,),
    ),
    Mutant(
        "an SQL expression replaces an earlier invocation's change",
        "libs/dockyard/db/session.py",
        "self.needs_own_transaction |= has_earlier_changes\n",
        "pass\n",
        (EQUIVALENCE,),
    ),
    Mutant(
        "a group keeps its session after raw SQL",
        "libs/dockyard/handlers/invocations.py",
        "session.needs_reload or connection.raw_statement_count != statements",
        "session.needs_reload",
        (EQUIVALENCE,),
    ),
    Mutant(
        "a group keeps the changes of a rejected invocation",
        "libs/dockyard/handlers/invocations.py",
        "if session.has_changes or (",
        "if (",
        (EQUIVALENCE,),
    ),
    Mutant(
        "a streamed result is kept alive",
        "libs/dockyard/db/connection.py",
        " or self._is_streaming or ",
        " or ",
        (f"{QUEUES}::test_keeping_a_transaction_alive_does_not_disturb_a_streamed_result",),
    ),
    Mutant(
        "a cancelled caller releases its ordering key",
        "libs/dockyard/handlers/executor.py",
        "            if ticket.is_queued:\n",
        "            if True:\n",
        (f"{QUEUES}::test_an_invocation_keeps_its_ordering_key_after_its_caller_is_cancelled",),
    ),
    Mutant(
        "a rejection is stored with the handler's writes",
        "libs/dockyard/handlers/invocations.py",
        "        if unit.is_exclusive:\n",
        "        if False:\n",
        (f"{STRAIGHT_PATH}::test_a_rejection_counts_only_if_it_is_stored_first",),
    ),
)
