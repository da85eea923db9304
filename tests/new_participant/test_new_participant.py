"""Tests that a new checkout participant that is added as the guide describes keeps the checkout's contract."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.architecture.source_files import ROOT
from tests.new_participant.shop_copy import EDIT, GENERATE, ShopCopy

# One case for each way to reach the new participant's compensation that `packing_checks.py` leaves out.
CONTRACT_CASES = "rejected_by_payment or cancelled_while_running or undo_before_do"

pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="Git is not installed")


def test_the_guides_edits_of_existing_files_still_apply() -> None:
    patches = sorted((ROOT / "tests/new_participant/edits").glob("*.patch"))
    subprocess.run(["git", "apply", "--check", "--exclude=services/packing/*", *patches], cwd=ROOT, check=True)


@pytest.mark.sweep
def test_the_guide_adds_a_participant_to_every_mode(tmp_path: Path) -> None:
    shop = ShopCopy(tmp_path)
    shop.run(GENERATE)
    shop.run(EDIT)

    # The first command is what `make transcripts` does for a new service.
    shop.run(
        "DOCKYARD_REWRITE_TRANSCRIPTS=1 pytest -q tests/unit/order/test_checkout_steps.py"
        " tests/transcripts/test_choreography_diagram.py tests/transcripts/test_import_contract_lists.py"
    )
    assert "packing" in (tmp_path / "pyproject.toml").read_text()
    shop.run(
        "pytest -q tests/new_participant/packing_checks.py tests/integration/coordination/test_contract.py"
        f" -k 'packing_checks or {CONTRACT_CASES}'"
    )
