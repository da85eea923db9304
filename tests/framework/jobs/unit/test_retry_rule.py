"""Tests of the delays that the rule for failed attempts computes."""

from dockyard import RetryPolicy
from dockyard.jobs.retry_rule import (
    UNCOUNTED_SECONDS,
    AttemptFailure,
    FailureCause,
    FailureLimits,
    RetryDecision,
    decide_retry,
)

POLICY = RetryPolicy(max_attempts=10, first_delay_seconds=1, max_delay_seconds=30)


def decide(cause: FailureCause, failures: int, seconds: float) -> RetryDecision:
    return decide_retry(
        POLICY, FailureLimits(UNCOUNTED_SECONDS, 300), AttemptFailure(cause, failures, seconds)
    )


def test_the_delay_doubles_with_each_failure_that_counts() -> None:
    assert [decide(FailureCause.OWN, failures, 0).delay_seconds for failures in range(7)] == [
        1,
        2,
        4,
        8,
        16,
        30,
        30,
    ]


def test_the_delay_grows_with_the_length_of_an_outage() -> None:
    assert [decide(FailureCause.OUTAGE, 0, seconds).delay_seconds for seconds in (0, 10, 3600)] == [
        1,
        6,
        30,
    ]


def test_work_is_parked_after_its_attempts_and_its_time() -> None:
    assert [decide(FailureCause.OWN, *past).parks for past in ((8, 300), (9, 299), (9, 300))] == [
        False,
        False,
        True,
    ]
    assert decide(FailureCause.FINAL, 0, 0).parks
