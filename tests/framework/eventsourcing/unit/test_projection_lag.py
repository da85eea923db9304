"""Tests of computing how far a read model (projection) lags behind the event store, and how long it is blocked."""

from dockyard.eventsourcing.projector import LagTracker
from dockyard.eventsourcing.store import EventPage


def page(reached: int, settled: int, newest: int) -> EventPage:
    return EventPage([], reached, settled, newest)


def test_a_caught_up_projection_has_no_lag() -> None:
    tracker = LagTracker(0)
    tracker.record(10, page(5, 5, 5))
    assert (tracker.lag_seconds(10), tracker.blocked_seconds(10)) == (0, 0)


def test_an_idle_projection_lags_only_if_it_stops_polling() -> None:
    tracker = LagTracker(0)
    tracker.record(10, page(5, 5, 5))
    assert (tracker.lag_seconds(12), tracker.lag_seconds(50)) == (0, 40)


def test_lag_stays_constant_for_a_projection_that_keeps_pace() -> None:
    tracker = LagTracker(0)
    for second in range(1, 100):
        tracker.record(second, page(second * 10, second * 10, second * 10 + 1))
    assert tracker.lag_seconds(99) == 1


def test_lag_grows_while_a_projection_is_stalled() -> None:
    tracker = LagTracker(0)
    tracker.record(1, page(5, 5, 5))
    for second in range(2, 10):
        tracker.record(second, page(5, 9, 9))
    assert tracker.lag_seconds(10) == 9


def test_blocked_time_grows_while_one_writer_stays_open() -> None:
    tracker = LagTracker(0)
    for second in range(1, 9):
        tracker.record(second, page(3, 3, 3 + second))
    assert tracker.blocked_seconds(9) == 8
    tracker.record(9, page(7, 7, 12))
    assert tracker.blocked_seconds(10) == 1
    tracker.record(10, page(12, 12, 12))
    assert tracker.blocked_seconds(11) == 0
