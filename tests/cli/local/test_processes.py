"""Tests that processes are identified by pid and start time, and that children exit with their parent."""

import errno
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from dockyard.clock import SystemClock
from dockyard.process.liveness import ProcessIdentity, identify_process, is_alive
from dockyard_cli.local.child_process import ChildProcessSpec, start_child
from dockyard_cli.local.polling import wait_until
from dockyard_cli.local.processes import resource_usage, send_signal, wait_for_exit
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

CLOCK = SystemClock()
SLEEP_COMMAND = [sys.executable, "-c", "import signal; signal.pause()"]


@pytest.fixture
def sleeper(tmp_path: Path) -> Iterator[subprocess.Popen[bytes]]:
    process = start_child(
        ChildProcessSpec(SLEEP_COMMAND, tmp_path / "log", signal.SIGKILL, os.environ)
    )
    yield process
    process.kill()
    process.wait()


def identity(process: subprocess.Popen[bytes]) -> ProcessIdentity:
    process_id = identify_process(process.pid)
    assert process_id is not None
    return process_id


def test_zombie_process_is_not_alive(sleeper: subprocess.Popen[bytes]) -> None:
    process_id = identity(sleeper)
    assert is_alive(process_id)
    assert send_signal(process_id, signal.SIGKILL)
    assert wait_for_exit([process_id], CLOCK, WAIT_TIMEOUT_SECONDS) == []
    assert sleeper.returncode is None, "the process must still be a zombie"
    assert identify_process(sleeper.pid) is None


@pytest.mark.parametrize("missing_in", ["python", "kernel"])
def test_signal_is_sent_without_pidfd(
    sleeper: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch, missing_in: str
) -> None:
    def not_implemented(_: int) -> int:
        raise OSError(errno.ENOSYS, "Function not implemented")

    if missing_in == "python":
        monkeypatch.delattr(os, "pidfd_open", raising=False)
        monkeypatch.delattr(signal, "pidfd_send_signal", raising=False)
    else:
        monkeypatch.setattr(os, "pidfd_open", not_implemented, raising=False)
    identity = identify_process(sleeper.pid)
    assert identity is not None
    assert send_signal(identity, signal.SIGKILL)
    assert sleeper.wait() == -signal.SIGKILL


def test_reused_pid_is_never_signalled(sleeper: subprocess.Popen[bytes]) -> None:
    stale_id = replace(identity(sleeper), start_time="another time")
    assert not is_alive(stale_id)
    assert not send_signal(stale_id, signal.SIGKILL)
    assert sleeper.poll() is None


def test_exited_process_is_not_signalled(sleeper: subprocess.Popen[bytes]) -> None:
    process_id = identity(sleeper)
    sleeper.kill()
    sleeper.wait()
    assert not send_signal(process_id, signal.SIGTERM)
    assert resource_usage(process_id) is None


def test_wait_for_exit_returns_the_survivors(sleeper: subprocess.Popen[bytes]) -> None:
    assert wait_for_exit([identity(sleeper)], CLOCK, timeout_seconds=0) == [identity(sleeper)]


@pytest.mark.skipif(sys.platform != "linux", reason="requires Linux: reads /proc")
def test_usage_counts_descendants(tmp_path: Path) -> None:
    burn = "import os, signal; os.fork(); sum(range(3_000_000)); print('done', flush=True); signal.pause()"
    log = tmp_path / "log"
    process = start_child(
        ChildProcessSpec([sys.executable, "-c", burn], log, signal.SIGKILL, os.environ)
    )
    try:
        assert wait_until(lambda: log.read_text().count("done") == 2, CLOCK, WAIT_TIMEOUT_SECONDS)
        total = resource_usage(identity(process))
        child = next(int(pid) for pid in child_pids(process.pid))
        child_usage = resource_usage(ProcessIdentity(child, identify_process(child).start_time))  # type: ignore[union-attr]
        assert total is not None and child_usage is not None
        assert total.cpu_seconds > child_usage.cpu_seconds > 0
        assert total.rss_bytes > 1024 * 1024
        os.kill(child, signal.SIGKILL)
    finally:
        process.kill()
        process.wait()


def child_pids(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/task/{pid}/children").read_text().split()


@pytest.mark.skipif(sys.platform != "linux", reason="requires Linux: uses the parent-death signal")
@pytest.mark.parametrize(
    "as_server_user",
    [
        False,
        pytest.param(True, marks=pytest.mark.skipif(os.geteuid() != 0, reason="requires root")),
    ],
)
def test_child_exits_when_its_parent_is_killed(tmp_path: Path, *, as_server_user: bool) -> None:
    parent_script = f"""
import signal, sys
from pathlib import Path
from dockyard_cli.local.child_process import server_user
from dockyard_cli.local.child_process import ChildProcessSpec, start_child
user = server_user() if {as_server_user} else None
argv = ["/bin/sh", "-c", "echo ready; exec sleep 3600"]
log = Path({str(tmp_path / "log")!r})
child = start_child(ChildProcessSpec(argv, log, signal.SIGKILL, {{"PATH": "/usr/bin:/bin"}}, user=user))
print(child.pid, flush=True)
signal.pause()
"""
    parent = subprocess.Popen(
        [sys.executable, "-c", parent_script], stdout=subprocess.PIPE, text=True
    )
    assert parent.stdout is not None
    with parent.stdout:
        child = identify_process(int(parent.stdout.readline()))
    assert child is not None
    assert wait_until(
        lambda: "ready" in (tmp_path / "log").read_text(), CLOCK, WAIT_TIMEOUT_SECONDS
    )
    assert is_alive(child)
    parent.kill()
    parent.wait()
    assert wait_for_exit([child], CLOCK, WAIT_TIMEOUT_SECONDS) == []


def test_a_child_has_a_process_group_of_its_own(sleeper: subprocess.Popen[bytes]) -> None:
    assert os.getpgid(sleeper.pid) == sleeper.pid
