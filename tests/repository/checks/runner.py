"""Runs stages, and records their results so that a later run can resume."""

import io
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import IO

from tests.repository.checks.stages import Stage

PASSED = "passed"
FAILED = "FAILED"
SKIPPED = "skipped"
# The last line of pytest, or of the mutation tests.
SUMMARY_LINE = re.compile(
    r"^=* ?(\d+ \w+(?:, \d+ \w+)*) in [\d.]+s|^(\d+ of \d+ mutants were caught)", re.MULTILINE
)
# How long a stage may take to stop its servers after SIGINT.
STOP_TIMEOUT_SECONDS = 60
# How often a stage's new output is copied, and how soon it notices an interrupt.
POLL_INTERVAL_SECONDS = 0.2
# Without these, the variables of the `make` that started the run would reach the `make` commands of the stages.
MAKE_VARIABLES = ("MAKEFLAGS", "MFLAGS", "MAKELEVEL", "MAKEOVERRIDES", "ARGS", "STAGES")


@dataclass(frozen=True, slots=True)
class StageResult:
    """The outcome of one stage. `detail` has the counts of its tests, or the reason why it failed or was skipped."""

    verdict: str
    seconds: float
    detail: str
    commit: str
    seed: int


@dataclass(slots=True)
class Report:
    """The latest result of each stage, kept in `directory` beside the stages' logs."""

    directory: Path
    seed: int
    results: dict[str, StageResult] = field(default_factory=dict)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    @classmethod
    def load(cls, directory: Path) -> Report | None:
        """Return the stored report, or None if it is missing or damaged."""
        try:
            stored = json.loads((directory / "report.json").read_text())
        except FileNotFoundError, json.JSONDecodeError:
            return None

        results = {name: StageResult(**item) for name, item in stored["stages"].items()}
        return cls(directory, stored["seed"], results)

    def to_json(self, names: Iterable[str]) -> str:
        stages = {name: asdict(self.results[name]) for name in names if name in self.results}
        return json.dumps({"seed": self.seed, "stages": stages})

    def record(self, name: str, result: StageResult) -> None:
        with self._lock:
            self.results[name] = result
            (self.directory / "report.json").write_text(self.to_json(self.results))

    def verdict(self, name: str) -> str:
        return self.results[name].verdict if name in self.results else "not run"

    def to_table(self, names: Iterable[str]) -> str:
        row = "{:19} {:8} {:>7}  {:9} {:>9}  {}".format
        lines = [row("stage", "result", "time", "commit", "seed", "details")]
        total_seconds = 0.0
        for name in names:
            if result := self.results.get(name):
                duration = format_duration(result.seconds)
                lines.append(
                    row(name, result.verdict, duration, result.commit, result.seed, result.detail)
                )
                total_seconds += result.seconds
            else:
                lines.append(row(name, self.verdict(name), "", "", "", ""))

        lines.append(row("sum", "", format_duration(total_seconds), "", "", ""))
        return "\n".join(line.rstrip() for line in lines)


def format_duration(seconds: float) -> str:
    return "{}:{:02}".format(*divmod(round(seconds), 60))


def run_stages(
    stages: Iterable[Stage], report: Report, output: IO[bytes], *, keep_seeds: bool, jobs: int
) -> None:
    """Run each stage, also after one has failed, and copy what it prints to `output` and to its log file.

    Up to `jobs` adjacent stages with `overlaps` run at once. With `keep_seeds`, a stage that has run before gets the
    same seed again, so that a new seed cannot hide its failure.
    """
    report.directory.mkdir(parents=True, exist_ok=True)
    is_stopping = threading.Event()

    def run(stage: Stage, *, holds_output: bool) -> None:
        seed = report.seed
        if keep_seeds and stage.name in report.results:
            seed = report.results[stage.name].seed
        print(f"=== {stage.name} (seed {seed}): {stage.description}", file=sys.stderr, flush=True)

        commit = describe_commit()
        started_at = time.monotonic()
        report.record(stage.name, StageResult(FAILED, 0, "interrupted", commit, seed))

        log = report.directory / f"{stage.name}.log"
        held = io.BytesIO()
        environ = _stage_environment(seed)
        stage_output = held if holds_output else output
        verdict, detail = _run_stage(stage, environ, log, stage_output, is_stopping)
        seconds = time.monotonic() - started_at
        report.record(stage.name, StageResult(verdict, seconds, detail, commit, seed))

        output.write(held.getvalue())
        output.flush()
        print(
            f"=== {stage.name}: {verdict} after {format_duration(seconds)}\n",
            file=sys.stderr,
            flush=True,
        )

    for overlaps, group in groupby(stages, lambda stage: stage.overlaps and jobs > 1):
        threads = ThreadPoolExecutor(jobs if overlaps else 1)
        try:
            list(threads.map(partial(run, holds_output=overlaps), group))
        except KeyboardInterrupt:
            is_stopping.set()
            raise
        finally:
            threads.shutdown(cancel_futures=True)


def _stage_environment(seed: int) -> dict[str, str]:
    # Without cached bytecode, each of the hundreds of processes that the tests start would compile every module again.
    removed = (*MAKE_VARIABLES, "PYTHONDONTWRITEBYTECODE")
    inherited = {name: value for name, value in os.environ.items() if name not in removed}
    # The tests start subprocesses while gRPC is running. gRPC's fork handlers can abort a child before it calls exec.
    return inherited | {"DOCKYARD_SEED": str(seed), "GRPC_ENABLE_FORK_SUPPORT": "false"}


def describe_commit() -> str:
    """Return the abbreviated id of the current commit, followed by `+` if files have changed since.

    The result is empty without Git, or outside a repository.
    """
    if not shutil.which("git"):
        return ""

    command = ["git", "describe", "--always", "--exclude=*", "--abbrev=8", "--dirty=+"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()


def _run_stage(
    stage: Stage,
    environ: Mapping[str, str],
    log: Path,
    output: IO[bytes],
    is_stopping: threading.Event,
) -> tuple[str, str]:
    """Run one stage, and return its verdict and details."""
    for requirement in stage.requires:
        command = ["sh", "-c", requirement.probe]
        probe = subprocess.run(command, env=environ, capture_output=True, check=False)
        if probe.returncode:
            return SKIPPED, f"needs {requirement.name}"

    exit_code = _run_command(stage, environ, log, output, is_stopping)
    if is_stopping.is_set():
        return FAILED, "interrupted"
    if exit_code is None:
        return FAILED, f"timed out after {stage.timeout_minutes:g} minutes; see {log}"

    summaries = SUMMARY_LINE.findall(log.read_text(errors="replace"))
    summary = "".join(summaries[-1]) if summaries else ""
    if exit_code:
        return FAILED, f"{summary or f'exit code {exit_code}'}; see {log}"

    has_only_skips = "skipped" in summary and "passed" not in summary
    return (SKIPPED, f"{summary}; see {log}") if has_only_skips else (PASSED, summary)


def _run_command(
    stage: Stage,
    environ: Mapping[str, str],
    log: Path,
    output: IO[bytes],
    is_stopping: threading.Event,
) -> int | None:
    """Run a stage's command in a process group of its own. Return its exit code, or None if it had to be stopped.

    The command writes to a file and not to a pipe, so a server that outlives it cannot keep the run waiting.
    """
    deadline = time.monotonic() + stage.timeout_minutes * 60
    with log.open("wb") as writer, log.open("rb") as reader:
        process = subprocess.Popen(
            ["sh", "-c", stage.command],
            env=environ,
            stdin=subprocess.DEVNULL,
            stdout=writer,
            stderr=subprocess.STDOUT,
            process_group=0,
            # A shell ignores SIGINT in its background jobs, and their children inherit that.
            preexec_fn=partial(signal.signal, signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509
        )

        try:
            while process.poll() is None and time.monotonic() < deadline:
                if is_stopping.wait(POLL_INTERVAL_SECONDS):
                    break
                output.write(reader.read())
                output.flush()
            return process.returncode
        finally:
            _stop(process)
            output.write(reader.read())
            output.flush()


def _stop(process: subprocess.Popen[bytes]) -> None:
    """Interrupt a command that is still running, so that its fixtures stop their servers. Then kill its group."""
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            process.wait(STOP_TIMEOUT_SECONDS)
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
