"""A retry loop with exponential backoff, for background work that must survive database or broker outages."""

from collections.abc import Awaitable, Callable, Mapping

from dockyard.errors import InDoubtError, UnavailableError
from dockyard.runtime import progress
from dockyard.runtime.clock import Clock, fail_on_stray_cancellation, raise_if_cancelled
from dockyard.telemetry.logs import get_logger

INITIAL_BACKOFF_SECONDS = 0.2
BACKOFF_SECONDS_MAX = 5.0

log = get_logger(__name__)


async def retry_forever(
    step: Callable[[], Awaitable[None]],
    clock: Clock,
    operation: str,
    log_fields: Mapping[str, str],
    *,
    step_seconds_max: float = progress.ROUND_SECONDS_MAX,
) -> None:
    """Call `step` repeatedly until cancelled, with exponential backoff after each transient failure.

    `UnavailableError` and `InDoubtError` are retried, and other errors propagate. So does a `CancelledError` in a task
    that was not cancelled, as `StrayCancellationError`.

    Args:
        step: One round of the work.
        clock: Times the backoff.
        operation: Names the work in metrics, and in the log entries for the first failure and the recovery.
        log_fields: Further fields of those entries. Their values are part of the name in metrics.
        step_seconds_max: A step that takes longer, including its sleeps, counts as stuck and fails `/readyz`. Defaults
            to two minutes. `math.inf` turns the check off.
    """
    worker = " ".join([operation, *log_fields.values()])
    failures = 0
    while True:
        raise_if_cancelled()
        try:
            with progress.expect(worker, step_seconds_max), fail_on_stray_cancellation():
                await step()
        except (UnavailableError, InDoubtError) as error:
            failures += 1
            if failures == 1:
                log.warning(
                    "background operation failed; retrying",
                    extra={"operation": operation, **log_fields, "error": error.message},
                )
            await clock.sleep(min(INITIAL_BACKOFF_SECONDS * 2 ** min(failures - 1, 10), BACKOFF_SECONDS_MAX))
            continue
        if failures:
            log.info(
                "background operation recovered", extra={"operation": operation, **log_fields, "failures": failures}
            )
        failures = 0
