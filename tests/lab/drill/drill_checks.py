"""Tests that every failure and overload drill passes, in a short run that includes its unprotected control run.

Each drill saturates the machine for minutes, so the stage `drills` runs this file and CI does not. The same holds
for the whole tour, and for the benchmarks of goodput and of subscribers.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.server_executables import find_executables
from lab.drill.cassandra_cluster import check_installed
from lab.drill.registry import DRILLS
from lab.tour.lab import DRILL_SECONDS
from lab.tour.registry import STOPS
from tests.support.skip_reasons import is_allowed_skip

DRILL_TIMEOUT_SECONDS = 1800
TOUR_TIMEOUT_SECONDS = 3600


@pytest.fixture(scope="module")
def dockyard(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """Return the command `dockyard`, in a form in which the tour does not repeat a drill."""
    results = tmp_path_factory.mktemp("drill-results")
    return [sys.executable, "-m", "tests.lab.drill.shared_drills", str(results)]


@pytest.mark.parametrize("name", sorted(DRILLS))
def test_drill_passes(dockyard: list[str], name: str) -> None:
    if name == "failover" and not any(find_executables("etcd", os.environ["PATH"])):
        pytest.skip("etcd is not installed: the drill needs it for Patroni")
    if name in {"cassandra", "cap"}:
        try:
            check_installed()
        except HostEnvironmentError as error:
            pytest.skip(str(error))
    arguments = [*dockyard, "drill", name, "--seconds", str(DRILL_SECONDS)]

    result = subprocess.run(
        arguments, capture_output=True, text=True, timeout=DRILL_TIMEOUT_SECONDS, check=False
    )

    # The log of the stage then has the figures, including those of missed budgets.
    print(result.stdout)
    assert result.returncode == 0, result.stderr
    if name == "overload":
        assert "30 to 35 s" in result.stdout


def test_every_stop_of_the_tour_passes_and_every_control_fails(dockyard: list[str]) -> None:
    arguments = [*dockyard, "tour", "--all", "--json"]

    result = subprocess.run(
        arguments, capture_output=True, text=True, timeout=TOUR_TIMEOUT_SECONDS, check=False
    )

    assert result.returncode == 0, result.stdout + result.stderr
    verdicts = json.loads(result.stdout)["stops"]
    assert len(verdicts) == len(STOPS)
    skipped = {item["stop"]: item["reason"] for item in verdicts if item["verdict"] == "skipped"}
    for item in verdicts:
        if item["stop"] not in skipped:
            assert item["verdict"] == "passed"
            assert any(not seen["met"] for seen in item["control"] or ()) == bool(
                STOPS[item["stop"]].control
            )
    assert all(map(is_allowed_skip, skipped.values())), skipped
    if skipped:
        pytest.skip(f"{min(skipped.values())}. All stops passed except {', '.join(skipped)}")


def test_the_goodput_benchmark_measures_every_level_and_saves_a_chart(tmp_path: Path) -> None:
    """Run a short form of the command in docs/explanation/performance.md."""
    chart = tmp_path / "goodput.png"
    options = ["--load", "4", "--load", "5", "--seconds", "8", "--json", "--plot", str(chart)]
    arguments = [sys.executable, "-m", "lab.benchmarks.goodput", *options]

    result = subprocess.run(
        arguments, capture_output=True, text=True, timeout=DRILL_TIMEOUT_SECONDS, check=False
    )

    print(result.stderr, result.stdout)
    assert result.returncode == 0, result.stderr
    assert chart.read_bytes().startswith(b"\x89PNG")

    report = json.loads(result.stdout)
    assert [level["load_factor"] for level in report["with_limit"]] == [4, 5]
    assert [level["load_factor"] for level in report["without_limit"]] == [4, 5]
    assert all(any(level["goodput_by_second"]) for level in report["with_limit"])


def test_the_subscriber_benchmark_measures_every_handler_with_one_to_three_replicas() -> None:
    """Run a short form of the command in docs/explanation/performance.md."""
    arguments = [sys.executable, "-m", "lab.benchmarks.subscribers", "--rounds", "1", "--json"]

    result = subprocess.run(
        arguments, capture_output=True, text=True, timeout=DRILL_TIMEOUT_SECONDS, check=False
    )

    print(result.stderr, result.stdout)
    assert result.returncode == 0, result.stderr

    measurements = json.loads(result.stdout)["measurements"]
    assert [item["topic"] for item in measurements] == 3 * ["slow"] + 3 * ["fast"] + 3 * ["batch"]
    assert [item["replicas"] for item in measurements] == 3 * [1, 2, 3]
    assert all(item["is_once_and_in_order"] for item in measurements)
