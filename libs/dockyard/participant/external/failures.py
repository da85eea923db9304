"""Failed calls to an outside system: their backoff, and when they are parked for an operator. See ADR 77.

A failure is the call's own unless an outage explains it. Only own failures park a call soon, so that an outage ends
without an operator.
"""

from contextlib import suppress
from datetime import datetime

import httpx
from sqlalchemy import DateTime, Double, bindparam, text

from dockyard.core.context import ServiceContext
from dockyard.errors import DockyardError, HandlerTimeoutError, InDoubtError, UnavailableError
from dockyard.execution.barrier import BarrierKey
from dockyard.participant.external.functions import ManualActionRequiredError, NotRepeatableError
from dockyard.participant.external.plan import CallKind
from dockyard.payloads import to_safe_text
from dockyard.resilience.failure_classification import as_failure, requested_wait_seconds
from dockyard.telemetry.logs import get_logger

FAILURES_MIN = 5
BACKOFF_SECONDS_MAX = 300
# An outage that lasts this long needs an operator, even if the call's key is still valid.
OUTAGE_SECONDS_MAX = 86_400

# True for a refusal, or if the function has worked for another call since this one last failed.
_IS_OWN = "(:is_refusal OR coalesce(failed_at < now() - make_interval(secs => :seconds_since_success), false))"
_SECONDS_FAILING = "coalesce(extract(epoch FROM now() - failing_since)::float8, 0)"
# The delay is a quarter of the time that the call has been failing, however often its caller retries. A pending call
# is not parked before its deadline, which already bounds its polls.
RECORD_FAILURE = text(
    f"""
    UPDATE dockyard.external_calls
       SET call_id = coalesce(call_id, nextval('dockyard.jobs_id_seq')),
           error = :error, failures = failures + 1, own_failures = own_failures + {_IS_OWN}::int,
           failing_since = coalesce(failing_since, now()), failed_at = now(),
           open_attempts = greatest(open_attempts - :ended_attempts, 0),
           throttled_until = CASE WHEN :wait_seconds > 0 THEN now() + make_interval(secs => :wait_seconds) END,
           leased_until = now() + make_interval(secs => greatest(:wait_seconds,
               least(greatest(floor({_SECONDS_FAILING} / 4), :delay_seconds_min), {BACKOFF_SECONDS_MAX}))),
           parked = :is_final OR coalesce(pending_until <= now(), true) AND (
               {_IS_OWN} AND own_failures + 1 >= {FAILURES_MIN} AND {_SECONDS_FAILING} >= :park_after_seconds
               OR failures + 1 >= {FAILURES_MIN} AND {_SECONDS_FAILING} >= {OUTAGE_SECONDS_MAX}) OR parked
     WHERE (transaction_id, step, operation) = (:transaction_id, :step, :operation)
       AND leased_until = coalesce(:lease, leased_until)
    RETURNING parked
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(
    bindparam("lease", type_=DateTime(timezone=True)),
    bindparam("seconds_since_success", type_=Double),
    bindparam("wait_seconds", type_=Double),
)

log = get_logger(__name__)


def parked_error(action: str) -> InDoubtError:
    """Return the error for a command whose call is parked. It has no retry delay, so a saga counts it and parks too."""
    return InDoubtError(
        f"the outside call of {action} is parked for an operator: see `dockyard dead-letters list`",
        code="call-parked",
    )


class FailureRecorder:
    """The writer of one external action's failed attempts."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._succeeded_at: dict[CallKind | None, float] = {}

    def note_success(self, kind: CallKind | None) -> None:
        """Remember that the outside system has answered a function, which is therefore not in an outage."""
        self._succeeded_at[kind] = self._context.clock.monotonic()

    async def record(
        self, key: BarrierKey, error: Exception, *, kind: CallKind | None = None, lease: datetime | None = None
    ) -> None:
        """Count a failed attempt, and delay or park its call. This does nothing while the database is unavailable.

        Args:
            key: The row of the call.
            error: Why the attempt failed.
            kind: The function, if the attempt had begun to call it.
            lease: If given, the failure counts only if nothing has replaced this lease, such as an earlier record.
        """
        settings, failure, message = self._context.settings, as_failure(error), _describe(error)
        is_outage = isinstance(failure, UnavailableError) and not isinstance(failure, HandlerTimeoutError)
        wait_seconds = requested_wait_seconds(error)
        succeeded_at = None if is_outage or wait_seconds else self._succeeded_at.get(kind)
        values = {
            "transaction_id": key.transaction_id,
            "step": key.step,
            "operation": key.operation.value,
            "lease": lease,
            "error": message,
            "is_final": isinstance(error, NotRepeatableError),
            "wait_seconds": wait_seconds,
            "is_refusal": (failure is None and not wait_seconds) or isinstance(failure, ManualActionRequiredError),
            "seconds_since_success": None if succeeded_at is None else self._context.clock.monotonic() - succeeded_at,
            "ended_attempts": int(kind is not None),
            "delay_seconds_min": min(settings.recovery_min_age_seconds, settings.recovery_interval_seconds),
            "park_after_seconds": settings.call_park_after_seconds,
        }
        with suppress(UnavailableError, InDoubtError):
            if any(row.parked for row in await self._context.database.execute_write(RECORD_FAILURE, values)):
                extra = {"transaction_id": key.transaction_id, "step": key.step, "error": message}
                log.error("external call parked", extra=extra)


def _describe(error: Exception) -> str:
    """Describe an error for operators. The text of another library's error may quote the request, and is left out."""
    if isinstance(error, DockyardError):
        return to_safe_text(f"{error.code}: {error.message}")
    if isinstance(error, httpx.HTTPStatusError):
        return f"the outside system responded with {error.response.status_code}"
    return f"{type(error).__name__}; see the service's log"
