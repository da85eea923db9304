"""Retry with exponential backoff and full jitter, limited by attempts, a deadline and a retry budget.

See Brooker, "Exponential Backoff and Jitter", AWS, 2015.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

import tenacity
from msgspec.structs import replace
from opentelemetry import trace

from libs.kernel.errors import DockyardError, InDoubt, Unavailable
from libs.resilience.budget import RetryBudget
from libs.runtime.clock import Clock, SystemClock
from libs.runtime.request_context import current_request, serving
from libs.telemetry import names
from libs.telemetry.tracing import record_error

R = TypeVar("R")


async def retrying(
    work: Callable[[], Awaitable[R]],
    *,
    idempotent: bool,
    attempts_max: int,
    seconds_max: float,
    first_delay_seconds: float = 0.05,
    delay_seconds_max: float = 1.0,
    budget: RetryBudget | None = None,
    clock: Clock | None = None,
) -> R:
    """The work's result, trying again while it is Unavailable, and while in doubt if the work is idempotent.

    `seconds_max` is all the time there is (a deadline's `remaining_seconds`): no attempt begins or goes on after it.
    An error that says when to come back is not asked earlier. Raises the last error when attempts, time or the budget
    are used up, InDoubt when time ran out during an attempt, and anything else, a refusal above all, at once.
    """
    if seconds_max <= 0:
        raise Unavailable("there is no time left to try", code="deadline-passed")
    clock = clock or SystemClock()
    ends_at = clock.monotonic() + seconds_max
    if budget is not None:
        budget.called()
    limit = asyncio.timeout(seconds_max)
    try:
        async with limit:
            try:
                return await work()  # mostly that is all, and there is nothing to count
            except (Unavailable, InDoubt) as error:
                first = error
            jitter = tenacity.wait_random_exponential(first_delay_seconds, delay_seconds_max)
            retry = tenacity.AsyncRetrying(
                sleep=clock.sleep,
                retry=tenacity.retry_if_exception_type((Unavailable, InDoubt) if idempotent else Unavailable),
                wait=lambda state: max(jitter(state), _asked_to_wait(state)),
                stop=lambda state: (
                    state.attempt_number >= attempts_max
                    or clock.monotonic() + state.upcoming_sleep >= ends_at
                    or (budget is not None and not budget.may_retry())
                ),
                before_sleep=_record_retry,
                reraise=True,
            )
            # A loop, for tenacity called with a plain function that returns an awaitable would not await it.
            async for attempt in retry:
                number = attempt.retry_state.attempt_number
                with attempt:
                    if number == 1:
                        raise first
                    # The calls of a retry say that they are one; those of the first try were their request's.
                    with serving(replace(current_request(), attempt=number)):
                        return await work()
    except TimeoutError as error:
        if not limit.expired():
            raise
        raise InDoubt(f"no answer within {seconds_max:g} seconds", code="deadline-passed") from error
    raise AssertionError("tenacity ends with a result or an error")


def _record_retry(state: tenacity.RetryCallState) -> None:
    span = trace.get_current_span()
    if state.outcome is not None and isinstance(error := state.outcome.exception(), DockyardError):
        record_error(span, error)
    span.add_event(names.RETRY, {names.ATTEMPT: state.attempt_number + 1})


def _asked_to_wait(state: tenacity.RetryCallState) -> float:
    error = state.outcome.exception() if state.outcome is not None else None
    return (error.retry_after_seconds or 0.0) if isinstance(error, DockyardError) else 0.0
