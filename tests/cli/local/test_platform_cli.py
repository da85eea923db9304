"""Tests of `dockyard up`, `down`, `status` and `logs`, and helpers that run the CLI in a subprocess."""

import json
import os
import re
import secrets
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import httpx
import pytest

from dockyard.auth.identity import OPERATOR
from dockyard.process.liveness import ProcessIdentity, identify_process, is_alive
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from shop.service_names import SERVICE_NAMES
from tests.support.cli_processes import (
    COMMAND_TIMEOUT_SECONDS,
    DOCKYARD,
    clean_environ,
    error_message,
    run_cli,
    run_json,
)
from tests.support.port_ranges import private_port_offset
from tests.support.shop_system import SHOP
from tests.support.travel_copy import TRAVEL
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


@pytest.fixture
def home(server_directory: Path) -> Iterator[Path]:
    path = server_directory / f"home-{secrets.token_hex(4)}"
    yield path
    run_cli("down", "--home", str(path))


def process_ids(status: dict[str, Any]) -> list[ProcessIdentity]:
    identities = [
        identify_process(pid)
        for pid in (status["supervisor_pid"], *(item["pid"] for item in status["processes"]))
    ]
    assert all(identities)
    return [item for item in identities if item]


def test_up_status_logs_and_down_lifecycle(home: Path) -> None:
    home_args = ("--home", str(home))
    offset = private_port_offset()

    up = run_json("up", "--detach", "--port-offset", str(offset), *home_args)
    assert not up["already_up"]
    assert up["services"]["order"] == {
        "url": f"http://127.0.0.1:{8101 + offset}",
        "grpc": f"127.0.0.1:{9101 + offset}",
        "admin": f"http://127.0.0.1:{8121 + offset}",
    }
    assert run_json("up", *home_args)["already_up"], (
        "a second `up` must detect the running platform"
    )
    assert "lamp" in {item["sku"] for item in run_json("product", "list", *home_args)["products"]}

    status = run_json("status", *home_args)
    assert status["phase"] == "up"
    assert {item["name"]: item["phase"] for item in status["processes"]} == dict.fromkeys(
        (*SERVICE_NAMES, "postgres", "redis", "traces", "console"), "ready"
    )
    output = run_cli("status", *home_args).stdout
    assert "up in" in output and "postgres" in output

    platform = LocalPlatform.open(home)
    metrics = httpx.get(
        f"{platform.admin_urls['order']}/metrics",
        headers=platform.auth_headers("ada", OPERATOR),
        timeout=WAIT_TIMEOUT_SECONDS,
    ).text
    assert "dockyard_background_task_restarts_total{" in metrics
    assert "rotate_logs" not in metrics, "a forked service must not report the supervisor's tasks"

    lines = run_cli("logs", "order", "--json", *home_args).stdout.splitlines()
    assert "ready" in {json.loads(line)["message"] for line in lines}
    assert " INFO ready http_port=" in run_cli("logs", "order", *home_args).stdout
    assert len(run_cli("logs", "order", "-n", "1", *home_args).stdout.splitlines()) == 1

    running = process_ids(status)
    assert run_json("down", *home_args)["was_up"]
    assert not any(map(is_alive, running))
    assert not run_json("down", *home_args)["was_up"]
    assert run_cli("status", *home_args).returncode == 1


def read_command_line(pid: int) -> bytes:
    return Path(f"/proc/{pid}/cmdline").read_bytes()


@pytest.mark.sweep
@pytest.mark.skipif(sys.platform != "linux", reason="requires Linux: reads /proc")
def test_only_first_starts_without_an_own_environment_are_forked(home: Path) -> None:
    services = {
        **SHOP.services,
        "shipping": replace(SHOP.services["shipping"], environ={"PYTHONHASHSEED": "1"}),
    }
    system = replace(SHOP, services=services)
    platform = LocalPlatform.open(home)
    platform.up(
        PlatformOptions(
            private_port_offset(), ("psp", "shipping"), fork_at_startup=True, system=system
        )
    )
    try:
        assert b"detached_supervisor" in read_command_line(platform.pid("psp"))
        assert read_command_line(platform.pid("shipping")).endswith(b"dockyard\0shipping\0")
        assert read_command_line(platform.restart("psp")).endswith(b"dockyard\0psp\0")
    finally:
        platform.down()


@contextmanager
def start_foreground(home: Path, *arguments: str) -> Iterator[subprocess.Popen[str]]:
    process = subprocess.Popen(
        [*DOCKYARD, "up", "--home", str(home), *arguments],
        env=clean_environ(),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        yield process
    finally:
        process.kill()
        process.communicate()


@pytest.mark.sweep
def test_ctrl_c_leaves_no_process_behind(home: Path) -> None:
    with start_foreground(home, "--json", "--port-offset", str(private_port_offset())) as process:
        assert process.stdout is not None
        assert json.loads(process.stdout.readline())["seeded"] is True
        status = run_json("status", "--home", str(home))
        running = process_ids(status)
        assert len(running) == 11
        payment = next(item["pid"] for item in status["processes"] if item["name"] == "payment")
        assert process.stderr is not None
        os.kill(payment, signal.SIGKILL)
        while (
            "payment exited (killed by SIGKILL) and is restarting" not in process.stderr.readline()
        ):
            assert process.poll() is None
        process.send_signal(signal.SIGINT)
        _, stderr = process.communicate(timeout=COMMAND_TIMEOUT_SECONDS)
        assert process.returncode == 0
        assert stderr.endswith("· stopping\n")
    assert not any(map(is_alive, running))


@pytest.mark.sweep
def test_invalid_setting_leaves_a_running_service_and_its_settings_alone(home: Path) -> None:
    home_args = ("--home", str(home))
    run_json("up", "--detach", "--port-offset", str(private_port_offset()), *home_args)
    run_json("up", "--set", "order.max_unfinished_orders=3", *home_args)
    platform = LocalPlatform.open(home)
    pid = platform.pid("order")

    mistyped = run_cli("up", "--set", "order.max_unfinished_order=4", *home_args)

    assert "DOCKYARD_ORDER_MAX_UNFINISHED_ORDER is not a setting" in error_message(mistyped, 1)
    assert platform.pid("order") == pid

    restarted = platform.wait_ready("order", not_pid=platform.kill("order"))
    variables = Path(f"/proc/{restarted}/environ").read_text().split("\0")
    assert "DOCKYARD_ORDER_MAX_UNFINISHED_ORDERS=3" in variables


@pytest.mark.sweep
def test_service_with_an_issuer_refuses_development_tokens(home: Path) -> None:
    home_args, issuer = ("--home", str(home)), "inventory.auth_issuer=https://127.0.0.1:1"
    up = run_cli(
        "up", "--detach", "--port-offset", str(private_port_offset()), "--set", issuer, *home_args
    )
    assert up.returncode == 0, up.stderr
    assert "skipping the sample data" in up.stderr
    assert "TOKEN=$(dockyard token NAME)" in up.stdout
    assert "Tokens for inventory come from your identity provider" in up.stdout
    assert run_json("order", "list", *home_args)["orders"] == []
    assert re.search(r"HTTP (401|503)", error_message(run_cli("product", "list", *home_args), 1))


@pytest.mark.sweep
def test_services_start_without_sample_data_and_identify_each_other_with_mtls(
    home: Path, tmp_path: Path
) -> None:
    run_json("secrets", "create", str(tmp_path / "secrets"), "--tls")
    environ = {
        "DOCKYARD_HOME": str(home),
        "DOCKYARD_TLS_DIRECTORY": str(tmp_path / "secrets" / "tools" / "tls"),
    }
    assert not run_json(
        "up", "--detach", "--no-seed", "--port-offset", str(private_port_offset()), **environ
    )["seeded"]
    assert run_json("product", "list", **environ)["products"] == []
    run_json("seed", **environ)
    assert run_json("order", "place", "lamp=1", "--wait", "60", **environ)["status"] == "confirmed"
    assert run_json("dead-letters", "list", **environ) == {"messages": [], "unreachable": []}


@pytest.mark.sweep
def test_ctrl_c_during_startup_leaves_no_process_behind(home: Path) -> None:
    with start_foreground(home, "--port-offset", str(private_port_offset())) as process:
        assert process.stderr is not None
        while not process.stderr.readline().startswith("· starting"):
            assert process.poll() is None
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=COMMAND_TIMEOUT_SECONDS)
        assert process.returncode == 0
    assert run_cli("status", "--home", str(home)).stdout.startswith("the platform is not running")


def test_error_names_the_busy_port(home: Path) -> None:
    offset = private_port_offset()
    port = SHOP.services_at(offset)["payment"].http_port
    with socket.create_server(("127.0.0.1", port)):
        result = run_cli("up", "-d", "--home", str(home), "--port-offset", str(offset))
    assert error_message(result, 3) == (
        f"port {port} (payment HTTP) on 127.0.0.1 is in use: free it, "
        "or move all ports with `dockyard up --port-offset N`"
    )


def test_error_names_the_missing_directory(tmp_path: Path) -> None:
    result = run_cli("up", "-d", "--home", str(tmp_path / "nowhere" / "home"))
    assert "nowhere does not exist: create it, or choose another with --home" in error_message(
        result, 3
    )


@pytest.mark.skipif(
    os.geteuid() != 0, reason="requires root: only then do the servers run as another user"
)
def test_error_names_the_inaccessible_directory(tmp_path: Path) -> None:
    tmp_path.chmod(0o700)
    result = run_cli(
        "up", "-d", "--home", str(tmp_path / "home"), "--port-offset", str(private_port_offset())
    )
    assert "cannot enter" in error_message(result, 3)
    assert tmp_path.stat().st_mode & 0o777 == 0o700, (
        "the permissions of the user's directory must not change"
    )


@pytest.mark.parametrize(
    ("variable", "url"),
    [
        ("DOCKYARD_POSTGRES_URL", "postgresql://me:hidden@127.0.0.1:1/postgres"),
        ("DOCKYARD_REDIS_URL", "redis://:hidden@127.0.0.1:1/0"),
    ],
)
def test_error_names_the_unreachable_server_without_its_password(
    home: Path, variable: str, url: str
) -> None:
    arguments = ("up", "-d", "--home", str(home), "--port-offset", str(private_port_offset()))
    message = error_message(run_cli(*arguments, **{variable: url}), 3)
    assert "127.0.0.1:1" in message and f"start it, or correct or unset {variable}" in message
    assert "hidden" not in message


def test_error_names_the_conflicting_variable(home: Path) -> None:
    result = run_cli(
        "up", "-d", "--home", str(home), "--port-offset", "17000", DOCKYARD_ORDER_GRPC_PORT="1"
    )
    assert error_message(result, 3).startswith(
        "unset DOCKYARD_ORDER_GRPC_PORT: `dockyard up` manages"
    )


def test_empty_home_does_not_fall_back_to_another_instance(tmp_path: Path) -> None:
    result = run_cli("tx", "list", "--home", str(tmp_path))
    assert error_message(result, 1).startswith(
        f"{tmp_path} is not a Dockyard data directory: check --home"
    )


@pytest.mark.parametrize(
    "arguments",
    [
        ("up", "--port-offset", "-1"),
        ("up", "--port-offset", "50001"),
        ("up", "--colour", "blue"),
        ("up", "--detach", "--set", "order.http_port=9999"),
        ("jump",),
    ],
)
def test_usage_error_exits_with_2(arguments: tuple[str, ...]) -> None:
    assert run_cli(*arguments).returncode == 2


@pytest.mark.parametrize(
    "url", ["127.0.0.1:8101", "ftp://127.0.0.1:8101", "http://xn--a.example", "http://a\nb:8101"]
)
def test_invalid_url_gives_a_one_line_error(url: str) -> None:
    assert "is not a valid service URL" in error_message(run_cli("order", "list", "--url", url), 2)


def test_unknown_log_error_lists_the_available_logs(home: Path) -> None:
    assert error_message(run_cli("logs", "--home", str(home)), 2).startswith(
        f"there are no logs in {home}"
    )
    (home / "logs").mkdir(parents=True)
    (home / "logs" / "psp.log").touch()
    message = error_message(run_cli("logs", "kitchen", "--home", str(home)), 2)
    assert message == f"there is no log named 'kitchen' in {home}/logs: choose one of psp"


def test_service_logs_include_all_replicas(home: Path) -> None:
    (home / "logs").mkdir(parents=True)
    for name in ("order", "order-2", "payment", "postgres"):
        (home / "logs" / f"{name}.log").write_text(f"{name} accepted ord_1\n")

    def logged_processes(*names: str) -> set[str]:
        return {
            line.split()[-3]
            for line in run_cli("logs", *names, "--home", str(home)).stdout.splitlines()
        }

    assert logged_processes() == logged_processes("ord_1") == {"order", "order-2", "payment"}
    assert logged_processes("order") == {"order", "order-2"}
    assert logged_processes("order-2") == {"order-2"}


def test_ha_is_refused_in_a_system_whose_plugin_has_no_cluster(home: Path) -> None:
    result = run_cli(
        "up", "--ha", "--home", str(home), DOCKYARD_SYSTEM=str(TRAVEL / "dockyard.toml")
    )
    assert (result.returncode, "--ha needs a plugin" in result.stderr) == (3, True)


def test_ha_refuses_an_external_server_and_the_data_of_a_single_server(home: Path) -> None:
    external = run_cli(
        "up", "--ha", "--home", str(home), DOCKYARD_POSTGRES_URL="postgresql://127.0.0.1/postgres"
    )
    assert (external.returncode, "unset DOCKYARD_POSTGRES_URL" in external.stderr) == (3, True)
    (home / "postgres").mkdir()
    single = run_cli("up", "--ha", "--home", str(home))
    assert (single.returncode, "holds the data of a single PostgreSQL server" in single.stderr) == (
        3,
        True,
    )
