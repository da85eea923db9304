"""The idempotency barrier: each action (do), compensation (undo) and confirm takes effect at most once.

The barrier inserts one row per (transaction, step, operation) in the same database transaction as the effect. The
insert itself detects duplicates, so there is no check-then-act race. The row stores the result, which is returned to
duplicates. A compensation also inserts the row of its action. If that insert succeeds, the action never ran (empty
compensation) and is rejected if it arrives later (suspension). A confirm finalises an action that was held or prepared,
and has a row of its own. The design follows the sub-transaction barrier of DTM and Seata, and Stripe's idempotency
keys.

Rows of transactions that ended long ago are purged. No new action starts for a transaction that old, and a
compensation for it relies on the service's own records.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Protocol

import msgspec


class Operation(StrEnum):
    DO = "do"
    UNDO = "undo"
    CONFIRM = "confirm"


class ExecutionMode(StrEnum):
    """How an effect is had; kept with its row, for whoever tells later what happened."""

    IMMEDIATE = "immediate"
    RESERVE = "reserve"
    PREPARE = "prepare"


class BarrierKey(msgspec.Struct, frozen=True, order=True):
    """The identity of one effect, whoever asks for it and however often."""

    transaction_id: str
    step: str
    operation: Operation


class ClaimRequest(msgspec.Struct, frozen=True):
    """A request to have the effect; the fingerprint tells a repeat from another request under the same key.

    An `answer` that is known beforehand is kept with the claim and need not be given later.
    """

    key: BarrierKey
    fingerprint: bytes
    result: bytes | None = None
    mode: ExecutionMode = ExecutionMode.IMMEDIATE


class FirstAttempt(msgspec.Struct, frozen=True):
    """Nobody had this effect yet: have it now. For an undo, `do_result` is what the do answered."""

    do_result: bytes | None = None


class Replay(msgspec.Struct, frozen=True):
    """Done before: answer this again."""

    result: bytes


class InProgress(msgspec.Struct, frozen=True):
    """Claimed by an earlier transaction that committed without an answer: carry that work on.

    For an undo, `do_result` is what the do answered, if it did. So is an undo whose do may have been forgotten.
    """

    do_result: bytes | None = None


class SuspendedAction(msgspec.Struct, frozen=True):
    """A do whose undo came first: it must not run any more."""


class ExpiredAction(msgspec.Struct, frozen=True):
    """An action of a transaction behind the purge horizon. It must not run now, but it may have run before."""


class EmptyCompensation(msgspec.Struct, frozen=True):
    """An undo whose do never ran, and now never will: there is nothing to undo."""


class FingerprintMismatch(msgspec.Struct, frozen=True):
    """The key belongs to a different request."""


ClaimResult = (
    FirstAttempt | Replay | InProgress | SuspendedAction | ExpiredAction | EmptyCompensation | FingerprintMismatch
)


class BarrierRow(msgspec.Struct, frozen=True):
    """What the table holds of one effect; of an old transaction it may have held more."""

    fingerprint: bytes
    result: bytes | None
    inserted_by: Operation
    may_be_purged: bool = False


class Barrier(Protocol):
    """Claims and answers inside the caller's transaction.

    A batch holds at most one entry for each (transaction, step): a do, its confirm and its undo never share a batch.
    """

    async def claim(self, requests: Sequence[ClaimRequest]) -> Sequence[ClaimResult]:
        """One claim for each entry, in order."""
        ...

    async def store_results(self, results: Sequence[tuple[BarrierKey, bytes]]) -> None:
        """Keeps the answers of effects claimed in this or an earlier transaction."""
        ...

    async def release(self, keys: Sequence[BarrierKey]) -> None:
        """Lets go of claims that this transaction was the First to make: nothing was done under them after all."""
        ...


def do_key(key: BarrierKey) -> BarrierKey:
    """The do that belongs to an undo."""
    return BarrierKey(key.transaction_id, key.step, Operation.DO)


def evaluate_claim(
    request: ClaimRequest,
    inserted: bool,
    do_inserted: bool,
    own_row: BarrierRow | None,
    do_row: BarrierRow | None,
    *,
    may_be_purged: bool = False,
) -> ClaimResult:
    """What the rows say: whether this transaction inserted them, and what stood there before.

    `is_old` is for an inserted one: there may have been others, which are forgotten.
    """
    if request.key.operation is Operation.UNDO:
        return _evaluate_undo(request, inserted, do_inserted, own_row, do_row, may_be_purged=may_be_purged)
    return _evaluate_do(request, inserted, own_row, may_be_purged=may_be_purged)


def _evaluate_do(
    request: ClaimRequest, inserted: bool, own_row: BarrierRow | None, *, may_be_purged: bool
) -> ClaimResult:
    if inserted:
        return ExpiredAction() if may_be_purged and request.key.operation is Operation.DO else FirstAttempt()
    assert own_row is not None, f"{request.key} is neither new nor there"
    if own_row.inserted_by is Operation.UNDO:
        # Behind the horizon this row may have replaced the purged row of an action that did run.
        return ExpiredAction() if own_row.may_be_purged else SuspendedAction()
    if own_row.fingerprint != request.fingerprint:
        return FingerprintMismatch()
    return InProgress() if own_row.result is None else Replay(own_row.result)


def _evaluate_undo(
    request: ClaimRequest,
    inserted: bool,
    do_inserted: bool,
    own_row: BarrierRow | None,
    do_row: BarrierRow | None,
    *,
    may_be_purged: bool,
) -> ClaimResult:
    if not inserted:
        assert own_row is not None, f"{request.key} is neither new nor there"
        if own_row.fingerprint != request.fingerprint:
            return FingerprintMismatch()
        if own_row.result is not None:
            return Replay(own_row.result)
        may_be_purged = own_row.may_be_purged
    if do_inserted or (do_row is not None and do_row.inserted_by is Operation.UNDO):
        return InProgress() if may_be_purged else EmptyCompensation()
    assert do_row is not None, f"the do of {request.key} is neither new nor there"
    return FirstAttempt(do_row.result) if inserted and do_row.result is not None else InProgress(do_row.result)


def check_batch(requests: Sequence[ClaimRequest]) -> None:
    """A batch with two entries of one step is a bug: the batcher's key keeps them apart."""
    steps = {(request.key.transaction_id, request.key.step) for request in requests}
    assert len(steps) == len(requests), "a do and its undo, or two repeats, share a batch"
