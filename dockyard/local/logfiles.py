"""The logs of an instance: bounded while they are written, read from their end."""

import io
import os
import re
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

from dockyard.local.polling import pause

# Two files of this size a process are kept at most: the present one and the one before.
LOG_BYTES_MAX = 16 * 1024 * 1024
BLOCK_BYTES = 64 * 1024
# Our services write `{"ts":"2026-01-02T03:04:05.678+00:00",…`, PostgreSQL `2026-01-02 03:04:05.678 UTC …`.
TIMESTAMP_PATTERN = re.compile(r'^(?:\{"ts":")?(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d\.\d{3})')


def rotate(directory: Path, bytes_max: int = LOG_BYTES_MAX) -> None:
    """Turns over every log that has become too long.

    Its writer goes on with the same open file, so the content is copied away and the file emptied; lines written in
    between are lost, which a bounded log may do. On a full disk the whole log is: that makes room.
    """
    for log in directory.glob("*.log"):
        if log.stat().st_size > bytes_max:
            backup = log.with_name(log.name + ".1")
            try:
                shutil.copyfile(log, backup)
            except OSError:
                backup.unlink(missing_ok=True)
            os.truncate(log, 0)


def open_append(log: Path) -> io.TextIOWrapper:
    """The log, to be written to. What a full disk does not take is lost, and not kept back to fail again later."""
    return io.TextIOWrapper(log.open("ab", buffering=0), write_through=True)


def tail(log: Path, lines_max: int) -> list[str]:
    """The last lines of a log."""
    blocks: list[bytes] = []
    newlines = 0
    with log.open("rb") as file:
        position = file.seek(0, os.SEEK_END)
        while position > 0 and newlines <= lines_max:
            step = min(BLOCK_BYTES, position)
            position = file.seek(position - step)
            blocks.append(file.read(step))
            newlines += blocks[-1].count(b"\n")
    return b"".join(reversed(blocks)).decode(errors="replace").splitlines()[-lines_max:] if lines_max else []


def grep(log: Path, text: str) -> Iterator[str]:
    """The lines with this text in them, also of the log before the present one."""
    for path in (log.with_name(log.name + ".1"), log):
        if path.exists():
            with path.open("rb") as file:
                yield from (line.decode(errors="replace").rstrip("\n") for line in file if text.encode() in line)


def merge_by_time(logs: Mapping[str, Iterable[str]]) -> list[tuple[str, str]]:
    """The lines of several logs by the time they were written, each with its log's name."""
    stamped = []
    for name, lines in logs.items():
        stamp = ""
        for line in lines:
            # A line without a time belongs to the one before it.
            match = TIMESTAMP_PATTERN.search(line)
            stamp = f"{match[1]}T{match[2]}" if match else stamp
            stamped.append((stamp, name, line))
    return [(name, line) for _, name, line in sorted(stamped, key=lambda entry: entry[0])]


class LogFollower:
    """Yields the lines that are added to a log, also after it was turned over."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self._position = log.stat().st_size
        self._partial_line = b""

    def read_new_lines(self) -> Iterator[str]:
        """The whole lines that were written since the last call."""
        size = self._log.stat().st_size
        if size < self._position:
            self._position, self._partial_line = 0, b""
        with self._log.open("rb") as file:
            file.seek(self._position)
            self._partial_line += file.read()
            self._position = file.tell()
        *lines, self._partial_line = self._partial_line.split(b"\n")
        yield from (line.decode(errors="replace") for line in lines)


def follow(followers: Mapping[str, LogFollower], write: Callable[[str, str], object]) -> None:
    """Writes what is added to any of these logs, with the log's name, until interrupted."""
    while True:
        for name, follower in followers.items():
            for line in follower.read_new_lines():
                write(name, line)
        pause()
