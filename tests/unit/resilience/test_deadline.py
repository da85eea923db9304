from dockyard.resilience.deadline import Deadline


def test_remaining_time_counts_down() -> None:
    deadline = Deadline.after(2.5, 100.0)
    assert deadline.at == 102.5
    assert deadline.remaining_seconds(100.0) == 2.5
    assert deadline.remaining_seconds(102.25) == 0.25


def test_remaining_time_is_zero_after_the_deadline() -> None:
    deadline = Deadline.after(2.5, 100.0)
    assert deadline.remaining_seconds(160.0) == 0.0
