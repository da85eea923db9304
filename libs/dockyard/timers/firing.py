"""The jobs that fire timers and schedules.

A timer takes effect once because its handler's transaction deletes it, and rolls back if it is already gone.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple

from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.errors import DockyardError, RejectedError
from dockyard.handlers.executor import Executor
from dockyard.handlers.invocations import invoke_handlers
from dockyard.handlers.watchdog import Invocation
from dockyard.jobs.queue import MAX_FAILURES, JobKind, JobQueue
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.jobs.table import Job, JobReplacement, begin_jobs, replace_job
from dockyard.payload_notes import with_note
from dockyard.redaction import redact_code
from dockyard.telemetry import names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import child_span, restore_context, root_span, use_context
from dockyard.timers.scheduler import KIND_PREFIX, Scheduler, TimerCommand, is_generated_key
from dockyard.transaction import Transaction

RETRY = RetryPolicy(MAX_FAILURES, first_delay_seconds=1.0, max_delay_seconds=30.0)
POSTPONEMENT_SECONDS = 1.0

# Takes the key of a choreography's deadline that is due, outside any transaction, and returns True to postpone it.
WaitCheck = Callable[[str], Awaitable[bool]]

log = get_logger(__name__)


class Firing(NamedTuple):
    """One invocation of a handler for a job, with the `tx.id` that it gets and the change that finishes the job."""

    handler: Callable[[Transaction, Any], Awaitable[object]]
    argument: object
    transaction_id: str
    finish: JobReplacement


def declare_timers(
    context: FrameworkContext,
    command: TimerCommand[Any],
    must_wait: WaitCheck | None = None,
    *,
    is_deadline: bool = False,
) -> None:
    """Accept and fire the timers of a command. Call this at startup."""

    def prepare(timer: Job) -> Firing:
        request = command.request_codec.receive(with_note(timer.data, timer.note))
        finish = JobReplacement(timer.kind, timer.key, finishes=timer)
        return Firing(command.function, request, timer.key, finish)

    context.get(Scheduler).commands[command.name] = command
    declare_firing(
        context,
        KIND_PREFIX + command.name,
        command.timeout_seconds,
        prepare,
        must_wait=must_wait,
        is_deadline=is_deadline,
    )


def declare_firing(
    context: FrameworkContext,
    kind: str,
    timeout_seconds: float | None,
    prepare: Callable[[Job], Firing],
    ensure_job: Callable[[], Awaitable[None]] | None = None,
    *,
    must_wait: WaitCheck | None = None,
    is_deadline: bool = False,
) -> None:
    """Declare a kind of job that calls a handler in a transaction. A rejection finishes the job without an effect."""
    category, _, name = kind.partition(":")

    async def run_handler(unit: UnitOfWork, jobs: Sequence[Job]) -> list[None]:
        await begin_jobs(unit.connection, jobs)
        firing = prepare(jobs[0])
        unit.payloads.append(firing.argument)

        async def invoke() -> None:
            replace_job(unit, firing.finish)  # Before the handler, which may schedule a successor.
            is_anonymous = category == "schedule" or is_generated_key(jobs[0].key)
            tx = Transaction(unit, firing.transaction_id, name, is_anonymous=is_anonymous)
            await firing.handler(tx, firing.argument)

        (refusal,) = await invoke_handlers(unit, [Invocation(name, invoke, timeout_seconds)])
        if isinstance(refusal, RejectedError):
            replace_job(unit, firing.finish)
            code = redact_code(refusal.code, firing.argument)
            log.warning(
                "timer rejected",
                extra={"command": name, "key": firing.transaction_id, "code": code},
            )
        elif isinstance(refusal, DockyardError):
            raise refusal

        return [None]

    executor = Executor(context, f"{name} ({category})", run_handler, is_job=True)

    async def fire(job: Job) -> float | None:
        if must_wait and await must_wait(job.key):
            return POSTPONEMENT_SECONDS

        # A deadline belongs to its flow. Another timer may renew itself forever, so it only links to its cause.
        open_span = child_span if is_deadline else root_span
        attributes = {names.TRANSACTION_ID: job.key} if category == "timer" else None
        with (
            use_context(restore_context(job.traceparent)),
            open_span(f"{category} {name}", attributes=attributes) as span,
        ):
            job.span = span
            await executor.submit(job, key=job.id)
        return None

    job_kind = JobKind(
        kind,
        fire,
        "timers",
        RETRY,
        is_released_at_stop=True,
        max_concurrent_retries=executor.max_concurrent_retries,
        ensure_job=ensure_job,
    )
    context.get(JobQueue).declare(job_kind)
