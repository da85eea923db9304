"""New work waits until it is a fair part of all, never for long, and not at all where there is little to do."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from libs.runtime.waves import SUCCESSORS_SHARE, WAIT_BATCHES, WAIT_SECONDS_MAX, WAVE_ROWS_ENOUGH, Waves
from tests.fakes.manual_clock import ManualClock

BATCH_SECONDS = 0.005
WAIT_SECONDS = WAIT_BATCHES * BATCH_SECONDS


def under_way(orders: int, processes: int = 1) -> tuple[Waves, ManualClock]:
    clock = ManualClock()
    waves = Waves(clock.monotonic, lambda: processes)
    waves.took(BATCH_SECONDS)
    waves.began(range(orders))
    return waves, clock


def next_wave(waves: Waves) -> int:
    """How many have come, one after the other, when they set out."""
    return next(waiting for waiting in range(1, 1000) if not waves.gather(waiting, 0.0))


@pytest.mark.parametrize("processes", [1, 3, 20])
def test_a_customer_who_is_alone_never_waits(processes: int) -> None:
    waves, _ = under_way(0, processes)
    for order in range(5):
        assert next_wave(waves) == 1
        waves.began([order])
        waves.ended([order])


@pytest.mark.parametrize("processes", [1, 3])
def test_one_slow_order_keeps_nobody_waiting(processes: int) -> None:
    assert next_wave(under_way(1, processes)[0]) == 1


def test_new_orders_wait_until_they_are_nearly_as_many_as_those_under_way() -> None:
    assert next_wave(under_way(16)[0]) == 11


def test_one_of_several_processes_has_one_wave() -> None:
    assert next_wave(under_way(8, processes=3)[0]) == 24


def test_a_large_wave_waits_for_no_more_company() -> None:
    assert next_wave(under_way(500)[0]) == WAVE_ROWS_ENOUGH


def test_the_first_customer_who_comes_back_waits_for_the_others_of_the_wave() -> None:
    waves, _ = under_way(20, processes=3)
    waves.ended(range(18))
    waves.ended([18, 19])
    assert next_wave(waves) == 15


def test_customers_who_do_not_come_back_are_waited_for_a_moment_only() -> None:
    waves, clock = under_way(20)
    waves.ended(range(20))
    assert waves.gather(1, 0.0) == SUCCESSORS_SHARE * WAIT_SECONDS
    clock.advance(SUCCESSORS_SHARE * WAIT_SECONDS)
    assert waves.gather(1, 0.0) == 0


def test_orders_that_are_held_up_elsewhere_are_not_waited_for() -> None:
    waves, clock = under_way(20)
    assert waves.gather(1, 0.0) == WAIT_SECONDS
    clock.advance(2.1 * WAIT_SECONDS)
    assert waves.gather(1, 0.0) == 0


@given(st.lists(st.floats(0, 60)), st.integers(0, 50), st.integers(1, 50), st.floats(0, 1))
def test_no_wait_is_longer_than_the_longest(took: list[float], ended: int, waiting: int, waited: float) -> None:
    waves, _ = under_way(50)
    for seconds in took:
        waves.took(seconds)
    waves.ended(range(ended))
    assert 0 <= waves.gather(waiting, waited) <= max(WAIT_SECONDS_MAX - waited, 0)
