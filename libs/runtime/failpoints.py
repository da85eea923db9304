"""Named places where a process can be made to die, so that tests can prove it does not matter where.

A place is declared when its module is imported and costs one comparison when nothing is armed. The process dies by
SIGKILL: no handler runs, no buffer is flushed, as in a power cut.
"""

import os
import signal

_declared: dict[str, None] = {}
# The places that the process has yet to pass. It dies at the last one.
_armed: list[str] = []


def declare(*names: str) -> None:
    """Makes the names known to those who want to try them all."""
    _declared.update(dict.fromkeys(names))


def declared_names() -> tuple[str, ...]:
    """Every declared name, in order of declaration."""
    return tuple(_declared)


def arm(names: str) -> None:
    """Make the process die at a place. An empty string disarms.

    With several comma-separated places, the process dies at the last one after passing the others in order. For
    example, "commit.after,commit.before" is just before the second commit, however many attempts the first one took.
    """
    _armed[:] = names.split(",") if names else []


def failpoint(name: str) -> None:
    """Dies here if this place is armed."""
    if _armed and name == _armed[0]:
        del _armed[0]
        if not _armed:
            os.kill(os.getpid(), signal.SIGKILL)
