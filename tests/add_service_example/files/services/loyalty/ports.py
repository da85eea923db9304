"""What loyalty's handlers and readers need from the world, in their own words; each has one adapter, a database."""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from libs.participant.audit_trail import AuditTrail
from services.loyalty.domain import Award


class AwardRepository(Protocol):
    async def lock(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Award], Collection[str]]:
        """Those that there are, held until the transaction ends.

        And the transactions whose award somebody else keeps, in a unit of work that does not wait for them.
        """
        ...

    async def save(self, awards: Sequence[Award], leases_ms: Sequence[int | None]) -> None:
        """Adds what is new and changes what was locked; only what is held has a lease."""
        ...


class UnitOfWork(Protocol):
    """The tables of one transaction."""

    @property
    def awards(self) -> AwardRepository: ...


class Queries(Protocol):
    async def get_balance(self, customer_id: str) -> int: ...

    async def get_trail(self, transaction_id: str) -> AuditTrail: ...
