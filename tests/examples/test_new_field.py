"""Tests that follow docs/how-to/add-a-field-to-an-order.md in a copy of the shop."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.architecture.source_files import ROOT
from tests.conftest import private_port_offset
from tests.e2e.test_readme import blocks
from tests.new_participant.shop_copy import ShopCopy

pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="Git is not installed")


def test_the_guides_patch_still_applies() -> None:
    subprocess.run(["git", "apply", "--check", "examples/how_to/gift.patch"], cwd=ROOT, check=True)


@pytest.mark.sweep
def test_the_field_reaches_the_read_model(tmp_path: Path, server_directory: Path) -> None:
    offset = private_port_offset()
    script = "\n".join(line for block in blocks("docs/how-to/add-a-field-to-an-order.md") for line in block.commands)
    script = script.replace("--detach", f"--detach --port-offset {offset}").replace(":8101", f":{8101 + offset}")
    output = ShopCopy(tmp_path).run(
        f"export DOCKYARD_HOME='{server_directory}/gift'; trap 'dockyard down' EXIT\n{script}"
    )
    assert output.count('"is_gift":true') == 2, output
