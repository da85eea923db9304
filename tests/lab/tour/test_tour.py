"""Tests of the `dockyard tour` command with its quickest stop. The stage `drills` runs all stops."""

import json
import os
import subprocess
import sys

import pytest

from lab.tour.registry import SCENARIOS, STOPS


def run_tour(*arguments: str, **environ: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "dockyard_cli", "tour", *arguments]
    return subprocess.run(
        command,
        env=os.environ | environ,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )


@pytest.mark.parametrize(("options", "names"), [([], [*SCENARIOS]), (["--experiments"], [*STOPS])])
def test_the_list_has_the_experiments_only_on_request(options: list[str], names: list[str]) -> None:
    assert [
        stop["stop"] for stop in json.loads(run_tour("--json", *options).stdout)["stops"]
    ] == names


@pytest.mark.sweep
@pytest.mark.parametrize("arguments", [["saga", "paxos"], ["--without", "repair"]])
def test_an_unknown_stop_or_control_is_a_usage_error(arguments: list[str]) -> None:
    result = run_tour(*arguments)

    assert result.returncode == 2 and arguments[-1] in result.stderr


@pytest.mark.sweep
def test_a_stop_without_its_engine_is_skipped_and_says_how_to_install_it() -> None:
    result = run_tour("gossip", "--json", PATH="")  # No Java can be found.

    (verdict,) = json.loads(result.stdout)["stops"]
    assert (result.returncode, verdict["verdict"]) == (0, "skipped")
    assert "make install-cassandra" in verdict["reason"]


@pytest.mark.sweep
def test_an_experiment_explains_itself_and_passes() -> None:
    result = run_tour("two-generals")

    assert result.returncode == 0, result.stdout + result.stderr
    for text in (*STOPS["two-generals"].lines, "missed, as it should", "two-generals passed"):
        assert text in " ".join(result.stdout.split())
