"""Tests that `CohortScheduler` briefly delays new orders to form larger batches, but not under light load."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dockyard.batching.cohorts import (
    COHORT_SIZE_TARGET,
    LINGER_BATCH_DURATIONS,
    MAX_LINGER_SECONDS,
    SUCCESSOR_LINGER_SHARE,
    CohortScheduler,
)
from tests.support.fakes.manual_clock import ManualClock

BATCH_SECONDS = 0.005
LINGER_SECONDS = LINGER_BATCH_DURATIONS * BATCH_SECONDS


def make_scheduler(orders: int, replicas: int = 1) -> tuple[CohortScheduler, ManualClock]:
    clock = ManualClock()
    scheduler = CohortScheduler(clock.monotonic, lambda: replicas)
    scheduler.record_batch_duration(BATCH_SECONDS)
    scheduler.record_started(range(orders))
    return scheduler, clock


def next_cohort_size(scheduler: CohortScheduler) -> int:
    """Return the smallest number of queued orders for which the scheduler starts a batch without waiting."""
    return next(queued for queued in range(1, 1000) if not scheduler.linger_seconds(queued, 0.0))


@pytest.mark.parametrize("replicas", [1, 3, 20])
def test_single_client_never_waits(replicas: int) -> None:
    scheduler, _ = make_scheduler(0, replicas)
    for order in range(5):
        assert next_cohort_size(scheduler) == 1
        scheduler.record_started([order])
        scheduler.record_finished([order])


@pytest.mark.parametrize("replicas", [1, 3])
def test_one_slow_order_does_not_delay_new_orders(replicas: int) -> None:
    assert next_cohort_size(make_scheduler(1, replicas)[0]) == 1


def test_cohort_size_is_proportional_to_orders_in_flight() -> None:
    assert next_cohort_size(make_scheduler(16)[0]) == 11


def test_cohort_share_is_larger_with_several_replicas() -> None:
    assert next_cohort_size(make_scheduler(8, replicas=3)[0]) == 24


def test_cohort_starts_at_the_target_size() -> None:
    assert next_cohort_size(make_scheduler(500)[0]) == COHORT_SIZE_TARGET


def test_new_cohort_waits_for_successors_of_the_finished_one() -> None:
    scheduler, _ = make_scheduler(20, replicas=3)
    scheduler.record_finished(range(18))
    scheduler.record_finished([18, 19])
    assert next_cohort_size(scheduler) == 15


def test_wait_for_successors_expires() -> None:
    scheduler, clock = make_scheduler(20)
    scheduler.record_finished(range(20))
    assert scheduler.linger_seconds(1, 0.0) == SUCCESSOR_LINGER_SHARE * LINGER_SECONDS
    clock.advance(SUCCESSOR_LINGER_SHARE * LINGER_SECONDS)
    assert scheduler.linger_seconds(1, 0.0) == 0


def test_stalled_orders_do_not_delay_new_ones() -> None:
    scheduler, clock = make_scheduler(20)
    assert scheduler.linger_seconds(1, 0.0) == LINGER_SECONDS
    clock.advance(2.1 * LINGER_SECONDS)
    assert scheduler.linger_seconds(1, 0.0) == 0


@given(st.lists(st.floats(0, 60)), st.integers(0, 50), st.integers(1, 50), st.floats(0, 1))
def test_linger_never_exceeds_the_maximum(
    durations: list[float], finished: int, queued: int, waited: float
) -> None:
    scheduler, _ = make_scheduler(50)
    for seconds in durations:
        scheduler.record_batch_duration(seconds)
    scheduler.record_finished(range(finished))
    assert 0 <= scheduler.linger_seconds(queued, waited) <= max(MAX_LINGER_SECONDS - waited, 0)
