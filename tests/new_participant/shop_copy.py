"""A copy of this repository in which the commands of docs/how-to/add-a-checkout-participant.md run."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.architecture.source_files import ROOT, files

PAGE = ROOT / "docs/how-to/add-a-checkout-participant.md"
GENERATE, EDIT, TEST = re.findall(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)
TIMEOUT_SECONDS = 3_600


class ShopCopy:
    """A directory with the repository's files. Its commands import the copied services and tests."""

    def __init__(self, root: Path) -> None:
        self.root = root
        for path in files():
            target = root / path.relative_to(ROOT)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, target)

    def run(self, script: str) -> str:
        """Run a shell script, and return its output. Fails the test if a command fails."""
        environ = {name: value for name, value in os.environ.items() if name != "DOCKYARD_SYSTEM"} | {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": os.pathsep.join(str(self.root / name) for name in (".", "libs", "services")),
        }
        result = subprocess.run(
            ["bash", "-ec", script],
            cwd=self.root,
            env=environ,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=TIMEOUT_SECONDS,
        )
        assert result.returncode == 0, result.stdout
        return result.stdout
