"""Programs of others that tests build, and run until they are done with them."""

import os
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from dockyard.local.polling import wait_ready, wait_until
from dockyard.local.ports import is_free
from libs.runtime.clock import SystemClock

START_TIMEOUT_SECONDS = 120.0
STOP_TIMEOUT_SECONDS = 20.0
CLOCK = SystemClock()


def cache_directory(name: str) -> Path:
    """A directory that is still there the next time."""
    directory = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "dockyard" / name
    directory.mkdir(parents=True, exist_ok=True)
    return directory


def run_go(directory: Path, *command: str) -> str:
    """What Go printed, which lets everybody else on this machine go first."""
    command = ("nice", "-n", "19", "go", *command)
    return subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, text=True, check=True).stdout


def listening_probe(port: int) -> Callable[[], bool]:
    return lambda: not is_free(port)


@contextmanager
def run_process(
    command: Sequence[str | Path], log: Path, is_ready: Callable[[], bool], environ: Mapping[str, str] | None = None
) -> Iterator[None]:
    """A program until the block ends; the block begins when it is ready."""
    with log.open("wb") as output:
        process = subprocess.Popen(command, env={**os.environ, **(environ or {})}, stdout=output, stderr=output)
    try:
        wait_ready(process, is_ready, str(command[0]), log, timeout_seconds=START_TIMEOUT_SECONDS)
        yield
    finally:
        process.terminate()
        process.wait(STOP_TIMEOUT_SECONDS)


def eventually(condition: Callable[[], bool], timeout_seconds: float = START_TIMEOUT_SECONDS) -> bool:
    return wait_until(condition, CLOCK, timeout_seconds)
