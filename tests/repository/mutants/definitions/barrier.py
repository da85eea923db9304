"""Deliberate bugs in the idempotency check for commands (the barrier), for mutation testing."""

from tests.repository.mutants.mutant import Mutant

MUTANTS = (
    Mutant(
        "the retry of a step must repeat its request",
        "libs/dockyard/idempotency/barrier.py",
        ("if request.is_saga_step and not row.is_choreographed:"),
        "if False:",
        (
            "tests/framework/saga/test_unstored_rejections.py::test_changed_retry_gets_the_first_result",
        ),
    ),
    Mutant(
        "a step's key is accepted for another call",
        "libs/dockyard/idempotency/barrier.py",
        ("return requested == recorded"),
        "return True",
        (
            "tests/framework/guarantees/conformance/test_barrier.py::test_saga_step_is_identified_by_its_key_and_call",
        ),
    ),
    Mutant(
        "a payload may change on its way",
        "libs/dockyard/payloads.py",
        "        if changed:\n",
        "        if False:\n",
        (
            "tests/framework/payloads/unit/test_payload_properties.py::test_any_payload_arrives_unchanged_or_is_refused",
        ),
    ),
    Mutant(
        "an older subscriber drops an event of a new type",
        "libs/dockyard/messaging/subscriptions.py",
        "not in self._known_types:\n            return True",
        "not in self._known_types:\n            return False",
        (
            "tests/framework/messaging/test_publish_and_subscribe.py::test_event_of_a_newer_release_waits_for_it",
        ),
    ),
    Mutant(
        "a saga does not wait for its participant's release",
        "libs/dockyard/saga/steps/invoker.py",
        "awaits_rollout = may_wait and",
        "awaits_rollout = False and",
        (
            "tests/framework/saga/test_unstored_rejections.py::test_step_waits_for_a_newer_participant",
        ),
    ),
    Mutant(
        "the barrier checks before it inserts",
        "libs/dockyard/idempotency/postgres_barrier.py",
        "        inserted = await self._insert(new_rows)\n",
        "        stored = await self._load_existing([request.key for request, _ in new_rows])\n"
        "        inserted = dict.fromkeys({request.key for request, _ in new_rows} - stored.keys(), False)\n"
        "        await self._insert([row for row in new_rows if row[0].key in inserted])\n",
        (
            "tests/framework/guarantees/conformance/test_barrier.py::test_concurrent_duplicate_waits_and_replays_the_result",
        ),
    ),
    Mutant(
        "a compensation does not block its late action",
        "libs/dockyard/idempotency/postgres_barrier.py",
        "        inserted = await self._insert(new_rows)\n",
        "        do_keys = [request.key for request, _ in new_rows[len(requests) :]]\n"
        "        inserted = await self._insert(new_rows[: len(requests)])\n"
        "        inserted |= dict.fromkeys(set(do_keys) - (await self._load_existing(do_keys)).keys(), False)\n",
        (
            "tests/framework/guarantees/conformance/test_barrier.py::test_empty_compensation_suspends_its_action",
        ),
    ),
    Mutant(
        "an action runs after its compensation",
        "libs/dockyard/idempotency/barrier.py",
        "return ExpiredTransactionVerdict() if own_row.may_be_purged else AlreadyCompensatedVerdict()",
        "return InProgressVerdict()",
        (
            "tests/framework/guarantees/conformance/test_barrier.py::test_empty_compensation_suspends_its_action",
        ),
    ),
    Mutant(
        "a result is replayed for a different request",
        "libs/dockyard/idempotency/barrier.py",
        "    if not is_retry(request, own_row):\n        return KeyReusedVerdict()\n    return InProgressVerdict()",
        "    if own_row.result is None and not is_retry(request, own_row):\n"
        "        return KeyReusedVerdict()\n"
        "    return InProgressVerdict()",
        (
            "tests/framework/guarantees/conformance/test_barrier.py::test_same_key_with_another_fingerprint_is_a_mismatch",
        ),
    ),
    Mutant(
        "the result is not stored",
        "libs/dockyard/idempotency/postgres_barrier.py",
        "SET result = given.result",
        "SET result = barrier.result",
        (
            "tests/framework/guarantees/conformance/test_barrier.py::test_duplicate_claim_replays_the_stored_result",
        ),
    ),
    Mutant(
        "a compensation does not get the result of its action",
        "libs/dockyard/idempotency/barrier.py",
        "if own_row is None and do_row.result is not None:\n        return FirstAttemptVerdict(do_row.result)",
        "if True:\n        return FirstAttemptVerdict()",
        (
            "tests/framework/guarantees/conformance/test_barrier.py::test_undo_claim_carries_the_result_of_its_do",
        ),
    ),
    Mutant(
        "an unused claim is not released",
        "libs/dockyard/idempotency/postgres_barrier.py",
        "await self._connection.execute(DELETE_CLAIMS, _key_columns(keys))",
        "await self._load_existing(keys)",
        (
            "tests/framework/guarantees/conformance/test_barrier.py::test_released_claim_leaves_no_record",
        ),
    ),
    Mutant(
        "a purged action runs again",
        "libs/dockyard/idempotency/barrier.py",
        "if may_be_purged and request.key.operation is Operation.DO",
        "if False",
        (
            "tests/framework/participant/test_retention.py::test_action_after_the_purge_is_rejected_as_expired",
        ),
    ),
    Mutant(
        "a purged action cannot be compensated",
        "libs/dockyard/idempotency/barrier.py",
        "return InProgressVerdict() if may_be_purged else EmptyCompensationVerdict()",
        "return EmptyCompensationVerdict()",
        (
            "tests/framework/participant/test_retention.py::test_effect_is_compensated_once_after_the_purge",
        ),
    ),
    Mutant(
        "a confirm and a cancel of one hold both run",
        "libs/dockyard/participant/holds.py",
        " FOR UPDATE OF holds",
        "",
        (
            "tests/framework/participant/test_actions.py::test_completions_of_one_hold_on_two_replicas_run_one_after_the_other",
        ),
    ),
    Mutant(
        "a failed command keeps its idempotency key",
        "libs/dockyard/idempotency/results.py",
        "for key, outcome in new if isinstance(outcome, Exception)]",
        "for key, outcome in new if False]",
        (
            "tests/framework/participant/test_actions.py::test_failing_commands_leave_no_writes_and_do_not_fail_the_others",
        ),
    ),
    Mutant(
        "the steps of a transaction share one prepared transaction",
        "libs/dockyard/participant/two_phase.py",
        '{command.transaction_id} {command.step}"',
        '{command.transaction_id}"',
        (
            "tests/framework/participant/test_actions.py::test_two_steps_of_one_transaction_are_independent",
        ),
    ),
    Mutant(
        "a compensation ignores that its action's key may have been purged",
        "libs/dockyard/idempotency/barrier.py",
        "may_be_purged |= request.key.transaction_id.startswith(CLIENT_KEY_PREFIX)",
        "pass",
        (
            "tests/framework/participant/test_retention.py::test_action_with_only_a_key_is_compensated_once_after_the_purge",
        ),
    ),
    Mutant(
        "the purge deletes the only record from which an action can be compensated",
        "libs/dockyard/participant/registered_actions.py",
        "if self._finder is not None or self.missing_compensation:",
        "if True:",
        (
            "tests/framework/participant/test_retention.py::test_key_is_kept_if_only_its_record_can_compensate_the_action",
        ),
    ),
    Mutant(
        "a transaction is purged when one of its coordinators has ended it",
        "libs/dockyard/participant/retention.py",
        "if names and all(",
        "if names and any(",
        (
            "tests/framework/participant/test_retention.py::test_coordinator_that_is_down_delays_only_its_own_transactions",
        ),
    ),
)
