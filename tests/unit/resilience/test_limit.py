"""What an adaptive limit learns; `tests/simulation/test_limit.py` shows what comes of it."""

from libs.resilience.limit import LEAST, SAMPLES_KEPT, AdaptiveLimit
from tests.fakes.manual_clock import ManualClock

ALONE_SECONDS, TOGETHER_SECONDS = 0.02, 0.3


def test_work_that_comes_and_goes_together_does_not_wear_the_limit_out() -> None:
    """The first of a group finds nobody there, and is not alone for all that."""
    clock = ManualClock()
    limit = AdaptiveLimit("orders", most=500, seconds_max=60, clock=clock)
    for number in range(SAMPLES_KEPT):
        limit.enter(number)
        clock.advance(ALONE_SECONDS)
        limit.leave(number)
    for _ in range(100):
        clock.advance(0.001)
        group = range(limit.limit)
        for number in group:
            limit.enter(number)
            clock.advance(0.0001)
        clock.advance(TOGETHER_SECONDS)
        for number in group:
            limit.leave(number)
        limit.refuse()
    assert limit.limit <= LEAST


def test_a_flood_is_over_when_most_are_taken_again() -> None:
    limit = AdaptiveLimit("orders", most=500, seconds_max=60, clock=ManualClock())
    flooded = []
    for taken, refused in ((9, 1), (1, 2), (9, 1)):
        for _ in range(100):
            for key in range(taken):
                limit.enter(key)
            for _ in range(refused):
                limit.refuse()
        flooded.append(limit.is_flooded)
    assert flooded == [False, True, False]


def test_who_is_refused_in_a_burst_after_quiet_times_does_not_stay_away_for_long() -> None:
    clock = ManualClock()
    limit = AdaptiveLimit("orders", most=500, seconds_max=60, clock=clock)

    def burst() -> float:
        """How long the last of five hundred is told to stay away."""
        group = range(limit.limit)
        for number in group:
            limit.enter(number)
        longest = max(limit.refuse() for _ in range(500))
        clock.advance(TOGETHER_SECONDS)
        for number in group:
            limit.leave(number)
        return longest

    for number in range(SAMPLES_KEPT):
        limit.enter(number)
        clock.advance(ALONE_SECONDS)
        limit.leave(number)
        clock.advance(10)
    assert burst() <= 1
    for seconds in (60, 1, 1, 1, 60, 1, 1):
        clock.advance(seconds)
        assert burst() <= 1.01 * 500 / (LEAST / TOGETHER_SECONDS)
