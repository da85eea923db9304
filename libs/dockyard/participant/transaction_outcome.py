"""The outcome of a distributed transaction, and the interfaces for querying it from the coordinator."""

from collections.abc import Collection, Sequence
from enum import StrEnum
from typing import Protocol


class TransactionOutcome(StrEnum):
    """The coordinator's decision about a distributed transaction: confirm, cancel or not yet decided."""

    CONFIRM = "confirm"
    CANCEL = "cancel"
    UNDECIDED = "undecided"


class OutcomeResolver(Protocol):
    """The interface for asking the coordinator to decide an expired reservation or prepared transaction."""

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[TransactionOutcome]:
        """Return the coordinator's decision for each transaction in order. It cancels those that are undecided.

        The decision to cancel is durable before it is returned. `UNDECIDED` means that no decision could be made now.

        Raises:
            UnavailableError: If the coordinator is unavailable.
            InDoubtError: If the response is lost.
        """
        ...


class FinishedTransactionLookup(Protocol):
    """The interface for checking that transactions have finished before their records are purged."""

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        """Return the ids, among `transaction_ids`, of the distributed transactions that have finished.

        The coordinator sends no more commands for them. The query has no side effects.

        Raises:
            UnavailableError: If the coordinator is unavailable.
            InDoubtError: If the response is lost.
        """
        ...
