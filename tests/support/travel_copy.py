"""A copy of examples/travel outside the repository, as a user would make it."""

import shutil
from pathlib import Path

TRAVEL = Path(__file__).parents[2] / "examples/travel"


def copy_travel(parent: Path) -> Path:
    return shutil.copytree(
        TRAVEL, parent / "travel", ignore=shutil.ignore_patterns("__pycache__", ".pytest_cache")
    )
