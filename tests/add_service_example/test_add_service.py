"""Tests that the example of docs/add-a-participant.md works when installed into a copy of the repository."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.add_service_example.install import install_example

pytestmark = pytest.mark.sweep


@pytest.fixture(scope="module")
def example_tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("example")
    install_example(root)
    return root


def run(example_tree: Path, *command: str) -> None:
    """Run a command in the repository copy, and fail with the end of its output if it exits with an error."""
    environ = {**os.environ, "PYTHONPATH": str(example_tree)}
    process = subprocess.run(command, cwd=example_tree, env=environ, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stdout[-20_000:] + process.stderr[-5_000:]


def test_added_service_passes_the_contract_of_every_coordination_mode(example_tree: Path) -> None:
    tests = ["tests/integration/coordination/test_loyalty.py", "tests/integration/coordination/test_contract.py"]
    selection = (
        []
        if os.environ.get("DOCKYARD_FULL_CONTRACT_SUITE")
        else ["-k", "loyalty or happy_path or rejected_by_shipping"]
    )
    run(example_tree, sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *tests, *selection)


def test_added_service_passes_the_import_contracts(example_tree: Path) -> None:
    run(example_tree, str(Path(sys.executable).with_name("lint-imports")), "--no-cache")
