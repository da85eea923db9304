"""The idempotency barrier: each action (do), compensation (undo) and confirm takes effect at most once.

The barrier inserts one row per (transaction, step, operation) in the same database transaction as the effect. The
insert itself detects duplicates, so there is no check-then-act race. The row stores the result, which is returned to
duplicates. A compensation also inserts the row of its action. If that insert succeeds, the action never ran (empty
compensation) and is rejected if it arrives later (suspension). A confirm finalises an action that was held or prepared,
and has a row of its own. The design follows the sub-transaction barrier of DTM and Seata, and Stripe's idempotency
keys.

Rows of transactions that ended long ago are purged. No new action starts for a transaction that old, and a compensation
for it relies on the service's own records. See docs/patterns.md and docs/guarantees.md.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Protocol

import msgspec


class Operation(StrEnum):
    """The operation of a participant command: apply an action (do), compensate it (undo) or confirm it."""

    DO = "do"
    UNDO = "undo"
    CONFIRM = "confirm"


class ExecutionMode(StrEnum):
    """The way in which a participant applies an action. The barrier stores it for the audit trail.

    Attributes:
        IMMEDIATE: The action takes effect at once, as in a saga.
        RESERVE: The action creates a hold that is later confirmed or cancelled (TCC).
        PREPARE: The action stays in a prepared transaction until commit or rollback (two-phase commit).
    """

    IMMEDIATE = "immediate"
    RESERVE = "reserve"
    PREPARE = "prepare"


class BarrierKey(msgspec.Struct, frozen=True, order=True):
    """The idempotency key of a command: all duplicates share its transaction id, step and operation."""

    transaction_id: str
    step: str
    operation: Operation


class BarrierClaimRequest(msgspec.Struct, frozen=True):
    """A request to claim a key in the idempotency barrier before a command is applied.

    Attributes:
        key: The key to claim.
        fingerprint: A hash of the payload. It distinguishes a duplicate from a different request with the same key.
        result: The encoded result, if it is known in advance. It is then stored with the claim.
        mode: The execution mode, stored for the audit trail.
    """

    key: BarrierKey
    fingerprint: bytes
    result: bytes | None = None
    mode: ExecutionMode = ExecutionMode.IMMEDIATE


class FirstAttemptVerdict(msgspec.Struct, frozen=True):
    """The barrier's result for a new command, which the caller must now apply.

    For a compensation, `do_result` is the stored result of its action.
    """

    do_result: bytes | None = None


class DuplicateVerdict(msgspec.Struct, frozen=True):
    """The barrier's result for a duplicate command, with the stored result that the caller must return."""

    result: bytes


class InProgressVerdict(msgspec.Struct, frozen=True):
    """The barrier's result for a command whose earlier work may be unfinished, which the caller must resume.

    An earlier database transaction committed the claim without a result. A compensation also gets this if its action
    has no result yet, or if the action's row may have been purged. For a compensation, `do_result` is the stored result
    of its action, if there is one.
    """

    do_result: bytes | None = None


class AlreadyCompensatedVerdict(msgspec.Struct, frozen=True):
    """The barrier's result for an action that arrived after its compensation, and so must not be applied."""


class ExpiredTransactionVerdict(msgspec.Struct, frozen=True):
    """The barrier's result for an action of a transaction so old that its records may have been purged.

    The action must not be applied now, but it may have been applied before.
    """


class EmptyCompensationVerdict(msgspec.Struct, frozen=True):
    """The barrier's result for a compensation whose action never ran, so there is nothing to compensate.

    The action is now blocked, and is rejected if it arrives later.
    """


class KeyReusedVerdict(msgspec.Struct, frozen=True):
    """The barrier's result for an idempotency key that was already used with a different payload."""


BarrierVerdict = (
    FirstAttemptVerdict
    | DuplicateVerdict
    | InProgressVerdict
    | AlreadyCompensatedVerdict
    | ExpiredTransactionVerdict
    | EmptyCompensationVerdict
    | KeyReusedVerdict
)


class BarrierRow(msgspec.Struct, frozen=True):
    """A stored row of the idempotency barrier.

    Attributes:
        fingerprint: The hash of the payload that claimed the key.
        result: The encoded result, or None if none is stored yet.
        inserted_by: The operation that created the row. `UNDO` on an action's row means that the action is blocked.
        may_be_purged: True if other rows of the same transaction may have been purged.
    """

    fingerprint: bytes
    result: bytes | None
    inserted_by: Operation
    may_be_purged: bool = False


class Barrier(Protocol):
    """The interface of the idempotency barrier, which claims keys and stores results in the caller's transaction.

    A batch contains at most one request for each (transaction, step), so an action, its confirm and its compensation
    never share a batch.
    """

    async def claim(self, requests: Sequence[BarrierClaimRequest]) -> Sequence[BarrierVerdict]:
        """Claim the idempotency keys of a batch of commands, and return one result per request, in order."""
        ...

    async def store_results(self, results: Sequence[tuple[BarrierKey, bytes]]) -> None:
        """Store the encoded results of commands that were claimed in this or an earlier database transaction."""
        ...

    async def release(self, keys: Sequence[BarrierKey]) -> None:
        """Delete claims that this database transaction made first but did not apply, so that a retry can run."""
        ...


def do_key(key: BarrierKey) -> BarrierKey:
    """Return the barrier key of the action that has the same transaction and step as `key`."""
    return BarrierKey(key.transaction_id, key.step, Operation.DO)


def evaluate_claim(
    request: BarrierClaimRequest,
    inserted: bool,
    do_inserted: bool,
    own_row: BarrierRow | None,
    do_row: BarrierRow | None,
    *,
    may_be_purged: bool = False,
) -> BarrierVerdict:
    """Classify a command as new, duplicate, blocked or mismatched from its rows in the idempotency barrier.

    Args:
        request: The claim to classify.
        inserted: True if this database transaction inserted the request's row.
        do_inserted: For a compensation, true if this database transaction inserted the row of its action.
        own_row: The request's row, if it already existed.
        do_row: For a compensation, the row of its action, if it already existed.
        may_be_purged: For an inserted row, true if earlier rows of its transaction may have been purged.
    """
    if request.key.operation is Operation.UNDO:
        return _evaluate_undo(request, inserted, do_inserted, own_row, do_row, may_be_purged=may_be_purged)
    return _evaluate_do(request, inserted, own_row, may_be_purged=may_be_purged)


def _evaluate_do(
    request: BarrierClaimRequest, inserted: bool, own_row: BarrierRow | None, *, may_be_purged: bool
) -> BarrierVerdict:
    if inserted:
        return (
            ExpiredTransactionVerdict()
            if may_be_purged and request.key.operation is Operation.DO
            else FirstAttemptVerdict()
        )
    assert own_row is not None, f"the barrier row of {request.key} was neither inserted nor found"
    if own_row.inserted_by is Operation.UNDO:
        # Below the purge watermark, this row may have replaced the purged row of an action that did run.
        return ExpiredTransactionVerdict() if own_row.may_be_purged else AlreadyCompensatedVerdict()
    if own_row.fingerprint != request.fingerprint:
        return KeyReusedVerdict()
    return InProgressVerdict() if own_row.result is None else DuplicateVerdict(own_row.result)


def _evaluate_undo(
    request: BarrierClaimRequest,
    inserted: bool,
    do_inserted: bool,
    own_row: BarrierRow | None,
    do_row: BarrierRow | None,
    *,
    may_be_purged: bool,
) -> BarrierVerdict:
    if not inserted:
        assert own_row is not None, f"the barrier row of {request.key} was neither inserted nor found"
        if own_row.fingerprint != request.fingerprint:
            return KeyReusedVerdict()
        if own_row.result is not None:
            return DuplicateVerdict(own_row.result)
        may_be_purged = own_row.may_be_purged
    if do_inserted or (do_row is not None and do_row.inserted_by is Operation.UNDO):
        return InProgressVerdict() if may_be_purged else EmptyCompensationVerdict()
    assert do_row is not None, f"the barrier row of the action of {request.key} was neither inserted nor found"
    return (
        FirstAttemptVerdict(do_row.result)
        if inserted and do_row.result is not None
        else InProgressVerdict(do_row.result)
    )


def check_batch(requests: Sequence[BarrierClaimRequest]) -> None:
    """Assert that a batch has at most one claim request for each (transaction, step).

    The batcher's key keeps such requests apart, so a violation is a bug.
    """
    steps = {(request.key.transaction_id, request.key.step) for request in requests}
    assert len(steps) == len(requests), "commands for the same transaction and step must not share a batch"
