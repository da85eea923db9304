"""A process's place among those of its service: it joins, renews its lease, and knows who else is there."""

import asyncio
from collections.abc import Collection
from typing import NoReturn

from libs.coordination.lease import Lease
from libs.coordination.leases import LEASE_LOST, Leases
from libs.coordination.ring import Ring
from libs.kernel.errors import InDoubt, Unavailable
from libs.runtime.clock import Clock, chance
from libs.runtime.processes import has_ended, this_process
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger

log = get_logger(__name__)


class Membership:
    """`join`, then `keep` it until that raises, then join again: the next token is another one.

    What a lost process leaves belongs to one of the living (`is_ours`). They may see each other differently for a
    moment, so two may want the same: the fencing token decides.
    """

    def __init__(self, leases: Leases, clock: Clock) -> None:
        self._leases = leases
        self._clock = clock
        self._process = this_process()
        self._lease = Lease(0, 0.0, 0.0)
        self._living: frozenset[int] = frozenset()
        # The highest token that was heard of, whether its process lives or not. Tokens rise: whoever has a higher one
        # joined after this process renewed its lease the last time.
        self.newest = 0
        self._ring = Ring(())
        self.changed = asyncio.Event()
        metrics.LEASE_TOKEN.set_function(lambda: self.token)
        metrics.LEASE_SECONDS_LEFT.set_function(lambda: self._lease.seconds_left(clock.monotonic()))

    @property
    def token(self) -> int:
        """What this process writes under; 0 while it holds no lease."""
        return self._lease.token if self._lease.is_held(self._clock.monotonic()) else 0

    @property
    def others(self) -> Collection[int]:
        """The tokens of all others that live."""
        return self._living - {self._lease.token}

    @property
    def size(self) -> int:
        """How many there are, this one included."""
        return len(self.others) + 1

    def is_ours(self, key: str) -> bool:
        """Whether this process is to take up what somebody left under this key."""
        return self._ring.owner(key) == self._lease.token

    def leads(self, key: str) -> bool:
        """Whether this process is to do what one does for all; who knows of no others does it, also without a lease."""
        return not self.others or self.is_ours(key)

    async def join(self) -> None:
        """Raises Unavailable or InDoubt."""
        await self.leave()
        asked_at = self._clock.monotonic()
        token = await self._leases.join(self._process)
        self._lease = Lease(token, self._leases.seconds, asked_at)
        await self._renew()
        log.info("joined", extra={"token": token, "peers": len(self.others)})

    async def keep(self) -> NoReturn:
        """Renews the lease until it is lost: raises Unavailable then."""
        while True:
            await self._clock.sleep(self._lease.renew_after_seconds(self._clock.monotonic(), chance()))
            try:
                await self._renew()
            except (Unavailable, InDoubt) as error:
                if error.code == LEASE_LOST or not self.token:
                    self._forget()
                    raise Unavailable(f"this process lost its lease: {error.message}", code=LEASE_LOST) from error

    async def leave(self) -> None:
        """Tells the others that they need not wait until the lease is over."""
        token = self._forget()
        if token:
            try:
                await self._leases.leave(token)
            except (Unavailable, InDoubt) as error:
                log.info("left without a word", extra={"token": token, "error": error.message})

    def _forget(self) -> int:
        """The token that this process had, and has no more."""
        token, self._lease = self._lease.token, Lease(0, 0.0, 0.0)
        self._living -= {token}
        return token

    async def _renew(self) -> None:
        lease, asked_at = self._lease, self._clock.monotonic()
        try:
            async with asyncio.timeout(lease.seconds):
                members = await self._leases.renew(lease.token)
        except TimeoutError:
            raise Unavailable("the store of leases does not answer") from None
        self._lease = lease.renewed(asked_at)
        # On this machine there is no need to wait for the lease of a process that was killed.
        ended = [one.token for one in members if has_ended(one.process)]
        for token in ended:
            await self._leases.leave(token)
        # Together, without a wait in between: whoever is not new any more is known to live.
        self.newest = max(self.newest, lease.token, *(one.token for one in members))
        living = frozenset(one.token for one in members if one.token not in ended)
        if living != self._living:
            self._living, self._ring = living, Ring(living)
            metrics.MEMBERS.set(len(living))
            self.changed.set()
