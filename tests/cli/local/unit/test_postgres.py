"""Tests of the managed PostgreSQL server's configuration, and of reading its readiness from the pid file."""

from pathlib import Path

import pytest

from dockyard.context.framework_context import (
    CLUSTER_POOL_SIZE,
    JOBS_POOL_SIZE,
    RESERVED_POOL_SIZE,
    SHORT_LOCK_POOL_SIZE,
)
from dockyard.settings import ServiceSettings
from dockyard_cli.commands.up import MAX_REPLICAS
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.postgres import PostgresConfig, accepts_connections, read_data_version
from dockyard_cli.local.process_specs import postgres_config
from dockyard_cli.local.state import PersistentPortsAndSecrets

PID_FILE = "{pid}\n{data}\n1700000000\n8110\n\n127.0.0.1\n  1234567         3\n{status}\n"


@pytest.mark.parametrize(
    ("pid", "status", "accepts"),
    [
        (17, "ready   ", True),
        (17, "starting", False),
        (17, "stopping", False),
        (16, "ready   ", False),
    ],
)
def test_readiness_needs_matching_pid_and_ready_status(
    tmp_path: Path, pid: int, status: str, *, accepts: bool
) -> None:
    """Check that PostgreSQL counts as ready only if its pid file has the current pid and the status "ready".

    The pid file of a killed server can still contain "ready", but it has the old pid.
    """
    (tmp_path / "postmaster.pid").write_text(PID_FILE.format(pid=pid, data=tmp_path, status=status))
    assert accepts_connections(tmp_path, 17) is accepts


@pytest.mark.parametrize("content", ["", "17\n", "17\n/data\n"])
def test_missing_or_partial_pid_file_means_not_ready(tmp_path: Path, content: str) -> None:
    assert not accepts_connections(tmp_path, 17)
    (tmp_path / "postmaster.pid").write_text(content)
    assert not accepts_connections(tmp_path, 17)


def test_version_is_read_from_the_data_directory(tmp_path: Path) -> None:
    assert read_data_version(tmp_path) is None
    (tmp_path / "PG_VERSION").write_text("18\n")
    assert read_data_version(tmp_path) == 18


def test_password_is_url_encoded_and_hidden_from_repr() -> None:
    config = PostgresConfig(Path("data"), Path("log"), 8110, password="a/b@c:d")
    assert config.admin_url == "postgresql://dockyard_admin:a%2Fb%40c%3Ad@127.0.0.1:8110/postgres"
    assert "a/b@c:d" not in repr(config)


@pytest.mark.parametrize("processes", [5, 10, 4 * MAX_REPLICAS + 1])
def test_max_connections_covers_all_replicas(tmp_path: Path, processes: int) -> None:
    config = postgres_config(
        PlatformHomeDirectory(tmp_path), PersistentPortsAndSecrets(), processes
    )
    small_pools = SHORT_LOCK_POOL_SIZE + RESERVED_POOL_SIZE + CLUSTER_POOL_SIZE + JOBS_POOL_SIZE
    connections = ServiceSettings.model_fields["database_pool_size"].default + small_pools
    assert int(dict(config.settings)["max_connections"]) > processes * connections
