"""A statement that expires holds, and a coordinator with fixed decisions."""

from collections.abc import Collection, Sequence

from dockyard.participant.termination import CoordinatorOutcome

EXPIRE_HOLDS = "UPDATE dockyard.holds SET expires_at = now() - interval '1 s'"


class FixedCoordinator:
    """A coordinator that reports one outcome for every transaction, and records the requested ids."""

    def __init__(self, outcome: CoordinatorOutcome) -> None:
        self.outcome = outcome
        self.requested_ids: list[str] = []

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[CoordinatorOutcome]:
        self.requested_ids += transaction_ids
        return [self.outcome] * len(transaction_ids)

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        return ()

    async def list_retained(self, after: str, upto: str) -> Sequence[str]:
        return ()

    async def wake(self, transaction_ids: Sequence[str]) -> None:
        raise AssertionError("a hold is never pending")
