"""The pure rule that decides what follows a failed attempt: when to retry, whether it counts, and when to park."""

import math
from dataclasses import dataclass
from enum import Enum, auto

from dockyard.errors import ROLLOUT_WAIT_SECONDS

# For how long work may be throttled, or be the only one whose dependency is down, before its failures count.
OUTAGE_SECONDS_MAX = 86_400.0


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """The retry policy of a saga step or a job: exponential backoff from `first_delay_seconds` to `delay_seconds_max`.

    Attributes:
        attempts_max: The number of attempts that may fail at a reachable participant. Before the pivot it also limits,
            with a separate count, the attempts that find the participant unreachable.
        first_delay_seconds: The delay before the second attempt. Each further delay is twice as long.
        delay_seconds_max: The longest delay.
    """

    attempts_max: int = 10
    first_delay_seconds: float = 0.1
    delay_seconds_max: float = 5.0

    def delay_seconds(self, attempt: int) -> float:
        """Return the seconds of exponential backoff before an attempt. Attempt 1 has no delay."""
        if attempt <= 1:
            return 0.0
        return min(self.first_delay_seconds * 2.0 ** min(attempt - 2, 30), self.delay_seconds_max)


class FailureCause(Enum):
    """The reasons for which an attempt fails.

    Attributes:
        OWN: The work's own fault, such as a bug, a handler's timeout, or a refusal.
        OUTAGE: A dependency is unavailable, and no other work of this kind succeeds either.
        PARTIAL_OUTAGE: A dependency is unavailable, although other work of this kind succeeds.
        THROTTLED: A dependency has asked its caller to wait.
        ROLLOUT: This release cannot read the work, but another may.
    """

    OWN = auto()
    OUTAGE = auto()
    PARTIAL_OUTAGE = auto()
    THROTTLED = auto()
    ROLLOUT = auto()


# An attempt counts if the work has been failing for at least this long.
UNCOUNTED_SECONDS = {
    FailureCause.OWN: 0.0,
    FailureCause.OUTAGE: math.inf,
    FailureCause.PARTIAL_OUTAGE: OUTAGE_SECONDS_MAX,
    FailureCause.THROTTLED: OUTAGE_SECONDS_MAX,
    FailureCause.ROLLOUT: ROLLOUT_WAIT_SECONDS,
}


@dataclass(frozen=True, slots=True)
class RetryDecision:
    """The decision after a failed attempt. If it `parks`, the work waits for an operator."""

    counts: bool
    delay_seconds: float
    parks: bool


def decide_retry(
    policy: RetryPolicy, cause: FailureCause, failures: int, failing_seconds: float, wait_seconds: float = 0.0
) -> RetryDecision:
    """Decide what follows a failed attempt.

    The delay doubles with each attempt that counts. Otherwise it is half the time for which the work has been failing.

    Args:
        policy: The limits of the attempts and the delays.
        cause: Why the attempt has failed.
        failures: The earlier attempts that have counted.
        failing_seconds: The time since the first of the failed attempts.
        wait_seconds: The delay that a dependency has asked for. It may exceed the policy's longest.
    """
    counts = failing_seconds >= UNCOUNTED_SECONDS[cause]
    outage_seconds = min(policy.first_delay_seconds + failing_seconds / 2, policy.delay_seconds_max)
    backoff_seconds = policy.delay_seconds(failures + 2) if counts else outage_seconds
    return RetryDecision(counts, max(backoff_seconds, wait_seconds), counts and failures + 1 >= policy.attempts_max)
