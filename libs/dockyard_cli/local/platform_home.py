"""Layout of the data directory, which holds a local instance's databases, state and logs."""

import fcntl
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from dockyard_cli.errors import HostEnvironmentError, translate_write_errors
from dockyard_cli.system import System, find_file

ROOT_HOME = Path("/var/lib/dockyard")


def default_home() -> Path:
    """Return the default data directory of the current directory's system, which is named after the system."""
    return homes_directory() / (System.find().name if find_file() else "")


def homes_directory(environ: Mapping[str, str] = os.environ, uid: int | None = None) -> Path:
    """Return the parent of default data directories: /var/lib/dockyard for root, otherwise $XDG_STATE_HOME/dockyard.

    If XDG_STATE_HOME is unset or relative, ~/.local/state is used in its place.
    """
    if uid is None:
        uid = os.geteuid()
    if uid == 0:
        return ROOT_HOME

    state = environ.get("XDG_STATE_HOME", "")
    # The XDG Base Directory Specification requires relative paths to be ignored.
    state_home = Path(state) if state.startswith("/") else Path.home() / ".local" / "state"
    return state_home / "dockyard"


@dataclass(frozen=True, slots=True)
class PlatformHomeDirectory:
    """Data directory of a local instance, with the paths of the files in it."""

    path: Path

    @property
    def state(self) -> Path:
        return self.path / "state.json"

    @property
    def requests(self) -> Path:
        return self.path / "requests.json"

    @property
    def lock(self) -> Path:
        return self.path / "lock"

    @property
    def logs(self) -> Path:
        return self.path / "logs"

    @property
    def postgres(self) -> Path:
        return self.path / "postgres"

    @property
    def traces(self) -> Path:
        return self.path / "traces"

    def log(self, name: str) -> Path:
        return self.logs / f"{name}.log"

    def imports(self, service: str) -> Path:
        """Return the file in which a service under `dockyard dev` lists the source files that it has imported."""
        return self.path / f"{service}.imports"

    def redis_user(self, service: str) -> Path:
        """Return the file that defines a service's Redis user."""
        return self.path / f"{service}.redis-user"

    def redis_users(self) -> list[Path]:
        return sorted(self.path.glob(self.redis_user("*").name))

    def create(self) -> None:
        """Create the data directory and its log directory if they do not exist.

        Raises:
            HostEnvironmentError: If a directory cannot be created.
        """
        try:
            # Under root, PostgreSQL runs as another user, which needs permission to traverse this directory.
            mode = 0o711 if os.geteuid() == 0 else 0o700
            if self.path.parent == homes_directory():
                self.path.parent.mkdir(mode=mode, parents=True, exist_ok=True)
            if not self.path.exists():
                self.path.mkdir(mode=mode)
            self.logs.mkdir(mode=0o700, exist_ok=True)
        except FileNotFoundError:
            raise HostEnvironmentError(
                f"data directory {self.path} cannot be created because {self.path.parent} does not exist: "
                f"create it, or choose another with --home"
            ) from None
        except FileExistsError, NotADirectoryError:
            raise HostEnvironmentError(
                f"{self.path} is not a directory: choose another path with --home"
            ) from None
        except OSError as error:
            raise HostEnvironmentError(
                f"data directory {self.path} cannot be used ({error.strerror}): choose another with --home"
            ) from None

    @contextmanager
    def try_lock(self) -> Iterator[bool]:
        """Try to lock the data directory exclusively without blocking, and yield True on success.

        The kernel releases the lock if the process dies.

        Raises:
            HostEnvironmentError: If the lock file cannot be opened.
        """
        with translate_write_errors(self.lock):
            lock = self.lock.open("ab")

        with lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                yield False
            else:
                yield True
