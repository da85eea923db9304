"""Failpoints: named points in the code at which a test can crash the process to check its recovery.

A module declares its failpoints on import. An unarmed failpoint costs one comparison. The process is killed with
SIGKILL, so no handler runs and no buffer is flushed, as in a power failure. See docs/patterns.md.
"""

import os
import signal

_declared: dict[str, None] = {}
# The armed failpoints that the process has not reached yet. It is killed at the last one.
_armed: list[str] = []


def declare_failpoints(*names: str) -> None:
    """Register the names of failpoints (places where a test can kill the process), so tests can list them."""
    _declared.update(dict.fromkeys(names))


def declared_names() -> tuple[str, ...]:
    """Return the names of all failpoints (places where a test can kill the process), in order of declaration."""
    return tuple(_declared)


def arm(names: str) -> None:
    """Make the process kill itself at the named failpoint (a crash point for tests). An empty string disarms.

    With several comma-separated names, the process is killed at the last one after passing the others in order. For
    example, "commit.after,commit.before" is just before the second commit, however many attempts the first one took.
    """
    _armed[:] = names.split(",") if names else []


def failpoint(name: str) -> None:
    """Mark a named crash point, at which the process kills itself with SIGKILL if a test has asked for that.

    If several crash points are armed, the process passes the earlier ones in order and is killed at the last.
    """
    if _armed and name == _armed[0]:
        del _armed[0]
        if not _armed:
            os.kill(os.getpid(), signal.SIGKILL)
