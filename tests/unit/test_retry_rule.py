"""Tests of the delays that the rule for failed attempts computes."""

from dockyard import RetryPolicy
from dockyard.jobs.retry_rule import FailureCause, decide_retry

POLICY = RetryPolicy(attempts_max=10, first_delay_seconds=1, delay_seconds_max=30)


def test_the_delay_doubles_with_each_failure_that_counts() -> None:
    delays = [decide_retry(POLICY, FailureCause.OWN, failures, 0).delay_seconds for failures in range(7)]
    assert delays == [1, 2, 4, 8, 16, 30, 30]


def test_the_delay_grows_with_the_length_of_an_outage() -> None:
    delays = [decide_retry(POLICY, FailureCause.OUTAGE, 0, seconds).delay_seconds for seconds in (0, 10, 3600)]
    assert delays == [1, 6, 30]
