"""Operating system user for PostgreSQL, which does not run as root and needs an unprivileged uid."""

import os
import stat
from dataclasses import dataclass
from pathlib import Path

from dockyard_cli.errors import HostEnvironmentError

# The overflow uid and gid of Linux. No account has to exist, because the kernel only needs the number.
NOBODY_ID = 65534


@dataclass(frozen=True, slots=True)
class OsUser:
    """Unix user and group ids to run a process as, without supplementary groups."""

    uid: int
    gid: int

    def can_enter(self, directory: Path) -> bool:
        """Return whether the Unix user has search permission on a directory, ignoring its parent directories."""
        info = directory.stat()
        if info.st_uid == self.uid:
            return bool(info.st_mode & stat.S_IXUSR)
        if info.st_gid == self.gid:
            return bool(info.st_mode & stat.S_IXGRP)
        return bool(info.st_mode & stat.S_IXOTH)


def server_user() -> OsUser | None:
    """Return the unprivileged user to run PostgreSQL as, or None if the current user is not root."""
    return OsUser(NOBODY_ID, NOBODY_ID) if os.geteuid() == 0 else None


def find_blocking_directory(path: Path, user: OsUser | None) -> Path | None:
    """Return the outermost parent directory of `path` that `user` cannot enter, or None if there is none."""
    if user is None:
        return None
    parents = [*reversed(path.resolve().parents)]
    return next((directory for directory in parents if not user.can_enter(directory)), None)


def check_reachable(path: Path, user: OsUser | None) -> None:
    """Raise `HostEnvironmentError` if `user` cannot enter one of the parent directories of `path`."""
    blocker = find_blocking_directory(path, user)
    if blocker is not None:
        assert user is not None
        raise HostEnvironmentError(
            f"PostgreSQL cannot run as root and runs as uid {user.uid} instead, which cannot enter {blocker}: "
            f"choose another directory with --home, or run `chmod o+x {blocker}`"
        )


def chown(path: Path, user: OsUser | None) -> None:
    """Make `user` the owner of `path`. Do nothing if `user` is None."""
    if user is not None:
        os.chown(path, user.uid, user.gid)
