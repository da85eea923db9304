"""Tests of the runner behind `.ci/run` and `make check-all`, which must never report a failure as a success."""

import json
import os
import re
import signal
from pathlib import Path

import pytest

from tests.repository.architecture.source_files import ROOT
from tests.repository.checks.__main__ import main
from tests.repository.checks.stages import STAGES, Requirement, Stage

TABLE_ROW = r"^(\S+) +(passed|FAILED|skipped) +\d+:\d\d  .{9} +\d+  ([^;\n]+)"


def run(directory: Path, stages: list[Stage], *arguments: str) -> int:
    return main(arguments, {stage.name: stage for stage in stages}, directory)


def test_the_run_goes_on_after_a_failure_and_reports_every_stage(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    stages = [
        Stage("fails", "", "echo '=== 1 failed, 2 passed in 0.1s ==='; exit 1"),
        Stage("hangs", "", "sleep 600", timeout_minutes=0.001),
        Stage("cannot-run", "", "exit 1", (Requirement("a robot", "false"),)),
        Stage("only-skips", "", "echo '3 skipped in 0.1s'"),
        Stage("passes", "", "echo '2 passed, 1 skipped in 0.1s'"),
    ]

    assert run(tmp_path, stages) == 1

    assert re.findall(TABLE_ROW, capfd.readouterr().out, re.MULTILINE) == [
        ("fails", "FAILED", "1 failed, 2 passed"),
        ("hangs", "FAILED", "timed out after 0.001 minutes"),
        ("cannot-run", "skipped", "needs a robot"),
        ("only-skips", "skipped", "3 skipped"),
        ("passes", "passed", "2 passed, 1 skipped"),
    ]


def test_a_resumed_run_keeps_the_seed_and_omits_what_has_passed(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    calls, fix = tmp_path / "calls", tmp_path / "fix"
    stages = [
        Stage("first", "", f"echo first $DOCKYARD_SEED >>{calls}"),
        Stage("second", "", f"echo second $DOCKYARD_SEED >>{calls}; test -e {fix}"),
    ]
    assert run(tmp_path, stages, "--json") == 1
    seed = json.loads(capfd.readouterr().out)["seed"]
    fix.touch()
    assert run(tmp_path, [Stage("other", "", "true")], "other") == 0  # This run has another seed.

    assert run(tmp_path, stages, "--resume") == 0

    assert calls.read_text().splitlines() == [f"first {seed}", f"second {seed}", f"second {seed}"]


def test_a_part_of_a_stage_does_not_count_as_the_stage(tmp_path: Path) -> None:
    stages = [Stage("some", "", "test -n ''")]

    assert run(tmp_path, stages, "some", "--", "-o", "-n", "text") == 0
    assert run(tmp_path, stages, "--resume") == 1
    assert run(tmp_path, stages, "--ci", "some", "--", "-o", "-n", "text") == 0
    assert run(tmp_path, stages, "--ci", "some", "--resume") == 1


def test_arguments_never_go_to_make(tmp_path: Path) -> None:
    """With `--version`, make would succeed without running the tests."""
    with pytest.raises(SystemExit, match="2"):
        run(tmp_path, [STAGES["test"]], "test", "--", "--version")


def test_an_interrupt_stops_the_run_and_the_stage_loses_its_earlier_result(tmp_path: Path) -> None:
    interrupts = Stage("some", "", f"kill -USR1 {os.getpid()}; exec sleep 600")
    assert run(tmp_path, [Stage("some", "", "true")]) == 0

    # SIGINT itself is ignored in a shell's background job.
    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        assert run(tmp_path, [interrupts, Stage("next", "", "true")], "some", "next") == 130
    finally:
        signal.signal(signal.SIGUSR1, previous)

    assert not (tmp_path / "check-all/next.log").exists()
    assert run(tmp_path, [Stage("some", "", "false")], "--resume") == 1


def test_only_adjacent_stages_that_may_overlap_run_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "cpu_count", lambda: 3)
    pipe, received = tmp_path / "pipe", tmp_path / "received"
    stages = [
        Stage("before", "", f"mkfifo {pipe}"),
        Stage("reads", "", f"cat {pipe} >{received}", timeout_minutes=1, overlaps=True),
        Stage("writes", "", f"echo text >{pipe}", timeout_minutes=1, overlaps=True),
        Stage("after", "", f"test -s {received}"),
    ]

    assert run(tmp_path, stages) == 0


def test_some_stage_runs_each_file_of_checks() -> None:
    """Pytest collects a file named `*_checks.py` only if a command names it."""
    files = [str(path.relative_to(ROOT)) for path in (ROOT / "tests").rglob("*_checks.py")]
    commands = [stage.command for stage in STAGES.values()]
    staged = [ROOT / file for file in files if any(file in command for command in commands)]

    # A test that a stage runs may itself run a file, as in a generated project.
    tests = [*(ROOT / "tests").rglob("test_*.py"), *staged]
    callers = [*commands, *(path.read_text() for path in tests)]

    assert files and [file for file in files if not any(file in caller for caller in callers)] == []
