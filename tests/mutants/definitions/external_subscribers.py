"""Deliberate bugs in external subscribers, for mutation testing."""

from tests.mutants.mutant import Mutant

TESTS = "tests/integration/messaging/test_external_subscriber.py"

MUTANTS = (
    Mutant(
        "a former owner deletes a message that another replica is delivering",
        "libs/dockyard/messaging/delivery_queue.py",
        " AND leased_until = done.lease",
        "",
        (f"{TESTS}::test_a_new_lease_fences_the_former_owner",),
    ),
    Mutant(
        "an outage of the outside system makes dead letters",
        "libs/dockyard/messaging/external_subscriber.py",
        "counts = False",
        "counts = True",
        (f"{TESTS}::test_an_outage_makes_no_dead_letters_and_holds_back_nothing_else",),
    ),
)
