"""Tests of `RestartPolicy`: exponential backoff with jitter between restarts of a crashed process."""

from hypothesis import given
from hypothesis import strategies as st

from dockyard.process.restart_policy import RestartPolicy

POLICY = RestartPolicy(initial_delay_seconds=0.1, max_delay_seconds=5.0, stable_seconds=10.0)


def test_consecutive_crashes_back_off_exponentially() -> None:
    assert [POLICY.delay_seconds(crashes) for crashes in range(1, 9)] == [
        0.1,
        0.2,
        0.4,
        0.8,
        1.6,
        3.2,
        5.0,
        5.0,
    ]


@given(st.integers(min_value=1))
def test_delay_is_capped(crashes: int) -> None:
    assert 0 < POLICY.delay_seconds(crashes) <= 5.0


def test_stable_run_resets_the_crash_count() -> None:
    assert POLICY.count_consecutive_crashes(7, uptime_seconds=10.0) == 1
    assert POLICY.count_consecutive_crashes(7, uptime_seconds=9.9) == 8


def test_jitter_spreads_restarts() -> None:
    assert [POLICY.delay_seconds(7, jitter) for jitter in (0.0, 0.5, 1.0)] == [2.5, 3.75, 5.0]
