"""Tests of what the end of a request teaches the limit.

`tests/framework/guarantees/simulation` tests the limit under load.
"""

import asyncio
from contextlib import nullcontext, suppress

import httpx
import pytest
from fastapi import HTTPException
from prometheus_client import REGISTRY

from dockyard.errors import HandlerTimeoutError, NotFoundError
from dockyard.resilience.admission import AdmissionController
from dockyard.resilience.concurrency_limit import INITIAL_LIMIT, MIN_ROUND_SAMPLES
from tests.support.fakes.manual_clock import ManualClock


class SerialRequests:
    def __init__(self) -> None:
        self._clock = ManualClock()
        self._controller = AdmissionController("serial", clock=self._clock, min_concurrency=3)

    async def run_round(self, seconds: float, error: BaseException | None = None) -> float | None:
        """Run one round of requests, which raise `error` if there is one, and return the new limit."""
        for _ in range(MIN_ROUND_SAMPLES):
            with suppress(type(error)) if error else nullcontext():
                async with self._controller.slot():
                    self._clock.advance(seconds)
                    if error:
                        raise error
        return REGISTRY.get_sample_value("dockyard_concurrency_limit", {"component": "serial"})


def translated_timeout() -> HTTPException:
    error = HTTPException(503)
    error.__context__ = TimeoutError()
    return error


@pytest.mark.parametrize(
    "error",
    [
        TimeoutError(),
        asyncio.CancelledError(),
        httpx.PoolTimeout("no connection"),
        HandlerTimeoutError("too slow"),
        HTTPException(504),
        ExceptionGroup("tasks", [TimeoutError()]),
        translated_timeout(),
    ],
    ids=repr,
)
async def test_timeouts_lower_the_limit_to_its_minimum_and_successes_restore_it(
    error: BaseException,
) -> None:
    requests = SerialRequests()

    assert [await requests.run_round(0.5, error) for _ in range(5)] == [16, 8, 4, 3, 3]
    assert await requests.run_round(0.001) == INITIAL_LIMIT


@pytest.mark.parametrize(
    "error", [NotFoundError("no such trip"), HTTPException(400), KeyError("a bug")], ids=repr
)
async def test_quick_errors_neither_lower_nor_raise_the_limit(error: Exception) -> None:
    requests = SerialRequests()
    lowered = await requests.run_round(0.5, TimeoutError())

    assert await requests.run_round(0.001, error) == lowered


async def test_a_client_cannot_lower_the_limit_with_very_short_deadlines() -> None:
    requests = SerialRequests()
    await requests.run_round(0.1)

    assert await requests.run_round(0.001, TimeoutError()) == INITIAL_LIMIT
