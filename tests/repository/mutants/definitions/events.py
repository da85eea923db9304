"""Deliberate bugs in choreographies, aggregates, rebuilds and lag, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

FLOWS = "tests/framework/choreography/test_flows.py"
MISTAKES = "tests/framework/eventsourcing/test_mistakes.py"
HISTORY = "tests/framework/eventsourcing/history"

MUTANTS = (
    Mutant(
        "a reader applies a page that another replica has applied",
        "libs/dockyard/eventsourcing/history_reader.py",
        "if state.is_at(self._start):",
        "if True:",
        (
            f"{HISTORY}/test_following.py::test_a_page_that_another_replica_has_applied_is_discarded",
        ),
    ),
    Mutant(
        "a history passes an event that has not committed",
        "libs/dockyard/eventsourcing/topic_history.py",
        "min(watermark, newest)",
        "newest",
        (f"{HISTORY}/test_following.py::test_an_event_that_commits_late_is_not_skipped",),
    ),
    Mutant(
        "a restored publisher accepts a position that it has used again",
        "libs/dockyard/eventsourcing/topic_history.py",
        "digest != request.digest",
        "digest is None",
        (f"{HISTORY}/test_publisher_changes.py::test_a_restore_discards_a_running_rebuild",),
    ),
    Mutant(
        "a history has personal data from before its field was marked",
        "libs/dockyard/eventsourcing/events.py",
        "return self.clear_personal_data(domain_event)",
        "pass",
        (
            f"{HISTORY}/test_publishing.py::test_the_outbox_and_the_history_have_the_same_messages_without_personal_data",
        ),
    ),
    Mutant(
        "a second flow with one id is started",
        "libs/dockyard/choreography/tracker.py",
        "reused := Counter(ids)",
        "reused := Counter()",
        (f"{FLOWS}::test_an_id_starts_only_one_flow",),
    ),
    Mutant(
        "a late success completes an aborted flow",
        "libs/dockyard/choreography/tracker.py",
        "elif row.status in {ABORTED, ENDED}:",
        "elif row.status == ENDED:",
        (f"{FLOWS}::test_a_rejected_success_aborts_the_flow_and_each_hook_runs_once",),
    ),
    Mutant(
        "a deadline ignores unread answers",
        "libs/dockyard/choreography/tracker.py",
        "self._deadline, must_wait,",
        "self._deadline,",
        (f"{FLOWS}::test_a_deadline_waits_for_unread_answers_within_a_bound",),
    ),
    Mutant(
        "a rejected handler's change to an aggregate reaches its group",
        "libs/dockyard/eventsourcing/aggregate.py",
        "if _find_unstored_change(aggregate):",
        "if False:",
        (f"{MISTAKES}::test_a_rejected_handlers_assignment_does_not_reach_the_rest_of_its_group",),
    ),
    Mutant(
        "a transaction's events are stored stream by stream",
        "libs/dockyard/eventsourcing/store.py",
        "item[2].order",
        "0",
        (f"{MISTAKES}::test_events_are_stored_in_the_order_in_which_they_were_recorded",),
    ),
    Mutant(
        "an incomplete rebuild goes live",
        "libs/dockyard/eventsourcing/rebuild.py",
        "if not force and",
        "if False and",
        (f"{MISTAKES}::test_a_rebuild_that_fails_on_old_events_goes_live_only_by_force",),
    ),
    Mutant(
        "a poison event counts as lag",
        "libs/dockyard/messaging/queue_lag.py",
        "MIN_KEYS = 3",
        "MIN_KEYS = 1",
        (
            "tests/framework/messaging/test_queue_lag.py::test_several_failing_keys_are_lag_until_any_replica_handles_an_event",
        ),
    ),
    Mutant(
        "an earlier step's late event replaces the wait for a later step",
        "libs/dockyard/choreography/tracker.py",
        "for later in remaining",
        "for later in [step]",
        ("tests/framework/choreography/test_waits.py::test_a_flow_waits_for_its_latest_step",),
    ),
    Mutant(
        "a new rebuild keeps the rows of an abandoned one",
        "libs/dockyard/eventsourcing/rebuild.py",
        'meant to repair.\n                await self._run_step(connection, "discard", attempt_id)',
        "meant to repair.",
        (
            "tests/framework/eventsourcing/test_rebuild.py::test_a_new_rebuild_keeps_no_rows_of_an_abandoned_one",
        ),
    ),
)
