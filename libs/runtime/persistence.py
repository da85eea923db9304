"""Loops that outlive what they depend on: the database and the broker go away, and come back."""

from collections.abc import Awaitable, Callable, Mapping

from libs.kernel.errors import InDoubt, Unavailable
from libs.runtime.clock import Clock, heed_cancellation
from libs.telemetry.logs import get_logger

FIRST_PAUSE_SECONDS = 0.2
PAUSE_SECONDS_MAX = 5.0

log = get_logger(__name__)


async def again_and_again(
    step: Callable[[], Awaitable[None]], clock: Clock, what: str, about: Mapping[str, str]
) -> None:
    """Takes step after step until cancelled. One that fails because a peer is away is taken again, later and later."""
    failures = 0
    while True:
        heed_cancellation()
        try:
            await step()
        except (Unavailable, InDoubt) as error:
            failures += 1
            if failures == 1:
                log.warning("held up", extra={"operation": what, **about, "error": error.message})
            await clock.sleep(min(FIRST_PAUSE_SECONDS * 2 ** min(failures - 1, 10), PAUSE_SECONDS_MAX))
            continue
        if failures:
            log.info("goes on", extra={"operation": what, **about, "failures": failures})
        failures = 0
