"""In-memory lease store for tests. It passes the same conformance suite as the PostgreSQL store."""

from collections.abc import Sequence

from dockyard.clock import Clock
from dockyard.cluster.lease_store import Member, lease_lost_error
from dockyard.cluster.membership import ClusterMembership
from dockyard.errors import UnavailableError

LEASE_TTL_SECONDS = 4.0


class MemoryLeaseStore:
    """An in-memory fake of the store of replica leases. Set `is_unavailable` to make every call fail."""

    def __init__(self, clock: Clock, ttl_seconds: float = LEASE_TTL_SECONDS) -> None:
        self.ttl_seconds = ttl_seconds
        self.is_unavailable = False
        self._clock = clock
        self._expires_at: dict[int, float] = {}
        self._processes: dict[int, str] = {}

    async def acquire(self, process: str) -> int:
        self._raise_if_unavailable()
        token = len(self._processes) + 1
        self._processes[token] = process
        self._expires_at[token] = self._clock.monotonic() + self.ttl_seconds
        return token

    async def renew(self, token: int) -> Sequence[Member]:
        self._raise_if_unavailable()
        now = self._clock.monotonic()
        if self._expires_at.get(token, now) <= now:
            raise lease_lost_error(token)
        self._expires_at[token] = now + self.ttl_seconds
        return [
            Member(member_token, self._processes[member_token])
            for member_token, expires_at in self._expires_at.items()
            if expires_at > now
        ]

    async def release(self, token: int) -> None:
        self._raise_if_unavailable()
        self._expires_at.pop(token, None)

    def _raise_if_unavailable(self) -> None:
        if self.is_unavailable:
            raise UnavailableError("the lease store is unavailable")


def single_member_cluster(clock: Clock) -> ClusterMembership:
    """Return a cluster membership with its own lease store, for a replica that has no peers."""
    return ClusterMembership(MemoryLeaseStore(clock), clock)
