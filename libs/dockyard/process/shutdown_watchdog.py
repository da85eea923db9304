"""The stop signals of a service process, and the deadline by which it exits whatever hangs. See ADR 26.

Both are handled in threads, because the event loop may be what hangs. Python runs a signal handler only in the main
thread, but writes the signal's number to the wake-up descriptor at once.
"""

import asyncio
import faulthandler
import gc
import inspect
import multiprocessing
import os
import signal
import sys
import threading
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from types import FrameType

from dockyard.telemetry.logs import get_logger

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)
EXIT_FORCED = 1
# The time after the drain for flushing pending writes, closing resources and exporting spans.
CLOSE_SECONDS = 3.0
# The time for reporting what hangs, because the log may hang too.
REPORT_SECONDS = 1.0
MAX_FRAMES = 12
MAX_STACKS = 50

log = get_logger(__name__)


class ShutdownWatchdog:
    """A watchdog that ends the process with `EXIT_FORCED` if its shutdown takes too long, or on a second signal.

    Args:
        delay_seconds: How long the process keeps serving before it drains, except after SIGINT.
        drain_seconds: How long it then waits for work in flight.
    """

    def __init__(self, delay_seconds: float, drain_seconds: float) -> None:
        self._delay_seconds = delay_seconds
        self._drain_seconds = drain_seconds
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_armed = False

    @contextmanager
    def handle_signals(self, stop: Callable[[bool], None]) -> Iterator[None]:
        """Call `stop` in the event loop on SIGTERM or SIGINT during the block, with whether the delay applies.

        The end of the block sets the deadline too, so that a process which failed to start exits in time.
        """
        self._loop = asyncio.get_running_loop()
        reader, writer = os.pipe()
        os.set_blocking(writer, False)
        loop_wakeup = signal.set_wakeup_fd(writer)

        for number in STOP_SIGNALS:
            signal.signal(number, lambda *_: None)
        _reset_signals_in_forked_children()

        arguments = (reader, self._loop, loop_wakeup, stop)
        watcher = threading.Thread(target=self._watch, args=arguments, daemon=True)
        watcher.start()

        try:
            yield
        finally:
            _reset_signals(loop_wakeup)
            self.arm(should_delay=False)

    def arm(self, *, should_delay: bool) -> None:
        """Set the deadline, unless it is set. It also covers the interpreter's wait for other threads at exit."""
        if self._is_armed:
            return

        self._is_armed = True

        delay_seconds = self._delay_seconds if should_delay else 0
        seconds = delay_seconds + self._drain_seconds + CLOSE_SECONDS
        timer = threading.Timer(seconds, self._report_and_exit, [seconds])
        timer.daemon = True
        timer.start()

        # This timer exits with 1 even if the log blocks, or if another thread keeps Python's global lock.
        devnull = os.open(os.devnull, os.O_WRONLY)
        faulthandler.dump_traceback_later(seconds + REPORT_SECONDS, exit=True, file=devnull)

    def _watch(
        self,
        reader: int,
        loop: asyncio.AbstractEventLoop,
        wakeup: int,
        stop: Callable[[bool], None],
    ) -> None:
        while data := os.read(reader, 1):
            with suppress(OSError, RuntimeError):  # The event loop has just closed.
                if data[0] not in STOP_SIGNALS:
                    os.write(wakeup, data)  # For the application's own `add_signal_handler`.
                elif self._is_armed:
                    _exit_now()
                else:
                    should_delay = data[0] == signal.SIGTERM
                    self.arm(should_delay=should_delay)
                    loop.call_soon_threadsafe(stop, should_delay)

    def _report_and_exit(self, seconds: float) -> None:
        frames = sys._current_frames()
        threads = [
            f"{thread.name}: {_describe_thread(frames[thread.ident])}"
            for thread in threading.enumerate()
            if thread.ident in frames and not thread.daemon
        ]
        all_tasks = asyncio.all_tasks(self._loop) if self._loop else set()
        tasks = Counter(_describe_task(task) for task in all_tasks)

        extra = {
            "seconds": seconds,
            "threads": threads[:MAX_STACKS],
            "tasks": dict(tasks.most_common(MAX_STACKS)),
        }
        log.error(
            "shutdown: timed out, so the exit is forced; `threads` and `tasks` show what hangs",
            extra=extra,
        )
        _exit_now()


def _exit_now() -> None:
    for child in multiprocessing.active_children():
        child.kill()  # A forked child would keep the service's ports open.
    os._exit(EXIT_FORCED)


def _describe_thread(frame: FrameType) -> str:
    names = [f"{caller.f_code.co_qualname}:{line}" for caller, line in traceback.walk_stack(frame)]
    return " > ".join(reversed(names[:MAX_FRAMES]))


def _describe_task(task: asyncio.Task[object]) -> str:
    """Return the chain of functions in which a task waits. `Task.get_stack` has only the outermost one."""
    names: list[str] = []
    waiting: object = task.get_coro()
    while waiting is not None:
        frame = getattr(waiting, "cr_frame", None) or getattr(waiting, "ag_frame", None)
        if frame:
            names.append(f"{frame.f_code.co_qualname}:{frame.f_lineno}")
            waiting = getattr(waiting, "cr_await", None) or getattr(waiting, "ag_await", None)
        else:  # A step of an async generator, such as a resource, has no attribute that names the generator.
            waiting = next(filter(inspect.isasyncgen, gc.get_referents(waiting)), None)
    return " > ".join(names[-MAX_FRAMES:])


def _reset_signals(wakeup: int) -> None:
    signal.set_wakeup_fd(wakeup)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)


def _reset_signals_in_forked_children() -> None:
    """Make a signal to a forked child stop the child. With the inherited descriptor, it would stop the service.

    The signals are blocked during the fork, so that one which is sent at once waits for the reset.
    """
    unblock = partial(signal.pthread_sigmask, signal.SIG_UNBLOCK, STOP_SIGNALS)
    os.register_at_fork(after_in_child=partial(_reset_signals, -1))
    block = partial(signal.pthread_sigmask, signal.SIG_BLOCK, STOP_SIGNALS)
    os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=unblock)
