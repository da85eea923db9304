"""Tests that a misconfigured service exits at start-up with a short error message and no traceback."""

import os
import subprocess
import sys
from collections.abc import Mapping
from urllib.parse import urlsplit

import pytest

from dockyard_cli.local.ports import free_port
from tests.support import forked_module_runner
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import ISSUER
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

PREFIX = "DOCKYARD_INVENTORY_"
UNREACHABLE_DATABASE_URL = "postgresql://unknown:secret-word@127.0.0.1:1/missing"


@pytest.mark.sweep_except("inventory")
@pytest.mark.parametrize("service", ["order", "inventory"])
def test_running_the_main_module_directly_prints_the_right_command(service: str) -> None:
    # A new interpreter, because a forked one may already have declared the service.
    command = [sys.executable, "-m", f"{service}.main", "migrate"]
    result = subprocess.run(
        command, capture_output=True, text=True, timeout=WAIT_TIMEOUT_SECONDS, check=False
    )
    assert (result.returncode, result.stdout) == (1, "")
    assert f"start {service} with `python -m dockyard {service} [migrate]`" in result.stderr


def start(settings: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    listeners = ("HTTP", "GRPC", "INTERNAL_GRPC", "ADMIN_HTTP")
    ports = {f"{listener}_PORT": str(free_port()) for listener in listeners}
    variables = {**ports, "AUTH_DEVELOPMENT_KEY": ISSUER.public_key, **settings}
    environ = {
        name: value for name, value in os.environ.items() if not name.startswith("DOCKYARD_")
    }
    environ |= {PREFIX + name: value for name, value in variables.items()}
    return forked_module_runner.run(
        "dockyard", "inventory", environ=environ, timeout_seconds=WAIT_TIMEOUT_SECONDS
    )


def test_an_unreachable_database_gives_a_short_error() -> None:
    result = start({"DATABASE_URL": UNREACHABLE_DATABASE_URL})
    assert result.returncode == 3
    assert "inventory cannot start: " in result.stderr
    assert "cannot connect to database" in result.stderr
    assert "Traceback" not in result.stderr
    assert "secret-word" not in result.stderr


@pytest.mark.parametrize("wrong", ["database", "role", "password"])
async def test_a_wrong_database_or_login_gives_a_short_error(
    wrong: str, make_database: DatabaseFactory
) -> None:
    parts = urlsplit(await make_database("login"))
    _, _, host = parts.netloc.rpartition("@")
    url = {
        "database": parts._replace(path="/missing"),
        "role": parts._replace(netloc=f"unknown:secret-word@{host}"),
        "password": parts._replace(netloc=f"{parts.username}:secret-word@{host}"),
    }[wrong].geturl()
    result = start({"DATABASE_URL": url})
    assert result.returncode == 3
    assert (
        "does not exist" if wrong == "database" else "password authentication failed"
    ) in result.stderr
    assert "check the database URL" in result.stderr
    assert "Traceback" not in result.stderr
    assert "secret-word" not in result.stderr


def test_all_invalid_settings_are_reported_together() -> None:
    result = start({"DATABASE_URL": "mysql://x", "HTP_PORT": "1", "LOG_LEVEL": "LOUD"})
    assert result.returncode == 2
    for name in ("DATABASE_URL", "HTP_PORT", "LOG_LEVEL"):
        assert f"{PREFIX}{name}" in result.stderr
    assert "Traceback" not in result.stderr


async def test_an_outdated_schema_error_names_the_migrate_command(
    make_database: DatabaseFactory,
) -> None:
    result = start({"DATABASE_URL": await make_database("stale")})
    assert result.returncode == 3
    assert "python -m dockyard inventory migrate" in result.stderr
    assert "Traceback" not in result.stderr
