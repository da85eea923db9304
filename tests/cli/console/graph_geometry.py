"""Measurement of the service graph in the browser."""

from pathlib import Path

from playwright.sync_api import Page

SCRIPT = Path(__file__).with_suffix(".js").read_text()


def find_drawing_defects(page: Page) -> list[str]:
    """Describe each crossing, each arrow that misses or passes through a box, and each label that is not clear."""
    defects: list[str] = page.evaluate(SCRIPT)
    return defects
