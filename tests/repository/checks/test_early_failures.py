"""A test of the plugin that prints each failure when it happens."""

import subprocess
import sys
from pathlib import Path

KILLED_RUN = """
import os

def test_fails():
    raise ValueError("the first failure")

def test_ends_the_run_without_a_report():
    os._exit(1)
"""


def test_a_run_that_is_killed_has_printed_its_failures(tmp_path: Path) -> None:
    (tmp_path / "test_killed.py").write_text(KILLED_RUN)
    plugins = ["--disable-plugin-autoload", "-p", "tests.support.early_failures"]
    command = [sys.executable, "-m", "pytest", *plugins]

    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    assert "ValueError: the first failure" in result.stdout
