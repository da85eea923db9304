"""A retry loop with exponential backoff, for background work that must survive database or broker outages."""

from collections.abc import Awaitable, Callable, Mapping

from dockyard.errors import InDoubtError, UnavailableError
from dockyard.runtime.clock import Clock, raise_if_cancelled
from dockyard.telemetry.logs import get_logger

INITIAL_BACKOFF_SECONDS = 0.2
BACKOFF_SECONDS_MAX = 5.0

log = get_logger(__name__)


async def retry_forever(
    step: Callable[[], Awaitable[None]], clock: Clock, operation: str, log_fields: Mapping[str, str]
) -> None:
    """Call `step` repeatedly until cancelled, with exponential backoff after each transient failure.

    `UnavailableError` and `InDoubtError` are retried, and other errors propagate. The first failure and the recovery
    are logged with `operation` and `log_fields`.
    """
    failures = 0
    while True:
        raise_if_cancelled()
        try:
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
