"""A fifth service takes part in every order, in every style, for few changes to what exists."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.fifth_participant.planting import plant

pytestmark = pytest.mark.sweep


@pytest.fixture(scope="module")
def planted(tmp_path_factory: pytest.TempPathFactory) -> Path:
    copy = tmp_path_factory.mktemp("fifth")
    plant(copy)
    return copy


def run(planted: Path, *command: str) -> None:
    """Raises AssertionError with all that it said."""
    environ = {**os.environ, "PYTHONPATH": str(planted)}
    ended = subprocess.run(command, cwd=planted, env=environ, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout[-20_000:] + ended.stderr[-5_000:]


def test_it_keeps_the_contract_of_every_style(planted: Path) -> None:
    tests = ["tests/integration/coordination/test_loyalty.py", "tests/integration/coordination/test_contract.py"]
    chosen = (
        [] if os.environ.get("DOCKYARD_FULL_CONTRACT_SUITE") else ["-k", "loyalty or confirms or refused_by_shipping"]
    )
    run(planted, sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *tests, *chosen)


def test_it_keeps_to_the_layers(planted: Path) -> None:
    run(planted, str(Path(sys.executable).with_name("lint-imports")), "--no-cache")
