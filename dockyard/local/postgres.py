"""A real PostgreSQL of our own: its binaries found, its data directory made, the server started and stopped."""

import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote

from dockyard.local.child_process import ChildCommand, start_child
from dockyard.local.errors import HostEnvironmentError
from dockyard.local.executables import read_version, search_directories
from dockyard.local.os_user import OsUser, check_reachable, chown, find_blocking_directory
from dockyard.local.polling import last_error_line, wait_ready
from libs.topology import HOST

MAJOR_VERSION_MIN = 14
SUPERUSER = "dockyard"
INITDB_TIMEOUT_SECONDS = 60.0
# Recovery after a crash replays the log first.
START_TIMEOUT_SECONDS = 60.0
STOP_TIMEOUT_SECONDS = 20.0
PID_FILE = "postmaster.pid"
# Until its first checkpoints a server has no segments to recycle, and every commit waits while it fills a new one with
# zeros: with the usual 16 MB for 100 ms and more, once in a thousand orders.
WAL_SEGMENT_MB = 2

# Durable as in production: fsync and synchronous_commit stay on.
SETTINGS = {
    "listen_addresses": HOST,
    "unix_socket_directories": "",
    "max_connections": "200",
    # Two-phase commit needs them: one for each participant of each order that is being decided.
    "max_prepared_transactions": "256",
    "shared_buffers": "256MB",
    "max_wal_size": "2GB",
    "checkpoint_timeout": "15min",
    # Every statement of ours is short: compiling one costs more than running it.
    "jit": "off",
    # Plans do not depend on fine statistics (ADR 29), and ANALYZE takes a core for seconds to gather them.
    "default_statistics_target": "10",
    "log_line_prefix": "%m [%p] %d ",
}
_VERSION = re.compile(r"\(PostgreSQL\) (\d+)")


@dataclass(frozen=True, slots=True)
class PostgresBinaries:
    """initdb and postgres of one installation."""

    directory: Path
    major: int

    def path(self, name: str) -> str:
        return str(self.directory / name)


@dataclass(frozen=True, slots=True)
class PostgresConfig:
    """Where the server keeps its data, where it listens, and its superuser's password."""

    data: Path
    log: Path
    port: int
    password: str = field(repr=False)
    user: OsUser | None = None
    settings: tuple[tuple[str, str], ...] = ()

    @property
    def admin_url(self) -> str:
        return f"postgresql://{SUPERUSER}:{quote(self.password, safe='')}@{HOST}:{self.port}/postgres"


def find_binaries(search_path: str, *, major: int | None = None) -> PostgresBinaries:
    """The first installation on `search_path`, else in our environment, that is new enough and, if asked, of `major`.

    Raises EnvironmentProblem.
    """
    candidates = [*find_installations(search_path)]
    for binaries in candidates:
        if binaries.major >= MAJOR_VERSION_MIN and major in (None, binaries.major):
            return binaries
    versions = ", ".join(str(binaries.major) for binaries in candidates)
    found = f"only version {versions} was found" if candidates else "none was found"
    if major is not None:
        raise HostEnvironmentError(
            f"the data was made by PostgreSQL {major} and {found}: put version {major} on the PATH, "
            f"or start afresh with another --home"
        )
    raise HostEnvironmentError(
        f"PostgreSQL {MAJOR_VERSION_MIN} or newer is needed and {found}: "
        f"install it, or run `make install`, or set DOCKYARD_POSTGRES_URL"
    )


def find_installations(search_path: str) -> Iterator[PostgresBinaries]:
    """Every complete installation, in order of preference."""
    for directory in dict.fromkeys(
        filter(None, map(_resolve_bin_directory, search_directories("postgres", search_path)))
    ):
        if version := _VERSION.search(read_version(directory / "postgres")):
            yield PostgresBinaries(directory, int(version[1]))


def _resolve_bin_directory(directory: Path) -> Path | None:
    """The directory in which both programs really are; links to two different installations do not count."""
    if not all(os.access(directory / name, os.X_OK) for name in ("initdb", "postgres")):
        return None
    server = (directory / "postgres").resolve().parent
    return server if (directory / "initdb").resolve().parent == server else None


def ensure_accessible(binaries: PostgresBinaries, user: OsUser | None, copy_dir: Path) -> PostgresBinaries:
    """The same programs where `account` may run them: a copy in `copy_dir` when they are behind a closed directory.

    A virtual environment below root's home is the usual case.
    """
    if find_blocking_directory(binaries.directory / "postgres", user) is None:
        return binaries
    copied = _copy_installation(binaries.directory, copy_dir)
    check_reachable(copied / "postgres", user)
    return PostgresBinaries(copied, binaries.major)


def _copy_installation(directory: Path, copy_dir: Path) -> Path:
    """Copies the installation with the libraries that its wheel keeps beside the package; they find each other."""
    install, package = directory.parent, directory.parent.parent
    target = copy_dir / package.name / install.name
    if not (target / ".complete").exists():
        shutil.copytree(install, target, symlinks=True, dirs_exist_ok=True)
        libraries = package.with_name(f"{package.name}.libs")
        if libraries.is_dir():
            shutil.copytree(libraries, copy_dir / libraries.name, dirs_exist_ok=True)
        (target / ".complete").touch()
    return target / directory.name


def read_data_version(data: Path) -> int | None:
    """The version that made the data directory; None when there is none yet."""
    version_file = data / "PG_VERSION"
    return int(version_file.read_text()) if version_file.exists() else None


def init_data_directory(binaries: PostgresBinaries, config: PostgresConfig, *, sync: bool = True) -> None:
    """Makes the data directory. An interrupted attempt leaves nothing behind. Raises EnvironmentProblem."""
    check_reachable(config.data, config.user)
    # initdb writes PG_VERSION first and may die later, so it works beside the final place.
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


def _initdb(binaries: PostgresBinaries, config: PostgresConfig, data: Path, password_file: Path, *, sync: bool) -> None:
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
    process = start_child(
        ChildCommand(
            argv=[binaries.path("initdb"), *arguments],
            log=config.log,
            parent_death_signal=signal.SIGKILL,
            environ=_environ(),
            directory=data,
            user=config.user,
        )
    )
    if process.wait(INITDB_TIMEOUT_SECONDS) != 0:
        raise HostEnvironmentError(
            f"initdb could not make {config.data}: {last_error_line(config.log)} (see {config.log})"
        )


def spawn_postgres(binaries: PostgresBinaries, config: PostgresConfig) -> "subprocess.Popen[bytes]":
    """Starts the server; it accepts connections when `accepts_connections` says so."""
    _fix_stale_pid_file(config.data / PID_FILE)
    settings = SETTINGS | dict(config.settings) | {"port": str(config.port)}
    options = [f"--{name}={value}" for name, value in settings.items()]
    return start_child(
        ChildCommand(
            argv=[binaries.path("postgres"), "-D", str(config.data), *options],
            log=config.log,
            parent_death_signal=signal.SIGINT,
            environ=_environ(),
            directory=config.data,
            user=config.user,
        )
    )


def _fix_stale_pid_file(pid_file: Path) -> None:
    """After a power cut the pid in the file may be that of somebody else's process: then no server would start.

    With ours there it does, because that is its parent's, and it still looks whether anybody uses the data.
    """
    try:
        pid, rest = pid_file.read_text().split("\n", 1)
        program = Path(f"/proc/{int(pid)}/cmdline").read_bytes().partition(b"\0")[0]
        if b"postgres" not in program:
            pid_file.write_text(f"{os.getpid()}\n{rest}")
    except (OSError, ValueError):
        return  # there is no file, nobody has the pid, or nothing can be found out


def start_postgres(binaries: PostgresBinaries, config: PostgresConfig) -> "subprocess.Popen[bytes]":
    """Starts the server and returns when it accepts connections. Raises EnvironmentProblem."""
    process = spawn_postgres(binaries, config)
    wait_ready(
        process,
        lambda: accepts_connections(config.data, process.pid),
        "PostgreSQL",
        config.log,
        timeout_seconds=START_TIMEOUT_SECONDS,
    )
    return process


def accepts_connections(data: Path, pid: int) -> bool:
    """As pg_ctl asks: the server writes its state into the last line of its pid file."""
    try:
        lines = (data / PID_FILE).read_text().splitlines()
    except FileNotFoundError:
        return False
    return len(lines) >= 8 and lines[0].strip() == str(pid) and lines[7].strip() == "ready"


def stop_postgres(process: "subprocess.Popen[bytes]") -> None:
    """Fast shutdown: open transactions are rolled back, everything committed is on disk."""
    if process.poll() is None:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            # The next start replays the log, as after a power cut.
            process.send_signal(signal.SIGQUIT)
            process.wait()


def _environ() -> dict[str, str]:
    """Nothing of ours: a stray PGDATA or locale would change what the server does."""
    return {"PATH": os.environ.get("PATH", ""), "LC_ALL": "C", "TZ": "UTC"}
