"""The one place that calls an application's function: with a timeout, and with context variables of its own."""

import asyncio
import math
import traceback
import types
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import Context, copy_context
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from starlette.exceptions import HTTPException

from dockyard.batching.batcher import MONOTONIC
from dockyard.db.connection import Connection
from dockyard.db.errors import (
    DATABASE_ERRORS,
    STATEMENT_TIMEOUT,
    is_connection_lost,
    is_lock_timeout,
    is_unanswered,
    sqlstate,
)
from dockyard.db.transaction_guard import is_inside_transaction
from dockyard.errors import (
    DockyardError,
    GrpcRefusalError,
    HandlerTimeoutError,
    InDoubtError,
    LockTimeoutError,
    PendingError,
    UnavailableError,
    list_errors,
)
from dockyard.eventsourcing.aggregate import checking_aggregates
from dockyard.handlers.handler_timer import LOCK_CHECK_SECONDS, HandlerTimer
from dockyard.request.time_limits import TimeLimit, handler_time_limit
from dockyard.settings import ServiceSettings
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import leave_polling

# How long a cancelled handler may take to clean up, which includes cancelling its statement at the server.
CLEAN_UP_SECONDS = 0.25
# A task that is cancelled before it starts does not wake its watchdog, which notices it after this time.
MAX_SLEEP_SECONDS = 1.0
# The details of a `HandlerTimeoutError` if the limit was the database's, on an idle transaction.
IDLED_OUT = {"limit": "idle-transaction"}

log = get_logger(__name__)


class HandlerAbortedError(Exception):
    """An error for a handler that ended with `CancelledError`, `SystemExit` or a similar exception of its own."""


@dataclass(frozen=True, slots=True)
class Invocation[R]:
    """One execution of an application's function.

    Attributes:
        name: The function's name, for logs and errors.
        function: Calls it with its arguments, for example through `ActionHandler._perform`.
        timeout_seconds: None selects the setting `handler_timeout_seconds`.
        variables: The caller's context variables. The function gets a copy.
        is_prefetch: True if a handler goes on with its session.
        keeps_settings: True if it finishes the previous handler's work, and needs that handler's database settings.
    """

    name: str
    function: Callable[[], Awaitable[R]]
    timeout_seconds: float | None = None
    variables: Context = field(default_factory=copy_context)
    is_prefetch: bool = False
    keeps_settings: bool = False


@dataclass(frozen=True, slots=True)
class _MissedLimit:
    """A time limit that has passed.

    Attributes:
        seconds: Its length.
        stack: Where the handler was waiting, if the limit was a handler's own.
        is_due_to_locks: True if the handler did not get all of its time, because it has waited for locks.
    """

    seconds: float
    stack: str | None = None
    is_due_to_locks: bool = False


class Watchdog:
    """A supervisor that calls handlers in turn, each in a task of its own. It abandons one that misses its timeout.

    Args:
        settings: Provide the default timeout.
        connection: The connection of the handlers' transaction. It is kept alive while they run, and closed after a
            timeout, so that not even a handler that ignores its cancellation can write.
        lock_deadline: A handler that waits for a lock after this monotonic time is abandoned too. Its caller would soon
            stop waiting, and count the attempt because it does not know the cause.
    """

    def __init__(
        self,
        settings: ServiceSettings,
        connection: Connection | None,
        lock_deadline: float = math.inf,
    ) -> None:
        self._settings = settings
        self._connection = connection
        self._lock_deadline = lock_deadline
        self._loop = asyncio.get_running_loop()
        self._missed_limit: _MissedLimit | None = None
        # Set when the handler ends, a time limit passes, or the transaction needs attention.
        self._wakeup = asyncio.Event()
        self._name = "a handler"
        self._has_prefetched = False
        # The context variables of the latest handler. In a group, only they have that handler's trace.
        self._variables: Context | None = None
        self._timer: HandlerTimer | None = None

    async def invoke[R](self, invocation: Invocation[R]) -> R:
        """Invoke one handler, and return its result.

        Raises:
            LockTimeoutError: If a time limit passes while the handler waits for another transaction's lock, or
                because it has waited.
            HandlerTimeoutError: If a time limit passes at any other moment, or `time_out` is called.
            HandlerAbortedError: If the handler raises something that is not an `Exception`.
        """
        self._name = invocation.name
        connection = self._connection
        keeps_settings = invocation.keeps_settings or self._has_prefetched
        if connection is not None and connection.application_sql and not keeps_settings:
            await connection.reset_settings()
        self._has_prefetched = invocation.is_prefetch

        seconds = invocation.timeout_seconds or self._settings.handler_timeout_seconds
        seconds += self._settings.breakpoint_seconds
        variables = invocation.variables.copy()
        self._variables = variables
        limit = TimeLimit.after(seconds, seconds)
        variables.run(handler_time_limit.set, limit)

        handler = self._loop.create_task(self._call(invocation), context=variables)
        handler.add_done_callback(_ignore_error)
        timer = HandlerTimer(limit, partial(self._time_out_handler, handler))
        self._timer = timer

        try:
            await self._supervise(handler)
        except BaseException:  # A cancellation must stop the handler too.
            await self._abandon(handler)
            raise
        finally:
            timer.cancel()
            self._timer = None

        return self._get_result(handler)

    def time_out(self, seconds: float) -> None:
        """Abandon the current or next handler, because its group has missed a limit of `seconds`."""
        self._miss(_MissedLimit(seconds))

    def _miss(self, limit: _MissedLimit) -> None:
        if self._missed_limit is None:
            self._missed_limit = limit
            self._wakeup.set()

    def _get_result[R](self, handler: asyncio.Task[R]) -> R:
        try:
            return handler.result()
        except PendingError as error:
            if self._connection is None:
                raise
            # The transaction is rolled back, so nothing would ever complete the work or fix its deadline.
            remedy = "only the function of a `service.external_action` can; a saga can also wait for a signal"
            raise TypeError(f"{self._name} must not raise PendingError: {remedy}") from error
        except GrpcRefusalError as error:
            if self._connection is None:
                raise
            # Any other `DockyardError` is the handler's own answer, and would be stored as its rejection.
            raise RuntimeError(f"{self._name} did not catch {error!r}") from error
        except BaseException as error:
            if isinstance(error, Exception):
                raise
            raise HandlerAbortedError(f"{self._name} raised {type(error).__name__}") from error

    async def _call[R](self, invocation: Invocation[R]) -> R:
        """Call the function in the current task, and flush the session while its context variables apply."""
        connection = self._connection

        try:
            if connection is not None:
                return await self._call_in_transaction(invocation, connection)
            with checking_aggregates(), leave_polling():
                return await invocation.function()
        except SystemExit as error:  # It would stop the event loop.
            raise HandlerAbortedError(f"{invocation.name} raised SystemExit") from error
        except ExceptionGroup as group:
            # The rollback undoes what the other tasks have written, so an error keeps its meaning in a `TaskGroup`.
            first, *others = list_errors(group)
            if (
                connection is not None
                and (isinstance(first, DockyardError) or is_lock_timeout(first))
                and all(type(item) is type(first) for item in others)
            ):
                raise first from group
            raise
        except DATABASE_ERRORS:
            with _explaining_statement_timeouts(invocation.name, connection):
                raise
        finally:
            self._wakeup.set()  # A done callback would take one more round of the event loop.

    async def _call_in_transaction[R](self, invocation: Invocation[R], connection: Connection) -> R:
        is_hook = is_inside_transaction()
        if not is_hook:
            connection.has_other_writes = False
        earlier_commits = connection.unkept_commit_count

        try:
            with connection.guard.inside_handler():
                with checking_aggregates(), leave_polling():
                    result = await invocation.function()

                connection.guard.raise_if_failed()
                connection.guard.exclude_other_tasks()
                if self._timer is not None:
                    self._timer.restart()

                if not (is_hook or invocation.is_prefetch) and connection.needs_announcement:
                    await connection.announce_commit()
                await connection.flush()
                return result
        except BaseException as error:
            connection.note_failed_handler()
            if connection.unkept_commit_count > earlier_commits and _is_response(error):
                raise RuntimeError(
                    f"{invocation.name} raised {type(error).__name__} after `session.commit()`, which only flushes"
                    " in a handler, so its writes are discarded: to keep them, return a result and raise in the"
                    " caller; otherwise use `session.flush()`"
                ) from error
            raise

    def _time_out_handler(self, handler: asyncio.Task[Any], timer: HandlerTimer) -> None:
        if handler.done():
            return

        frames = traceback.StackSummary.extract(_walk_frames(handler.get_coro()))
        stack = "".join(frames.format())
        self._miss(_MissedLimit(timer.seconds, stack, timer.is_cut_short))

    async def _supervise(self, handler: asyncio.Task[Any]) -> None:
        """Wait for the handler to end. If a time limit comes first, raise the error that names the cause."""
        connection = self._connection
        if connection is None:
            while self._is_running(handler):
                await self._sleep(MAX_SLEEP_SECONDS)
        else:
            await self._watch_transaction(connection, handler)
            if connection.has_paused and (self._missed_limit or _has_lost(connection, handler)):
                raise self._report_idle_timeout()

        if self._missed_limit is not None:
            raise await self._report_timeout(self._missed_limit)

    async def _watch_transaction(self, connection: Connection, handler: asyncio.Task[Any]) -> None:
        """Keep the transaction alive while the handler runs. If that takes a while, also watch for lock waits."""
        connection.forget_pauses()
        lock_checks = None

        try:
            while self._is_running(handler):
                await self._sleep(min(connection.keep_alive_seconds, self._seconds_to_lock_check()))
                if lock_checks is None and self._is_running(handler):
                    # In a task of its own, so that a slow check delays neither a ping nor the commit.
                    lock_checks = self._loop.create_task(self._check_lock_waits(connection))

                if self._missed_limit is not None:
                    connection.note_use()
                else:
                    await connection.keep_alive()
        finally:
            if lock_checks is not None:
                lock_checks.cancel()

    def _is_running(self, handler: asyncio.Task[Any]) -> bool:
        return self._missed_limit is None and not handler.done()

    async def _sleep(self, max_seconds: float) -> None:
        """Wait until the handler ends or a time limit passes, but for at most `max_seconds`."""
        self._wakeup.clear()
        timer = self._loop.call_later(max_seconds, self._wakeup.set)
        try:
            await self._wakeup.wait()
        finally:
            timer.cancel()

    async def _check_lock_waits(self, connection: Connection) -> None:
        """Extend the handler's timeout while it waits for a lock, or abandon it after `lock_deadline`."""
        while True:
            was_blocked = connection.was_blocked
            is_blocked = await connection.check_blocked()
            if self._missed_limit is not None:
                return

            if is_blocked and MONOTONIC() >= self._lock_deadline:
                self._miss(_MissedLimit(0, is_due_to_locks=True))
            elif is_blocked and self._timer is not None:
                self._timer.note_lock_wait(has_continued=was_blocked)
            await asyncio.sleep(self._seconds_to_lock_check())

    def _seconds_to_lock_check(self) -> float:
        seconds_left = self._lock_deadline - MONOTONIC()
        return seconds_left if 0 < seconds_left < LOCK_CHECK_SECONDS else LOCK_CHECK_SECONDS

    async def _report_timeout(self, limit: _MissedLimit) -> DockyardError:
        if limit.is_due_to_locks:
            return _lock_wait_error(self._name)

        error = HandlerTimeoutError(f"{self._name} did not finish within {limit.seconds:g} s")
        if limit.stack is None:  # The invocations of a group run again, whatever the cause.
            return error

        connection = self._connection
        if connection is not None:
            # If the handler has caught an error that fails its transaction, that error came first.
            with _explaining_statement_timeouts(self._name, connection):
                connection.guard.raise_if_failed()

            if connection.was_blocked or await connection.check_blocked():
                return _lock_wait_error(self._name)

        extra = {"handler": self._name, "timeout_seconds": limit.seconds, "waiting_at": limit.stack}
        self._log_error("handler timed out", extra)
        return error

    def _report_idle_timeout(self) -> HandlerTimeoutError:
        message = (
            f"the database ended an idle transaction, because code blocked the event loop during {self._name};"
            " move blocking code to `asyncio.to_thread`, or raise DATABASE_IDLE_TRANSACTION_TIMEOUT_SECONDS"
        )
        extra = {"handler": self._name, "error": message}
        self._log_error("handler timed out in an idle transaction", extra)
        return HandlerTimeoutError(message, details=IDLED_OUT)

    def _log_error(self, message: str, extra: Mapping[str, object]) -> None:
        variables = self._variables.copy() if self._variables is not None else copy_context()
        variables.run(log.error, message, extra=extra)

    async def _abandon(self, task: asyncio.Task[Any]) -> None:
        if self._connection is None:
            task.cancel()
            await asyncio.wait([task], timeout=CLEAN_UP_SECONDS)
        else:
            await self._connection.interrupt(task, CLEAN_UP_SECONDS)


async def run_handler[R](
    settings: ServiceSettings, connection: Connection | None, invocation: Invocation[R]
) -> R:
    """Invoke one handler in a task of its own, and return its result. See `Watchdog` for the arguments and errors."""
    return await Watchdog(settings, connection).invoke(invocation)


def _is_response(error: BaseException) -> bool:
    """Return whether a handler has raised an error as its final response, which no retry follows."""
    if isinstance(error, ExceptionGroup):
        return all(map(_is_response, error.exceptions))
    if isinstance(error, UnavailableError | InDoubtError | PendingError):
        return False
    return isinstance(error, DockyardError | HTTPException)


@contextmanager
def _explaining_statement_timeouts(name: str, connection: Connection | None) -> Iterator[None]:
    """Replace the error of a statement that has timed out with one that says whether the handler is at fault."""
    try:
        yield
    except DATABASE_ERRORS as error:
        if sqlstate(error) != STATEMENT_TIMEOUT and not is_unanswered(error):
            raise
        if is_lock_timeout(error) or (connection is not None and connection.was_blocked):
            raise _lock_wait_error(name) from error

        log.exception("handler timed out in a statement", extra={"handler": name})
        remedy = "the limit is DATABASE_STATEMENT_TIMEOUT_SECONDS, which `SET statement_timeout` can only lower"
        raise HandlerTimeoutError(
            f"a statement of {name} did not finish in time; {remedy}"
        ) from error


def _lock_wait_error(name: str) -> LockTimeoutError:
    return LockTimeoutError(
        f"{name} ran out of time while it waited for another transaction's lock; retry"
    )


def _has_lost(connection: Connection, task: asyncio.Task[Any]) -> bool:
    """Return whether a task that has ended has lost its connection. The driver may not have closed that yet."""
    error = None if task.cancelled() else task.exception()
    return connection.is_closed or (error is not None and is_connection_lost(error))


def _ignore_error(task: asyncio.Task[Any]) -> None:
    """Keep asyncio from logging a task's error, which is expected after a timeout."""
    if not task.cancelled():
        task.exception()


def _walk_frames(coroutine: object) -> Iterator[tuple[types.FrameType, int]]:
    """Yield the frames and line numbers at which a coroutine and those that it awaits are suspended."""
    while isinstance(coroutine, types.CoroutineType) and coroutine.cr_frame is not None:
        yield coroutine.cr_frame, coroutine.cr_frame.f_lineno
        coroutine = coroutine.cr_await
