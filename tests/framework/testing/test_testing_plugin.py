"""Tests that `dockyard.testing` detects bugs: its tools run against a copy of examples/travel that has one."""

import os
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.support.travel_copy import copy_travel

UNREACHED = """
def test_unreached(system):
    with system.crash_at("hotels", "hotels.commit.before"):
        pass

def test_misspelt(system):
    with system.crash_at("hotels", "hotel.commit.before"):
        pass
"""
SWEEP_CASE = "test_booking_survives_every_crash[saga-rejected]"
CONTRACT_CASE = "test_compensation_restores_the_state[saga]"


@pytest.fixture(scope="module")
def failures(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """Run some tests on a hotels service whose compensation frees no rooms. Return each test's failure, or ""."""
    travel = copy_travel(tmp_path_factory.mktemp("example"))
    hotels = travel / "hotels/main.py"
    hotels.write_text(hotels.read_text().replace("hotel.booked -= booking.rooms", "pass"))
    (travel / "tests/test_points.py").write_text(UNREACHED)
    tests = [
        # The first test shows that the system is consistent until a hotel's compensation runs.
        "tests/test_participants.py::TestReserveSeats::test_compensation_restores_the_state[tcc-confirm]",
        "tests/test_points.py",
        f"tests/test_crashes.py::{SWEEP_CASE}",
        f"tests/test_participants.py::TestReserveRooms::{CONTRACT_CASE}",
    ]
    subprocess.run(
        [
            sys.executable,
            "-m",
            "pytest",
            "-p",
            "dockyard.testing.plugin",
            "-Werror",
            "--junitxml=report.xml",
            *tests,
        ],
        cwd=travel,
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        check=False,
    )
    cases = ElementTree.parse(travel / "report.xml").iter("testcase")  # noqa: S314  (our own file)
    return {
        case.attrib["name"]: "".join(problem.attrib["message"] for problem in case)
        for case in cases
    }


@pytest.mark.sweep
@pytest.mark.xdist_group("testing-plugin")
def test_the_tools_fail_only_on_the_bug(failures: dict[str, str]) -> None:
    assert failures["test_compensation_restores_the_state[tcc-confirm]"] == ""
    assert "the compensation did not restore the state" in failures[CONTRACT_CASE]
    assert "no_room_is_lost: test_" in failures[SWEEP_CASE]


@pytest.mark.sweep
@pytest.mark.xdist_group("testing-plugin")
def test_a_crash_that_does_not_happen_fails_the_test(failures: dict[str, str]) -> None:
    assert "hotels never reached the crash point" in failures["test_unreached"]
    assert (
        "there is no failpoint named hotel.commit.before: choose from" in failures["test_misspelt"]
    )


def test_loading_the_plugin_does_not_import_the_framework() -> None:
    code = "import sys, dockyard.testing.plugin; print(*sys.modules)"
    modules = set(subprocess.check_output([sys.executable, "-c", code], text=True).split())
    assert "pytest" in modules and not modules & {
        "dockyard_cli",
        "fastapi",
        "grpc",
        "httpx",
        "sqlalchemy",
    }


def test_the_example_runs_with_the_plugins_of_a_checkout(tmp_path: Path) -> None:
    """Its README says that `make setup` is enough, and that installs pytest plugins that the example does not use."""
    command = [sys.executable, "-m", "pytest", "--quiet", "tests/test_business_saga.py"]
    result = subprocess.run(
        command, cwd=copy_travel(tmp_path), capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
