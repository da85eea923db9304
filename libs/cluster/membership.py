"""A process's place among those of its service: it joins, renews its lease, and knows who else is there."""

import asyncio
from collections.abc import Collection
from typing import NoReturn

from libs.cluster.hash_ring import HashRing
from libs.cluster.lease import Lease
from libs.cluster.lease_store import LEASE_LOST, LeaseStore
from libs.kernel.errors import InDoubtError, UnavailableError
from libs.runtime.clock import Clock, random_fraction
from libs.runtime.processes import current_process_name, has_exited
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger

log = get_logger(__name__)


class ClusterMembership:
    """`join`, then `keep` it until that raises, then join again: the next token is another one.

    What a lost process leaves belongs to one of the living (`is_owner`). They may see each other differently for a
    moment, so two may want the same: the fencing token decides.
    """

    def __init__(self, store: LeaseStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._process = current_process_name()
        self._lease = Lease(0, 0.0, 0.0)
        self._live_tokens: frozenset[int] = frozenset()
        # The highest token that was heard of, whether its process lives or not. Tokens rise: whoever has a higher one
        # joined after this process renewed its lease the last time.
        self.highest_token = 0
        self._ring = HashRing(())
        self.changed = asyncio.Event()
        metrics.FENCING_TOKEN.set_function(lambda: self.token)
        metrics.LEASE_REMAINING_SECONDS.set_function(lambda: self._lease.remaining_seconds(clock.monotonic()))

    @property
    def token(self) -> int:
        """What this process writes under; 0 while it holds no lease."""
        return self._lease.token if self._lease.is_held(self._clock.monotonic()) else 0

    @property
    def peer_tokens(self) -> Collection[int]:
        """The tokens of all others that live."""
        return self._live_tokens - {self._lease.token}

    @property
    def size(self) -> int:
        """How many there are, this one included."""
        return len(self.peer_tokens) + 1

    def is_owner(self, key: str) -> bool:
        """Whether this process is to take up what somebody left under this key."""
        return self._ring.owner(key) == self._lease.token

    def is_leader(self, key: str) -> bool:
        """Whether this process is to do what one does for all; who knows of no others does it, also without a lease."""
        return not self.peer_tokens or self.is_owner(key)

    async def join(self) -> None:
        """Raises Unavailable or InDoubt."""
        await self.leave()
        requested_at = self._clock.monotonic()
        token = await self._store.acquire(self._process)
        self._lease = Lease(token, self._store.ttl_seconds, requested_at)
        await self._renew()
        log.info("joined", extra={"token": token, "peers": len(self.peer_tokens)})

    async def keep_alive(self) -> NoReturn:
        """Renews the lease until it is lost: raises Unavailable then."""
        while True:
            await self._clock.sleep(self._lease.renewal_delay_seconds(self._clock.monotonic(), random_fraction()))
            try:
                await self._renew()
            except (UnavailableError, InDoubtError) as error:
                if error.code == LEASE_LOST or not self.token:
                    self._drop_lease()
                    raise UnavailableError(f"this process lost its lease: {error.message}", code=LEASE_LOST) from error

    async def leave(self) -> None:
        """Tells the others that they need not wait until the lease is over."""
        token = self._drop_lease()
        if token:
            try:
                await self._store.release(token)
            except (UnavailableError, InDoubtError) as error:
                log.info("left without a word", extra={"token": token, "error": error.message})

    def _drop_lease(self) -> int:
        """The token that this process had, and has no more."""
        token, self._lease = self._lease.token, Lease(0, 0.0, 0.0)
        self._live_tokens -= {token}
        return token

    async def _renew(self) -> None:
        lease, requested_at = self._lease, self._clock.monotonic()
        try:
            async with asyncio.timeout(lease.ttl_seconds):
                members = await self._store.renew(lease.token)
        except TimeoutError:
            raise UnavailableError("the store of leases does not answer") from None
        self._lease = lease.renewed(requested_at)
        # On this machine there is no need to wait for the lease of a process that was killed.
        dead_tokens = [member.token for member in members if has_exited(member.process)]
        for token in dead_tokens:
            await self._store.release(token)
        # Together, without a wait in between: whoever is not new any more is known to live.
        self.highest_token = max(self.highest_token, lease.token, *(member.token for member in members))
        live_tokens = frozenset(member.token for member in members if member.token not in dead_tokens)
        if live_tokens != self._live_tokens:
            self._live_tokens, self._ring = live_tokens, HashRing(live_tokens)
            metrics.CLUSTER_MEMBERS.set(len(live_tokens))
            self.changed.set()
