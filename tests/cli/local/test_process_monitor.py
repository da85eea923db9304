"""Tests of `RestartingProcessMonitor`, which starts, probes, restarts and stops one child process."""

import asyncio
import errno
import os
import signal
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from dockyard.clock import SystemClock
from dockyard.process.liveness import is_alive
from dockyard.process.restart_policy import RestartPolicy
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local import process_monitor
from dockyard_cli.local.child_process import ChildProcessSpec, start_child
from dockyard_cli.local.process_monitor import (
    MAX_START_ATTEMPTS,
    ChildExitWatcher,
    Process,
    RestartingProcessMonitor,
    SupervisedProcessSpec,
)
from dockyard_cli.local.state import RecordedProcessState
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

FAST_RESTART = RestartPolicy(initial_delay_seconds=0.001, max_delay_seconds=0.001)
IDLE_SCRIPT = "import signal; print('ready', flush=True); signal.pause()"
SIGTERM_TEMPLATE = """
import signal, sys
signal.signal(signal.SIGTERM, lambda *_: {})
print("ready", flush=True)
while True:
    signal.pause()
"""
POLLING_SCRIPT = "import time\nprint('ready', flush=True)\nwhile True:\n    time.sleep(0.0001)"
IGNORE_SIGTERM_SCRIPT = SIGTERM_TEMPLATE.format("None")
CLEAN_EXIT_SCRIPT = SIGTERM_TEMPLATE.format("sys.exit(0)")


class ProcessMonitorHarness:
    """Test harness that runs a Python script under a `RestartingProcessMonitor` and records every state change."""

    def __init__(
        self,
        log: Path,
        source: str,
        *,
        stop_timeout_seconds: float = WAIT_TIMEOUT_SECONDS,
        liveness_timeout_seconds: float = 60.0,
        ready_timeout_seconds: float = WAIT_TIMEOUT_SECONDS,
    ) -> None:
        self.log = log
        self.source = source
        self.responsive = True
        self.spawn_errors: list[OSError] = []
        self.watcher = ChildExitWatcher()
        self.history: list[RecordedProcessState] = []
        self._state_changed = asyncio.Event()
        self.starts = 0
        self.probes = 0

        def spawn() -> Process:
            self.starts += 1
            if self.spawn_errors:
                raise self.spawn_errors.pop()
            log.write_bytes(b"")
            return start_child(
                ChildProcessSpec(
                    [sys.executable, "-c", self.source], log, signal.SIGKILL, os.environ
                )
            )

        def logged_ready() -> bool:
            return "ready" in log.read_text()

        async def is_ready(_: Process) -> bool:
            return logged_ready()

        async def is_responsive() -> bool:
            self.probes += 1
            return self.responsive

        spec = SupervisedProcessSpec(
            "lamp",
            log,
            spawn,
            is_ready,
            is_responsive,
            ((signal.SIGTERM, stop_timeout_seconds),),
            ((signal.SIGTERM, stop_timeout_seconds),),
            check_interval_seconds=0.001,
            unresponsive_after_seconds=0.01,
            liveness_timeout_seconds=liveness_timeout_seconds,
            ready_timeout_seconds=ready_timeout_seconds,
            restart_policy=FAST_RESTART,
        )
        self.monitor = RestartingProcessMonitor(spec, self.watcher, SystemClock(), self._on_change)

    def _on_change(self, name: str, state: RecordedProcessState) -> None:
        assert name == "lamp"
        self.history.append(state)
        self._state_changed.set()

    async def wait_for(
        self, predicate: Callable[[RecordedProcessState], bool]
    ) -> RecordedProcessState:
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while not predicate(self.monitor.state):
                self._state_changed.clear()
                await self._state_changed.wait()
        return self.monitor.state


@asynccontextmanager
async def run_monitor(
    log: Path, source: str, **timeouts: float
) -> AsyncIterator[ProcessMonitorHarness]:
    harness = ProcessMonitorHarness(log, source, **timeouts)
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGCHLD, harness.watcher.on_sigchld)
    try:
        async with asyncio.TaskGroup() as group:
            run = group.create_task(harness.monitor.run())
            try:
                yield harness
            finally:
                run.cancel()
    finally:
        await harness.monitor.stop()
        loop.remove_signal_handler(signal.SIGCHLD)


def pid(state: RecordedProcessState) -> int:
    assert state.process is not None
    return state.process.pid


@pytest.mark.parametrize(
    ("signum", "reason"), [(signal.SIGKILL, "killed by SIGKILL"), (signal.SIGTERM, "exit code 0")]
)
async def test_process_that_ends_is_restarted_and_counted(
    tmp_path: Path, signum: int, reason: str
) -> None:
    async with run_monitor(tmp_path / "log", CLEAN_EXIT_SCRIPT) as harness:
        first = await harness.wait_for(lambda state: state.phase == "ready")
        os.kill(pid(first), signum)
        second = await harness.wait_for(
            lambda state: state.phase == "ready" and state.restarts == 1
        )
        assert pid(second) != pid(first)
        assert second.last_exit == reason
        assert [state.phase for state in harness.history] == [
            "starting",
            "ready",
            "restarting",
            "starting",
            "ready",
        ]


@pytest.mark.skipif(sys.platform != "linux", reason="requires Linux")
async def test_process_that_a_signal_without_a_name_ends_is_restarted(tmp_path: Path) -> None:
    signum = signal.SIGRTMIN + 1
    await test_process_that_ends_is_restarted_and_counted(
        tmp_path, signum, f"killed by signal {signum}"
    )


async def test_a_stopped_process_stays_down(tmp_path: Path) -> None:
    async with run_monitor(tmp_path / "log", IDLE_SCRIPT) as harness:
        first = await harness.wait_for(lambda state: state.phase == "ready")
        await harness.monitor.stop()
        assert first.process is not None and not is_alive(first.process)
        assert harness.monitor.state.phase == "stopped"
        assert harness.starts == 1


async def test_process_that_ignores_sigterm_is_killed(tmp_path: Path) -> None:
    async with run_monitor(
        tmp_path / "log", IGNORE_SIGTERM_SCRIPT, stop_timeout_seconds=0.05
    ) as harness:
        await harness.wait_for(lambda state: state.phase == "ready")
        await harness.monitor.stop()
        stopped = await harness.wait_for(lambda state: state.last_exit != "")
        assert stopped.last_exit == "killed by SIGKILL"


async def test_process_is_marked_unresponsive_until_it_recovers(tmp_path: Path) -> None:
    async with run_monitor(tmp_path / "log", IDLE_SCRIPT) as harness:
        first = await harness.wait_for(lambda state: state.phase == "ready")
        harness.responsive = False
        await harness.wait_for(lambda state: state.phase == "unresponsive")
        harness.responsive = True
        latest = await harness.wait_for(lambda state: state.phase == "ready")
        assert pid(latest) == pid(first)


@pytest.mark.skipif(sys.platform != "linux", reason="requires Linux: reads /proc")
async def test_active_process_is_not_probed_until_it_freezes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(process_monitor, "PROBE_INTERVAL_SECONDS", 3600.0)
    async with run_monitor(tmp_path / "log", POLLING_SCRIPT) as harness:
        first = await harness.wait_for(lambda state: state.phase == "ready")
        probes = 0
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while (
                probes == 0 or probes != harness.probes
            ):  # Wait until the monitor runs many checks without a probe.
                probes = harness.probes
                await asyncio.sleep(0.02)
        os.kill(pid(first), signal.SIGSTOP)
        harness.responsive = False
        await harness.wait_for(lambda state: state.phase == "unresponsive")


async def test_process_is_restarted_after_the_liveness_timeout(tmp_path: Path) -> None:
    async with run_monitor(
        tmp_path / "log", CLEAN_EXIT_SCRIPT, liveness_timeout_seconds=0.05
    ) as harness:
        first = await harness.wait_for(lambda state: state.phase == "ready")
        os.kill(pid(first), signal.SIGSTOP)
        harness.responsive = False
        restarted = await harness.wait_for(lambda state: state.restarts == 1)
        harness.responsive = True
        assert restarted.last_exit == "hung, exit code 0", (
            "the process must be resumed so that it can shut down"
        )
        assert [state.phase for state in harness.history[:4]] == [
            "starting",
            "ready",
            "unresponsive",
            "restarting",
        ]
        await harness.wait_for(lambda state: state.phase == "ready")


async def test_failed_spawn_is_retried(tmp_path: Path) -> None:
    async with run_monitor(tmp_path / "log", IDLE_SCRIPT) as harness:
        first = await harness.wait_for(lambda state: state.phase == "ready")
        harness.spawn_errors = [OSError(errno.EAGAIN, "Resource temporarily unavailable")] * 5
        os.kill(pid(first), signal.SIGKILL)
        latest = await harness.wait_for(
            lambda state: state.phase == "ready" and state.restarts == 6
        )
        assert latest.last_exit == "could not be started: Resource temporarily unavailable"


async def test_control_request_restarts_or_stops_the_process(tmp_path: Path) -> None:
    async with run_monitor(tmp_path / "log", IDLE_SCRIPT) as harness:
        first = await harness.wait_for(lambda state: state.phase == "ready")
        await harness.monitor.apply_request(1, should_run=True)
        second = await harness.wait_for(lambda state: state.phase == "ready" and state.serial == 1)
        assert pid(second) != pid(first)
        assert second.restarts == 0, "a requested restart must not count as a crash"
        await harness.monitor.apply_request(2, should_run=False)
        assert harness.monitor.state.phase == "stopped"
        assert harness.monitor.state.serial == 2
        await harness.monitor.apply_request(3, should_run=True)
        await harness.wait_for(lambda state: state.phase == "ready" and state.serial == 3)


async def test_rolling_restart_waits_for_the_new_process(tmp_path: Path) -> None:
    async with run_monitor(tmp_path / "log", CLEAN_EXIT_SCRIPT) as harness:
        first = await harness.wait_for(lambda state: state.phase == "ready")
        assert await harness.monitor.rolling_restart(1)
        second = harness.monitor.state
        assert (second.phase, second.serial, second.restarts) == ("ready", 1, 0)
        assert pid(second) != pid(first)
        assert {state.phase for state in harness.history} == {"starting", "ready"}, (
            "there must be no downtime"
        )
        os.kill(pid(second), signal.SIGKILL)
        third = await harness.wait_for(lambda state: state.restarts == 1 and state.phase == "ready")
        assert third.last_exit == "killed by SIGKILL", "the new process must be monitored too"


async def test_failed_rolling_restart_leaves_the_old_process_running(tmp_path: Path) -> None:
    async with run_monitor(tmp_path / "log", IDLE_SCRIPT) as harness:
        first = await harness.wait_for(lambda state: state.phase == "ready")
        harness.source = "raise SystemExit(3)"
        assert not await harness.monitor.rolling_restart(1)
        assert harness.monitor.state == replace(first, serial=1)
        os.kill(pid(first), 0)


async def run_until_error(harness: ProcessMonitorHarness) -> HostEnvironmentError:
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGCHLD, harness.watcher.on_sigchld)
    try:
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            with pytest.raises(HostEnvironmentError) as raised:
                await harness.monitor.run()
    finally:
        loop.remove_signal_handler(signal.SIGCHLD)
    return raised.value


async def test_invalid_settings_fail_fast_with_the_last_log_line(tmp_path: Path) -> None:
    harness = ProcessMonitorHarness(
        tmp_path / "log", "import sys; sys.exit(print('ORDER_PORT is missing; set it') or 2)"
    )
    error = await run_until_error(harness)
    assert str(error).startswith(
        "lamp failed to start (exit code 2): ORDER_PORT is missing; set it (see "
    )
    assert harness.starts == 1


async def test_first_start_attempts_are_limited(tmp_path: Path) -> None:
    harness = ProcessMonitorHarness(tmp_path / "log", "raise SystemExit(1)")
    error = await run_until_error(harness)
    assert "lamp failed to start (exit code 1): no log output" in str(error)
    assert harness.starts == MAX_START_ATTEMPTS


async def test_process_that_never_becomes_ready_is_reported_as_such(tmp_path: Path) -> None:
    harness = ProcessMonitorHarness(
        tmp_path / "log", "import signal; signal.pause()", ready_timeout_seconds=0
    )
    assert "lamp failed to start (killed, as it was not ready after 0 s)" in str(
        await run_until_error(harness)
    )
