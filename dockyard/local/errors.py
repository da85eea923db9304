"""What the environment can refuse: each is one sentence that says what to do."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

DISK_FULL_ERRNOS = (errno.ENOSPC, errno.EDQUOT)


class HostEnvironmentError(Exception):
    """The machine does not allow it: a busy port, a missing directory, a dead server. Exit code 3."""


@contextmanager
def translate_write_errors(path: Path, hint: str = "choose another place with --home") -> Iterator[None]:
    """Around whatever writes to `path`. Raises EnvironmentProblem instead of OSError; `elsewhere` is advice."""
    try:
        yield
    except OSError as error:
        advice = "free some space there" if error.errno in DISK_FULL_ERRNOS else "see whose it is"
        raise HostEnvironmentError(f"{path} cannot be written ({error.strerror}): {advice}, or {hint}") from None
