"""The files of release 0.1.0. They come from Git, so the clone needs its history."""

import subprocess
from pathlib import Path

RELEASE = "e8ce83c0"


def extract_release(directory: Path, *paths: str) -> None:
    """Write the release's files into a directory: all of them, or only those below `paths`."""
    repository = Path(__file__).parents[2]
    archive = subprocess.check_output(["git", "archive", RELEASE, *paths], cwd=repository)
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
