"""The jobs that fire timers.

A timer takes effect once because its handler's transaction deletes it, and rolls back if it is already gone.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.errors import DockyardError, RejectedError
from dockyard.execution.executor import Executor
from dockyard.execution.invocations import invoke_handlers
from dockyard.execution.watchdog import Invocation
from dockyard.jobs.queue import FAILURES_MAX, JobKind, JobQueue
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.jobs.table import Job, JobReplacement, begin_jobs, replace_job
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import child_span, restore_context, use_context
from dockyard.timers.scheduler import KIND_PREFIX, Scheduler, TimerCommand
from dockyard.transaction import Transaction

RETRY = RetryPolicy(FAILURES_MAX, first_delay_seconds=1.0, delay_seconds_max=30.0)

log = get_logger(__name__)


def declare_timers(context: ServiceContext, command: TimerCommand[Any]) -> None:
    """Accept and fire the timers of a command. Call this at startup."""
    executor = Executor(context, f"{command.name} (timer)", partial(_run_handler, command))

    async def fire(timer: Job) -> None:
        with use_context(restore_context(timer.traceparent)), child_span(f"timer {command.name}"):
            await executor.submit(timer)

    context.get(Scheduler).commands[command.name] = command
    context.get(JobQueue).declare(JobKind(KIND_PREFIX + command.name, fire, "timers", RETRY))


async def _run_handler(command: TimerCommand[Any], unit: UnitOfWork, timers: Sequence[Job]) -> list[None]:
    (timer,) = timers
    await begin_jobs(unit.connection, timers)
    request = command.request_codec.receive(timer.data)
    finish = partial(replace_job, unit, JobReplacement(timer.kind, timer.key, finishes=timer))

    async def invoke() -> None:
        finish()  # Before the handler, which may schedule a successor.
        await command.function(Transaction(unit, timer.key, command.name), request)

    (refusal,) = await invoke_handlers(unit, [Invocation(command.name, invoke, command.timeout_seconds)])
    if isinstance(refusal, RejectedError):
        finish()
        log.warning("timer rejected", extra={"command": command.name, "key": timer.key, "code": refusal.code})
    elif isinstance(refusal, DockyardError):
        raise refusal
    return [None]
