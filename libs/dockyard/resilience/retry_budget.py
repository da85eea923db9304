"""A retry budget (Finagle, 2014): a limit on the retries of all calls to one dependency together.

Without it, four attempts per call put four times the load on a failing dependency, which can keep it from recovering.
See docs/patterns.md.
"""

from dockyard.runtime.clock import Clock

# The budget grows by this many retries per call or per second, whichever is more.
RETRIES_PER_CALL = 0.1
RETRIES_PER_SECOND = 3.0
BALANCE_MAX = 10.0


class RetryBudget:
    """A token bucket that limits retries: calls and elapsed time add tokens, and each retry takes one.

    The bucket starts full.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._balance = BALANCE_MAX
        self._deposited = 0.0
        self._updated_at = clock.monotonic()

    def deposit(self) -> None:
        """Add a fraction of a retry to the retry budget. Each call to the dependency does so on its first attempt."""
        self._deposited += RETRIES_PER_CALL

    def try_withdraw(self) -> bool:
        """Take one retry from the retry budget and return True, or return False if the budget is exhausted."""
        now = self._clock.monotonic()
        earned = max(self._deposited, (now - self._updated_at) * RETRIES_PER_SECOND)
        self._balance = min(self._balance + earned, BALANCE_MAX)
        self._deposited, self._updated_at = 0.0, now
        if self._balance < 1:
            return False
        self._balance -= 1
        return True
