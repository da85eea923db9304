"""What became of a transaction, and who knows: the question a participant asks when its patience has ended."""

from collections.abc import Collection, Sequence
from enum import StrEnum
from typing import Protocol


class Outcome(StrEnum):
    CONFIRM = "confirm"
    CANCEL = "cancel"
    UNDECIDED = "undecided"


class Coordinator(Protocol):
    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[Outcome]:
        """One outcome for each transaction, in order. Asking fixes it.

        A transaction that nobody decided yet is decided against, durably, before the answer is given; UNDECIDED means
        that this could not be done right now. Raises Unavailable or InDoubt when there is no answer.
        """
        ...


class FinishedTransactions(Protocol):
    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        """Those of these transactions that are over: nobody goes on with them or takes them back.

        Asking changes nothing. Raises Unavailable or InDoubt when there is no answer.
        """
        ...
