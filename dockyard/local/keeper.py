"""Keeps one process alive: starts it, waits until it is ready, starts it again when it ends or hangs, stops it."""

import asyncio
import signal
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from dockyard.local.options import PATIENCE_SECONDS
from dockyard.local.problems import EnvironmentProblem
from dockyard.local.processes import times_idle
from dockyard.local.state import Running
from dockyard.local.waiting import last_words
from libs.runtime.clock import Clock, chance
from libs.runtime.processes import identify, is_stopped
from libs.runtime.restarts import RestartPolicy
from libs.telemetry.logs import get_logger

# A process that has never been ready is tried this often before the whole start fails.
FIRST_STARTS_MAX = 3
# Services use them for "my settings are wrong" and "the environment does not let me": to try again would not help.
FINAL_EXIT_CODES = frozenset({2, 3})
READY_SECONDS = 60.0
# How often a process that was ready is asked whether it still answers, and for how long it may be busy with something.
WATCH_SECONDS = 2.0
BUSY_SECONDS = 5.0
# How soon one that did not answer is asked again.
AGAIN_SECONDS = 0.2
# One that goes on by itself is asked no more often: a question costs more than all else that it does when idle.
ASKED_SECONDS = 10.0

log = get_logger(__name__)

Process = subprocess.Popen[bytes]
Ending = Sequence[tuple[signal.Signals, float]]


@dataclass(frozen=True, slots=True)
class ProcessSpec:
    """A process to be kept.

    `stop` lists signals, each with the seconds it may take, before SIGKILL; `leave` those for a process whose successor
    serves already. `ask_seconds` lie between two questions
    whether it is ready, which it must be within `ready_seconds`. Once it was, it `answers`; if it has not for
    `patience_seconds` it hangs, and is stopped. One that `is_quiet` sleeps for as long as nobody wants anything.
    """

    name: str
    log: Path
    spawn: Callable[[], Process]
    ready: Callable[[Process], Awaitable[bool]]
    answers: Callable[[], Awaitable[bool]]
    stop: Ending
    leave: Ending = ()
    ask_seconds: float = 0.01
    ready_seconds: float = READY_SECONDS
    watch_seconds: float = WATCH_SECONDS
    busy_seconds: float = BUSY_SECONDS
    patience_seconds: float = PATIENCE_SECONDS
    is_quiet: bool = False
    policy: RestartPolicy = field(default=RestartPolicy())


class Exits:
    """Tells when children end. `child_ended` is to be called on SIGCHLD."""

    def __init__(self) -> None:
        self._changed = asyncio.Event()

    def child_ended(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def of(self, process: Process) -> int:
        """The exit code; negative is the signal that ended it."""
        # Whoever ends between the question and the wait is reported by a callback that can only run during the wait.
        while (code := process.poll()) is None:
            await self.next()
        return code

    async def next(self) -> None:
        """Returns when a child has ended."""
        await self._changed.wait()


class Keeper:
    """One kept process. `running` always says how it is; `changed` is called whenever that changes."""

    def __init__(self, spec: ProcessSpec, exits: Exits, clock: Clock, changed: Callable[[str, Running], None]) -> None:
        self._spec = spec
        self._exits = exits
        self._clock = clock
        self._changed = changed
        self._wanted = asyncio.Event()
        self._wanted.set()
        self._was_ready = asyncio.Event()
        self._stopped = asyncio.Event()
        self._stopped.set()
        self._process: Process | None = None
        self._failed_starts = 0
        self._crashes_in_a_row = 0
        self._asked_at = -ASKED_SECONDS
        self._times_idle = 0
        self.running = Running("stopped")

    @property
    def name(self) -> str:
        return self._spec.name

    async def first_ready(self) -> None:
        """Returns when the process has been ready for the first time."""
        await self._was_ready.wait()

    async def run(self) -> None:
        """Keeps the process until cancelled, which leaves it running: `stop` ends it. Raises EnvironmentProblem."""
        while True:
            await self._wanted.wait()
            self._stopped.clear()
            try:
                await self._live()
            except Exception:
                # Whoever goes on after this starts another process: there must not be two.
                self.kill()
                raise
            finally:
                self._stopped.set()

    async def _live(self) -> None:
        """One life of the process, from its start until it may be started again."""
        began = self._clock.monotonic()
        try:
            process = self._process = self._spec.spawn()
        except OSError as error:
            await self._pause(f"it could not be started: {error.strerror}", began)
            return
        self._set("starting", process=identify(process.pid), since_unix_ms=self._clock.unix_ms())
        if await self._became_ready(process, self._spec.ready_seconds):
            self._was_ready.set()
            self._set("ready")
        code, how = await self._end_of(process)
        self._process = None
        if self._wanted.is_set():
            await self._pause(how, began, code)
        else:
            self._set("stopped", process=None, last_exit=how)

    async def _pause(self, how: str, began: float, code: int | None = None) -> None:
        """Says how the process ended and lets a while pass before the next. Raises EnvironmentProblem."""
        if not self._was_ready.is_set():
            self._judge_first_start(how, code)
        ran = self._clock.monotonic() - began
        self._crashes_in_a_row = self._spec.policy.crashes_in_a_row(self._crashes_in_a_row, ran)
        delay = self._spec.policy.delay_seconds(self._crashes_in_a_row, chance())
        log.warning(
            "restarting", extra={"child_process": self.name, "exit": how, "uptime_seconds": ran, "delay_seconds": delay}
        )
        self._set("restarting", process=None, last_exit=how, restarts=self.running.restarts + 1)
        await self._clock.sleep(delay)

    async def _end_of(self, process: Process) -> tuple[int, str]:
        """The exit code when it has ended, and how that came about in words; one that hangs is ended."""
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(self._watch())
            # Meanwhile another one may take its place.
            while (code := process.poll()) is None:
                await self._exits.next()
                process = self._process or process
            hung = self.running.phase == "unresponsive"
            watching.cancel()
        return code, f"hung, {_told(code)}" if hung else _told(code)

    async def _watch(self) -> None:
        """Says when the process does not answer any more and when it does again; ends it when patience does."""
        answered_at, answers = self._clock.monotonic(), True
        while True:
            seconds = self._spec.watch_seconds
            await self._clock.sleep(seconds if answers else min(seconds, AGAIN_SECONDS))
            answers = self._goes_on(believed=answers) or await self._asked()
            now = self._clock.monotonic()
            if answers:
                answered_at = now
            silent = now - answered_at
            if self.running.phase == "unresponsive" and answers:
                log.info("answers again", extra={"child_process": self.name})
                self._set("ready")
            elif self.running.phase == "ready" and self._wanted.is_set() and silent >= self._spec.busy_seconds:
                log.error(
                    "does not answer",
                    extra={"child_process": self.name, "liveness_timeout_seconds": self._spec.patience_seconds},
                )
                self._set("unresponsive")
            elif self.running.phase == "unresponsive" and silent >= self._spec.patience_seconds:
                log.error(
                    "ended because it did not answer",
                    extra={"child_process": self.name, "unresponsive_seconds": silent},
                )
                assert self._process is not None
                await self._end(self._process, self._spec.stop)

    def _goes_on(self, *, believed: bool) -> bool:
        """Whether it has gone to sleep anew since the last look, or sleeps as it may, and was asked not long ago."""
        process = self.running.process
        if process is None:
            return False
        before, self._times_idle = self._times_idle, times_idle(process.pid)
        goes_on = before != self._times_idle or (self._spec.is_quiet and not is_stopped(process))
        return believed and goes_on and self._clock.monotonic() < self._asked_at + ASKED_SECONDS

    async def _asked(self) -> bool:
        self._asked_at = self._clock.monotonic()
        return await self._spec.answers()

    async def _became_ready(self, process: Process, seconds: float) -> bool:
        deadline = self._clock.monotonic() + seconds
        while process.poll() is None:
            if await self._spec.ready(process):
                return True
            if self._clock.monotonic() > deadline:
                log.error("killed because it did not become ready", extra={"child_process": self.name})
                process.kill()
                return False
            await self._clock.sleep(self._spec.ask_seconds)
        return False

    def _judge_first_start(self, how: str, code: int | None) -> None:
        self._failed_starts += 1
        if code in FINAL_EXIT_CODES or self._failed_starts >= FIRST_STARTS_MAX:
            raise EnvironmentProblem(
                f"{self.name} does not start ({how}): {last_words(self._spec.log)} (see {self._spec.log})"
            )

    async def stop(self) -> None:
        """Ends the process for good, gently first; returns when it is gone."""
        self._wanted.clear()
        process = self._process
        if process is not None:
            await self._end(process, self._spec.stop)
        self._process = None
        self._set("stopped", process=None)

    def kill(self) -> None:
        """Ends the present process at once."""
        if self._process is not None:
            self._process.kill()

    async def _end(self, process: Process, ending: Ending) -> None:
        for number, seconds in ending:
            if process.poll() is not None:
                return
            process.send_signal(number)
            # Whoever was stopped hears nothing until it may go on.
            process.send_signal(signal.SIGCONT)
            try:
                async with asyncio.timeout(seconds):
                    await self._exits.of(process)
            except TimeoutError:
                log.warning("did not stop in time", extra={"child_process": self.name, "signal": number.name})
        process.kill()
        await self._exits.of(process)

    async def fulfil(self, serial: int, *, wanted: bool) -> None:
        """Fulfils a request: ends the present process, then starts it again if it is wanted."""
        await self.stop()
        # `run` notices by itself; a start that waits for its delay must be over before the next begins.
        await self._stopped.wait()
        self.running = replace(self.running, serial=serial)
        self._set("starting" if wanted else "stopped")
        if wanted:
            self._wanted.set()

    async def renew(self, serial: int) -> None:
        """Fulfils a request: starts another process beside the present one, which leaves when that one is ready.

        If it does not get ready, the present one stays.
        """
        present = self._process
        if present is None or self.running.phase != "ready":
            await self.fulfil(serial, wanted=True)
            return
        try:
            # The one that is not `_process`: whoever stops everything knows of no other.
            beside = self._spec.spawn()
        except OSError as error:
            log.warning(
                "no process beside the present one", extra={"child_process": self.name, "error": error.strerror}
            )
            self._set(self.running.phase, serial=serial)
            return
        try:
            # It starts alone.
            is_ready = await self._became_ready(beside, min(self._spec.ready_seconds, READY_SECONDS))
            if is_ready and self._process is present:
                beside, self._process = present, beside
                self._set("ready", process=identify(self._process.pid), since_unix_ms=self._clock.unix_ms())
                await self._end(beside, self._spec.leave)
        finally:
            beside.kill()
            self._set(self.running.phase, serial=serial)

    def _set(self, phase: str, **changes: object) -> None:
        self.running = replace(self.running, phase=phase, **changes)  # type: ignore[arg-type]  # fields of Running
        self._changed(self.name, self.running)


def _told(code: int) -> str:
    """An exit code in words."""
    return f"exit code {code}" if code >= 0 else f"killed by {signal.Signals(-code).name}"
