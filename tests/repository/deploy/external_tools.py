"""Helpers that build and run third-party programs for the deployment tests."""

import os
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from dockyard.clock import SystemClock
from dockyard_cli.local.polling import wait_until
from dockyard_cli.local.ports import is_free
from tests.support.server_processes import wait_ready

START_TIMEOUT_SECONDS = 120.0
STOP_TIMEOUT_SECONDS = 20.0
CLOCK = SystemClock()


def cache_directory(name: str) -> Path:
    """Create and return a cache directory that persists between test runs."""
    directory = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "dockyard" / name
    directory.mkdir(parents=True, exist_ok=True)
    return directory


def listening_probe(port: int) -> Callable[[], bool]:
    return lambda: not is_free(port)


@contextmanager
def run_process(
    command: Sequence[str | Path],
    log: Path,
    is_ready: Callable[[], bool],
    environ: Mapping[str, str] | None = None,
    timeout_seconds: float = START_TIMEOUT_SECONDS,
) -> Iterator[None]:
    """Start a program, wait until it is ready, and terminate it when the `with` block ends."""
    with log.open("wb") as output:
        process = subprocess.Popen(
            command, env={**os.environ, **(environ or {})}, stdout=output, stderr=output
        )
    try:
        wait_ready(process, is_ready, str(command[0]), log, timeout_seconds=timeout_seconds)
        yield
    finally:
        process.terminate()
        process.wait(STOP_TIMEOUT_SECONDS)


def eventually(
    condition: Callable[[], bool], timeout_seconds: float = START_TIMEOUT_SECONDS
) -> bool:
    return wait_until(condition, CLOCK, timeout_seconds)
