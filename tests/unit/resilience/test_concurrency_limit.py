"""Unit tests of the adaptive concurrency limit. `tests/simulation/test_concurrency_limit.py` tests it under load."""

import math

from dockyard.resilience.concurrency_limit import LIMIT_MIN, PROBE_SECONDS_MAX, SAMPLES_MIN, AdaptiveConcurrencyLimit
from tests.fakes.manual_clock import ManualClock

NO_LOAD_SECONDS, BATCH_SECONDS = 0.02, 0.3


def test_the_first_work_of_a_batch_is_not_a_no_load_sample() -> None:
    """Check that the concurrency limit does not treat the first request of a burst as a no-load latency sample.

    That request starts with nothing else in flight. Counting it would raise the latency target, and the limit with it.
    """
    clock = ManualClock()
    limit = AdaptiveConcurrencyLimit(limit_max=500, latency_seconds_max=60, clock=clock)
    for key in range(SAMPLES_MIN):
        limit.start(key)
        clock.advance(NO_LOAD_SECONDS)
        limit.finish(key, sample=True)

    for _ in range(100):
        clock.advance(0.001)
        while limit.has_free_slot():
            limit.start(len(limit.in_flight))
            clock.advance(0.0001)
        clock.advance(BATCH_SECONDS)
        for started in list(limit.in_flight):
            limit.finish(started, sample=True)

    assert limit.limit == LIMIT_MIN


def test_a_probe_that_gets_few_samples_is_not_repeated_soon() -> None:
    clock = ManualClock()
    limit = AdaptiveConcurrencyLimit(limit_max=500, latency_seconds_max=60, clock=clock)
    probing_rounds = 0
    for _ in range(50):
        limit.probe_if_stale()
        probing_rounds += limit.limit < LIMIT_MIN
        while limit.has_free_slot():
            limit.start(len(limit.in_flight))
        clock.advance(BATCH_SECONDS)
        for started in list(limit.in_flight):
            limit.finish(started, sample=True)

    assert probing_rounds == math.ceil(PROBE_SECONDS_MAX / BATCH_SECONDS)
