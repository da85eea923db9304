"""Management of a local PostgreSQL server: finding its binaries, running initdb, starting and stopping."""

import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote

from dockyard.process.liveness import ProcessIdentity, identify_process
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.child_process import (
    ChildProcessSpec,
    OsUser,
    check_reachable,
    chown,
    find_blocking_directory,
    start_child,
)
from dockyard_cli.local.polling import last_error_line
from dockyard_cli.local.server_executables import find_executables, read_version
from dockyard_cli.system import HOST

MIN_MAJOR_VERSION = 14
# Not `dockyard`, because a role searches the schema of its own name first.
SUPERUSER = "dockyard_admin"
INITDB_TIMEOUT_SECONDS = 60.0
STOP_TIMEOUT_SECONDS = 20.0
PID_FILE = "postmaster.pid"
# Until its first checkpoints, a server has no WAL segments to recycle, and commits wait while it fills each new one
# with zeros. With the default of 16 MB, that delays one commit in a thousand by 100 ms or more.
WAL_SEGMENT_MB = 2

# fsync and synchronous_commit stay on, so that durability is the same as in production.
SETTINGS = {
    "listen_addresses": HOST,
    "unix_socket_directories": "",
    "max_connections": "200",
    # Two-phase commit needs one per participant for each transaction in flight.
    "max_prepared_transactions": "256",
    # The details of an error quote rows, which may hold personal data.
    "log_error_verbosity": "terse",
    "shared_buffers": "256MB",
    "max_wal_size": "2GB",
    "checkpoint_timeout": "15min",
    # All statements are short, so compiling one would cost more than running it.
    "jit": "off",
    # The usual value for SSDs. With the default of 4, PostgreSQL scans tables of a few thousand rows for a dozen keys.
    "random_page_cost": "1.1",
    # Lookups by key need no detailed statistics (ADR 20), and collecting them occupies a core for seconds.
    "default_statistics_target": "10",
    "log_line_prefix": "%m [%p] %d ",
}
_VERSION = re.compile(r"\(PostgreSQL\) (\d+)")


@dataclass(frozen=True, slots=True)
class PostgresBinaries:
    """Directory and major version of the `initdb` and `postgres` executables of one installation."""

    directory: Path
    major: int

    def path(self, name: str) -> str:
        return str(self.directory / name)


@dataclass(frozen=True, slots=True)
class PostgresConfig:
    """Configuration of a local PostgreSQL server. `password` is the password of the superuser."""

    data: Path
    log: Path
    port: int
    password: str = field(repr=False)
    user: OsUser | None = None
    settings: tuple[tuple[str, str], ...] = ()

    @property
    def admin_url(self) -> str:
        password = quote(self.password, safe="")
        return f"postgresql://{SUPERUSER}:{password}@{HOST}:{self.port}/postgres"


def find_binaries(search_path: str, *, major: int | None = None) -> PostgresBinaries:
    """Return the first supported PostgreSQL installation on `search_path` or in the virtual environment.

    If `major` is given, only that major version is accepted.

    Raises:
        HostEnvironmentError: If no installation matches.
    """
    candidates = [*find_installations(search_path)]
    for binaries in candidates:
        if binaries.major >= MIN_MAJOR_VERSION and major in (None, binaries.major):
            return binaries

    versions = ", ".join(str(binaries.major) for binaries in candidates)
    found = f"only version {versions} was found" if candidates else "none was found"
    if major is not None:
        raise HostEnvironmentError(
            f"the data directory was created by PostgreSQL {major}, but {found}: put version {major} on the PATH, "
            f"or use a new directory with --home"
        )
    raise HostEnvironmentError(
        f"PostgreSQL {MIN_MAJOR_VERSION} or newer is required, but {found}: "
        f"install it, run `dockyard install-servers`, or set DOCKYARD_POSTGRES_URL"
    )


def find_installations(search_path: str) -> Iterator[PostgresBinaries]:
    """Yield every PostgreSQL installation that has both `initdb` and `postgres`, in order of preference."""
    servers = filter(_has_own_initdb, find_executables("postgres", search_path))
    for directory in dict.fromkeys(server.resolve().parent for server in servers):
        if version := _VERSION.search(read_version(directory / "postgres")):
            yield PostgresBinaries(directory, int(version[1]))


def _has_own_initdb(server: Path) -> bool:
    """Return whether there is an `initdb` next to `server` that, following symlinks, is of the same installation."""
    initdb = server.with_name("initdb")
    return os.access(initdb, os.X_OK) and initdb.resolve().parent == server.resolve().parent


def ensure_accessible(
    binaries: PostgresBinaries, user: OsUser | None, copy_dir: Path
) -> PostgresBinaries:
    """Return PostgreSQL binaries that `user` can run, copying them to `copy_dir` if they are inaccessible.

    A copy is typically needed when the virtual environment is in root's home directory.
    """
    if find_blocking_directory(binaries.directory / "postgres", user) is None:
        return binaries

    copied = _copy_installation(binaries.directory, copy_dir)
    check_reachable(copied / "postgres", user)
    return PostgresBinaries(copied, binaries.major)


def _copy_installation(directory: Path, copy_dir: Path) -> Path:
    """Copy a PostgreSQL wheel's installation and shared libraries, and return the new `bin` directory.

    The relative layout is preserved, so that the executables still find the libraries.
    """
    install = directory.parent
    package = directory.parent.parent
    target = copy_dir / package.name / install.name

    if not (target / ".complete").exists():
        shutil.copytree(install, target, symlinks=True, dirs_exist_ok=True)
        libraries = package.with_name(f"{package.name}.libs")
        if libraries.is_dir():
            shutil.copytree(libraries, copy_dir / libraries.name, dirs_exist_ok=True)
        (target / ".complete").touch()

    return target / directory.name


def read_data_version(data: Path) -> int | None:
    """Return the PostgreSQL major version of a data directory, or None if it is not initialised."""
    version_file = data / "PG_VERSION"
    return int(version_file.read_text()) if version_file.exists() else None


def init_data_directory(
    binaries: PostgresBinaries, config: PostgresConfig, *, sync: bool = True
) -> None:
    """Create a PostgreSQL data directory with initdb. If it is interrupted, no partial one is left.

    Raises:
        HostEnvironmentError: If the directory is inaccessible or initdb fails.
    """
    check_reachable(config.data, config.user)

    # initdb writes PG_VERSION first and can still fail later, so it runs in a staging directory.
    staging = config.data.with_name(config.data.name + ".making")
    shutil.rmtree(staging, ignore_errors=True)
    staging.mkdir(mode=0o700)

    password_file = config.data.with_name(config.data.name + ".password")
    try:
        password_file.touch(mode=0o600)
        password_file.write_text(config.password)
        for path in (staging, password_file):
            chown(path, config.user)
        _initdb(binaries, config, staging, password_file, sync=sync)
        staging.rename(config.data)
    finally:
        password_file.unlink(missing_ok=True)
        shutil.rmtree(staging, ignore_errors=True)


def _initdb(
    binaries: PostgresBinaries,
    config: PostgresConfig,
    data: Path,
    password_file: Path,
    *,
    sync: bool,
) -> None:
    arguments = [
        "--auth=scram-sha-256",
        f"--username={SUPERUSER}",
        f"--pwfile={password_file}",
        "--encoding=UTF8",
        "--locale=C",
        f"--wal-segsize={WAL_SEGMENT_MB}",
        *([] if sync else ["--no-sync"]),
        str(data),
    ]

    process = _start([binaries.path("initdb"), *arguments], data, config, signal.SIGKILL)
    if process.wait(INITDB_TIMEOUT_SECONDS) != 0:
        raise HostEnvironmentError(
            f"initdb could not create {config.data}: {last_error_line(config.log)} (see {config.log})"
        )


def spawn_postgres(binaries: PostgresBinaries, config: PostgresConfig) -> subprocess.Popen[bytes]:
    """Start PostgreSQL without waiting for it. Poll `accepts_connections` to detect readiness."""
    _fix_stale_pid_file(config.data / PID_FILE)

    settings = SETTINGS | dict(config.settings) | {"port": str(config.port)}
    options = [f"--{name}={value}" for name, value in settings.items()]
    argv = [binaries.path("postgres"), "-D", str(config.data), *options]
    return _start(argv, config.data, config, signal.SIGINT)


def _fix_stale_pid_file(pid_file: Path) -> None:
    """Repair a stale postmaster.pid whose pid now belongs to an unrelated process, as after a power failure.

    Such a file would prevent PostgreSQL from starting. The pid is replaced with that of the current process, which
    PostgreSQL ignores because it is its parent. PostgreSQL still checks that the data is not in use.
    """
    try:
        pid, rest = pid_file.read_text().split("\n", 1)
        program = Path(f"/proc/{int(pid)}/cmdline").read_bytes().partition(b"\0")[0]
        if b"postgres" not in program:
            pid_file.write_text(f"{os.getpid()}\n{rest}")
    except OSError, ValueError:
        return  # No pid file, no such process, or no access to /proc.


def find_server(data: Path) -> ProcessIdentity | None:
    """Return the PostgreSQL server that is running on a data directory, if there is one. Needs Linux."""
    try:
        pid = int((data / PID_FILE).read_text().partition("\n")[0])
        # The pid file may be stale. A server's working directory is its data directory.
        return identify_process(pid) if data.samefile(f"/proc/{pid}/cwd") else None
    except OSError, ValueError:
        return None


def accepts_connections(data: Path, pid: int) -> bool:
    """Return whether PostgreSQL is ready, based on the status line in its pid file, as pg_ctl does."""
    try:
        lines = (data / PID_FILE).read_text().splitlines()
    except FileNotFoundError:
        return False
    return len(lines) >= 8 and lines[0].strip() == str(pid) and lines[7].strip() == "ready"


def _start(
    argv: list[str], data: Path, config: PostgresConfig, parent_death_signal: signal.Signals
) -> subprocess.Popen[bytes]:
    """Start a PostgreSQL program in a minimal environment, so that an inherited PGDATA or locale cannot affect it."""
    environ = {"PATH": os.environ.get("PATH", ""), "LC_ALL": "C", "TZ": "UTC"}
    spec = ChildProcessSpec(argv, config.log, parent_death_signal, environ, data, config.user)
    return start_child(spec)
