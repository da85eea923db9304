"""The generic cell rate algorithm (GCRA, ITU-T I.371): a rate limit whose state is one number per client.

That number is the theoretical arrival time: the time by which a client that keeps to the rate would have sent all its
requests so far. It may be at most one window ahead of the clock, so a client can use its whole quota at once.
See docs/patterns/rate-limiting.md.
"""

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass

from dockyard.errors import RateLimitedError

MICROSECONDS_PER_SECOND = 1_000_000


def decide(policy: RateLimitPolicy, arrival_us: int, now_us: int) -> RateLimitDecision:
    """Decide whether a request is within its rate limit, given the client's theoretical arrival time (GCRA).

    The caller stores the client's new arrival time, which is `now_us` plus the decision's `reset_us`.
    """
    ahead_us = max(arrival_us - now_us, 0)

    # An arrival time is more than one window ahead only if the clock was set back.
    return RateLimitDecision(policy, min(ahead_us, policy.window_us))


@dataclass(frozen=True, slots=True)
class RateLimitDecision:
    """A rate limiter's decision on one request, with the client's remaining quota.

    Attributes:
        policy: The rate limit that was applied.
        ahead_us: The lead of the client's theoretical arrival time over the clock before this request, in microseconds.
    """

    policy: RateLimitPolicy
    ahead_us: int

    @property
    def retry_after_seconds(self) -> float:
        """The time until the rate limit allows the client's next request, or 0 if this request is allowed."""
        # The rule: each request adds one interval to the client's lead, which must not exceed the window.
        excess_us = self.ahead_us + self.policy.interval_us - self.policy.window_us
        return max(excess_us, 0) / MICROSECONDS_PER_SECOND

    @property
    def allowed(self) -> bool:
        """True if the request is within the client's rate limit."""
        return self.retry_after_seconds == 0

    @property
    def reset_us(self) -> int:
        """The time until the client's whole rate limit quota is available again, in microseconds."""
        return self.ahead_us + (self.policy.interval_us if self.allowed else 0)

    @property
    def remaining(self) -> int:
        """The number of further requests that the rate limit allows the client now."""
        return (self.policy.window_us - self.reset_us) // self.policy.interval_us

    @property
    def refill_us(self) -> int:
        """The time until the rate limit allows the client one more request than `remaining`, in microseconds."""
        regained_us = (self.policy.window_us - self.reset_us) % self.policy.interval_us
        return self.policy.interval_us - regained_us

    @property
    def headers(self) -> Mapping[str, str]:
        """The `RateLimit` and `RateLimit-Policy` response headers (draft-ietf-httpapi-ratelimit-headers-12)."""
        policy = self.policy
        refill_seconds = math.ceil(self.refill_us / MICROSECONDS_PER_SECOND)
        return {
            "RateLimit": f'"{policy.name}";a={self.remaining};w={refill_seconds}',
            "RateLimit-Policy": f'"{policy.name}";q={policy.quota};w={policy.window_seconds}',
        }

    def released(self) -> RateLimitDecision:
        """Return the client's quota after this allowed request has given its share back."""
        return RateLimitDecision(self.policy, self.ahead_us - self.policy.interval_us)

    def raise_if_denied(self) -> None:
        """Raise `RateLimitedError`, with the retry delay and `RateLimit` headers, if the request exceeds the limit."""
        if not self.allowed:
            raise RateLimitedError(
                f"rate limit exceeded: at most {self.policy.quota} requests in {self.policy.window_seconds} s",
                details=self.headers,
                retry_after_seconds=self.retry_after_seconds,
            )


# A replay costs far less than a new request, so a client may send this many times as many.
REPLAY_QUOTA_FACTOR = 10
_POLICY_PATTERN = re.compile(
    r"([1-9]\d*) *(?:/|per) *([1-9]\d*)? *([a-z]+)", re.IGNORECASE | re.ASCII
)
_UNIT_SECONDS = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), 3600),
    **dict.fromkeys(("d", "day", "days"), 86_400),
    **dict.fromkeys(("w", "week", "weeks"), 7 * 86_400),
}


@dataclass(frozen=True, slots=True)
class RateLimitPolicy:
    """A rate limit of `quota` requests per client in `window_seconds`. Policies with one `name` share the quota."""

    name: str
    quota: int
    window_seconds: int

    @classmethod
    def parse(cls, text: str) -> RateLimitPolicy:
        """Parse a rate limit such as ``"100/10s"``, ``"5/min"`` or ``"1000 per day"``.

        Its name is the text with a unit of one letter, such as ``"5/m"``.

        Raises:
            ValueError: The text has another form.
        """
        match = _POLICY_PATTERN.fullmatch(text.strip())
        # A capital M often means a month.
        if match is None or match[3] == "M" or match[3].lower() not in _UNIT_SECONDS:
            raise ValueError(
                f"invalid rate limit {text!r}: write requests per window in seconds, minutes, hours,"
                " days or weeks, such as '100/10s' or '5/min'"
            )

        quota = match[1]
        unit_count = match[2] or ""
        unit = match[3].lower()
        window_seconds = int(unit_count or 1) * _UNIT_SECONDS[unit]
        return cls(f"{quota}/{unit_count}{unit[0]}", int(quota), window_seconds)

    @property
    def for_replays(self) -> RateLimitPolicy:
        """The separate rate limit for requests that repeat an earlier one with its idempotency key."""
        return RateLimitPolicy(
            f"{self.name} replays", REPLAY_QUOTA_FACTOR * self.quota, self.window_seconds
        )

    @property
    def window_us(self) -> int:
        """The length of the rate limit window in microseconds."""
        return self.window_seconds * MICROSECONDS_PER_SECOND

    @property
    def interval_us(self) -> int:
        """The time in which a rate-limited client regains the quota for one request, in microseconds."""
        return max(self.window_us // self.quota, 1)
