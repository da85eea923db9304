"""The reference pages that are generated from the code."""

from pathlib import Path


def generate(root: Path, pages: Path) -> dict[str, str]:
    """Return the Markdown of each generated section, by name."""
    return {}
