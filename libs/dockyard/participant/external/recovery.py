"""The jobs of an external action: calls that an event has started, calls in doubt, and polls. See ADR 12.

Each row of `external_calls` has one job, which is added and deleted with it. A call that finishes at its caller's first
attempt is therefore never claimed. Only the job's attempts count as failures, however often a caller retries.
"""

from contextlib import suppress

from dockyard.context.framework_context import FrameworkContext
from dockyard.errors import (
    InDoubtError,
    ManualActionRequiredError,
    NotRepeatableError,
    PendingError,
)
from dockyard.jobs.queue import MAX_FAILURES, MIN_LEASE_SECONDS, JobKind, JobQueue, UncountedError
from dockyard.jobs.retry_rule import MAX_OUTAGE_SECONDS, RetryPolicy
from dockyard.jobs.table import Job
from dockyard.participant.external.call_table import KIND_PREFIX, UnfinishedCall, load_calls
from dockyard.participant.external.calls import ExternalExecutor
from dockyard.participant.external.failures import reporting_in_doubt
from dockyard.participant.external.plan import FORWARD_KINDS
from dockyard.participant.termination import CoordinatorDirectory
from dockyard.telemetry.tracing import restore_context

MAX_CONCURRENT_CALLS = 64
MAX_BACKOFF_SECONDS = 300.0
# A command that waits for another call of its step becomes due when that call ends. It also looks this often.
BLOCKED_CHECK_SECONDS = 60.0


def declare_recovery(context: FrameworkContext, executor: ExternalExecutor) -> None:
    """Finish an action's calls for which no caller waits. Call this at startup."""
    action = executor.functions.action
    settings = context.settings

    async def resume(job: Job) -> float | None:
        transaction_id = job.attributes["subject"]
        with reporting_in_doubt(action.name, transaction_id):
            async with context.database.read() as connection:
                calls = await load_calls(connection, action, transaction_id, job.attributes["step"])

        call = calls.get(job.attributes["operation"])
        if call is None:
            return None
        if call.kind is None and any(map(_blocks_others, calls.values())):
            return BLOCKED_CHECK_SECONDS

        is_in_flight = call.attempt_age_seconds < executor.functions.max_attempt_seconds
        may_be_dropped = (
            executor.functions.service_clients_only
            and call.kind in FORWARD_KINDS
            and not call.is_pending
        )
        if call.has_saga and is_in_flight and may_be_dropped:
            # The attempt may turn out to have had no effect.
            return settings.recovery_interval_seconds

        if call.has_saga and call.is_unprocessed:
            # Leave the retry to the saga, which may have decided to compensate. A saga that gives up a step without a
            # compensation sends no command, so drop the call once it is old enough. A parked saga still needs it.
            is_old = call.failure_age_seconds > MAX_OUTAGE_SECONDS
            if is_old and await _has_saga_ended(context, call):
                await executor.drop(call.command)
            return BLOCKED_CHECK_SECONDS

        call.command.trace_context = restore_context(job.traceparent)
        failed_at = context.clock.monotonic() - call.failure_age_seconds
        try:
            with suppress(PendingError):
                await executor.run(call.command)
        except InDoubtError as error:
            others_succeed = executor.has_answered(call, failed_at)
            raise _attribute(error, call, others_succeed=others_succeed) from error
        return None

    delay_seconds = min(settings.recovery_min_age_seconds, settings.recovery_interval_seconds)
    kind = JobKind(
        KIND_PREFIX + action.name,
        resume,
        "external calls",
        RetryPolicy(MAX_FAILURES, delay_seconds, MAX_BACKOFF_SECONDS),
        lease_seconds=max(settings.recovery_min_age_seconds, MIN_LEASE_SECONDS),
        max_concurrency=MAX_CONCURRENT_CALLS,
        park_after_seconds=settings.call_park_after_seconds,
    )
    context.get(JobQueue).declare(kind)


async def _has_saga_ended(context: FrameworkContext, call: UnfinishedCall) -> bool:
    coordinator = context.get(CoordinatorDirectory).get(call.command.coordinator)
    return bool(await coordinator.list_ended([call.command.transaction_id]))


def _blocks_others(call: UnfinishedCall) -> bool:
    """Return whether a waiting command can neither drop nor cancel a call."""
    return (
        call.kind is not None
        and not call.is_unprocessed
        and (call.is_parked or not call.is_pending)
    )


def _attribute(error: InDoubtError, call: UnfinishedCall, *, others_succeed: bool) -> InDoubtError:
    """Return the error in the class that tells the job queue whether the failure is the call's own."""
    error_class = type(error)
    if call.is_pending and not call.has_timed_out and error_class is not NotRepeatableError:
        error_class = UncountedError  # The deadline already bounds its polls.
    elif error_class is InDoubtError and not error.retry_after_seconds and others_succeed:
        error_class = ManualActionRequiredError

    return error_class(
        error.message, code=error.code, retry_after_seconds=error.retry_after_seconds
    )
