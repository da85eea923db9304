"""Deliberate bugs in the erasure of personal data, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

ERASER, TESTS = "libs/dockyard/erasure/eraser.py", "tests/framework/erasure/test_erasure.py"
STOPPED = "tests/framework/eventsourcing/test_stopped_projection.py"

MUTANTS = (
    Mutant(
        "a stopped projection's error keeps another aggregate's data",
        "libs/dockyard/erasure/eraser.py",
        "OR from_position >",
        "AND from_position >",
        (f"{STOPPED}::test_an_erasure_completes_while_a_projection_is_stopped[pay-odd-4]",),
    ),
    Mutant(
        "projections run beside an erasure's function",
        "libs/dockyard/erasure/eraser.py",
        "await self._pause_projections(connection)",
        "pass",
        (f"{STOPPED}::test_an_erasure_waits_for_a_batch_that_could_copy_a_row",),
    ),
    Mutant(
        "the search for older data skips an event whose upcaster fails",
        "libs/dockyard/erasure/older_data.py",
        'raise UpcasterError(f"version {version} of {name} ({type(error).__name__})") from error',
        "return found",
        (
            f"{TESTS}::test_an_event_whose_upcaster_fails_delays_the_erasure_and_is_searched_after_a_fix",
        ),
    ),
    Mutant(
        "an erasure does not wait for a projection that has read the data",
        ERASER,
        'while await connection.scalar(HAS_OLDER_TRANSACTION, {"time": erased_at}):',
        "while False:",
        (f"{TESTS}::test_a_projection_that_has_read_the_data_cannot_write_it_afterwards",),
    ),
    Mutant(
        "an erasure ends while a replica remembers the aggregate",
        ERASER,
        "await clock.sleep(2 * RECENT_SECONDS)",
        "pass",
        (f"{TESTS}::test_no_replica_answers_from_memory_after_an_erasure",),
    ),
    Mutant(
        "an erasure misses an event that a running handler has copied the data to",
        ERASER,
        "if await connection.scalar(HAS_VALUES, subject):",
        "if False:",
        (f"{TESTS}::test_a_handler_that_has_read_the_data_cannot_store_it_again",),
    ),
    Mutant(
        "a timer that is firing commits the data that an erasure has removed from it",
        "libs/dockyard/erasure/work_tables.py",
        "attempt = attempt + 1, ",
        "",
        (f"{TESTS}::test_a_timer_that_is_firing_cannot_store_the_data_afterwards",),
    ),
    Mutant(
        "a mark that is written as a default is accepted, and marks nothing",
        "libs/dockyard/personal_data.py",
        "if _get_mark([default]):",
        "if False:",
        (
            "tests/framework/payloads/unit/test_personal_data.py::test_a_mark_as_a_default_is_refused",
        ),
    ),
    Mutant(
        "an erasure keeps the snapshots",
        ERASER,
        "await connection.execute(DELETE_SNAPSHOTS, subject)",
        "pass",
        (f"{TESTS}::test_aggregates_snapshots_caches_and_rebuilds_read_the_field_as_erased",),
    ),
    Mutant(
        "an erasure overwrites the data of other subjects in a message",
        "libs/dockyard/erasure/work_tables.py",
        "for value in values if value.subject == subject]",
        "for value in values]",
        (f"{TESTS}::test_messages_dead_letters_and_timers_lose_the_fields",),
    ),
)
