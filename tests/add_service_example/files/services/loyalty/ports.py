"""Ports of the loyalty service: the interfaces to its database.

Each port has one PostgreSQL adapter. The ports separate the business rules from SQL.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from dockyard.participant.audit_trail import AuditTrail
from loyalty.domain import Award


class AwardRepository(Protocol):
    async def lock(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Award], Collection[str]]:
        """Lock the loyalty award rows of `transaction_ids` in key order, until the database transaction ends.

        Returns:
            The existing awards by transaction id, and the ids that were skipped because another database transaction
                has locked them. Only a no-wait unit of work skips rows.
        """
        ...

    async def save(self, awards: Sequence[Award], leases_ms: Sequence[int | None]) -> None:
        """Insert or update loyalty awards. `leases_ms` has the hold duration of each held award, and None otherwise."""
        ...


class UnitOfWork(Protocol):
    """Interface of the loyalty unit of work, which gives access to the awards within one database transaction."""

    @property
    def awards(self) -> AwardRepository: ...


class Queries(Protocol):
    async def get_balance(self, customer_id: str) -> int: ...

    async def get_trail(self, transaction_id: str) -> AuditTrail: ...
