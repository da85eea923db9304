"""Who the database servers run as: PostgreSQL refuses root, so root starts its servers as nobody."""

import os
import stat
from dataclasses import dataclass
from pathlib import Path

from dockyard.local.errors import HostEnvironmentError

# The numeric `nobody` of Linux. No account has to exist: the kernel only needs the number.
NOBODY_ID = 65534


@dataclass(frozen=True, slots=True)
class OsUser:
    """A numeric user and group without supplementary groups."""

    uid: int
    gid: int

    def can_enter(self, directory: Path) -> bool:
        """Whether this account may search `directory` itself, its parents not regarded."""
        info = directory.stat()
        if info.st_uid == self.uid:
            return bool(info.st_mode & stat.S_IXUSR)
        if info.st_gid == self.gid:
            return bool(info.st_mode & stat.S_IXGRP)
        return bool(info.st_mode & stat.S_IXOTH)


def server_user() -> OsUser | None:
    """The account servers must be started as; None means as ourselves."""
    return OsUser(NOBODY_ID, NOBODY_ID) if os.geteuid() == 0 else None


def find_blocking_directory(path: Path, user: OsUser | None) -> Path | None:
    """The outermost directory on the way to `path` that `account` may not search; None when it gets there."""
    if user is None:
        return None
    parents = [*reversed(path.resolve().parents)]
    return next((directory for directory in parents if not user.can_enter(directory)), None)


def check_reachable(path: Path, user: OsUser | None) -> None:
    """Raises EnvironmentProblem when the servers' account could not reach `path`."""
    blocker = find_blocking_directory(path, user)
    if blocker is not None:
        assert user is not None
        raise HostEnvironmentError(
            f"PostgreSQL refuses root and runs as uid {user.uid} instead, which may not enter {blocker}: "
            f"choose another place with --home, or allow it with `chmod o+x {blocker}`"
        )


def chown(path: Path, user: OsUser | None) -> None:
    """Makes `path` the account's own."""
    if user is not None:
        os.chown(path, user.uid, user.gid)
