"""A lease as its holder sees it (Gray and Cheriton, "Leases", SOSP 1989).

The holder counts by its own clock that never goes back, from when it asked. The store counts by its own, from when it
was asked, which is later: so the holder gives up before anybody else begins, and no two clocks are compared. A machine
that was suspended is the exception, for its clock stood still: what it still writes, the fencing token stops.
"""

from dataclasses import dataclass, replace

# How often a lease is renewed while it lasts: one try may fail, and a second one.
RENEWALS_PER_TTL = 4
# None lasts longer.
LEASE_TTL_SECONDS_MAX = 60


@dataclass(frozen=True, slots=True)
class Lease:
    """`asked_at` is when the holder last asked for it and got it, in seconds of its own clock."""

    token: int
    ttl_seconds: float
    requested_at: float

    def is_held(self, now: float) -> bool:
        return self.remaining_seconds(now) > 0

    def remaining_seconds(self, now: float) -> float:
        return max(self.requested_at + self.ttl_seconds - now, 0.0)

    def renewed(self, requested_at: float) -> "Lease":
        return replace(self, requested_at=requested_at)

    def renewal_delay_seconds(self, now: float, jitter: float) -> float:
        """At its end at the latest; `chance`, from 0 to 1, keeps those apart who joined together."""
        return min(self.ttl_seconds / RENEWALS_PER_TTL * (0.75 + jitter / 2), self.remaining_seconds(now))
