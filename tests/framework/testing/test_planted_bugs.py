"""`crash_everywhere` finds bugs in a copy of examples/travel that the example's ordinary tests miss."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.travel_copy import copy_travel

PIVOT = "# The point of no return."
HEADER = """
import os, uuid
from pathlib import Path
from dockyard import ExternalCall
OUTSIDE = Path(os.environ["OUTSIDE"])  # An outside system that makes one file for each key.
"""
CALL_WITHOUT_KEY = """
@booking.external(compensate=False)
async def charge(call: ExternalCall, run: SagaRun[TripRequest]) -> None:
    (OUTSIDE / f"{run.id} {uuid.uuid4()}").touch()
"""
EFFECT_AFTER_COMMIT = """
@booking.local(compensate=False)
async def notify(tx: Transaction, run: SagaRun[TripRequest]) -> None:
    tx.after_commit((OUTSIDE / f"{run.id} mail").touch)
"""
# After a crash the call is repeated, and its rejection hides the first attempt's effect.
REJECTION_OF_A_REPEAT = """
@booking.external()
async def insure(call, run: SagaRun[TripRequest]) -> None:
    if (policy := OUTSIDE / f"{run.id} policy").exists():
        from dockyard import RejectedError
        raise RejectedError("the trip is already insured")
    policy.touch()

@insure.compensate
async def withdraw(call, run: SagaRun[TripRequest], result: None) -> None:
    (OUTSIDE / f"{run.id} policy").unlink(missing_ok=True)
"""
INVARIANT = """

@invariant
async def outside_effects_happen_once(db: Databases) -> AsyncIterator[Violation]:
    import os
    effects = [name.split()[0] for name in os.listdir(os.environ["OUTSIDE"])]
    for trip in await db["trips"].scalars(select(TripRow)):
        count = effects.count(trip.id)
        if count > 1 or (trip.status, count) in {WRONG}:
            yield Violation(trip.id, f"is {{trip.status}}, and has {{count}} outside effects")
"""
BUGS = {
    "call without a key": (CALL_WITHOUT_KEY, "booked", [], "trips trips.call.after 1"),
    "effect after the commit": (
        EFFECT_AFTER_COMMIT,
        "booked",
        [("booked", 0)],
        r"trips trips.commit.after \d",
    ),
    "compensation in doubt": (
        REJECTION_OF_A_REPEAT,
        "rejected",
        [("rejected", 1)],
        "trips trips.call.after 1",
    ),
}


@pytest.mark.sweep
@pytest.mark.parametrize("bug", BUGS)
def test_only_the_sweep_finds_the_bug(tmp_path: Path, bug: str) -> None:
    code, outcome, wrong_counts, point = BUGS[bug]
    travel, outside = copy_travel(tmp_path), tmp_path / "outside"
    outside.mkdir()
    saga, invariants = travel / "trips/saga.py", travel / "invariants.py"
    saga.write_text(saga.read_text().replace(PIVOT, f"{HEADER}{code}\n{PIVOT}"))
    invariants.write_text(invariants.read_text() + INVARIANT.format(WRONG=wrong_counts))
    tests = [
        "tests/test_trips.py",
        f"tests/test_crashes.py::test_booking_survives_every_crash[saga-{outcome}]",
    ]
    output = subprocess.run(
        [
            sys.executable,
            "-m",
            "pytest",
            "-p",
            "dockyard.testing.plugin",
            "--show-capture=no",
            *tests,
            "-k",
            "not outage",
        ],
        cwd=travel,
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "OUTSIDE": str(outside)},
        capture_output=True,
        text=True,
        check=False,
    ).stdout
    assert re.search(r"1 failed, \d\d passed", output), output
    for expected in (
        "book_a_trip: crash 1 of",
        "outside_effects_happen_once",
        "The timeline of trip_",
        f'only=".*{point}"',
    ):
        assert re.search(expected, output), output
