"""Installation of the example loyalty service into a copy of the repository.

To inspect the result, run `python -m tests.add_service_example.install DIRECTORY`.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.add_service_example.edits import EDITS
from tests.architecture.source_files import ROOT, files

EXAMPLE_FILES = Path(__file__).parent / "files"


def install_example(root: Path) -> None:
    """Copy the repository to `root`, add the loyalty service's files and edits, and generate the gRPC stubs."""
    for file in files():
        target = root / file.relative_to(ROOT)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(file, target)
    shutil.copytree(EXAMPLE_FILES, root, dirs_exist_ok=True)
    for edit in EDITS:
        edit.apply(root)
    # protoc searches PATH for its plugins, which are installed next to the interpreter.
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    subprocess.run([sys.executable, "proto/generate_stubs.py"], cwd=root, env={**os.environ, "PATH": path}, check=True)


if __name__ == "__main__":
    install_example(Path(sys.argv[1]))
