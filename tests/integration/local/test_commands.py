"""`dockyard up`, `down`, `status`, `logs` as people and programs run them."""

import json
import os
import secrets
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from dockyard.local.services import at_offset
from libs.runtime.processes import Identity, identify, is_alive
from tests import forked_module
from tests.conftest import own_offset

DOCKYARD = (sys.executable, "-m", "dockyard")
COMMAND_SECONDS = 120


@pytest.fixture
def home(server_directory: Path) -> Iterator[Path]:
    path = server_directory / f"home-{secrets.token_hex(4)}"
    yield path
    dockyard("down", "--home", str(path))


def environ(**more: str) -> dict[str, str]:
    """Ours without what would configure Dockyard."""
    return {name: value for name, value in os.environ.items() if not name.startswith("DOCKYARD_")} | more


def dockyard(*arguments: str, **more: str) -> "subprocess.CompletedProcess[str]":
    return forked_module.run("dockyard", *arguments, environ=environ(**more), seconds=COMMAND_SECONDS)


def answer(*arguments: str, **more: str) -> dict[str, Any]:
    """What a command that succeeds answers in JSON; it writes nothing else to standard output."""
    done = dockyard(*arguments, "--json", **more)
    assert done.returncode == 0, done.stderr
    value: dict[str, Any] = json.loads(done.stdout)
    return value


def pids(status: dict[str, Any]) -> list[Identity]:
    found = [identify(pid) for pid in (status["supervisor_pid"], *(one["pid"] for one in status["processes"]))]
    assert all(found)
    return [one for one in found if one]


def one_sentence(done: "subprocess.CompletedProcess[str]", code: int) -> str:
    """The complaint of a command that could not: its last line, after what it did until then."""
    assert done.returncode == code, done.stderr
    assert done.stdout == ""
    *before, sentence = done.stderr.strip().splitlines()
    assert all(line.startswith("· ") for line in before), done.stderr
    return sentence


def test_an_instance_lives_from_up_to_down(home: Path) -> None:
    here = ("--home", str(home))
    offset = own_offset()

    up = answer("up", "--detach", "--port-offset", str(offset), *here)
    assert not up["already_up"]
    assert up["services"]["order"] == {
        "url": f"http://127.0.0.1:{8101 + offset}",
        "grpc": f"127.0.0.1:{9101 + offset}",
        "admin": f"http://127.0.0.1:{8121 + offset}",
    }
    assert answer("up", *here)["already_up"], "the second start finds it"
    assert "lamp" in {one["sku"] for one in answer("product", "list", *here)["products"]}

    status = answer("status", *here)
    assert status["phase"] == "up"
    assert {one["name"]: one["phase"] for one in status["processes"]} == dict.fromkeys(
        ("inventory", "order", "payment", "postgres", "psp", "redis", "shipping", "traces"), "ready"
    )
    shown = dockyard("status", *here).stdout
    assert "up in" in shown and "postgres" in shown

    lines = dockyard("logs", "order", "--json", *here).stdout.splitlines()
    assert "ready" in {json.loads(line)["message"] for line in lines}
    assert " INFO ready http_port=" in dockyard("logs", "order", *here).stdout
    assert len(dockyard("logs", "order", "-n", "1", *here).stdout.splitlines()) == 1

    running = pids(status)
    assert answer("down", *here)["was_up"]
    assert not any(map(is_alive, running))
    assert not answer("down", *here)["was_up"]
    assert dockyard("status", *here).returncode == 1


@contextmanager
def foreground(home: Path, *arguments: str) -> Iterator["subprocess.Popen[str]"]:
    process = subprocess.Popen(
        [*DOCKYARD, "up", "--home", str(home), *arguments],
        env=environ(),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        yield process
    finally:
        process.kill()
        process.communicate()


def test_ctrl_c_leaves_no_process_behind(home: Path) -> None:
    with foreground(home, "--json", "--port-offset", str(own_offset())) as process:
        assert process.stdout is not None
        assert json.loads(process.stdout.readline())["seeded"] is True
        status = answer("status", "--home", str(home))
        running = pids(status)
        assert len(running) == 9
        payment = next(one["pid"] for one in status["processes"] if one["name"] == "payment")
        assert process.stderr is not None
        os.kill(payment, signal.SIGKILL)
        while "payment ended (killed by SIGKILL) and is started again" not in process.stderr.readline():
            assert process.poll() is None
        process.send_signal(signal.SIGINT)
        _, said = process.communicate(timeout=COMMAND_SECONDS)
        assert process.returncode == 0
        assert said.endswith("· stopping\n")
    assert not any(map(is_alive, running))


def test_no_seed_leaves_the_catalogue_empty(home: Path) -> None:
    assert not answer("up", "--detach", "--no-seed", "--port-offset", str(own_offset()), "--home", str(home))["seeded"]
    assert answer("product", "list", "--home", str(home))["products"] == []


def test_ctrl_c_while_it_starts_leaves_no_process_behind(home: Path) -> None:
    with foreground(home, "--port-offset", str(own_offset())) as process:
        assert process.stderr is not None
        while not process.stderr.readline().startswith("· starting"):
            assert process.poll() is None
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=COMMAND_SECONDS)
        assert process.returncode == 0
    assert dockyard("status", "--home", str(home)).stdout.startswith("nothing is up")


def test_a_busy_port_is_named(home: Path) -> None:
    offset = own_offset()
    port = at_offset(offset)["payment"].http_port
    with socket.create_server(("127.0.0.1", port)):
        done = dockyard("up", "-d", "--home", str(home), "--port-offset", str(offset))
    assert one_sentence(done, 3) == (
        f"port {port} (payment HTTP) on 127.0.0.1 is in use: stop who uses it, "
        "or move all ports with `dockyard up --port-offset N`"
    )


def test_a_missing_directory_is_named(tmp_path: Path) -> None:
    done = dockyard("up", "-d", "--home", str(tmp_path / "nowhere" / "home"))
    assert "nowhere does not exist: create it, or choose another with --home" in one_sentence(done, 3)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root's servers run as somebody else")
def test_a_directory_that_the_servers_may_not_enter_is_named(tmp_path: Path) -> None:
    tmp_path.chmod(0o700)
    done = dockyard("up", "-d", "--home", str(tmp_path / "home"), "--port-offset", str(own_offset()))
    assert "may not enter" in one_sentence(done, 3)
    assert tmp_path.stat().st_mode & 0o777 == 0o700, "somebody's directory is left as it is"


@pytest.mark.parametrize(
    ("variable", "url"),
    [
        ("DOCKYARD_POSTGRES_URL", "postgresql://me:hidden@127.0.0.1:1/postgres"),
        ("DOCKYARD_REDIS_URL", "redis://:hidden@127.0.0.1:1/0"),
    ],
)
def test_a_dead_server_is_named_without_its_password(home: Path, variable: str, url: str) -> None:
    arguments = ("up", "-d", "--home", str(home), "--port-offset", str(own_offset()))
    sentence = one_sentence(dockyard(*arguments, **{variable: url}), 3)
    assert "127.0.0.1:1" in sentence and f"start it, or correct or unset {variable}" in sentence
    assert "hidden" not in sentence


def test_a_variable_that_would_be_overridden_is_named(home: Path) -> None:
    done = dockyard("up", "-d", "--home", str(home), "--port-offset", "17000", DOCKYARD_ORDER_GRPC_PORT="1")
    assert one_sentence(done, 3).startswith("DOCKYARD_ORDER_GRPC_PORT is decided by `dockyard up` itself")


def test_a_home_where_nothing_is_up_is_not_taken_for_another_instance(tmp_path: Path) -> None:
    done = dockyard("tx", "list", "--home", str(tmp_path))
    assert one_sentence(done, 1).startswith(f"{tmp_path} is no instance's home: name another with --home")


@pytest.mark.parametrize(
    "arguments",
    [("up", "--port-offset", "-1"), ("up", "--port-offset", "50001"), ("up", "--colour", "blue"), ("jump",)],
)
def test_wrong_usage_is_exit_code_2(arguments: tuple[str, ...]) -> None:
    assert dockyard(*arguments).returncode == 2


@pytest.mark.parametrize("url", ["127.0.0.1:8101", "ftp://127.0.0.1:8101", "http://xn--a.example", "http://a\nb:8101"])
def test_what_is_no_url_of_a_service_is_one_sentence(url: str) -> None:
    assert "is not the URL of a service" in one_sentence(dockyard("order", "list", "--url", url), 2)


def test_an_unknown_log_says_which_there_are(home: Path) -> None:
    assert one_sentence(dockyard("logs", "--home", str(home)), 2).startswith(f"there are no logs in {home}")
    (home / "logs").mkdir(parents=True)
    (home / "logs" / "psp.log").touch()
    sentence = one_sentence(dockyard("logs", "kitchen", "--home", str(home)), 2)
    assert sentence == f"there is no log of 'kitchen' in {home}/logs; there are: psp"


def test_a_service_is_logged_by_all_its_processes(home: Path) -> None:
    (home / "logs").mkdir(parents=True)
    for name in ("order", "order-2", "payment", "postgres"):
        (home / "logs" / f"{name}.log").write_text(f"{name} took ord_1\n")

    def shown(*which: str) -> set[str]:
        return {line.split()[-3] for line in dockyard("logs", *which, "--home", str(home)).stdout.splitlines()}

    assert shown() == shown("ord_1") == {"order", "order-2", "payment"}
    assert shown("order") == {"order", "order-2"}
    assert shown("order-2") == {"order-2"}


def test_the_command_line_answers_fast_because_it_imports_little() -> None:
    heavy = ["sqlalchemy", "grpc", "fastapi", "asyncpg", "redis", "opentelemetry", "alembic", "rich.table"]
    code = "import dockyard.cli, sys; dockyard.cli.application(); print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert not set(heavy) & set(done.stdout.split())
