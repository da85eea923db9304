"""Starting processes that never outlive the one that started them, not even when that one is killed."""

import ctypes
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from dockyard.local.os_user import OsUser

PR_SET_PDEATHSIG = 1


@dataclass(frozen=True, slots=True)
class ChildCommand:
    """What to start. Output is appended to `log`; `parent_death_signal` is the signal it gets when its parent is gone."""

    argv: Sequence[str]
    log: Path
    parent_death_signal: signal.Signals
    environ: Mapping[str, str]
    directory: Path | None = None
    user: OsUser | None = None
    stdin: str | None = None


def start_child(command: ChildCommand) -> subprocess.Popen[bytes]:
    """Starts the program in a process group of its own: a Ctrl-C at the terminal reaches only us, and we stop it."""
    user = command.user
    with _open_log(command.log) as output:
        process = subprocess.Popen(
            [*command.argv],
            stdin=subprocess.DEVNULL if command.stdin is None else subprocess.PIPE,
            stdout=output,
            stderr=output,
            env=dict(command.environ),
            cwd=command.directory,
            user=None if user is None else user.uid,
            group=None if user is None else user.gid,
            extra_groups=None if user is None else [],
            process_group=0,
            # Only async-signal-safe work happens in it, and the callers start children from their only thread.
            preexec_fn=_parent_death_hook(command.parent_death_signal),  # noqa: PLW1509
        )
    if command.stdin is not None:
        assert process.stdin is not None
        with process.stdin:
            process.stdin.write(command.stdin.encode())
    return process


def _open_log(log: Path) -> BinaryIO:
    """A program without a log is better than none: a full disk has no room for a new file."""
    try:
        return log.open("ab")
    except OSError:
        return Path(os.devnull).open("ab")


def _parent_death_hook(parent_death_signal: signal.Signals) -> Callable[[], None] | None:
    """Asks the kernel to signal the child when its parent dies (prctl(2), Linux only).

    Runs in the child after its user was changed, because that change would withdraw the request. Elsewhere than on
    Linux children of a killed parent stay; the next `up` or `down` finds and stops them by their recorded pids.
    """
    if sys.platform != "linux":
        return None
    prctl = ctypes.CDLL(None).prctl
    parent = os.getpid()

    def hook() -> None:
        prctl(PR_SET_PDEATHSIG, int(parent_death_signal), 0, 0, 0)
        if os.getppid() != parent:
            os._exit(1)

    return hook
