"""Tests of `LocalPlatform` with real services: start-up, supervision, restarts, status and shutdown."""

import json
import os
import secrets
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import asyncpg
import httpx
import pytest

from dockyard.clock import SystemClock
from dockyard.errors import NotFoundError
from dockyard.process.liveness import ProcessIdentity, identify_process, is_alive, is_stopped
from dockyard_cli.commands.platform import restart
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local import state
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.polling import wait_until
from dockyard_cli.local.ports import is_free
from dockyard_cli.local.processes import wait_for_exit
from dockyard_cli.local.service_config import claim_free_offset
from dockyard_cli.local.status import get_local_status
from shop.service_names import SERVICE_NAMES
from tests.support.platform_factory import PlatformFactory
from tests.support.port_ranges import RESTART_SLOT, private_port_offset
from tests.support.shop_system import SHOP
from tests.support.temp_databases import TempDatabaseManager
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

CLOCK = SystemClock()
PSP_ONLY = PlatformOptions(services=("psp",))

pytestmark = [pytest.mark.sweep, pytest.mark.xdist_group("local-platform")]


@pytest.fixture(scope="module")
def full_platform(start_platform: PlatformFactory) -> Iterator[LocalPlatform]:
    with start_platform(PlatformOptions(), spawn=True) as platform:
        yield platform


@pytest.fixture(scope="module")
def isolated(
    server_directory: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LocalPlatform]:
    """Provide a local platform with its own PostgreSQL and Redis. Tests call `up` first, in case it was stopped."""
    platform = LocalPlatform.open(server_directory / tmp_path_factory.mktemp("isolated").name)
    platform.up(PlatformOptions(port_offset=private_port_offset(RESTART_SLOT), services=("psp",)))
    yield platform
    platform.down()


@pytest.fixture
def unstarted(
    server_directory: Path, administrator: TempDatabaseManager, redis_server: str
) -> Iterator[tuple[LocalPlatform, PlatformOptions]]:
    """Provide a local platform that is not yet running, and options to start it on the shared PostgreSQL and Redis."""
    platform = LocalPlatform.open(server_directory / f"unstarted-{secrets.token_hex(4)}")
    yield (
        platform,
        PlatformOptions(
            private_port_offset(), ("psp",), postgres_url=administrator.url, redis_url=redis_server
        ),
    )
    platform.down()
    administrator.run_sync(administrator.drop_with_roles(platform.database_urls.values()))


def process_ids(platform: LocalPlatform) -> list[ProcessIdentity]:
    current = platform.state
    assert current.supervisor is not None
    return [
        current.supervisor,
        *(item.process for item in current.running.values() if item.process),
    ]


def test_killed_service_restarts_on_its_port_and_is_logged(full_platform: LocalPlatform) -> None:
    killed = full_platform.kill("payment")
    assert full_platform.wait_ready("payment", not_pid=killed) != killed
    assert (
        httpx.get(
            f"{full_platform.urls['payment']}/readyz", timeout=WAIT_TIMEOUT_SECONDS
        ).status_code
        == 200
    )
    assert full_platform.process_state("payment").last_exit == "killed by SIGKILL"
    log = full_platform.home.log("supervisor").read_text()
    assert '"message":"restarting child process"' in log and '"child_process":"payment"' in log


def test_service_can_be_stopped_and_restarted(full_platform: LocalPlatform) -> None:
    before = full_platform.pid("shipping")
    full_platform.stop("shipping")
    with pytest.raises(NotFoundError, match="shipping is not running"):
        full_platform.pid("shipping")
    with pytest.raises(httpx.ConnectError):
        httpx.get(f"{full_platform.urls['shipping']}/healthz", timeout=WAIT_TIMEOUT_SECONDS)
    assert full_platform.restart("shipping") != before
    assert full_platform.process_state("shipping").last_exit == "exit code 0"


def test_restart_replaces_killed_services_and_skips_stopped_ones(
    full_platform: LocalPlatform, capsys: pytest.CaptureFixture[str]
) -> None:
    full_platform.stop("shipping")
    killed = full_platform.kill("payment")
    restart(full_platform.home.path, ["payment", "shipping"], as_json=True)
    output = capsys.readouterr()
    assert (
        json.loads(output.out)["pids"].keys() == {"payment"}
        and full_platform.pid("payment") != killed
    )
    assert "skipping shipping, which is stopped" in output.err
    assert full_platform.rolling_restart("shipping") == full_platform.pid("shipping")


def test_failpoint_is_armed_only_in_the_next_process(full_platform: LocalPlatform) -> None:
    name, variable = "psp", "DOCKYARD_PSP_FAILPOINT"
    assert (
        read_environ(full_platform.restart(name, failpoint="never.reached"))[variable]
        == "never.reached"
    )
    killed = full_platform.kill(name)
    assert variable not in read_environ(full_platform.wait_ready(name, not_pid=killed))


def test_restart_variables_persist_until_replaced(full_platform: LocalPlatform) -> None:
    name, variable = "psp", "DOCKYARD_PSP_LOG_LEVEL"
    full_platform.restart(name, environ={variable: "WARNING"})
    killed = full_platform.kill(name)
    assert read_environ(full_platform.wait_ready(name, not_pid=killed))[variable] == "WARNING"
    assert variable not in read_environ(full_platform.restart(name, environ={}))


def read_environ(pid: int) -> dict[str, str]:
    entries = Path(f"/proc/{pid}/environ").read_text().split("\0")
    return dict(entry.split("=", 1) for entry in entries if entry)


def test_reported_environment_matches_the_process(full_platform: LocalPlatform) -> None:
    reported, actual = full_platform.environment("order"), read_environ(full_platform.pid("order"))
    assert reported and reported.items() <= actual.items()
    assert "DOCKYARD_POSTGRES_URL" not in actual


def test_status_reports_every_process(full_platform: LocalPlatform) -> None:
    status = get_local_status(full_platform, CLOCK)
    assert status.phase == "up"
    assert status.servers == {"postgres": "external", "redis": "external"}
    assert {item.name: item.pid for item in status.processes} == {
        name: full_platform.pid(name) for name in SERVICE_NAMES
    }
    order = next(item for item in status.processes if item.name == "order")
    assert order.ports == tuple(full_platform.services["order"].ports)
    assert order.cpu_seconds and order.rss_bytes and order.uptime_seconds > 0


def test_frozen_service_is_not_reported_ready(full_platform: LocalPlatform) -> None:
    pid = full_platform.kill("shipping", signal.SIGSTOP)
    try:
        status = get_local_status(full_platform, CLOCK)
    finally:
        full_platform.kill("shipping", signal.SIGCONT)
    assert [item.phase for item in status.processes if item.name == "shipping"] == ["unresponsive"]
    assert [
        problem
        for problem in status.problems
        if "shipping is not responding: see `dockyard logs shipping`" in problem
    ]
    assert full_platform.wait_ready("shipping") == pid


def test_frozen_server_is_not_reported_ready(isolated: LocalPlatform) -> None:
    isolated.up(PSP_ONLY)
    redis = isolated.process_state("redis").process
    assert redis is not None
    isolated.kill("redis", signal.SIGSTOP)
    try:
        # A signal takes effect only when its process is next scheduled.
        assert wait_until(lambda: is_stopped(redis), CLOCK, WAIT_TIMEOUT_SECONDS)
        phases = {item.name: item.phase for item in get_local_status(isolated, CLOCK).processes}
    finally:
        isolated.kill("redis", signal.SIGCONT)
    assert phases == {"postgres": "ready", "psp": "ready", "redis": "unresponsive"}


def test_second_start_detects_the_running_instance(full_platform: LocalPlatform) -> None:
    second = LocalPlatform.open(full_platform.home.path)
    assert second.up(PlatformOptions()) is False
    with pytest.raises(HostEnvironmentError, match="is already up with port offset"):
        second.up(PlatformOptions(port_offset=1))


def test_two_instances_that_start_at_once_share_no_port(
    unstarted: tuple[LocalPlatform, PlatformOptions], server_directory: Path
) -> None:
    """Check that a second platform cannot take ports that the first has reserved but does not listen on yet."""
    platform, options = unstarted
    options = replace(options, provision_only=True)
    platform.up(options)
    other = LocalPlatform.open(server_directory / f"other-{secrets.token_hex(4)}")
    with pytest.raises(HostEnvironmentError, match="in use: free "):
        other.up(options)


def test_a_claim_of_its_ports_does_not_move_an_existing_instance(
    unstarted: tuple[LocalPlatform, PlatformOptions],
) -> None:
    platform, options = unstarted
    system = replace(options.system, has_fixed_ports=False)
    options = replace(options, system=system, provision_only=True)

    with claim_free_offset(system, private_port_offset()) as offset:
        platform.up(replace(options, port_offset=offset))
        platform.down()
        platform.up(replace(options, port_offset=None))

    assert platform.state.persistent.port_offset == offset


def test_external_server_has_no_pid(full_platform: LocalPlatform) -> None:
    with pytest.raises(NotFoundError, match="has no process named postgres"):
        full_platform.pid("postgres")


async def test_down_stops_all_processes_and_preserves_data_and_state(
    isolated: LocalPlatform,
) -> None:
    isolated.up(PSP_ONLY)
    first, running = isolated.state, process_ids(isolated)
    assert len(running) == 4
    assert isolated.home.state.stat().st_mode & 0o777 == 0o600
    connection = await asyncpg.connect(isolated.database_owner_urls["psp"])
    await connection.execute("CREATE TABLE marker ()")
    await connection.close()

    assert isolated.down()
    assert not any(map(is_alive, running))
    assert not isolated.down(), "nothing is left to stop"

    assert isolated.up(PSP_ONLY)
    assert isolated.state.persistent == first.persistent
    connection = await asyncpg.connect(isolated.database_urls["psp"])
    assert await connection.fetchval("SELECT to_regclass('marker') IS NOT NULL")
    await connection.close()


def test_two_instances_run_side_by_side(
    isolated: LocalPlatform, unstarted: tuple[LocalPlatform, PlatformOptions]
) -> None:
    other, options = unstarted
    isolated.up(PSP_ONLY)
    assert other.up(options)
    assert get_local_status(isolated, CLOCK).servers == {"postgres": "managed", "redis": "managed"}
    assert get_local_status(other, CLOCK).servers == {"postgres": "external", "redis": "external"}
    other.down()
    assert all(map(is_alive, process_ids(isolated)))
    assert (
        httpx.get(f"{isolated.urls['psp']}/readyz", timeout=WAIT_TIMEOUT_SECONDS).status_code == 200
    )


@pytest.mark.skipif(sys.platform != "linux", reason="requires Linux: uses the parent-death signal")
def test_killed_supervisor_leaves_no_children_and_can_restart(isolated: LocalPlatform) -> None:
    isolated.up(PSP_ONLY)
    running = process_ids(isolated)
    os.kill(running[0].pid, signal.SIGKILL)
    assert wait_for_exit(running, CLOCK, WAIT_TIMEOUT_SECONDS) == []
    assert get_local_status(isolated, CLOCK).phase == "crashed"
    assert isolated.up(PSP_ONLY)
    assert get_local_status(isolated, CLOCK).phase == "up"


def test_killed_servers_restart_with_their_data(isolated: LocalPlatform) -> None:
    isolated.up(PSP_ONLY)
    for name in ("redis", "postgres"):
        killed = isolated.kill(name)
        isolated.wait_ready(name, not_pid=killed)
    ready = f"{isolated.urls['psp']}/readyz"
    assert wait_until(
        lambda: httpx.get(ready, timeout=WAIT_TIMEOUT_SECONDS).status_code == 200,
        CLOCK,
        WAIT_TIMEOUT_SECONDS,
    )


def test_down_kills_orphans_but_not_reused_pids(tmp_path: Path) -> None:
    home = PlatformHomeDirectory(tmp_path / "home")
    home.create()
    orphan = subprocess.Popen([sys.executable, "-c", "import signal; signal.pause()"])
    unrelated = subprocess.Popen([sys.executable, "-c", "import signal; signal.pause()"])
    try:
        recorded = state.RecordedPlatformState(phase="up")
        for name, process, start_time in (
            ("order", orphan, None),
            ("payment", unrelated, "start time of an earlier process"),
        ):
            actual = identify_process(process.pid)
            assert actual is not None
            identity = ProcessIdentity(process.pid, start_time or actual.start_time)
            recorded = recorded.with_process(name, state.RecordedProcessState("ready", identity))
        state.save(home, recorded)
        assert LocalPlatform.open(home.path).down()
        assert orphan.wait(WAIT_TIMEOUT_SECONDS) == -signal.SIGKILL
        assert unrelated.poll() is None
        assert state.load(home).phase == "down"
    finally:
        for process in (orphan, unrelated):
            process.kill()
            process.wait()


def test_platform_stops_when_its_parent_is_killed(
    unstarted: tuple[LocalPlatform, PlatformOptions],
) -> None:
    platform, options = unstarted
    fields = {
        name: getattr(options, name)
        for name in ("port_offset", "services", "postgres_url", "redis_url")
    }
    parent_script = f"""
import shutil
import signal
from pathlib import Path
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
platform = LocalPlatform.open(Path({str(platform.home.path)!r}))
platform.up(PlatformOptions(**{fields!r}), stop_with_parent=True)
print("up", flush=True)
signal.pause()
"""
    process = subprocess.Popen([sys.executable, "-c", parent_script], stdout=subprocess.PIPE)
    assert process.stdout is not None
    with process.stdout:
        assert process.stdout.readline() == b"up\n"
    running = process_ids(platform)
    process.kill()
    process.wait()
    assert wait_for_exit(running, CLOCK, WAIT_TIMEOUT_SECONDS) == []
    assert wait_until(lambda: platform.state.phase == "down", CLOCK, WAIT_TIMEOUT_SECONDS)


def test_an_incompatible_data_directory_is_refused_and_kept(
    unstarted: tuple[LocalPlatform, PlatformOptions],
) -> None:
    platform, options = unstarted
    platform.home.create()
    platform.home.state.write_text(content := '{"format": 0}')

    with pytest.raises(
        HostEnvironmentError, match=f"run `dockyard down --home .* && rm -r {platform.home.path}`$"
    ):
        platform.up(options)

    assert (platform.down(), platform.home.state.read_text()) == (False, content)


def test_service_startup_failure_aborts_and_cleans_up(
    unstarted: tuple[LocalPlatform, PlatformOptions],
) -> None:
    platform, options = unstarted
    with pytest.raises(
        HostEnvironmentError, match="DOCKYARD_PSP_COLOUR is not a setting of this service"
    ):
        platform.up(replace(options, environ={"psp": {"DOCKYARD_PSP_COLOUR": "blue"}}))
    assert platform.state.phase == "down"
    assert platform.state.running == {}
    assert all(is_free(port) for port in platform.services["psp"].ports)


def test_missing_plugin_is_named_when_the_supervisor_fails_to_start(tmp_path: Path) -> None:
    options = PlatformOptions(port_offset=0, system=replace(SHOP, plugin="no_such_plugin"))
    with pytest.raises(HostEnvironmentError, match="needs the module no_such_plugin"):
        LocalPlatform.open(tmp_path / "home").up(options)
