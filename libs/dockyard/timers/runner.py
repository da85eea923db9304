"""The task that fires due timers on every replica.

A replica claims a timer for a few seconds, so that the others leave it alone. The claim only saves work. What makes a
timer take effect once is that its handler's transaction deletes it, and rolls back if it is already gone.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from sqlalchemy import text

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.db.backlog_monitor import BacklogMonitor
from dockyard.db.batch_sql import bigint_arrays, integer_arrays, text_arrays
from dockyard.db.connection import Row
from dockyard.errors import (
    ROLLOUT_WAIT_SECONDS,
    DockyardError,
    HandlerTimeoutError,
    InDoubtError,
    RejectedError,
    UnavailableError,
    UnknownContractError,
)
from dockyard.execution.executor import Executor
from dockyard.execution.invocations import invoke_handlers
from dockyard.execution.watchdog import Invocation
from dockyard.messaging.redelivery import FAILURES_MAX
from dockyard.payloads import describe_exception, to_safe_text
from dockyard.runtime.background_tasks import retry_forever
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import child_span, restore_context, use_context
from dockyard.timers.scheduler import Scheduler, TimerChange, TimerCommand, TimerSupersededError, write_last
from dockyard.transaction import Transaction

POLL_INTERVAL_SECONDS = 0.75
# After a crash, the timers that the replica had claimed wait for at most this long.
CLAIM_SECONDS = 5.0
# For each command and replica, so that a command that hangs leaves connections for the others.
RUNNING_MAX = 6
# The delay doubles with each failure. During an outage it is a share of the time that the timer is overdue.
RETRY_DELAY_SECONDS, RETRY_DELAY_SECONDS_MAX = 1.0, 30.0
OUTAGE_DELAY_SHARE = 0.1
UNDECLARED_POLL_INTERVAL_SECONDS = 60.0

CLAIM_DUE = text(
    """
    UPDATE dockyard.durable_timers SET retry_at = now() + make_interval(secs => :seconds)
     WHERE timer_id = ANY(ARRAY(
        SELECT due.timer_id FROM unnest(:commands, :limits) AS free (command, slots), LATERAL (
            SELECT timer_id FROM dockyard.durable_timers
             WHERE command = free.command AND NOT parked AND greatest(due_at, retry_at) <= now()
               AND timer_id <> ALL(:running)
             ORDER BY greatest(due_at, retry_at) LIMIT free.slots FOR UPDATE SKIP LOCKED) AS due))
    RETURNING timer_id, command, key, data, traceparent, failures,
              extract(epoch FROM now() - due_at)::float8 AS overdue_seconds
    """
).bindparams(*text_arrays("commands"), *integer_arrays("limits"), *bigint_arrays("running"))
# Keeps other replicas from running a handler that outlasts its claim. Unlike a row lock, it does not make a
# cancellation wait for the handler. The lock's key is a 16-bit tag, 17495, followed by the id.
BEGIN_FIRING = text(
    """
    SELECT pg_try_advisory_xact_lock((17495::bigint << 48) + timer_id)
      FROM dockyard.durable_timers WHERE timer_id = :timer_id AND NOT parked
    """
)
RECORD_FAILURE = text(
    """
    UPDATE dockyard.durable_timers
       SET failures = failures + :count, parked = failures + :count >= :failures_max, error = :error,
                      retry_at = now() + make_interval(secs => :seconds)
     WHERE timer_id = :timer_id
    RETURNING parked
    """
)
PARK_UNDECLARED = text(
    """
    UPDATE dockyard.durable_timers SET parked = true, error = 'this release has no command named ' || command
     WHERE NOT parked AND due_at < now() - make_interval(secs => :seconds) AND command <> ALL(:commands)
    """
).bindparams(*text_arrays("commands"))
SELECT_UNDECLARED = text(
    "SELECT DISTINCT command FROM dockyard.durable_timers WHERE command <> ALL(:commands)"
).bindparams(*text_arrays("commands"))
TIMER_BACKLOG = text(
    """
    SELECT 'timers', coalesce(extract(epoch FROM now() - min(due_at) FILTER (WHERE NOT parked)), 0)::float8,
           count(*) FILTER (WHERE NOT parked), count(*) FILTER (WHERE parked)
      FROM dockyard.durable_timers WHERE due_at <= now()
    """
)

log = get_logger(__name__)


class TimerRunner:
    """The poller of a service's timers. It exists only if the service has a command."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._scheduler = context.get(Scheduler)
        self._executors: dict[str, Executor[Row, None]] = {}
        # The commands of the timers that this replica is firing, by timer id.
        self._running: dict[int, str] = {}
        context.add_task(self.run)
        context.add_task(BacklogMonitor(context.database, [TIMER_BACKLOG], context.clock).run)

    def add(self, command: TimerCommand[Any]) -> None:
        """Accept and fire the timers of a command. Call this at startup."""
        self._scheduler.commands[command.name] = command
        self._executors[command.name] = Executor(self._context, f"{command.name} (timer)", self._run_handler)

    async def run(self) -> None:
        """Fire timers as they become due, until the task is cancelled."""
        clock = self._context.clock
        self._running.clear()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch_undeclared())
            await retry_forever(partial(self._poll, group), clock, "firing timers", {})

    async def fire_due(self) -> int:
        """Make one attempt at each timer that is due, and return their number. For tests without background tasks."""
        count = 0
        while timers := await self._claim():
            await asyncio.gather(*map(self._fire, timers))
            count += len(timers)
        return count

    async def _poll(self, group: asyncio.TaskGroup) -> None:
        self._scheduler.wakeup.clear()
        for timer in await self._claim():
            group.create_task(self._fire(timer))
        with suppress(TimeoutError):
            async with asyncio.timeout(POLL_INTERVAL_SECONDS):
                await self._scheduler.wakeup.wait()

    async def _claim(self) -> Sequence[Row]:
        commands, busy = list(self._executors), list(self._running.values())
        limits = [RUNNING_MAX - busy.count(command) for command in commands]
        values = {"commands": commands, "limits": limits, "running": list(self._running), "seconds": CLAIM_SECONDS}
        async with self._context.database.read() as connection:
            timers = await connection.execute(CLAIM_DUE, values)
        self._running |= {timer.timer_id: timer.command for timer in timers}
        return timers

    async def _fire(self, timer: Row) -> None:
        try:
            with (
                use_context(restore_context(timer.traceparent)),
                child_span(f"timer {timer.command}"),
                suppress(TimerSupersededError),
            ):
                await self._executors[timer.command].submit(timer)
        except Exception as error:  # noqa: BLE001  # Any error of a handler is stored with the timer.
            with suppress(UnavailableError, InDoubtError):  # The timer is then retried when its claim expires.
                await self._record_failure(timer, error)
        finally:
            del self._running[timer.timer_id]
            self._scheduler.wakeup.set()

    async def _run_handler(self, unit: UnitOfWork, timers: Sequence[Row]) -> list[None]:
        (timer,) = timers
        if not await unit.connection.scalar(BEGIN_FIRING, {"timer_id": timer.timer_id}):
            raise TimerSupersededError
        command = self._scheduler.commands[timer.command]
        request = command.request_codec.receive(timer.data)
        consume = partial(unit.defer, write_last, TimerChange(timer.command, timer.key, fired_id=timer.timer_id))

        async def invoke() -> None:
            consume()  # Before the handler, which may schedule a successor.
            await command.function(Transaction(unit, timer.key, command.name), request)

        (refusal,) = await invoke_handlers(unit, [Invocation(command.name, invoke, command.timeout_seconds)])
        if isinstance(refusal, RejectedError):
            consume()
            log.warning("timer rejected", extra={"command": timer.command, "key": timer.key, "code": refusal.code})
        elif isinstance(refusal, DockyardError):
            raise refusal
        return [None]

    async def _record_failure(self, timer: Row, error: Exception) -> None:
        is_counted = _counts_as_failure(error, timer.overdue_seconds)
        outage_seconds = 0 if is_counted else min(timer.overdue_seconds * OUTAGE_DELAY_SHARE, RETRY_DELAY_SECONDS_MAX)
        values = {
            "timer_id": timer.timer_id,
            "count": int(is_counted),
            "failures_max": FAILURES_MAX,
            "error": to_safe_text(describe_exception(error)),
            "seconds": max(RETRY_DELAY_SECONDS * 2**timer.failures, outage_seconds),
        }
        extra = {"command": timer.command, "key": timer.key, "error": values["error"]}
        if any((await self._context.database.execute_write(RECORD_FAILURE, values)).column()):
            log.error("timer became a dead letter", extra=extra, exc_info=error)
        else:
            log.info("timer failed and will be retried", extra=extra)

    async def _watch_undeclared(self) -> None:
        """Warn about the timers of commands that this release lacks, and make dead letters of the overdue ones."""
        context, values = self._context, {"commands": list(self._executors), "seconds": ROLLOUT_WAIT_SECONDS}
        with suppress(UnavailableError):
            async with context.database.read() as connection:
                for name in (await connection.execute(SELECT_UNDECLARED, values)).column():
                    message = "timers need a command that this release lacks; declare it, or they become dead letters"
                    log.warning(message, extra={"command": name})
        while True:
            with suppress(UnavailableError):
                async with context.database.read() as connection:
                    await connection.execute(PARK_UNDECLARED, values)
            await context.clock.sleep(UNDECLARED_POLL_INTERVAL_SECONDS)


def _counts_as_failure(error: Exception, overdue_seconds: float) -> bool:
    """Return whether an error brings a timer closer to being a dead letter. An outage or a rollout does not."""
    if isinstance(error, UnknownContractError):
        return overdue_seconds > ROLLOUT_WAIT_SECONDS
    return isinstance(error, HandlerTimeoutError) or not isinstance(error, UnavailableError | InDoubtError)
