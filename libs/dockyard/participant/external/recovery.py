"""The background work of an external action: calls that an event has started, calls in doubt, and polls."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any

from sqlalchemy import DateTime, bindparam, text

from dockyard.core.context import ServiceContext
from dockyard.errors import DockyardError, InDoubtError, PendingError, UnavailableError
from dockyard.execution.barrier import BarrierKey, Operation
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.external.call_table import COLUMNS, to_call
from dockyard.participant.external.executor import ExternalExecutor
from dockyard.runtime.clock import wait_for_event
from dockyard.telemetry.logs import get_logger

CONCURRENT_CALLS_MAX = 32
# The longest time between two looks at the database, which find the work that another replica has left.
CHECK_INTERVAL_SECONDS_MAX = 1.0
# Commands that events have started wait in a queue of this size for one of this many workers.
QUEUE_SIZE_MAX, WORKER_COUNT = 4096, 64

# `leased_until` is the end of a replica's lease or of a backoff. A command that waits for another call of its step is
# left out, unless that call is pending and must be cancelled.
LEASE_DUE_CALLS = text(
    f"""
    WITH due AS MATERIALIZED (
        SELECT transaction_id, step, operation FROM dockyard.external_calls AS calls
         WHERE (poll_at <= now() OR poll_at IS NULL AND created_at < now() - make_interval(secs => :age_seconds))
           AND leased_until <= coalesce(:idle_since, now()) AND action = :action AND NOT parked
           AND (kind IS NOT NULL OR NOT EXISTS (
                SELECT FROM dockyard.external_calls WHERE (transaction_id, step) = (calls.transaction_id, calls.step)
                   AND kind IS NOT NULL AND (poll_at IS NULL OR parked)))
         ORDER BY greatest(created_at, poll_at, leased_until) LIMIT :limit FOR UPDATE SKIP LOCKED
    )
    UPDATE dockyard.external_calls SET leased_until = now() + make_interval(secs => :seconds)
     WHERE (transaction_id, step, operation) IN (SELECT * FROM due)
    RETURNING leased_until, {COLUMNS}
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(bindparam("idle_since", type_=DateTime(timezone=True)))
END_LEASE = text(
    "UPDATE dockyard.external_calls SET leased_until = now()"
    " WHERE (transaction_id, step, operation) = (:transaction_id, :step, 'do')"
)
SELECT_NOW = text("SELECT now()")

log = get_logger(__name__)


class CallRecovery:
    """The finisher of one action's calls that no caller waits for. Each is repeated on one replica at a time.

    The calls are in the database, so losing the queue of new ones only delays them.
    """

    def __init__(self, context: ServiceContext, executor: ExternalExecutor) -> None:
        self._context = context
        self._notified = asyncio.Event()
        self._executor = executor
        self._action = executor.functions.action
        self._queue: asyncio.Queue[ActionCommand] = asyncio.Queue(QUEUE_SIZE_MAX)
        self._in_flight = 0

    def notify(self) -> None:
        """Look for due calls now."""
        self._notified.set()

    def enqueue(self, commands: Sequence[ActionCommand]) -> None:
        """Queue commands whose calls have been committed. Those that do not fit are found in the database later."""
        free_slots = self._queue.maxsize - self._queue.qsize()
        for command in commands[:free_slots]:
            self._queue.put_nowait(command)
        if len(commands) > free_slots:
            extra = {"action": self._action.name, "calls": len(commands) - free_slots}
            log.warning("external call queue is full; deferring to recovery", extra=extra)

    async def run(self) -> None:
        """Make the queued calls and those that are due, until cancelled. A slow call does not delay the others."""
        self._in_flight = 0
        async with asyncio.TaskGroup() as tasks:
            for _ in range(WORKER_COUNT):
                tasks.create_task(self._run_worker())
            interval_seconds = min(self._context.settings.recovery_interval_seconds, CHECK_INTERVAL_SECONDS_MAX)
            while True:
                self._notified.clear()
                # An outage is not logged here: the components that need the database already report it.
                with suppress(UnavailableError, InDoubtError):
                    await self._start_due(tasks)
                await wait_for_event(self._notified, interval_seconds)

    async def run_once(self) -> None:
        """Make one attempt of each call that is due, or that becomes due because another has finished."""
        async with self._context.database.read() as connection:
            started_at = await connection.scalar(SELECT_NOW)
        has_started = True
        while has_started:
            async with asyncio.TaskGroup() as tasks:
                has_started = await self._start_due(tasks, idle_since=started_at)

    async def _start_due(self, tasks: asyncio.TaskGroup, idle_since: datetime | None = None) -> bool:
        """Lease the due calls for which there is room, run each in a task, and return whether there were any."""
        values = {
            "action": self._action.name,
            "age_seconds": self._context.settings.recovery_min_age_seconds,
            "idle_since": idle_since,
            "seconds": self._executor.functions.attempt_seconds_max,
            "limit": CONCURRENT_CALLS_MAX - self._in_flight,
        }
        rows = list(await self._context.database.execute_write(LEASE_DUE_CALLS, values))
        for lease, *row in rows:
            self._in_flight += 1
            tasks.create_task(self._resume(lease, row))
        return bool(rows)

    async def _resume(self, lease: datetime, row: Sequence[Any]) -> None:
        transaction_id, step, operation, *_ = row
        try:
            await self._executor.run(to_call(self._action, row).command)
            self.notify()
        except PendingError:
            with suppress(UnavailableError, InDoubtError):  # The lease then expires.
                await self._context.database.execute_write(END_LEASE, {"transaction_id": transaction_id, "step": step})
            self.notify()
        except Exception as error:  # noqa: BLE001  # One broken call must not stop the others.
            self._log_failure(transaction_id, error)
            # For an attempt that failed before its call, for example because its request cannot be decoded.
            key = BarrierKey(transaction_id, step, Operation(operation))
            await self._executor.failures.record(key, error, lease=lease)
        finally:
            self._in_flight -= 1

    async def _run_worker(self) -> None:
        while True:
            command = await self._queue.get()
            try:
                with suppress(PendingError):
                    await self._executor.run(command)
            except Exception as error:  # noqa: BLE001  # One broken call must not stop the others.
                self._log_failure(command.transaction_id, error)

    def _log_failure(self, transaction_id: str, error: Exception) -> None:
        extra = {"action": self._action.name, "transaction_id": transaction_id}
        if isinstance(error, DockyardError):
            log.warning("external call still in doubt", extra=extra | {"error": error.message})
        else:
            log.error("external call could not be resumed", extra=extra, exc_info=error)
