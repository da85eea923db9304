"""Tests that the property tests use the seed of the run, on a developer's machine and on a CI server."""

import subprocess

import pytest

from tests.repository.architecture.source_files import ROOT
from tests.repository.mutants.worktrees import PYTEST

PROPERTY_TEST = "tests/framework/process/unit/test_restart_policy.py::test_delay_is_capped"


def test_a_property_test_accepts_a_seed_on_a_ci_server(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hypothesis warns if it ignores the seed, and that warning fails the property test."""
    monkeypatch.setenv("CI", "true")
    command = [*PYTEST, "--hypothesis-seed=7", PROPERTY_TEST]

    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert result.returncode == 0, result.stdout
