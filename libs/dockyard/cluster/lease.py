"""A replica's local record of its time-limited lease (Gray and Cheriton, "Leases", SOSP 1989).

The holder measures the TTL on its monotonic clock from when it sent the request. The store measures it from when it
received the request, which is later. The holder therefore stops before another replica can take over, and no two clocks
are compared. The exception is a suspended machine, whose clock pauses; the fencing token rejects its late writes. See
docs/operate/replicas.md.
"""

from dataclasses import dataclass, replace

# Renewals per TTL. The lease survives two consecutive failed renewals.
RENEWALS_PER_TTL = 4
# Upper limit of any lease's TTL.
MAX_LEASE_TTL_SECONDS = 60


@dataclass(frozen=True, slots=True)
class Lease:
    """A replica's time-limited lease on its cluster membership, identified by a fencing token.

    Attributes:
        token: The fencing token.
        ttl_seconds: How long the lease lasts after each renewal.
        requested_at: Time on the holder's monotonic clock when it sent the last successful request for the lease.
    """

    token: int
    ttl_seconds: float
    requested_at: float

    def is_held(self, now: float) -> bool:
        """Return whether a replica's lease is still valid at `now`, in seconds on the monotonic clock."""
        return self.remaining_seconds(now) > 0

    def remaining_seconds(self, now: float) -> float:
        """Return the seconds until the lease expires, or 0 if it has expired."""
        return max(self.requested_at + self.ttl_seconds - now, 0.0)

    def renewed(self, requested_at: float) -> Lease:
        """Return a copy of the lease whose TTL starts at the time of a successful renewal request."""
        return replace(self, requested_at=requested_at)

    def renewal_delay_seconds(self, now: float, jitter: float) -> float:
        """Return the seconds to wait before the next lease renewal, at most the time until the lease expires.

        `jitter` is a random number from 0 to 1. It spreads the renewals of replicas that joined at the same time.
        """
        interval_seconds = self.ttl_seconds / RENEWALS_PER_TTL
        delay_seconds = interval_seconds * (0.75 + jitter / 2)
        return min(delay_seconds, self.remaining_seconds(now))
