"""A disk of one's own, and what fills it to the last byte."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests import process_logs


@contextmanager
def small_disk(mount_point: Path, megabytes: int) -> Iterator[Path]:
    """A file system in memory, mounted at `place`; skips the test where nobody may mount one."""
    mount_point.mkdir()
    options = f"size={megabytes}m,mode=711"
    mounted = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", options, "tmpfs", mount_point], capture_output=True, text=True, check=False
    )
    if mounted.returncode != 0:
        mount_point.rmdir()
        pytest.skip(f"a disk of its own cannot be mounted here: {mounted.stderr.strip()}")
    try:
        yield mount_point
    finally:
        process_logs.save(mount_point)
        subprocess.run(["umount", mount_point], check=True)
        mount_point.rmdir()


@contextmanager
def fill_disk(disk: Path) -> Iterator[None]:
    """Takes all the room there is, to the last byte."""
    ballast = disk / "ballast"
    for step in (64 * 1024, 16):
        with pytest.raises(OSError, match="No space left"):
            _append_until_full(ballast, bytes(step))
    try:
        yield
    finally:
        ballast.unlink()


def _append_until_full(path: Path, block: bytes) -> None:
    with path.open("ab", buffering=0) as file:
        while True:
            file.write(block)
