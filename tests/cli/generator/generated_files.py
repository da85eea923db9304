"""Checks of the files that the generator has written."""

import subprocess
import sys
from pathlib import Path

GIT_URL = "git+ssh://git@git.example/dockyard.git@v1#subdirectory=libs"


def snapshot(directory: Path) -> dict[Path, bytes | None]:
    return {path: path.read_bytes() if path.is_file() else None for path in directory.rglob("*")}


def check_with_ruff(directory: Path) -> None:
    for command in (["check"], ["format", "--diff"]):
        subprocess.run(
            [sys.executable, "-m", "ruff", *command, "--no-cache", "."], cwd=directory, check=True
        )
