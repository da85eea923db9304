"""Deliberate bugs in the job queue, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

FLOW_TESTS = "tests/framework/choreography/test_recovery.py"
REACTION_TESTS = "tests/framework/choreography/test_reactions.py"
TESTS = "tests/framework/jobs/test_failures.py"
EVENT_TESTS = "tests/framework/messaging/test_event_queue.py"

MUTANTS = (
    Mutant(
        "a former worker finishes a job that another has claimed",
        "libs/dockyard/jobs/table.py",
        "(id, attempt) IN (SELECT * FROM unnest(:ids, :attempts))",
        "cardinality(:attempts) > 0",
        (f"{TESTS}::test_a_new_claim_fences_the_former_worker",),
    ),
    Mutant(
        "an outage makes dead letters",
        "libs/dockyard/jobs/retry_rule.py",
        "FailureCause.OUTAGE: math.inf",
        "FailureCause.OUTAGE: MAX_OUTAGE_SECONDS",
        (f"{TESTS}::test_an_outage_never_counts_and_slows_the_attempts_down",),
    ),
    Mutant(
        "a job ignores Retry-After",
        "libs/dockyard/jobs/retry_rule.py",
        "outage_seconds, attempt.wait_seconds)",
        "outage_seconds)",
        (f"{TESTS}::test_a_request_to_wait_is_obeyed_and_counts_after_a_day",),
    ),
    Mutant(
        "a job that kills its process is retried for ever",
        "libs/dockyard/jobs/suspects.py",
        "if level >= PARKED_LEVEL:",
        "if False:",
        (f"{TESTS}::test_a_job_that_keeps_killing_its_process_is_parked_and_its_neighbour_is_not",),
    ),
    Mutant(
        "a shutdown counts as an interruption",
        "libs/dockyard/jobs/queue.py",
        "open_attempts = open_attempts - 1,",
        "open_attempts = open_attempts,",
        (f"{TESTS}::test_a_shutdown_does_not_count",),
    ),
    Mutant(
        "queued events ignore the size of the pool",
        "libs/dockyard/messaging/event_queue.py",
        "CLAIMS_PER_CONNECTION * executor.max_concurrency",
        "6",
        (f"{EVENT_TESTS}::test_concurrency_follows_the_pool_and_the_replicas[20-9]",),
    ),
    Mutant(
        "a queued event fails while it waits for a connection",
        "libs/dockyard/handlers/executor.py",
        "ticket.start_waiting(MAX_TIMEOUT_SECONDS)",
        "self._start_waiting(ticket)",
        (f"{EVENT_TESTS}::test_waiting_events_are_lag_but_no_failures",),
    ),
    Mutant(
        "healthy queued events are listed as failures",
        "libs/dockyard/messaging/dead_letters.py",
        "due_at IS NOT NULL AND error <> '')",
        "due_at IS NOT NULL)",
        (f"{EVENT_TESTS}::test_a_failed_event_is_listed_with_those_behind_it",),
    ),
    Mutant(
        "queued events never pause the consumer",
        "libs/dockyard/messaging/consumer.py",
        "if readable and not is_paused:",
        "self._room = max(self._room, 1)\n        if readable:",
        (f"{EVENT_TESTS}::test_a_long_backlog_stays_in_the_outbox",),
    ),
    Mutant(
        "failed queued events pause the consumer",
        "libs/dockyard/messaging/event_queue.py",
        " AND (failing_since IS NOT NULL) IS FALSE",
        "",
        (f"{EVENT_TESTS}::test_some_backlogs_do_not_pause_the_consumer[failed keys]",),
    ),
    Mutant(
        "the queued events of one key pause the consumer",
        "libs/dockyard/messaging/event_queue.py",
        "of_all_keys - of_busiest_key",
        "of_all_keys",
        (f"{EVENT_TESTS}::test_some_backlogs_do_not_pause_the_consumer[one slow key]",),
    ),
    Mutant(
        "queued events are claimed without lanes",
        "libs/dockyard/jobs/queue.py",
        "running + place, due_at, id",
        "due_at, id",
        (f"{EVENT_TESTS}::test_a_backlog_leaves_slots_for_the_other_lane[first attempts]",),
    ),
    Mutant(
        "all queued events wait for a locked row",
        "libs/dockyard/handlers/connection_limits.py",
        "MONOTONIC() < self._avoid_locks_until",
        "False",
        (
            f"{EVENT_TESTS}::test_a_row_that_stays_locked_delays_only_the_events_that_need_it[ordinary]",
        ),
    ),
    Mutant(
        "a stop keeps the leases of queued events",
        "libs/dockyard/messaging/event_queue.py",
        "is_released_at_stop=True",
        "is_released_at_stop=False",
        (f"{EVENT_TESTS}::test_an_orderly_stop_makes_the_claimed_events_due",),
    ),
    Mutant(
        "a stop loses a claim of queued events",
        "libs/dockyard/jobs/queue.py",
        "await self._claim_despite_cancellation():",
        "await self._claim(self._kinds):",
        (f"{EVENT_TESTS}::test_a_stop_during_a_claim_releases_its_events",),
    ),
    Mutant(
        "a batch overtakes queued events",
        "libs/dockyard/messaging/consumer.py",
        "await self._queue.find_blocked_subjects(unit.connection, keys)",
        "set()",
        (f"{EVENT_TESTS}::test_a_release_that_changes_the_form_keeps_the_order[ordinary-batch]",),
    ),
    Mutant(
        "retries of queued events take all connections",
        "libs/dockyard/handlers/executor.py",
        "max(1, self.max_concurrency - 1)",
        "2 * self.max_concurrency",
        (f"{EVENT_TESTS}::test_retries_that_hang_leave_a_connection_for_healthy_events",),
    ),
    Mutant(
        "a failure event replaces the queued events of the timeline",
        "libs/dockyard/service/registry.py",
        "replaces_only_failed=True",
        "replaces_only_failed=False",
        (f"{FLOW_TESTS}::test_a_compensation_replaces_no_healthy_event_of_the_timeline",),
    ),
    Mutant(
        "suspects run beside each other",
        "libs/dockyard/jobs/suspects.py",
        "while self.room < share:",
        "while False:",
        (
            "tests/framework/jobs/test_crashes.py::test_work_that_kills_its_process_is_parked[saga-parked]",
        ),
    ),
    Mutant(
        "a compensation waits behind its trigger",
        "libs/dockyard/messaging/event_queue.py",
        "if not obsolete:",
        "if True:",
        (
            f"{FLOW_TESTS}::test_a_compensation_replaces_the_trigger_that_keeps_failing[1-middle-desk bank post]",
        ),
    ),
    Mutant(
        "an event does not age in the queue",
        "libs/dockyard/messaging/event_queue.py",
        "remaining_seconds - job.age_seconds",
        "remaining_seconds",
        (f"{FLOW_TESTS}::test_a_later_trigger_has_the_timeout_and_ages_in_the_queue",),
    ),
    Mutant(
        "a late trigger starts its step",
        "libs/dockyard/choreography/reactions.py",
        "received.delivery.remaining_seconds <= 0",
        "False",
        (f"{REACTION_TESTS}::test_a_late_event_starts_no_action_but_still_compensates",),
    ),
    Mutant(
        "only a rejection in on_success aborts a flow",
        "libs/dockyard/choreography/tracker.py",
        "is_final_refusal(outcome)",
        "isinstance(outcome, RejectedError)",
        (f"{FLOW_TESTS}::test_a_refusal_in_on_success_aborts_the_flow",),
    ),
    Mutant(
        "the job queue's poll can cache a sequential scan",
        "libs/dockyard/db/database.py",
        '"enable_seqscan": "off"',
        '"enable_seqscan": "on"',
        (
            "tests/framework/db/test_query_plans.py::test_the_poll_of_an_idle_job_queue_scans_no_backlog",
        ),
    ),
    Mutant(
        "a handler's connection keeps the plans of empty tables",
        "libs/dockyard/db/database.py",
        "max_cached_statement_lifetime=self._max_plan_age_seconds",
        "max_cached_statement_lifetime=0",
        ("tests/framework/db/test_query_plans.py::test_a_deduction_scans_no_table",),
    ),
)
