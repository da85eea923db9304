"""Temporary copies of the repository for mutation testing, one for each worker, with its own servers."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from importlib.util import cache_from_source
from pathlib import Path

from dockyard_cli.local.ports import free_port
from dockyard_cli.local.redis import RedisConfig, find_redis
from tests.repository.architecture.source_files import ROOT
from tests.repository.mutants.mutant import Mutant
from tests.support.postgres_servers import running_postgres
from tests.support.server_processes import start_redis, stop_redis

# A mutant that makes its tests hang does not count as caught. Its timeout exceeds the 60 seconds after which a wait in
# `tests/support/waiting.py` fails. Each worker runs a share of the baseline: all mutants' tests, without a mutant.
MUTANT_TIMEOUT_SECONDS, BASELINE_TIMEOUT_SECONDS = 180.0, 1200.0
FAILURE_LINE = re.compile(r"^(?:FAILED|ERROR) (tests/.*?)(?: - |$)", re.MULTILINE)
MAX_OUTPUT_LENGTH = 4000
# Runs only tests that CI also runs, so that CI would catch each mutant.
PYTEST = (
    sys.executable,
    "-m",
    "pytest",
    "-qm",
    "not sweep",
    "--no-header",
    "-p",
    "no:cacheprovider",
    "-p",
    "no:xdist",
)


def list_ci_tests(files: Iterable[str]) -> list[str]:
    """Return the ids of the tests in these files that CI runs."""
    collected = [
        file for file in sorted(files) if Path(file).match("test_*.py") and (ROOT / file).exists()
    ]
    return subprocess.check_output(
        [*PYTEST, "--collect-only", *collected], cwd=ROOT, text=True
    ).splitlines()


@dataclass(frozen=True, slots=True)
class PytestResult:
    """The exit code of a pytest run (None after a timeout) and the end of its output."""

    code: int | None
    output: str

    @property
    def failed_test(self) -> str:
        """The id of the first failed test, or an empty string if no test failed."""
        match = FAILURE_LINE.search(self.output)
        return match[1] if match else ""


@dataclass(frozen=True, slots=True)
class MutationWorktree:
    """A copy of the repository in which one deliberate bug (mutant) at a time is applied, tested and reverted."""

    root: Path
    environ: Mapping[str, str]

    @contextmanager
    def mutated(self, mutant: Mutant) -> Iterator[None]:
        """Edit a deliberate bug into the copied source for the duration of a `with` block, then restore the file.

        Raises:
            StaleMutantError: If the mutant no longer fits the source.
        """
        path = self.root / mutant.path
        original = path.read_text(encoding="utf-8")
        mutated = mutant.apply(original)
        try:
            self._write(path, mutated)
            yield
        finally:
            self._write(path, original)

    def run_all(self, tests: Sequence[str]) -> PytestResult:
        return self._run(tests, BASELINE_TIMEOUT_SECONDS)

    def run_until_one_fails(self, tests: Sequence[str]) -> PytestResult:
        return self._run(["-x", *tests], MUTANT_TIMEOUT_SECONDS)

    def _run(self, arguments: Sequence[str], timeout_seconds: float) -> PytestResult:
        try:
            result = subprocess.run(
                [*PYTEST, *arguments],
                cwd=self.root,
                env=dict(self.environ),
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                timeout=timeout_seconds,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            return PytestResult(None, _output_tail(error.stdout))
        return PytestResult(result.returncode, _output_tail(result.stdout))

    def _write(self, path: Path, text: str) -> None:
        """Write a source file and delete its cached bytecode.

        Python would reuse the bytecode after an edit in the same second that does not change the file's size.
        """
        path.write_text(text, encoding="utf-8")
        Path(cache_from_source(str(path))).unlink(missing_ok=True)


def _output_tail(output: bytes | None) -> str:
    return (output or b"").decode(errors="replace")[-MAX_OUTPUT_LENGTH:]


@contextmanager
def create_worktrees(count: int) -> Iterator[list[MutationWorktree]]:
    """Create `count` repository copies for mutation testing, and remove them on exit."""
    with ExitStack() as stack:
        yield [stack.enter_context(_create_worktree()) for _ in range(count)]


@contextmanager
def _create_worktree() -> Iterator[MutationWorktree]:
    with (
        tempfile.TemporaryDirectory(prefix="dockyard-mutants-") as temp_directory,
        running_postgres() as postgres_url,
    ):
        directory = Path(temp_directory)
        root = directory / "checkout"
        _copy_checkout(root)
        config = RedisConfig(
            directory=directory, log=directory / "redis.log", port=free_port(), password="mutants"
        )
        process = start_redis(find_redis(os.environ.get("PATH", "")), config)
        environ = os.environ | {
            "DOCKYARD_POSTGRES_URL": postgres_url,
            "DOCKYARD_REDIS_URL": config.url,
            # Ahead of the installed packages, which point to the original checkout.
            "PYTHONPATH": os.pathsep.join(str(root / name) for name in (".", "libs", "services")),
            # Without cached bytecode, each run of pytest would compile the whole checkout again.
            "PYTHONDONTWRITEBYTECODE": "",
        }
        try:
            yield MutationWorktree(root, environ)
        finally:
            stop_redis(process)


def _copy_checkout(root: Path) -> None:
    """Copy the current content of all tracked and untracked files to `root`, except those that Git ignores."""
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard", "-z"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    for name in filter(None, listed.split("\0")):
        if (ROOT / name).is_file():
            target = root / name
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(ROOT / name, target)
