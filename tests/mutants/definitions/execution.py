"""Deliberate bugs in the isolation of handlers, for mutation testing."""

from tests.mutants.mutant import Mutant

ISOLATION = "tests/integration/handlers/test_handler_isolation.py"
STRAIGHT_PATH = "tests/integration/handlers/test_straight_path.py"
QUEUES = "tests/integration/handlers/test_queues.py"
SHARED_OBJECTS = "tests/integration/handlers/test_shared_objects.py"
LOST_UPDATES = "tests/integration/handlers/test_lost_updates.py"
RUNS_AGAIN = f"{LOST_UPDATES}::test_a_handler_runs_again_if_the_row_that_it_writes_has_changed"
BOUNDED = f"{LOST_UPDATES}::test_repeats_are_bounded_and_cost_no_attempt_and_no_outside_call"
OUTCOMES = "tests/integration/handlers/test_outcomes.py"
EQUIVALENCE = "tests/integration/handlers/test_serial_equivalence.py::test_group_commit_changes_no_result_and_no_row"

MUTANTS = (
    Mutant(
        "a task that outlives its rejected handler can still write",
        "libs/dockyard/db/transaction_guard.py",
        "handler.has_ended = True",
        "pass",
        ("tests/integration/handlers/test_leftover_tasks.py::test_the_task_of_a_rejected_handler_writes_nothing",),
    ),
    Mutant(
        "the losers of a conflict repeat at the same time",
        "libs/dockyard/handlers/executor.py",
        "await _wait_for_other_repeats(unit, ticket.conflict.row, ticket.expires_at)",
        "pass",
        (f"{LOST_UPDATES}::test_losers_do_not_fail_each_other",),
    ),
    Mutant(
        "the invocations of a group lack their callers' context variables",
        "libs/dockyard/handlers/watchdog.py",
        ", context=invocation.variables.copy())",
        ")",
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
        " or may_have_cascaded",
        "",
        (f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[delete_with_a_cascade]",),
    ),
    Mutant(
        "a group shares a value that PostgreSQL has rounded",
        "libs/dockyard/db/session.py",
        "not _equals_its_row(instance)",
        "False",
        (f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[round_a_price]",),
    ),
    Mutant(
        "a group shares a prefetched object that depends on other rows",
        "libs/dockyard/db/session.py",
        "return has_only_columns and ",
        "return ",
        (f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[count_another_table]",),
    ),
    Mutant(
        "an unlocked row is written without a check",
        "libs/dockyard/db/lost_updates.py",
        "return READ_VALUES in state.info",
        "return False",
        ("tests/once_only/test_sweep.py::test_all_runs_at_once_lose_no_update[alone]",),
    ),
    Mutant(
        "an unlocked row is compared only in its assigned columns",
        "libs/dockyard/db/lost_updates.py",
        "return not connection.scalar(",
        "return False and connection.scalar(",
        (RUNS_AGAIN,),
    ),
    Mutant(
        "a handler can turn a conflict into a rejection",
        "libs/dockyard/db/session.py",
        "self._guard.fail(error)",
        "raise error",
        (RUNS_AGAIN,),
    ),
    Mutant(
        "a conflict uses up a saga's attempts",
        "libs/dockyard/saga/step_invoker.py",
        "{QUEUE_TIMEOUT, VersionConflictError.default_code}",
        "{QUEUE_TIMEOUT}",
        (f"{BOUNDED}[action]",),
    ),
    Mutant(
        "a conflict in a hook repeats the outside call",
        "libs/dockyard/participant/external/calls.py",
        "stop_after_delay(FINISH_SECONDS_MAX)",
        "stop_after_delay(0)",
        (f"{BOUNDED}[hook]",),
    ),
    Mutant(
        "a conflict about a new aggregate is final",
        "libs/dockyard/eventsourcing/tracking.py",
        "_get_tracked(tx.unit).not_found.add((cls, aggregate_id))",
        "pass",
        (f"{LOST_UPDATES}::test_commands_that_load_or_create_one_aggregate_all_succeed",),
    ),
    Mutant(
        "a refusal after the pivot is stored",
        "libs/dockyard/saga/compiler.py",
        "may_fail=step.kind is not StepKind.RETRIABLE or",
        "may_fail=True or",
        (f"{OUTCOMES}::test_a_refusal_is_stored_only_for_a_step_that_may_fail",),
    ),
    Mutant(
        "background jobs can take all of the handlers' connections",
        "libs/dockyard/timers/firing.py",
        "is_job=True",
        "is_job=False",
        (f"{OUTCOMES}::test_background_work_leaves_connections_for_requests[timers]",),
    ),
    Mutant(
        "background work can take the whole pool",
        "libs/dockyard/db/database.py",
        "BACKGROUND_SHARE = 0.75",
        "BACKGROUND_SHARE = 1",
        (f"{OUTCOMES}::test_background_work_leaves_connections_for_requests[subscribers]",),
    ),
    Mutant(
        "a change to an object of an ended session is lost",
        "libs/dockyard/db/connection.py",
        "session.has_unflushed_changes or session.has_evicted_changes",
        "False",
        (f"{SHARED_OBJECTS}::test_a_cached_object_of_an_ended_session_loses_no_change",),
    ),
    Mutant(
        "an invocation reads its group's objects after its own SQL",
        "libs/dockyard/db/session.py",
        "self.use.has_read_outdated |= self.use.is_outdated\n",
        "pass\n",
        (EQUIVALENCE,),
    ),
    Mutant(
        "a group does not flush after each invocation",
        "libs/dockyard/handlers/invocations.py",
        "await connection.flush()\n",
        "pass\n",
        (EQUIVALENCE,),
    ),
    Mutant(
        "a group keeps its session after raw SQL",
        "libs/dockyard/handlers/invocations.py",
        "connection.raw_statement_count != statements or ",
        "",
        (EQUIVALENCE,),
    ),
    Mutant(
        "a group keeps the changes of a rejected invocation",
        "libs/dockyard/handlers/invocations.py",
        "use.has_flushed or session.has_unflushed_changes or ",
        "",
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
