"""Where it is kept who takes part; `tests/conformance/test_lease_store.py` is what another store has to pass."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from libs.kernel.errors import UnavailableError

LEASE_LOST = "lease-lost"


@dataclass(frozen=True, slots=True)
class Member:
    """Who holds a lease: its token, and the name of its process (`libs.runtime.processes::current_process_name`)."""

    token: int
    process: str


class LeaseStore(Protocol):
    """The promise: no token is given out twice, each is higher than all before it, and a lease that was not renewed in
    time is over for good, by the store's clock.

    Everything here raises Unavailable or InDoubt when the store does not answer, and may then have been done.
    """

    @property
    def ttl_seconds(self) -> float:
        """How long a lease lasts after it was renewed."""
        ...

    async def acquire(self, process: str) -> int:
        """Begins a lease; its token."""
        ...

    async def renew(self, token: int) -> Sequence[Member]:
        """Prolongs the lease and says who else holds one. Raises Unavailable with the code `lease-lost`."""
        ...

    async def release(self, token: int) -> None:
        """Ends the lease at once, whoever asks; one that is over is left alone."""
        ...


def lease_lost_error(token: int) -> UnavailableError:
    return UnavailableError(f"lease {token} is over: others may have taken up what its holder did", code=LEASE_LOST)
