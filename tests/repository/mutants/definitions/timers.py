"""Deliberate bugs in durable timers, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

TIMERS = "tests/framework/timers/test_timers.py"

MUTANTS = (
    Mutant(
        "a timer that was cancelled while its handler ran takes effect",
        "libs/dockyard/jobs/table.py",
        "if finished:",
        "if False:",
        (f"{TIMERS}::test_a_change_that_commits_first_rolls_the_running_handler_back",),
    ),
    Mutant(
        "a second replica runs a handler that has outlasted its claim",
        "libs/dockyard/jobs/queue.py",
        "pg_try_advisory_xact_lock({RUNNING_LOCK_SQL})",
        "true",
        (f"{TIMERS}::test_a_handler_that_outlasts_its_claim_does_not_run_twice",),
    ),
    Mutant(
        "a stale deadline aborts a choreography that has progressed",
        "libs/dockyard/choreography/tracker.py",
        "if not row.is_overdue:",
        "if False:",
        ("tests/framework/choreography/test_tracker.py::test_a_stale_timer_aborts_nothing",),
    ),
)
