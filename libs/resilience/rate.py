"""How much one caller may ask for: the generic cell rate algorithm (ITU-T I.371), a leaky bucket that is one number.

That number is the theoretical arrival time: when a caller who keeps to the rate would have come with all that was asked
for so far. It may be ahead of now by the policy's window and no more, so that a whole quota may come at once.
"""

import math
from collections.abc import Mapping, Sequence

import msgspec


class Policy(msgspec.Struct, frozen=True):
    """`quota` in every `window_seconds`, all of it at once if need be.

    With `undelayed` only so many begin at once, and the rest evenly at the policy's rate: traffic shaping.
    """

    name: str
    quota: int
    window_seconds: int
    undelayed: int | None = None

    def __post_init__(self) -> None:
        assert self.quota >= 1 and self.window_seconds >= 1

    @property
    def window_us(self) -> int:
        return self.window_seconds * 1_000_000

    @property
    def field(self) -> str:
        """As RateLimit-Policy has it (draft-ietf-httpapi-ratelimit-headers)."""
        return f'"{self.name}";q={self.quota};w={self.window_seconds}'


class Left(msgspec.Struct, frozen=True):
    """What a caller has left of a policy's quota, and in how many seconds it has all of it again."""

    policy: Policy
    quota: int
    full_after_seconds: float

    @property
    def delay_seconds(self) -> float:
        """How long what was granted last waits for its turn; less than the policy's window."""
        policy = self.policy
        if policy.undelayed is None:
            return 0.0
        return max(self.full_after_seconds - policy.undelayed * policy.window_seconds / policy.quota, 0.0)

    @property
    def field(self) -> str:
        """As RateLimit has it; seconds are rounded up, so that nobody comes too early."""
        return f'"{self.policy.name}";r={self.quota};t={math.ceil(self.full_after_seconds)}'


class Verdict(msgspec.Struct, frozen=True):
    """Whether the caller may, under every policy; if not, after `retry_after_seconds`."""

    left: Sequence[Left]
    retry_after_seconds: float = 0.0

    @property
    def allowed(self) -> bool:
        return self.retry_after_seconds == 0

    @property
    def delay_seconds(self) -> float:
        """How long what is allowed waits before it begins."""
        return max(one.delay_seconds for one in self.left)

    @property
    def fields(self) -> Mapping[str, str]:
        """The header fields that tell a caller of it."""
        return {
            "RateLimit": ", ".join(one.field for one in self.left),
            "RateLimit-Policy": ", ".join(one.policy.field for one in self.left),
        }


def decide(policies: Sequence[Policy], arrivals_us: Sequence[int], now_us: int, cost: int) -> tuple[list[int], Verdict]:
    """The new theoretical arrival times, and the verdict: under all policies at once, or the times stay as they are."""
    # None is further ahead than its window, but by a clock that went back since.
    before = [
        min(max(arrival, now_us), now_us + policy.window_us)
        for policy, arrival in zip(policies, arrivals_us, strict=True)
    ]
    after = [at + cost * policy.window_us // policy.quota for policy, at in zip(policies, before, strict=True)]
    late = max(at - now_us - policy.window_us for policy, at in zip(policies, after, strict=True))
    kept = after if late <= 0 else before
    return kept, verdict(policies, kept, now_us, late)


def verdict(policies: Sequence[Policy], arrivals_us: Sequence[int], now_us: int, late_us: int) -> Verdict:
    left = [
        Left(policy, (policy.window_us - (at - now_us)) * policy.quota // policy.window_us, (at - now_us) / 1_000_000)
        for policy, at in zip(policies, arrivals_us, strict=True)
    ]
    return Verdict(left, max(late_us, 0) / 1_000_000)


def later(refused: Verdict, seconds: float) -> Verdict:
    """The refusal as it is so much later, but before the caller may come back."""
    passed_us = int(seconds * 1_000_000)
    arrivals_us = [max(round(one.full_after_seconds * 1_000_000) - passed_us, 0) for one in refused.left]
    late_us = max(round(refused.retry_after_seconds * 1_000_000) - passed_us, 1)
    return verdict([one.policy for one in refused.left], arrivals_us, 0, late_us)
