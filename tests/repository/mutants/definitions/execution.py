"""Deliberate bugs in the isolation of handlers, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

ISOLATION = "tests/framework/handlers/test_handler_isolation.py"
STRAIGHT_PATH = "tests/framework/handlers/test_straight_path.py"
PROGRESS = "tests/framework/handlers/test_progress.py"
QUEUES = "tests/framework/handlers/test_queues.py"
SHARED_OBJECTS = "tests/framework/handlers/test_shared_objects.py"
LOST_UPDATES = "tests/framework/handlers/test_lost_updates.py"
ROW_LOCKS = "tests/framework/handlers/test_row_locks.py"
COLUMN_TYPES = "tests/framework/handlers/test_column_types.py"
RUNS_AGAIN = f"{LOST_UPDATES}::test_a_handler_runs_again_if_the_row_that_it_writes_has_changed"
BOUNDED = f"{LOST_UPDATES}::test_repeats_are_bounded_and_cost_no_attempt_and_no_outside_call"
OUTCOMES = "tests/framework/handlers/test_outcomes.py"
EQUIVALENCE = "tests/framework/handlers/test_serial_equivalence.py::test_group_commit_changes_no_result_and_no_row"
SAME_INPUT = "tests/framework/handlers/test_same_input.py"
STOPPED = "tests/framework/eventsourcing/test_stopped_projection.py"
CAUGHT = "tests/framework/handlers/test_caught_errors.py"
CAUGHT_LOCK_TIMEOUT = f"{CAUGHT}::test_dockyards_lock_timeout_fails_a_handler_that_catches_it"
CAUGHT_OWN_ERRORS = f"{CAUGHT}::test_a_handler_may_catch_the_errors_that_it_has_asked_for"
LOCK_WAIT = f"{PROGRESS}::test_a_wait_for_a_lock_does_not_use_up_the_timeout"
SAVEPOINTS = "tests/framework/handlers/test_savepoints.py"
DISCARDS = f"{SAVEPOINTS}::test_a_rollback_discards_only_what_its_savepoint_did[block]"
SESSION = "tests/framework/handlers/test_read_only_session.py"
READ_ONLY = f"{SESSION}::test_a_write_fails_at_once_and_replaces_no_connection"
RESPONSES = "tests/framework/http/test_early_responses.py"

MUTANTS = (
    Mutant(
        "a response starts inside a transaction",
        "libs/dockyard/http/app.py",
        "forbid_early_responses(self)",
        "pass",
        (f"{RESPONSES}::test_a_dependency_that_would_commit_after_the_response_is_refused",),
    ),
    Mutant(
        "a response of an application with an embedded service starts inside a transaction",
        "libs/dockyard/service/embedding.py",
        "forbid_early_responses(app)",
        "pass",
        (f"{RESPONSES}::test_an_application_with_an_embedded_service_has_the_same_rule",),
    ),
    Mutant(
        "a response starts inside a transaction that an ended task has opened",
        "libs/dockyard/http/early_responses.py",
        "guard.forbid(attempt, remedy)",
        "pass",
        (f"{RESPONSES}::test_a_dependency_that_would_commit_after_the_response_is_refused",),
    ),
    Mutant(
        "a response of a mount behind middleware starts inside a transaction",
        "libs/dockyard/http/early_responses.py",
        "mounted = mounted.app",
        "mounted = None",
        (f"{RESPONSES}::test_a_dependency_that_would_commit_after_the_response_is_refused",),
    ),
    Mutant(
        "a savepoint whose RELEASE has failed keeps its buffered writes",
        "libs/dockyard/db/connection.py",
        "self.undo_log.after_failed_statement()",
        "pass",
        (DISCARDS,),
    ),
    Mutant(
        "a session for queries can write in SQL",
        "libs/dockyard/db/connection.py",
        '{BEGIN} READ ONLY"',
        '{BEGIN}"',
        (READ_ONLY,),
    ),
    Mutant(
        "a session for queries accepts a change to an object",
        "libs/dockyard/db/read_only_session.py",
        "_watch_attributes(state.mapper)",
        "pass",
        (READ_ONLY,),
    ),
    Mutant(
        "a handler can catch Dockyard's lock timeout",
        "libs/dockyard/db/connection.py",
        "fail_transaction(error)",
        "pass",
        (CAUGHT_LOCK_TIMEOUT,),
    ),
    Mutant(
        "a handler's own lock timeout outlasts the savepoint that set it",
        "libs/dockyard/db/own_timeouts.py",
        "is_restoring or ",
        "",
        (CAUGHT_LOCK_TIMEOUT,),
    ),
    Mutant(
        "a handler cannot catch its own lock timeout",
        "libs/dockyard/db/connection.py",
        "if self._own_timeouts.has_changed(state):",
        "if False:",
        (CAUGHT_OWN_ERRORS,),
    ),
    Mutant(
        "a handler cannot catch the error of NOWAIT",
        "libs/dockyard/db/errors.py",
        " == TIMEOUT_FUNCTION",
        ' != ""',
        (CAUGHT_OWN_ERRORS,),
    ),
    Mutant(
        "a handler that has caught a lock timeout is blamed for timing out later",
        "libs/dockyard/handlers/watchdog.py",
        "connection):\n                connection.guard.raise_if_failed()",
        "connection):\n                pass",
        (f"{CAUGHT}::test_a_handler_that_goes_on_until_its_timeout_is_not_blamed",),
    ),
    Mutant(
        "a wait for a lock uses up a handler's timeout",
        "libs/dockyard/handlers/watchdog.py",
        "self._timer.note_lock_wait(has_continued=was_blocked)",
        "pass",
        (f"{LOCK_WAIT}[gets its own time]",),
    ),
    Mutant(
        "a handler that has waited for all of its timeout is blamed",
        "libs/dockyard/handlers/watchdog.py",
        ", timer.is_cut_short)",
        ")",
        (f"{LOCK_WAIT}[reaches twice its timeout]",),
    ),
    Mutant(
        "a savepoint that is rolled back keeps its buffered writes",
        "libs/dockyard/context/unit_of_work.py",
        "del items[kept_count:]",
        "pass",
        (DISCARDS,),
    ),
    Mutant(
        "a savepoint that is rolled back keeps its callbacks",
        "libs/dockyard/context/unit_of_work.py",
        "del self.callbacks[kept_count:]",
        "pass",
        (DISCARDS,),
    ),
    Mutant(
        "a savepoint in SQL keeps its buffered writes",
        "libs/dockyard/db/connection.py",
        "self.undo_log.before_statement(sql)",
        "pass",
        (DISCARDS,),
    ),
    Mutant(
        "a savepoint that is rolled back keeps an aggregate's events",
        "libs/dockyard/eventsourcing/tracking.py",
        "tx.unit.forbid_rollback(CHANGED_IN_SAVEPOINT)\n    tx.unit.defer",
        "tx.unit.defer",
        (f"{SAVEPOINTS}::test_the_rollback_of_a_changed_aggregate_fails_the_transaction[block]",),
    ),
    Mutant(
        "a stopped projection passes its failed event",
        "libs/dockyard/eventsourcing/checkpoint.py",
        "if failed and self._stops:",
        "if False:",
        (
            f"{STOPPED}::test_a_projection_stops_names_the_event_and_equals_a_rebuild_after_the_fix[cannot parse]",
        ),
    ),
    Mutant(
        "a stopped rebuild is kept",
        "libs/dockyard/eventsourcing/rebuild.py",
        "if self._quarantine:",
        "if True:",
        (f"{STOPPED}::test_a_rebuild_that_stops_names_the_event_and_is_discarded[cannot parse]",),
    ),
    Mutant(
        "a release does not retry a projection's deadly event",
        "libs/dockyard/eventsourcing/projection.py",
        "if not self.quarantine:",
        "if False:",
        (
            "tests/framework/jobs/test_crashes.py::test_a_deadly_event_stops_a_projection_until_a_release",
        ),
    ),
    Mutant(
        "a projection never locks first",
        "libs/dockyard/eventsourcing/projection_updater.py",
        "if self._setbacks.losses:",
        "if False:",
        (f"{STOPPED}::test_a_projection_that_loses_conflicts_locks_first[False]",),
    ),
    Mutant(
        "progress: a loser never locks its row first",
        "libs/dockyard/handlers/setbacks.py",
        "        if self.locks_first:",
        "        if False:",
        (f"{PROGRESS}::test_a_slow_handler_wins_after_three_losses",),
    ),
    Mutant(
        "progress: losses are forgotten between attempts",
        "libs/dockyard/handlers/executor.py",
        "self._keep(key, setbacks)",
        "pass",
        (f"{PROGRESS}::test_losses_add_up_over_the_attempts_of_a_step",),
    ),
    Mutant(
        "progress: a handler keeps losing in silence",
        "libs/dockyard/handlers/setbacks.py",
        "losses >= LOSSES_BEFORE_WARNING",
        "False",
        (f"{PROGRESS}::test_work_that_keeps_losing_logs_the_remedy_once",),
    ),
    Mutant(
        "progress: a wait for a lock is the handler's timeout",
        "libs/dockyard/db/connection.py",
        "await self._is_blocked(self._driver)",
        "False",
        (f"{PROGRESS}::test_a_wait_for_a_lock_is_reported_as_that_whichever_limit_ends_it",),
    ),
    Mutant(
        "progress: an idle transaction is an outage",
        "libs/dockyard/handlers/watchdog.py",
        "raise self._report_idle_timeout()",
        "pass",
        (f"{PROGRESS}::test_an_idle_transaction_timeout_counts_and_names_the_remedy",),
    ),
    Mutant(
        "progress: good work is retried beside the code that froze it",
        "libs/dockyard/handlers/executor.py",
        "error.details == IDLED_OUT",
        "False",
        (f"{PROGRESS}::test_a_neighbour_that_blocks_the_event_loop_parks_no_good_work[always]",),
    ),
    Mutant(
        "a repeated command gets the request that its first run has changed",
        "libs/dockyard/commands/command_handler.py",
        ("self.function(tx, copy_input(queued.request))"),
        "self.function(tx, queued.request)",
        (f"{SAME_INPUT}::test_a_command_gets_the_request_as_it_was_sent",),
    ),
    Mutant(
        "a repeated action gets the request that its first run has changed",
        "libs/dockyard/participant/action_handler.py",
        "handler(tx, copy_input(request))",
        "handler(tx, request)",
        (f"{SAME_INPUT}::test_each_function_of_a_saga_gets_the_stored_values",),
    ),
    Mutant(
        "a repeated local step gets the input that its first run has changed",
        "libs/dockyard/saga/steps/local.py",
        "(tx, fresh_run(work.run),",
        "(tx, work.run,",
        (f"{SAME_INPUT}::test_each_function_of_a_saga_gets_the_stored_values",),
    ),
    Mutant(
        "a command accepts a mapped object, and changes only its copy",
        "libs/dockyard/context/inputs.py",
        "if isinstance(part, LIVE_TYPES):",
        "if False:",
        (f"{SAME_INPUT}::test_a_request_that_is_not_data_is_refused_with_the_remedy",),
    ),
    Mutant(
        "a transaction can send a POST",
        "libs/dockyard/resilience/http_transport.py",
        "if request.method not in SAFE_METHODS:",
        "if False:",
        (
            "tests/framework/handlers/test_outside_changes.py::test_a_change_is_forbidden_before_it_is_sent",
        ),
    ),
    Mutant(
        "a transaction can call a gRPC stub",
        "libs/dockyard/resilience/grpc_service_client.py",
        "_GuardedChannel(self._channel)",
        "self._channel",
        (
            "tests/framework/handlers/test_outside_changes.py::test_a_change_is_forbidden_before_it_is_sent",
        ),
    ),
    Mutant(
        "a task that outlives its rejected handler can still write",
        "libs/dockyard/db/transaction_guard.py",
        "finally:\n            handler.has_ended = True",
        "finally:\n            pass",
        (
            "tests/framework/handlers/test_leftover_tasks.py::test_the_task_of_a_rejected_handler_writes_nothing",
        ),
    ),
    Mutant(
        "the losers of a conflict repeat at the same time",
        "libs/dockyard/handlers/setbacks.py",
        "await wait_for_other_repeats(connection, self.conflict.row, expires_at)",
        "pass",
        (f"{LOST_UPDATES}::test_losers_do_not_fail_each_other",),
    ),
    Mutant(
        "the invocations of a group lack their callers' context variables",
        "libs/dockyard/handlers/watchdog.py",
        ", context=variables)",
        ")",
        (f"{ISOLATION}::test_a_group_gives_each_invocation_its_own_context_variables",),
    ),
    Mutant(
        "a slow handler's transaction is not kept alive",
        "libs/dockyard/handlers/watchdog.py",
        "await connection.keep_alive()",
        "pass",
        (
            "tests/framework/handlers/test_frozen_pivot.py::test_a_replica_frozen_inside_a_pivot_does_not_block_the_takeover",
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
        "libs/dockyard/handlers/watchdog.py",
        "await connection.reset_settings()",
        "pass",
        (f"{ISOLATION}::test_handlers_that_fail_harm_no_other_invocation[projection-alone]",),
    ),
    Mutant(
        "one handler can take every connection",
        "libs/dockyard/handlers/connection_limits.py",
        "shared.max_main_pool_attempts + SHORT_LOCK_POOL_SIZE // 2",
        "100",
        (f"{ISOLATION}::test_a_handler_that_always_hangs_leaves_connections_for_others",),
    ),
    Mutant(
        "a group keeps its session after a delete",
        "libs/dockyard/db/group_session.py",
        " or may_have_cascaded",
        "",
        (
            f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[delete_with_a_cascade]",
        ),
    ),
    Mutant(
        "a group skips the autoflush of a query that it saves",
        "libs/dockyard/db/group_session.py",
        "if self.autoflush and not self.is_flushing and self.has_unflushed_changes:",
        "if False:",
        (f"{SHARED_OBJECTS}::test_get_flushes_although_another_invocation_has_prefetched_the_row",),
    ),
    Mutant(
        "a group skips the filter of a query that it saves",
        "libs/dockyard/db/group_session.py",
        "use.has_skipped_filter |= all(known is not instance for known in use.objects)",
        "pass",
        (f"{SHARED_OBJECTS}::test_another_invocations_prefetched_row_changes_no_result",),
    ),
    Mutant(
        "a group shares a value that PostgreSQL has rounded",
        "libs/dockyard/db/group_session.py",
        "not _equals_its_row(instance)",
        "False",
        (
            f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[round_a_price]",
        ),
    ),
    Mutant(
        "a group shares a prefetched object that depends on other rows",
        "libs/dockyard/db/group_session.py",
        ("has_only_columns and "),
        "",
        (
            f"{SHARED_OBJECTS}::test_five_invocations_end_the_same_in_a_group_as_alone[count_another_table]",
        ),
    ),
    Mutant(
        "an unlocked row is written without a check",
        "libs/dockyard/db/lost_updates.py",
        "return READ_VALUES in state.info",
        "return False",
        (
            "tests/framework/guarantees/once_only/test_sweep.py::test_all_runs_at_once_lose_no_update[alone]",
        ),
    ),
    Mutant(
        "an unlocked row is compared only in its assigned columns",
        "libs/dockyard/db/lost_updates.py",
        "return not connection.scalar(",
        "return False and connection.scalar(",
        (RUNS_AGAIN,),
    ),
    Mutant(
        "a lock makes a handler forget what it has read",
        "libs/dockyard/db/session.py",
        "elif is_locking_in_block:",
        "else:",
        (f"{ROW_LOCKS}::test_a_lock_hides_no_change_since_an_earlier_read",),
    ),
    Mutant(
        "a row counts as locked after a rollback to a savepoint",
        "libs/dockyard/db/session.py",
        "lost_updates.restore_reads(session.savepoint_reads[-1])",
        "pass",
        (f"{LOST_UPDATES}::test_a_row_is_checked_again_after_a_savepoint_has_released_its_lock",),
    ),
    Mutant(
        "an object keeps a value that a savepoint has rolled back",
        "libs/dockyard/db/lost_updates.py",
        "flag_dirty(state.object)",
        "pass",
        (f"{LOST_UPDATES}::test_an_object_keeps_no_value_that_a_savepoint_has_rolled_back",),
    ),
    Mutant(
        "a savepoint does not cover a fixed statement",
        "libs/dockyard/db/connection.py",
        "if session.in_nested_transaction():",
        "if False:",
        (f"{LOST_UPDATES}::test_a_savepoint_covers_the_statements_that_bypass_the_session",),
    ),
    Mutant(
        "a row that is read and then locked stays stale",
        "libs/dockyard/db/session.py",
        "suspects - fresh",
        "()",
        (f"{ROW_LOCKS}::test_a_row_that_is_locked_and_not_written_is_never_stale",),
    ),
    Mutant(
        "a lock discards relationships and assignments",
        "libs/dockyard/db/session.py",
        "**{FRESH_OBJECTS: fresh}",
        "populate_existing=True, **{FRESH_OBJECTS: fresh}",
        (f"{ROW_LOCKS}::test_a_lock_keeps_what_a_plain_session_keeps",),
    ),
    Mutant(
        "a column is compared in its decoded form",
        "libs/dockyard/db/stored_values.py",
        "if self.digest and other.digest:",
        "if False:",
        (f"{COLUMN_TYPES}::test_a_column_whose_stored_value_is_unchanged_is_no_conflict",),
    ),
    Mutant(
        "a handler can turn a conflict into a rejection",
        "libs/dockyard/db/session.py",
        "self._guard.fail(error)\n\n    def is_assigned",
        "raise error\n\n    def is_assigned",
        (RUNS_AGAIN,),
    ),
    Mutant(
        "a conflict uses up a saga's attempts",
        "libs/dockyard/errors.py",
        ", VersionConflictError.default_code}",
        "}",
        (f"{BOUNDED}[action]",),
    ),
    Mutant(
        "a conflict in a hook repeats the outside call",
        "libs/dockyard/participant/external/calls.py",
        "stop_after_delay(MAX_FINISH_SECONDS)",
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
        "libs/dockyard/saga/declaration/compiler.py",
        "may_fail = step.kind is not StepKind.RETRIABLE or",
        "may_fail = True or",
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
        (f"{OUTCOMES}::test_background_work_leaves_connections_for_requests[batches]",),
    ),
    Mutant(
        "a change to an object of an ended session is lost",
        "libs/dockyard/db/connection.py",
        "session.has_abandoned_changes",
        "False",
        (f"{SHARED_OBJECTS}::test_a_cached_object_of_an_ended_session_loses_no_change",),
    ),
    Mutant(
        "an invocation reads its group's objects after its own SQL",
        "libs/dockyard/db/group_session.py",
        "self._use.has_read_outdated |= self._use.is_outdated\n",
        "pass\n",
        (EQUIVALENCE,),
    ),
    Mutant(
        "a group does not flush after each invocation",
        "libs/dockyard/handlers/watchdog.py",
        "await connection.flush()\n",
        "pass\n",
        (EQUIVALENCE,),
    ),
    Mutant(
        "a group keeps its session after raw SQL",
        "libs/dockyard/handlers/invocations.py",
        "has_raw_sql or may_have_settings or ",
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
        "if self._is_streaming or ",
        "if ",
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
        "        if unit.rolls_back_on_refusal:\n",
        "        if False:\n",
        (f"{STRAIGHT_PATH}::test_a_rejection_counts_only_if_it_is_stored_first",),
    ),
)
