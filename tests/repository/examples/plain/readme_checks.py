"""A check of examples/plain/README.md: a copy of the directory runs in a new environment that has no Dockyard."""

import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from redis import Redis

from dockyard_cli.local.ports import free_port
from dockyard_cli.local.postgres import find_binaries
from tests.repository.docs.readme_blocks import blocks
from tests.repository.examples.plain.system import PLAIN
from tests.repository.template.guides import BLOCK, Step
from tests.support.postgres_servers import running_postgres
from tests.support.user_shell import UserShell, user_shell
from tests.support.waiting import eventually

PAGE = PLAIN / "README.md"
WATCH, INSTALL, START, ORDER = blocks(str(PAGE))


@pytest.fixture(scope="module")
def copy() -> Iterator[UserShell]:
    with user_shell() as shell:
        shutil.copytree(PLAIN, shell.directory, dirs_exist_ok=True)
        shell.run("\n".join(INSTALL.commands))
        yield shell


@pytest.fixture
def postgres_variables() -> Iterator[dict[str, str]]:
    """Start a server for the README's databases, whose names are fixed."""
    with running_postgres() as admin_url:
        url = urlsplit(admin_url)
        yield {
            "PGHOST": str(url.hostname),
            "PGPORT": str(url.port),
            "PGUSER": str(url.username),
            "PGPASSWORD": str(url.password),
        }


def test_make_prints_the_rows_of_a_saga() -> None:
    with user_shell() as shell:
        output = shell.run(f"cd {PLAIN.parents[1]} && {WATCH.commands[0]}")

    assert "order, table saga_log:" in output


@pytest.mark.parametrize("module", sorted(path.stem for path in PLAIN.glob("*.py")))
def test_the_listed_libraries_are_enough(copy: UserShell, module: str) -> None:
    copy.run(f"python -c 'import {module}'")


def test_a_copy_of_the_saga_confirms_an_order_and_publishes_its_end(
    copy: UserShell, postgres_variables: dict[str, str], clean_redis: str
) -> None:
    (edit,) = (code for language, code in BLOCK.findall(PAGE.read_text()) if language == "diff")
    Step("", "diff", edit).apply(copy.directory)

    order_port, inventory_port, payment_port = free_port(), free_port(), free_port()
    programs = Path(find_binaries(os.environ["PATH"]).path("createdb")).parent
    copy.environ |= postgres_variables | {
        "PATH": f"{copy.environ['PATH']}{os.pathsep}{programs}",
        "REDIS_URL": clean_redis,
        "INVENTORY_ADDRESS": f"127.0.0.1:{inventory_port}",
        "PAYMENT_URL": f"http://127.0.0.1:{payment_port}",
    }

    def with_free_ports(commands: list[str]) -> str:
        script = "\n".join(commands)
        return script.replace("8001", str(order_port)).replace("8003", str(payment_port))

    def is_confirmed() -> None:
        assert ORDER.output[0] in copy.run(with_free_ports(ORDER.commands))

    def is_published() -> None:
        with Redis.from_url(clean_redis) as redis:
            assert redis.xlen("events") == 1

    # The background processes must not keep the shell's output open.
    started = copy.run(f"{{\n{with_free_ports(START.commands)}\n}} >services.log 2>&1\njobs -p")
    try:
        eventually(is_confirmed)
        eventually(is_published)
    finally:
        for pid in started.split():
            os.kill(int(pid), signal.SIGKILL)
