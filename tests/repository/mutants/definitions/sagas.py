"""Deliberate bugs in the saga state machine and the coordinator, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

STATE_MACHINE = "tests/framework/saga/unit/test_state_machine.py"
UNSTORED_REJECTIONS = "tests/framework/saga/test_unstored_rejections.py"
CHOREOGRAPHY = "tests/framework/choreography/test_reactions.py"
EXTERNAL_STEPS = "tests/framework/saga/test_external_steps.py"
UNPROCESSED = "tests/framework/saga/test_unprocessed_calls.py"
VERSIONS = "tests/framework/saga/test_versions.py"
LATER_SAGAS = "tests/framework/guarantees/checkout/contract/test_later_sagas.py"
SCHEDULER = "tests/framework/saga/unit/test_scheduler.py"
COMMAND_STREAMS = "tests/framework/participant/test_command_streams.py"
SAGA_LOG = "tests/framework/guarantees/conformance/test_saga_log.py"
WAITING_MODEL = (
    "tests/framework/saga/unit/test_waiting_model.py::test_invariants_hold_in_every_reachable_state"
)
ONCE_ONLY = "tests/framework/guarantees/once_only/test_sweep.py::test_a_fault_at_any_point_leaves_each_effect_once"
BATCHES = "tests/framework/saga/test_batches.py"
GRPC_STEPS = "tests/framework/saga/test_grpc_steps.py"

MUTANTS = (
    Mutant(
        "a saga continues after a rejection that was not stored",
        "libs/dockyard/saga/steps/invoker.py",
        "step.continues_if_rejected and entry.is_stored",
        "step.continues_if_rejected",
        (f"{BATCHES}::test_a_saga_continues_only_after_a_stored_refusal",),
    ),
    Mutant(
        "a saga does not wait for the holder of its key",
        "libs/dockyard/migrations/versions/v1_initial.py",
        "ORDER BY queued_as NULLS FIRST, saga_id LIMIT 1",
        "ORDER BY queued_as NULLS LAST, saga_id LIMIT 1",
        (f"{BATCHES}::test_a_parked_saga_blocks_only_the_other_transactions_of_its_key",),
    ),
    Mutant(
        "driver: a step begins before the earlier entries are durable",
        "libs/dockyard/saga/driver.py",
        "return begins and not step.is_log_only",
        "return False",
        (f"{SCHEDULER}::test_every_entry_is_durable_before_the_next_step_begins",),
    ),
    Mutant(
        "writer: a decision without a handler ignores an abort",
        "libs/dockyard/saga/log/postgres.py",
        " AND NOT (decides AND decision = 'abort')",
        "",
        (f"{SAGA_LOG}::test_decision_to_commit_is_written_unless_an_abort_came_first",),
    ),
    Mutant(
        "writer: any replica may append to a log",
        "libs/dockyard/saga/log/postgres.py",
        " AND (is_claim OR token IN (0, owner_token))",
        "",
        (f"{SAGA_LOG}::test_only_the_owner_can_write_a_saga_log",),
    ),
    Mutant(
        "scheduler: a saga with a hold waits for its turn",
        "libs/dockyard/saga/state_machine.py",
        "return may_have_begun and not",
        "return False and not",
        (f"{SCHEDULER}::test_only_a_saga_that_has_a_hold_or_must_compensate_skips_its_turn",),
    ),
    Mutant(
        "an attempt that only waited in a queue is counted",
        "libs/dockyard/saga/steps/backoff.py",
        "max(queue_seconds, outage_seconds)",
        "outage_seconds",
        (
            "tests/framework/handlers/test_queues.py::test_attempts_that_only_waited_are_not_counted",
        ),
    ),
    Mutant(
        "direct start: the key of an unfinished saga is purged",
        "libs/dockyard/saga/coordinator/direct_start.py",
        "saga_id in unfinished for",
        "False for",
        ("tests/framework/saga/test_direct_start.py::test_key_outlives_an_unfinished_saga",),
    ),
    Mutant(
        "saga: the sagas of a transaction share their keys",
        "libs/dockyard/saga/declaration/selection.py",
        '[name, *saga_id.split("/")[1:]]',
        "[name]",
        (f"{LATER_SAGAS}::test_each_saga_has_its_own_effects_and_undo_reverses_those_of_one",),
    ),
    Mutant(
        "undo: the items of the other saga are left out",
        "libs/dockyard/saga/steps/undo_other_saga.py",
        "zip(_expand(key, items), proofs, strict=True)",
        "zip([key], proofs)",
        (f"{LATER_SAGAS}::test_each_saga_has_its_own_effects_and_undo_reverses_those_of_one",),
    ),
    Mutant(
        "undo: a lost record counts as nothing to undo",
        "libs/dockyard/idempotency/barrier.py",
        "if request.action_succeeded and",
        "if False and",
        (f"{LATER_SAGAS}::test_cancellation_is_parked_until_a_lost_record_is_repaired",),
    ),
    Mutant(
        "undo: it finishes while the other saga may still start items",
        "libs/dockyard/saga/steps/undo_other_saga.py",
        "if must_wait and not",
        "if False and not",
        (f"{LATER_SAGAS}::test_undo_does_not_finish_while_the_other_saga_may_start_items",),
    ),
    Mutant(
        "undo: a cancellation fails after it has undone an item",
        "libs/dockyard/saga/declaration/selection.py",
        "step.kind if index == 0 else StepKind.RETRIABLE",
        "step.kind",
        (f"{LATER_SAGAS}::test_cancellation_can_fail_only_until_it_has_undone_an_item",),
    ),
    Mutant(
        "waits: a suspension overwrites an earlier wake-up",
        "libs/dockyard/saga/log/postgres.py",
        "decision = 'abort' OR NOT is_claim THEN wake_at",
        "decision = 'abort' THEN wake_at",
        (f"{SAGA_LOG}::test_wake_up_ends_a_suspension_and_is_kept_if_it_comes_before",),
    ),
    Mutant(
        "waits: the deadline starts again with each attempt",
        "libs/dockyard/saga/steps/waits.py",
        "coalesce(waits.deadline, excluded.deadline)",
        "excluded.deadline",
        (f"{SAGA_LOG}::test_first_attempt_fixes_the_deadline_and_the_first_event_ends_the_wait",),
    ),
    Mutant(
        "waits: a timeout overrides a signal",
        "libs/dockyard/saga/steps/waits.py",
        "CASE WHEN waits.outcome = '' AND waits.deadline",
        "CASE WHEN waits.deadline",
        (f"{SAGA_LOG}::test_first_attempt_fixes_the_deadline_and_the_first_event_ends_the_wait",),
    ),
    Mutant(
        "waits: a signal is accepted after the deadline",
        "libs/dockyard/saga/steps/waits.py",
        " AND coalesce(waits.deadline > clock_timestamp(), true)",
        "",
        (f"{SAGA_LOG}::test_first_attempt_fixes_the_deadline_and_the_first_event_ends_the_wait",),
    ),
    Mutant(
        "waits: a pending action is not compensated",
        "libs/dockyard/saga/state_machine.py",
        "in_doubt=True, has_deadline=True",
        "has_deadline=True",
        (WAITING_MODEL,),
    ),
    Mutant(
        "waits: a saga that wakes up ignores the abort in the saga's row",
        "libs/dockyard/saga/driver.py",
        "self._cancel = stored.abort",
        "self._cancel = None",
        ("tests/framework/saga/test_waits.py::test_abort_ends_a_wait_at_once",),
    ),
    Mutant(
        "selections: a takeover compensates steps that were never selected",
        "libs/dockyard/saga/state_machine.py",
        "if awaits_decision or any(step.selector for step in remaining):",
        "if awaits_decision:",
        (WAITING_MODEL,),
    ),
    Mutant(
        "a dry run of a signal keeps the empty signal that it has stored",
        "libs/dockyard/admin/transactions.py",
        "raise rules.DryRunRollbackError",
        "return",
        ("tests/cli/console/test_waits.py::test_an_operator_finds_a_waiting_saga_and_signals_it",),
    ),
    Mutant(
        "a misspelled field of an operator's signal is ignored",
        "libs/dockyard/admin/signals.py",
        "stored.get(name, MISSING)",
        "stored.get(name, item)",
        (
            "tests/framework/saga/unit/test_operator_signals.py::test_an_invalid_signal_is_refused_with_the_expected_fields",
        ),
    ),
    Mutant(
        "an outage before the pivot uses up attempts despite the outage wait",
        "libs/dockyard/saga/state_machine.py",
        "SagaPhase.RUNNING or awaits_recovery",
        "SagaPhase.RUNNING",
        (
            "tests/framework/saga/unit/test_state_machine.py::test_outage_wait_before_the_pivot_does_not_cover_real_failures",
        ),
    ),
    Mutant(
        "steps are compensated in forward order",
        "libs/dockyard/saga/state_machine.py",
        "...]:\n    for group in reversed(_reached_groups(saga, state)):",
        "...]:\n    for group in _reached_groups(saga, state):",
        (
            "tests/framework/saga/unit/test_state_machine.py::test_exhausted_in_doubt_step_is_compensated_too",
        ),
    ),
    Mutant(
        "an unavailable participant uses up attempts",
        "libs/dockyard/saga/state_machine.py",
        "return waits and not entry.is_own_failure",
        "return False",
        (
            "tests/framework/saga/unit/test_state_machine.py::test_outage_after_the_pivot_or_while_compensating_is_waited_out",
        ),
    ),
    Mutant(
        "a saga is parked without a reason",
        "libs/dockyard/saga/state_machine.py",
        'return Parked(f"step {step.name} {failure}: {_describe_cause(step_state)}")',
        'return Parked("")',
        (
            "tests/framework/saga/unit/test_state_machine.py::test_failure_or_rejection_after_the_pivot_parks_the_saga",
        ),
    ),
    Mutant(
        "a takeover assumes that the log is complete",
        "libs/dockyard/saga/state_machine.py",
        "{**state.steps, **in_doubt}",
        "state.steps",
        (
            "tests/framework/saga/unit/test_state_machine.py::test_takeover_compensates_steps_that_may_have_been_sent",
        ),
    ),
    Mutant(
        "a saga compensates while its pivot is in doubt",
        "libs/dockyard/saga/state_machine.py",
        "return group[0].kind is StepKind.PIVOT and not in_doubt",
        "return group[0].kind is StepKind.PIVOT",
        (
            "tests/framework/saga/unit/test_state_machine.py::test_a_cancel_request_waits_while_the_pivot_is_in_doubt",
        ),
    ),
    Mutant(
        "an unavailable attempt hides an earlier attempt in doubt",
        "libs/dockyard/saga/state_machine.py",
        "in_doubt = before.in_doubt or kind not in",
        "in_doubt = kind not in",
        (
            "tests/framework/saga/unit/test_state_machine.py::test_in_doubt_pivot_stays_in_doubt_after_an_unavailable_attempt",
        ),
    ),
    Mutant(
        "an exhausted pivot in doubt is compensated instead of parked",
        "libs/dockyard/saga/state_machine.py",
        "if is_pivot_rejected or state.phase is SagaPhase.RUNNING:",
        "if step.kind is StepKind.PIVOT or state.phase is SagaPhase.RUNNING:",
        (
            "tests/framework/saga/unit/test_state_machine.py::test_exhausted_in_doubt_pivot_parks_the_saga",
        ),
    ),
    Mutant(
        "a step in doubt is not compensated",
        "libs/dockyard/saga/state_machine.py",
        "may_be_applied = step_state.done or step_state.in_doubt or",
        "may_be_applied = step_state.done or",
        (
            "tests/framework/saga/unit/test_state_machine.py::test_exhausted_in_doubt_step_is_compensated_too",
        ),
    ),
    Mutant(
        "a step that is rejected after an attempt in doubt is not compensated",
        "libs/dockyard/saga/state_machine.py",
        "step_state.undone or step_state.continued",
        "step_state.undone or step_state.continued or step_state.rejected_in_doubt",
        (
            f"{STATE_MACHINE}::test_rejected_step_is_compensated_if_an_earlier_attempt_may_have_taken_effect",
        ),
    ),
    Mutant(
        "once-only: a local commit does not claim its key, so `on_failure` runs twice",
        "libs/dockyard/saga/steps/local.py",
        "return BarrierClaimRequest(key)",
        "return None if self.log_append else BarrierClaimRequest(key)",
        (f"{ONCE_ONLY}[pivot-rejected-kill]",),
    ),
    Mutant(
        "once-only: a former owner's pivot has neither a fence nor a key, and erases the decision",
        "libs/dockyard/saga/steps/local.py",
        "hold_ownership(unit.connection, {work.run.saga_id: work.owner_token for work in group})",
        "unit.connection.run(\"DELETE FROM dockyard.barrier WHERE transaction_id LIKE 'saga:%'\")",
        (f"{ONCE_ONLY}[pivot-completed-pause]",),
    ),
    Mutant(
        "a rejection that was not stored is trusted after an attempt in doubt",
        "libs/dockyard/saga/state_machine.py",
        "is_stored=False) if before.in_doubt:",
        "is_stored=False) if False:",
        (
            f"{STATE_MACHINE}::test_step_without_a_compensation_is_retried_and_parked_after_an_unstored_rejection",
        ),
    ),
    Mutant(
        "a saga compensates although a rejected step without a compensation may be in effect",
        "libs/dockyard/saga/state_machine.py",
        "    if _needs_known_outcome(step, step_state):\n        cause",
        "    if False:\n        cause",
        (
            f"{STATE_MACHINE}::test_step_without_a_compensation_is_retried_and_parked_after_an_unstored_rejection",
        ),
    ),
    Mutant(
        "a stored rejection of a pivot in doubt parks the saga",
        "libs/dockyard/saga/state_machine.py",
        "message=message, is_stored=False)",
        "message=message)",
        (
            f"{STATE_MACHINE}::test_step_without_a_compensation_fails_the_saga_if_no_attempt_took_effect",
        ),
    ),
    Mutant(
        "a participant reports every rejection as stored",
        "libs/dockyard/participant/grpc_commands.py",
        "isinstance(error, RejectedError) and error.is_stored",
        "True",
        (f"{UNSTORED_REJECTIONS}::test_step_without_a_compensation_waits_for_an_operator",),
    ),
    Mutant(
        "a participant reports no rejection as stored",
        "libs/dockyard/idempotency/results.py",
        "details=stored.details, is_stored=True",
        "details=stored.details",
        (f"{UNSTORED_REJECTIONS}::test_stored_rejection_of_the_pivot_fails_the_saga",),
    ),
    Mutant(
        "a resent command's rejection hides its first call",
        "libs/dockyard/saga/steps/command_batches.py",
        "isinstance(outcome, RejectedError | UnavailableError)",
        "isinstance(outcome, UnavailableError)",
        (
            "tests/framework/saga/unit/test_remote_participant.py::test_rejection_of_a_repeated_call_is_final_only_if_it_is_stored",
        ),
    ),
    Mutant(
        "a result that cannot be decoded is reported as a rejection",
        "libs/dockyard/idempotency/results.py",
        "raise unreadable_result_error(error) from error",
        "raise",
        (f"{UNSTORED_REJECTIONS}::test_result_that_cannot_be_decoded_is_not_a_rejection",),
    ),
    Mutant(
        "a choreography publishes a rejection without asking the barrier",
        "libs/dockyard/choreography/reactions.py",
        "        if self._is_compensation(received.event):\n            return RejectedError",
        "        if True:\n            return RejectedError",
        (f"{CHOREOGRAPHY}::test_an_invalid_duplicate_of_an_applied_action_publishes_no_rejection",),
    ),
    Mutant(
        "a stream's status counts as proof that its commands did not run",
        "libs/dockyard/grpc/multiplexer.py",
        "if has_responded or isinstance(translated, InDoubtError | RejectedError):",
        "if isinstance(translated, InDoubtError):",
        (
            f"{COMMAND_STREAMS}::test_status_of_a_stream_does_not_prove_that_its_commands_had_no_effect",
        ),
    ),
    Mutant(
        "an operator can skip the pivot",
        "libs/dockyard/saga/state_machine.py",
        "is_pivot_done = all(step.kind is not StepKind.PIVOT for step in not_done)",
        "is_pivot_done = True",
        (
            "tests/framework/saga/unit/test_state_machine.py::test_no_step_is_skippable_while_the_pivot_is_in_doubt",
        ),
    ),
    Mutant(
        "the pivot ignores an abort",
        "libs/dockyard/saga/log/decisions.py",
        "CASE sagas.decision WHEN '' THEN wanted.decision ELSE sagas.decision END",
        "wanted.decision",
        ("tests/framework/saga/test_decisions.py::test_pivot_waits_for_an_abort_in_progress",),
    ),
    Mutant(
        "an abort does not wait for a pivot in progress",
        "libs/dockyard/saga/log/decisions.py",
        " WHERE saga_id = :saga_id FOR NO KEY UPDATE",
        " WHERE saga_id = :saga_id",
        (
            "tests/framework/saga/test_decisions.py::test_abort_waits_for_a_pivot_in_progress_and_loses",
        ),
    ),
    Mutant(
        "a rejected pivot keeps its decision to commit",
        "libs/dockyard/saga/steps/local.py",
        "withdraw_commits(unit.connection, failed_commits)",
        "withdraw_commits(unit.connection, [])",
        (
            "tests/framework/saga/test_sagas.py::test_rejected_pivot_leaves_no_write_and_no_decision_to_commit",
        ),
    ),
    Mutant(
        "a local step's idempotency record is not kept",
        "libs/dockyard/saga/steps/local.py",
        "LOCAL_STEP_PREFIX + self.run.saga_id",
        "LOCAL_STEP_PREFIX + str(id(self))",
        (
            "tests/framework/saga/test_sagas.py::test_recovery_repeats_no_local_effect_and_restores_its_result",
        ),
    ),
    Mutant(
        "a replica runs a saga that started with other steps",
        "libs/dockyard/saga/coordinator/runtime.py",
        "self.declared.find(instance.saga, instance.version, instance.steps_hash)",
        "self.declared.sagas.get((instance.saga, instance.version))",
        (f"{VERSIONS}::test_replica_leaves_alone_a_saga_that_started_with_other_steps",),
    ),
    Mutant(
        "an unknown newer saga version prevents a rollback",
        "libs/dockyard/saga/coordinator/versions.py",
        "version < max(declared_versions)",
        "version != max(declared_versions)",
        (f"{VERSIONS}::test_dropping_an_older_version_is_refused_but_a_rollback_starts",),
    ),
    Mutant(
        "sensitive fields outlive the saga",
        "libs/dockyard/saga/log/postgres.py",
        "THEN input - sensitive",
        "THEN input",
        (
            "tests/framework/saga/test_sagas.py::test_sensitive_fields_are_erased_when_the_saga_ends",
        ),
    ),
    Mutant(
        "outside call: a logged result is not handed over",
        "libs/dockyard/saga/steps/external.py",
        "logged_answer = _find_answer(history)",
        "logged_answer = None",
        (f"{EXTERNAL_STEPS}::test_a_logged_result_needs_no_record_until_it_is_compensated",),
    ),
    Mutant(
        "outside call: a hand-over is not fenced",
        "libs/dockyard/saga/steps/external.py",
        "{instance.saga_id: instance.owner_token}",
        "{}",
        (f"{EXTERNAL_STEPS}::test_a_former_owner_hands_nothing_over",),
    ),
    Mutant(
        "outside call: a key ages from the takeover",
        "libs/dockyard/saga/steps/external.py",
        "- _find_start(history)",
        "- history.records[-1].at",
        (
            f"{EXTERNAL_STEPS}::test_a_takeover_waits_out_the_former_attempt_and_keeps_the_age_of_its_key",
        ),
    ),
    Mutant(
        "outside call: an earlier request is ignored",
        "libs/dockyard/participant/external/failures.py",
        " and not requests.tasks",
        "",
        (f"{UNPROCESSED}::test_only_a_call_in_doubt_is_made_after_its_saga_has_given_up",),
    ),
    Mutant(
        "outside call: a later failure clears the doubt",
        "libs/dockyard/participant/external/call_table.py",
        "attempts_in_doubt - :not_processed",
        "attempts_in_doubt * (1 - :not_processed)",
        (f"{UNPROCESSED}::test_only_a_call_in_doubt_is_made_after_its_saga_has_given_up",),
    ),
    Mutant(
        "outside call: a cancelled sibling is ignored",
        "libs/dockyard/participant/external/failures.py",
        " and requests.are_all_rejected",
        "",
        (f"{UNPROCESSED}::test_only_a_call_in_doubt_is_made_after_its_saga_has_given_up",),
    ),
    Mutant(
        "outside call: the other tasks of gather are ignored",
        "libs/dockyard/participant/external/sibling_tasks.py",
        "if call.kind not in FORWARD_KINDS:",
        "if True:",
        (f"{UNPROCESSED}::test_only_a_call_in_doubt_is_made_after_its_saga_has_given_up",),
    ),
    Mutant(
        "outside call: a bug before any request leaves doubt",
        "libs/dockyard/participant/external/failures.py",
        "if is_unprocessed and failures and",
        "if False and",
        (f"{UNPROCESSED}::test_a_bug_before_any_request_counts_and_is_dropped",),
    ),
    Mutant(
        "outside call: a step's bug before any request is an outage",
        "libs/dockyard/saga/log/entries.py",
        "and self.is_bug",
        "and False",
        (f"{UNPROCESSED}::test_a_bug_before_any_request_counts_and_is_dropped",),
    ),
    Mutant(
        "outside call: a task can send after its function's bug",
        "libs/dockyard/participant/external/failures.py",
        "must not send later.\n                requests.is_closed = True",
        "must not send later.",
        (f"{UNPROCESSED}::test_a_task_that_outlives_a_dropped_call_cannot_send",),
    ),
    Mutant(
        "outside call: the call of a parked saga is dropped",
        "libs/dockyard/participant/external/recovery.py",
        "if is_old and await _has_saga_ended(context, call):",
        "if is_old:",
        (f"{UNPROCESSED}::test_a_saga_that_a_bug_has_parked_keeps_its_call",),
    ),
    Mutant(
        "outside call: an unprocessed call is made to be compensated",
        "libs/dockyard/participant/external/plan.py",
        "if step.is_unprocessed and",
        "if False and",
        (
            "tests/framework/guarantees/once_only/test_sweep.py::test_a_call_that_only_got_429_is_dropped",
        ),
    ),
    Mutant(
        "outside call: a gRPC call behind an open breaker is in doubt",
        "libs/dockyard/resilience/grpc_service_client.py",
        "raise self._not_delivered_error(error) from error",
        "raise",
        (f"{GRPC_STEPS}::test_a_call_that_was_not_sent_needs_no_idempotency_key",),
    ),
    Mutant(
        "outside call: a peer's rejection rejects a step that has had an effect",
        "libs/dockyard/resilience/grpc_service_client.py",
        "if not is_in_outside_call():",
        "if True:",
        (f"{GRPC_STEPS}::test_a_refusal_after_a_charge_does_not_reject_the_step",),
    ),
    Mutant(
        "outside call: a gRPC outage uses up a step's attempts",
        "libs/dockyard/participant/external/failures.py",
        "if is_grpc_failure(error) and (",
        "if False and (",
        (f"{GRPC_STEPS}::test_an_outage_is_waited_out_without_using_up_attempts",),
    ),
    Mutant(
        "outside call: a step retries its parked call",
        "libs/dockyard/saga/steps/invoker.py",
        "is_parked=_is_call_parked(error)",
        "is_parked=False",
        (f"{GRPC_STEPS}::test_a_parked_pivot_parks_its_saga_at_once_until_the_call_is_resolved",),
    ),
    Mutant(
        "outside call: a compensation retries its parked call",
        "libs/dockyard/saga/steps/invoker.py",
        "wait_seconds, _is_call_parked(error)",
        "wait_seconds, False",
        (f"{GRPC_STEPS}::test_a_parked_step_is_compensated_once_the_call_is_resolved",),
    ),
    Mutant(
        "outside call: a resumed step's call still counts as parked",
        "libs/dockyard/saga/state_machine.py",
        "            call_parked=False,\n",
        "",
        (f"{STATE_MACHINE}::test_parked_call_parks_the_saga_until_it_is_resumed",),
    ),
    Mutant(
        "outside call: a resumed compensation's call still counts as parked",
        "libs/dockyard/saga/state_machine.py",
        "undo_failures=0, undo_call_parked=False",
        "undo_failures=0",
        (f"{STATE_MACHINE}::test_parked_call_parks_the_saga_until_it_is_resumed",),
    ),
)
