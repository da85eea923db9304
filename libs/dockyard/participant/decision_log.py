"""The coordinator's decisions for participants that ask about an expired reservation or prepared transaction.

This is the coordinator's side of the termination protocol. A decision is always committed before a participant learns
it. See docs/coordination.md.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Protocol

from dockyard.participant.transaction_outcome import TransactionOutcome


class DecisionLog(Protocol):
    """The interface of the durable record of a coordinator's decisions to confirm or cancel transactions."""

    async def get_outcomes(self, transaction_ids: Sequence[str]) -> Mapping[str, TransactionOutcome | None]:
        """Return the coordinator's stored decision for each transaction: confirm, cancel or undecided.

        The value is None if the transaction's record cannot be read.
        """
        ...

    async def cancel(self, transaction_id: str) -> None:
        """Try to commit the decision to cancel a distributed transaction. A concurrent confirm may win."""
        ...


DecisionPolicy = Callable[[DecisionLog, Sequence[str]], Awaitable[Mapping[str, TransactionOutcome | None]]]


async def cancel_durably(log: DecisionLog, transaction_ids: Sequence[str]) -> Mapping[str, TransactionOutcome | None]:
    """Try to store a decision to cancel each distributed transaction, then return the decisions that are stored.

    A concurrent decision to confirm may win.
    """
    async with asyncio.TaskGroup() as group:
        for transaction_id in transaction_ids:
            group.create_task(log.cancel(transaction_id))
    return await log.get_outcomes(transaction_ids)
