"""Tests of how a service settles expired reservations (holds) by asking the coordinator for their outcome."""

import asyncio
from collections.abc import Sequence

import pytest

from dockyard.errors import InDoubtError, LockTimeoutError, RejectedError, UnavailableError
from dockyard.participant.coordinator_client import parse_outcome
from dockyard.participant.hold_resolver import ExpiredHoldResolver
from dockyard.participant.transaction_outcome import TransactionOutcome
from dockyard.v1 import coordination_pb2
from tests.fakes.manual_clock import ManualClock
from tests.waiting import WAIT_TIMEOUT_SECONDS

TRANSACTION_IDS = ("t1", "broken", "t2", "t3")
ERRORS = (
    UnavailableError("unavailable"),
    LockTimeoutError.for_row("lamp"),
    InDoubtError("lost"),
    RejectedError("no"),
    ValueError("a bug"),
    OSError("reset"),
)


class StubCoordinator:
    """A coordinator stub that reports transaction `t3` as undecided and all others as confirmed."""

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[TransactionOutcome]:
        return [
            TransactionOutcome.UNDECIDED if transaction_id == "t3" else TransactionOutcome.CONFIRM
            for transaction_id in transaction_ids
        ]


async def find_expired(limit: int) -> Sequence[str]:
    return TRANSACTION_IDS[:limit]


@pytest.mark.parametrize("error", ERRORS, ids=lambda error: type(error).__name__)
async def test_failure_to_resolve_one_hold_does_not_stop_the_others(error: Exception) -> None:
    failed = asyncio.Event()
    applied: list[tuple[str, TransactionOutcome]] = []

    async def apply_outcome(transaction_id: str, outcome: TransactionOutcome) -> None:
        if transaction_id == "broken":
            failed.set()
            raise error
        # Stay in flight until the failure of the other hold has had time to propagate.
        await failed.wait()
        for _ in range(5):
            await asyncio.sleep(0)
        applied.append((transaction_id, outcome))

    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        await ExpiredHoldResolver(find_expired, apply_outcome, StubCoordinator(), ManualClock()).poll()
    assert sorted(applied) == [("t1", TransactionOutcome.CONFIRM), ("t2", TransactionOutcome.CONFIRM)]


def test_unknown_outcome_is_parsed_as_undecided() -> None:
    """Check that an unknown transaction outcome, such as one from a newer coordinator, is parsed as undecided."""
    values = [coordination_pb2.OUTCOME_CONFIRM, coordination_pb2.OUTCOME_UNSPECIFIED, 99]
    assert [parse_outcome(value) for value in values] == [
        TransactionOutcome.CONFIRM,
        TransactionOutcome.UNDECIDED,
        TransactionOutcome.UNDECIDED,
    ]
