"""A test that pytest's report of a failing test includes the logs of the processes that it ran."""

import subprocess
import sys
from pathlib import Path

from tests.architecture.source_files import ROOT
from tests.waiting import WAIT_TIMEOUT_SECONDS

TESTS = """
import os, shutil
from tests import process_logs

def test_passes(tmp_path):
    (tmp_path / "quiet.log").write_text("line of a passing test")
    os.utime(tmp_path / "quiet.log", (0, 0))

def test_fails(tmp_path):
    (tmp_path / "long.log").write_text("".join(f"line {number}.\\n" for number in range(1000)))
    (tmp_path / "home/logs").mkdir(parents=True)
    (tmp_path / "home/logs/order.log").write_text(" ".join(["deleted", "home"]))
    process_logs.save(tmp_path / "home")
    shutil.rmtree(tmp_path / "home")
    assert False
"""


def test_a_failure_shows_the_end_of_each_log_that_changed(tmp_path: Path) -> None:
    (tmp_path / "test_example.py").write_text(TESTS)
    options = ["-p", "tests.process_logs", "--disable-plugin-autoload", f"--basetemp={tmp_path / 'temp'}"]
    result = subprocess.run(
        [sys.executable, "-m", "pytest", *options, tmp_path],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=WAIT_TIMEOUT_SECONDS,
        check=False,
    )
    assert "1 failed, 1 passed" in result.stdout, result.stdout + result.stderr
    assert "line 999." in result.stdout
    assert "line 900." not in result.stdout
    assert "deleted home" in result.stdout
    assert "line of a passing test" not in result.stdout
