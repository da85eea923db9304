"""Deliberate bugs in the Kafka bridge, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

IMPORTER = "libs/dockyard/kafka/importer.py"
TESTS = "tests/framework/kafka/test_bridge.py"

MUTANTS = (
    Mutant(
        "a partition's former owner imports a record again",
        IMPORTER,
        "                raise AlreadyConsumedError\n            yield connection",
        "                pass\n            yield connection",
        (f"{TESTS}::test_a_former_owner_is_fenced_off",),
    ),
    Mutant(
        "the records that only wait for their turn pause an import as failures",
        IMPORTER,
        " HAVING bool_or(parked OR failing_since IS NOT NULL)",
        "",
        (f"{TESTS}::test_waiting_records_take_room_but_are_no_failures",),
    ),
    Mutant(
        "a CloudEvent that its producer has written twice takes effect twice",
        IMPORTER,
        "return not isinstance(verdict, FirstAttemptVerdict)",
        "return False",
        (f"{TESTS}::test_cloudevents_reach_the_handler_of_their_type_once",),
    ),
    Mutant(
        "an event with personal data can be exported",
        "libs/dockyard/kafka/bridge.py",
        "if find_marks(exported):",
        "if False:",
        (f"{TESTS}::test_personal_data_cannot_be_exported",),
    ),
    Mutant(
        "an export delivers an event that its conversion leaves out",
        "libs/dockyard/kafka/bridge.py",
        '            topic, event_type, *more_types, name=f"kafka.{_check_name(to)}", when=when\n',
        '            topic, event_type, *more_types, name=f"kafka.{_check_name(to)}"\n',
        (f"{TESTS}::test_events_that_are_left_out_do_not_hide_an_outage",),
    ),
)
