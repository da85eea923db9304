"""PostgreSQL servers for tests: an external one from DOCKYARD_POSTGRES_URL, or a temporary one."""

import os
import secrets
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from dockyard_cli.local.os_user import server_user
from dockyard_cli.local.ports import free_port
from dockyard_cli.local.postgres import (
    PostgresConfig,
    ensure_accessible,
    find_binaries,
    init_data_directory,
    start_postgres,
    stop_postgres,
)

# Tests kill processes but never cut power, so data is safe once the kernel has it. Without fsync, creating and dropping
# databases is five times as fast.
NO_FSYNC_SETTINGS = {"fsync": "off", "full_page_writes": "off"}


@contextmanager
def server_directory() -> Iterator[Path]:
    """Yield a temporary directory that the OS user of PostgreSQL can enter, unlike pytest's own directories."""
    directory = Path(tempfile.mkdtemp(prefix="dockyard-test-"))
    directory.chmod(0o711)
    try:
        yield directory
    finally:
        shutil.rmtree(directory)


@contextmanager
def running_postgres(directory: Path | None = None) -> Iterator[str]:
    """Yield the admin URL of a PostgreSQL server: DOCKYARD_POSTGRES_URL, or one that stops after the block."""
    external_url = os.environ.get("DOCKYARD_POSTGRES_URL")
    if external_url:
        yield external_url
        return
    if directory is None:
        with server_directory() as temp_directory, running_postgres(temp_directory) as url:
            yield url
        return
    with private_postgres(directory, "postgres", **NO_FSYNC_SETTINGS) as url:
        yield url


@contextmanager
def private_postgres(directory: Path, name: str, **settings: str) -> Iterator[str]:
    """Run a new PostgreSQL server, configured by `settings`, during a `with` block, and yield its admin URL."""
    account = server_user()
    binaries = ensure_accessible(find_binaries(os.environ.get("PATH", "")), account, directory / "installed")
    plan = PostgresConfig(
        data=directory / name,
        log=directory / f"{name}.log",
        port=free_port(),
        password=secrets.token_urlsafe(16),
        user=account,
        settings=tuple(settings.items()),
    )
    init_data_directory(binaries, plan, sync=False)
    process = start_postgres(binaries, plan)
    try:
        yield plan.admin_url
    finally:
        stop_postgres(process)
