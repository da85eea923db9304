"""A service that cannot do its work says so in one message and does not start."""

import os
import subprocess
from collections.abc import Mapping
from urllib.parse import urlsplit

import pytest

from dockyard.local.ports import free_port
from libs.runtime.sealing import new_key_pair
from tests import forked_module
from tests.conftest import MakeDatabase
from tests.waiting import HANGS_SECONDS

NOBODY = "postgresql://nobody:secret-word@127.0.0.1:1/nothing"

SERVICES: dict[str, dict[str, str]] = {
    "order": {
        **dict.fromkeys(("INVENTORY_ADDRESS", "PAYMENT_ADDRESS", "SHIPPING_ADDRESS"), "127.0.0.1:1"),
        "CARD_PUBLIC_KEY": new_key_pair()[1],
    },
    "inventory": {},
}


@pytest.mark.parametrize("service", SERVICES)
def test_a_service_that_is_run_as_a_module_of_its_own_says_how_it_is_started(service: str) -> None:
    ended = forked_module.run(f"services.{service}.main", "migrate", environ=os.environ, seconds=HANGS_SECONDS)
    assert (ended.returncode, ended.stdout) == (1, "")
    assert f"{service} is started with `python -m services {service} [migrate]`" in ended.stderr


def start(service: str, settings: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    prefix = f"DOCKYARD_{service.upper()}_"
    ports = {name: str(free_port()) for name in ("HTTP_PORT", "GRPC_PORT", "ADMIN_HTTP_PORT", "ADMIN_GRPC_PORT")}
    given = {**ports, **SERVICES[service], **settings}
    environ = {name: value for name, value in os.environ.items() if not name.startswith("DOCKYARD_")}
    environ |= {prefix + name: value for name, value in given.items()}
    return forked_module.run("services", service, environ=environ, seconds=HANGS_SECONDS)


@pytest.mark.parametrize("service", SERVICES)
def test_a_database_that_is_not_there_is_one_sentence(service: str) -> None:
    ended = start(service, {"DATABASE_URL": NOBODY})
    assert ended.returncode == 3
    assert f"{service} cannot start: " in ended.stderr
    assert "cannot connect to database" in ended.stderr
    assert "Traceback" not in ended.stderr
    assert "secret-word" not in ended.stderr


@pytest.mark.parametrize("service", SERVICES)
@pytest.mark.parametrize("wrong", ["database", "role", "password"])
async def test_a_database_that_does_not_let_us_in_is_one_sentence(
    service: str, wrong: str, make_database: MakeDatabase
) -> None:
    parts = urlsplit(await make_database(f"shut_{service}"))
    _, _, where = parts.netloc.rpartition("@")
    url = {
        "database": parts._replace(path="/nowhere"),
        "role": parts._replace(netloc=f"nobody:secret-word@{where}"),
        "password": parts._replace(netloc=f"{parts.username}:secret-word@{where}"),
    }[wrong].geturl()
    ended = start(service, {"DATABASE_URL": url})
    assert ended.returncode == 3
    assert ("does not exist" if wrong == "database" else "password authentication failed") in ended.stderr
    assert "check the database URL" in ended.stderr
    assert "Traceback" not in ended.stderr
    assert "secret-word" not in ended.stderr


@pytest.mark.parametrize("service", SERVICES)
def test_every_problem_with_the_settings_is_told_at_once(service: str) -> None:
    ended = start(service, {"DATABASE_URL": "mysql://x", "HTP_PORT": "1", "LOG_LEVEL": "LOUD"})
    assert ended.returncode == 2
    prefix = f"DOCKYARD_{service.upper()}_"
    for name in ("DATABASE_URL", "HTP_PORT", "LOG_LEVEL"):
        assert f"{prefix}{name}" in ended.stderr
    assert "Traceback" not in ended.stderr


@pytest.mark.parametrize("service", SERVICES)
async def test_a_stale_schema_says_which_command_mends_it(service: str, make_database: MakeDatabase) -> None:
    ended = start(service, {"DATABASE_URL": await make_database(f"stale_{service}")})
    assert ended.returncode == 3
    assert f"python -m services {service} migrate" in ended.stderr
    assert "Traceback" not in ended.stderr
