"""Keeps one process alive: starts it, waits until it is ready, starts it again when it ends or hangs, stops it."""

import asyncio
import signal
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from dockyard.local.errors import HostEnvironmentError
from dockyard.local.options import LIVENESS_TIMEOUT_SECONDS
from dockyard.local.polling import last_error_line
from dockyard.local.processes import voluntary_context_switches
from dockyard.local.state import ProcessState
from libs.runtime.clock import Clock, random_fraction
from libs.runtime.processes import identify_process, is_stopped
from libs.runtime.restart_policy import RestartPolicy
from libs.telemetry.logs import get_logger

# A process that has never been ready is tried this often before the whole start fails.
START_ATTEMPTS_MAX = 3
# Services use them for "my settings are wrong" and "the environment does not let me": to try again would not help.
FATAL_EXIT_CODES = frozenset({2, 3})
READY_TIMEOUT_SECONDS = 60.0
# How often a process that was ready is asked whether it still answers, and for how long it may be busy with something.
CHECK_INTERVAL_SECONDS = 2.0
UNRESPONSIVE_AFTER_SECONDS = 5.0
# How soon one that did not answer is asked again.
RECHECK_INTERVAL_SECONDS = 0.2
# One that goes on by itself is asked no more often: a question costs more than all else that it does when idle.
PROBE_INTERVAL_SECONDS = 10.0

log = get_logger(__name__)

Process = subprocess.Popen[bytes]
StopSignals = Sequence[tuple[signal.Signals, float]]


@dataclass(frozen=True, slots=True)
class ProcessSpec:
    """A process to be kept.

    `stop` lists signals, each with the seconds it may take, before SIGKILL; `leave` those for a process whose successor
    serves already. `ask_seconds` lie between two questions
    whether it is ready, which it must be within `ready_timeout_seconds`. Once it was, it `answers`; if it has not for
    `patience_seconds` it hangs, and is stopped. One that `sleeps_when_idle` sleeps for as long as nobody wants anything.
    """

    name: str
    log: Path
    spawn: Callable[[], Process]
    readiness_probe: Callable[[Process], Awaitable[bool]]
    liveness_probe: Callable[[], Awaitable[bool]]
    stop_signals: StopSignals
    drain_signals: StopSignals = ()
    ready_poll_seconds: float = 0.01
    ready_timeout_seconds: float = READY_TIMEOUT_SECONDS
    check_interval_seconds: float = CHECK_INTERVAL_SECONDS
    unresponsive_after_seconds: float = UNRESPONSIVE_AFTER_SECONDS
    liveness_timeout_seconds: float = LIVENESS_TIMEOUT_SECONDS
    sleeps_when_idle: bool = False
    restart_policy: RestartPolicy = field(default=RestartPolicy())


class ChildWatcher:
    """Tells when children end. `on_sigchld` is to be called on SIGCHLD."""

    def __init__(self) -> None:
        self._changed = asyncio.Event()

    def on_sigchld(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait(self, process: Process) -> int:
        """The exit code; negative is the signal that ended it."""
        # Whoever ends between the question and the wait is reported by a callback that can only run during the wait.
        while (code := process.poll()) is None:
            await self.wait_any()
        return code

    async def wait_any(self) -> None:
        """Returns when a child has ended."""
        await self._changed.wait()


class ProcessMonitor:
    """One kept process. `running` always says how it is; `changed` is called whenever that changes."""

    def __init__(
        self, spec: ProcessSpec, watcher: ChildWatcher, clock: Clock, on_change: Callable[[str, ProcessState], None]
    ) -> None:
        self._spec = spec
        self._watcher = watcher
        self._clock = clock
        self._on_change = on_change
        self._should_run = asyncio.Event()
        self._should_run.set()
        self._was_ready = asyncio.Event()
        self._stopped = asyncio.Event()
        self._stopped.set()
        self._process: Process | None = None
        self._failed_starts = 0
        self._consecutive_crashes = 0
        self._probed_at = -PROBE_INTERVAL_SECONDS
        self._context_switches = 0
        self.state = ProcessState("stopped")

    @property
    def name(self) -> str:
        return self._spec.name

    async def wait_first_ready(self) -> None:
        """Returns when the process has been ready for the first time."""
        await self._was_ready.wait()

    async def run(self) -> None:
        """Keeps the process until cancelled, which leaves it running: `stop` ends it. Raises EnvironmentProblem."""
        while True:
            await self._should_run.wait()
            self._stopped.clear()
            try:
                await self._run_once()
            except Exception:
                # Whoever goes on after this starts another process: there must not be two.
                self.kill()
                raise
            finally:
                self._stopped.set()

    async def _run_once(self) -> None:
        """One life of the process, from its start until it may be started again."""
        started_at = self._clock.monotonic()
        try:
            process = self._process = self._spec.spawn()
        except OSError as error:
            await self._back_off(f"it could not be started: {error.strerror}", started_at)
            return
        self._set_phase("starting", process=identify_process(process.pid), since_unix_ms=self._clock.unix_ms())
        if await self._wait_ready(process, self._spec.ready_timeout_seconds):
            self._was_ready.set()
            self._set_phase("ready")
        code, exit_reason = await self._wait_for_exit(process)
        self._process = None
        if self._should_run.is_set():
            await self._back_off(exit_reason, started_at, code)
        else:
            self._set_phase("stopped", process=None, last_exit=exit_reason)

    async def _back_off(self, exit_reason: str, started_at: float, code: int | None = None) -> None:
        """Says how the process ended and lets a while pass before the next. Raises EnvironmentProblem."""
        if not self._was_ready.is_set():
            self._record_failed_start(exit_reason, code)
        uptime = self._clock.monotonic() - started_at
        self._consecutive_crashes = self._spec.restart_policy.count_consecutive_crashes(
            self._consecutive_crashes, uptime
        )
        delay = self._spec.restart_policy.delay_seconds(self._consecutive_crashes, random_fraction())
        log.warning(
            "restarting",
            extra={"child_process": self.name, "exit": exit_reason, "uptime_seconds": uptime, "delay_seconds": delay},
        )
        self._set_phase("restarting", process=None, last_exit=exit_reason, restarts=self.state.restarts + 1)
        await self._clock.sleep(delay)

    async def _wait_for_exit(self, process: Process) -> tuple[int, str]:
        """The exit code when it has ended, and how that came about in words; one that hangs is ended."""
        async with asyncio.TaskGroup() as group:
            liveness_task = group.create_task(self._watch_liveness())
            # Meanwhile another one may take its place.
            while (code := process.poll()) is None:
                await self._watcher.wait_any()
                process = self._process or process
            hung = self.state.phase == "unresponsive"
            liveness_task.cancel()
        return code, f"hung, {_describe_exit(code)}" if hung else _describe_exit(code)

    async def _watch_liveness(self) -> None:
        """Says when the process does not answer any more and when it does again; ends it when patience does."""
        responded_at, responsive = self._clock.monotonic(), True
        while True:
            interval = self._spec.check_interval_seconds
            await self._clock.sleep(interval if responsive else min(interval, RECHECK_INTERVAL_SECONDS))
            responsive = self._can_skip_probe(was_responsive=responsive) or await self._probe()
            now = self._clock.monotonic()
            if responsive:
                responded_at = now
            silent_seconds = now - responded_at
            if self.state.phase == "unresponsive" and responsive:
                log.info("answers again", extra={"child_process": self.name})
                self._set_phase("ready")
            elif (
                self.state.phase == "ready"
                and self._should_run.is_set()
                and silent_seconds >= self._spec.unresponsive_after_seconds
            ):
                log.error(
                    "does not answer",
                    extra={"child_process": self.name, "liveness_timeout_seconds": self._spec.liveness_timeout_seconds},
                )
                self._set_phase("unresponsive")
            elif self.state.phase == "unresponsive" and silent_seconds >= self._spec.liveness_timeout_seconds:
                log.error(
                    "ended because it did not answer",
                    extra={"child_process": self.name, "unresponsive_seconds": silent_seconds},
                )
                assert self._process is not None
                await self._terminate(self._process, self._spec.stop_signals)

    def _can_skip_probe(self, *, was_responsive: bool) -> bool:
        """Whether it has gone to sleep anew since the last look, or sleeps as it may, and was asked not long ago."""
        process = self.state.process
        if process is None:
            return False
        before, self._context_switches = self._context_switches, voluntary_context_switches(process.pid)
        is_active = before != self._context_switches or (self._spec.sleeps_when_idle and not is_stopped(process))
        return was_responsive and is_active and self._clock.monotonic() < self._probed_at + PROBE_INTERVAL_SECONDS

    async def _probe(self) -> bool:
        self._probed_at = self._clock.monotonic()
        return await self._spec.liveness_probe()

    async def _wait_ready(self, process: Process, timeout_seconds: float) -> bool:
        deadline = self._clock.monotonic() + timeout_seconds
        while process.poll() is None:
            if await self._spec.readiness_probe(process):
                return True
            if self._clock.monotonic() > deadline:
                log.error("killed because it did not become ready", extra={"child_process": self.name})
                process.kill()
                return False
            await self._clock.sleep(self._spec.ready_poll_seconds)
        return False

    def _record_failed_start(self, exit_reason: str, code: int | None) -> None:
        self._failed_starts += 1
        if code in FATAL_EXIT_CODES or self._failed_starts >= START_ATTEMPTS_MAX:
            raise HostEnvironmentError(
                f"{self.name} does not start ({exit_reason}): {last_error_line(self._spec.log)} (see {self._spec.log})"
            )

    async def stop(self) -> None:
        """Ends the process for good, gently first; returns when it is gone."""
        self._should_run.clear()
        process = self._process
        if process is not None:
            await self._terminate(process, self._spec.stop_signals)
        self._process = None
        self._set_phase("stopped", process=None)

    def kill(self) -> None:
        """Ends the present process at once."""
        if self._process is not None:
            self._process.kill()

    async def _terminate(self, process: Process, signals: StopSignals) -> None:
        for signum, timeout_seconds in signals:
            if process.poll() is not None:
                return
            process.send_signal(signum)
            # Whoever was stopped hears nothing until it may go on.
            process.send_signal(signal.SIGCONT)
            try:
                async with asyncio.timeout(timeout_seconds):
                    await self._watcher.wait(process)
            except TimeoutError:
                log.warning("did not stop in time", extra={"child_process": self.name, "signal": signum.name})
        process.kill()
        await self._watcher.wait(process)

    async def apply_request(self, serial: int, *, should_run: bool) -> None:
        """Fulfils a request: ends the present process, then starts it again if it is wanted."""
        await self.stop()
        # `run` notices by itself; a start that waits for its delay must be over before the next begins.
        await self._stopped.wait()
        self.state = replace(self.state, serial=serial)
        self._set_phase("starting" if should_run else "stopped")
        if should_run:
            self._should_run.set()

    async def rolling_restart(self, serial: int) -> None:
        """Fulfils a request: starts another process beside the present one, which leaves when that one is ready.

        If it does not get ready, the present one stays.
        """
        current = self._process
        if current is None or self.state.phase != "ready":
            await self.apply_request(serial, should_run=True)
            return
        try:
            # The one that is not `_process`: whoever stops everything knows of no other.
            other = self._spec.spawn()
        except OSError as error:
            log.warning(
                "no process beside the present one", extra={"child_process": self.name, "error": error.strerror}
            )
            self._set_phase(self.state.phase, serial=serial)
            return
        try:
            # It starts alone.
            is_ready = await self._wait_ready(other, min(self._spec.ready_timeout_seconds, READY_TIMEOUT_SECONDS))
            if is_ready and self._process is current:
                other, self._process = current, other
                self._set_phase(
                    "ready", process=identify_process(self._process.pid), since_unix_ms=self._clock.unix_ms()
                )
                await self._terminate(other, self._spec.drain_signals)
        finally:
            other.kill()
            self._set_phase(self.state.phase, serial=serial)

    def _set_phase(self, phase: str, **changes: object) -> None:
        self.state = replace(self.state, phase=phase, **changes)  # type: ignore[arg-type]  # fields of Running
        self._on_change(self.name, self.state)


def _describe_exit(code: int) -> str:
    """An exit code in words."""
    return f"exit code {code}" if code >= 0 else f"killed by {signal.Signals(-code).name}"
