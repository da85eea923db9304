"""The idempotency barrier: each action (do), compensation (undo) and confirm takes effect at most once.

The barrier inserts one row per (distributed transaction, step, operation) in the same database transaction as the
effect. The insert itself detects duplicates, so there is no check-then-act race. The row stores the result, which is
returned to duplicates. A compensation also inserts the row of its action. If that insert succeeds, the action never ran
(empty compensation) and is rejected if it arrives later (suspension). A confirm finalises an action that was held or
prepared, and has a row of its own. The design follows the sub-transaction barrier of DTM and Seata, and Stripe's
idempotency keys.

Rows of distributed transactions that ended long ago are purged. No new action starts for such a transaction, and a
compensation for it relies on the service's own records.
See docs/patterns/idempotency.md and docs/explanation/guarantees.md.
"""

from collections.abc import Sequence
from enum import StrEnum

import msgspec

from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.fingerprints import Fingerprint
from dockyard.validation import KEYWORD, TRANSACTION_ID


def evaluate_claim(
    request: BarrierClaimRequest,
    own_row: BarrierRow | None,
    do_row: BarrierRow | None,
    *,
    may_be_purged: bool = False,
) -> BarrierVerdict:
    """Classify a command, for example as new, duplicate or already compensated, from its idempotency records.

    Args:
        request: The command's key and fingerprint, which are compared with the stored rows.
        own_row: The request's row, or None if this database transaction has inserted it.
        do_row: For a compensation, the row of its action, or None if this database transaction has inserted it.
        may_be_purged: For an inserted row, true if earlier rows of its distributed transaction may have been purged.
    """
    if request.key.operation is Operation.UNDO:
        return _evaluate_undo(request, own_row, do_row, may_be_purged=may_be_purged)
    return _evaluate_do(request, own_row, may_be_purged=may_be_purged)


def _evaluate_do(
    request: BarrierClaimRequest, own_row: BarrierRow | None, *, may_be_purged: bool
) -> BarrierVerdict:
    """Classify an action or a confirm: it runs if it has inserted its key, and a duplicate gets the stored result."""
    if own_row is None:
        if may_be_purged and request.key.operation is Operation.DO:
            return ExpiredTransactionVerdict()
        return FirstAttemptVerdict()

    if own_row.inserted_by is Operation.UNDO:
        # Below the purge watermark, this row may have replaced the purged row of an action that did run.
        return ExpiredTransactionVerdict() if own_row.may_be_purged else AlreadyCompensatedVerdict()

    if not is_retry(request, own_row):
        return KeyReusedVerdict()
    return InProgressVerdict() if own_row.result is None else DuplicateVerdict(own_row.result)


def _evaluate_undo(
    request: BarrierClaimRequest,
    own_row: BarrierRow | None,
    do_row: BarrierRow | None,
    *,
    may_be_purged: bool,
) -> BarrierVerdict:
    """Classify a compensation: it runs once, and has nothing to undo if it has arrived before its action."""
    may_be_purged = own_row.may_be_purged if own_row else may_be_purged
    may_be_purged |= request.key.transaction_id.startswith(CLIENT_KEY_PREFIX)

    if do_row is not None and do_row.inserted_by is Operation.UNDO:
        do_row = None  # It only blocks the action.
    if request.action_succeeded and do_row is None and not may_be_purged:
        return RecordLostVerdict()

    if own_row is not None:
        if not is_retry(request, own_row):
            return KeyReusedVerdict()
        if own_row.result is not None:
            return DuplicateVerdict(own_row.result)

    if do_row is None:
        return InProgressVerdict() if may_be_purged else EmptyCompensationVerdict()
    if own_row is None and do_row.result is not None:
        return FirstAttemptVerdict(do_row.result)
    return InProgressVerdict(do_row.result)


def is_retry(request: BarrierClaimRequest, row: BarrierRow) -> bool:
    """Return whether a request repeats the one that has claimed its key, and does not reuse the key for another."""
    # A participant ends a hold without knowing all about its request.
    if request.key.operation is not Operation.DO:
        return request.fingerprint.matches(row.fingerprint)

    # The key identifies a step, except in a choreography: any participant's event can claim it.
    if request.is_saga_step and not row.is_choreographed:
        requested = (request.action, request.mode, request.coordinator)
        recorded = (row.action, row.mode, row.coordinator)
        return requested == recorded

    return request.mode is row.mode and request.fingerprint.matches(row.fingerprint)


# Separates the idempotency records of sagas' local steps from those of the service's own actions and commands.
LOCAL_STEP_PREFIX = "saga:"
# Starts a transaction id that is a client's idempotency key. Its records are purged by age, without a watermark.
CLIENT_KEY_PREFIX = "key:"


class Operation(StrEnum):
    """The operations that a saga can ask of a service: apply an action (do), compensate it (undo) or confirm it."""

    DO = "do"
    UNDO = "undo"
    CONFIRM = "confirm"


class BarrierKey(msgspec.Struct, frozen=True, order=True):
    """The idempotency key of a command: all duplicates share its transaction id, step and operation."""

    transaction_id: str
    step: str
    operation: Operation


class BarrierClaimRequest(msgspec.Struct, frozen=True):
    """A request to record (claim) a command's idempotency key before the command is applied, to detect duplicates.

    Attributes:
        key: The key to claim.
        fingerprint: Distinguishes a duplicate from a different request with the same key.
        result: The encoded result, if it is known in advance. It is then stored with the claim.
        mode: The execution mode, stored for the audit trail.
        action: The name of the action, or empty for a client's idempotency key.
        coordinator: The service that must report the distributed transaction as ended before the record is purged.
        is_saga_step: True if the key alone identifies the request, so that a retry may have another fingerprint.
        is_choreographed: True if a choreography makes the request.
        action_succeeded: For a compensation, true if the coordinator knows that its action succeeded.
    """

    key: BarrierKey
    fingerprint: Fingerprint = Fingerprint()
    result: bytes | None = None
    mode: ExecutionMode = ExecutionMode.IMMEDIATE
    action: str = ""
    coordinator: str = ""
    is_saga_step: bool = False
    is_choreographed: bool = False
    action_succeeded: bool = False


class FirstAttemptVerdict(msgspec.Struct, frozen=True):
    """The result of an idempotency check for a command that is new, which the caller must now apply.

    For a compensation, `do_result` is the stored result of the action that it undoes.
    """

    do_result: bytes | None = None


class DuplicateVerdict(msgspec.Struct, frozen=True):
    """The result of an idempotency check for a duplicate command, with the stored response to return again."""

    result: bytes


class InProgressVerdict(msgspec.Struct, frozen=True):
    """The result of an idempotency check for a command whose earlier work may be unfinished and must be resumed.

    An earlier database transaction recorded the command's key without a result. A compensation also gets this if the
    action that it undoes has no result yet, or if that action's record may have been purged. For a compensation,
    `do_result` is the stored result of that action, if there is one.
    """

    do_result: bytes | None = None


class AlreadyCompensatedVerdict(msgspec.Struct, frozen=True):
    """The result of an idempotency check for a command that arrived after its compensation and must not run."""


class ExpiredTransactionVerdict(msgspec.Struct, frozen=True):
    """The result of an idempotency check for a command so old that its records may have been purged.

    The command must not be applied now, but it may have been applied before.
    """


class EmptyCompensationVerdict(msgspec.Struct, frozen=True):
    """The result of an idempotency check for a compensation that has nothing to undo: its action never ran.

    The action is now blocked, and is rejected if it arrives later.
    """


class RecordLostVerdict(msgspec.Struct, frozen=True):
    """The result of an idempotency check for a compensation whose action succeeded, but has no record.

    No purge explains that, so the database has lost data. The check stores nothing, and a retry after a repair can run.
    """


class KeyReusedVerdict(msgspec.Struct, frozen=True):
    """The result of an idempotency check for a command whose key was already used with a different payload."""


BarrierVerdict = (
    FirstAttemptVerdict
    | DuplicateVerdict
    | InProgressVerdict
    | AlreadyCompensatedVerdict
    | ExpiredTransactionVerdict
    | EmptyCompensationVerdict
    | RecordLostVerdict
    | KeyReusedVerdict
)


class BarrierRow(msgspec.Struct, frozen=True):
    """The stored idempotency record of one command: a row of the `barrier` table.

    Attributes:
        fingerprint: The stored fingerprint of the request that claimed the key.
        result: The encoded result, or None if none is stored yet.
        inserted_by: The operation that created the row. `UNDO` on an action's row means that the action is blocked.
        may_be_purged: True if other rows of the same distributed transaction may have been purged.
        mode: The execution mode of the request that claimed the key.
        action: The action of that request.
        coordinator: The coordinator of that request.
        is_choreographed: True if a choreography made that request.
    """

    fingerprint: bytes
    result: bytes | None
    inserted_by: Operation
    may_be_purged: bool = False
    mode: ExecutionMode = ExecutionMode.IMMEDIATE
    action: str = ""
    coordinator: str = ""
    is_choreographed: bool = False


def check_key(key: BarrierKey) -> BarrierKey:
    """Return the key. Raises `InvalidRequestError` if its transaction id or step is malformed."""
    TRANSACTION_ID.check("transaction_id", key.transaction_id)
    KEYWORD.check("step", key.step)
    return key


def do_key(key: BarrierKey) -> BarrierKey:
    """Return the idempotency key of the original action (do), given the key of its compensation or confirm."""
    return BarrierKey(key.transaction_id, key.step, Operation.DO)


def check_batch(requests: Sequence[BarrierClaimRequest]) -> None:
    """Assert that a batch of idempotency checks has at most one command for each step of a distributed transaction.

    The batcher's key keeps such commands apart, so a violation is a bug.
    """
    steps = {(request.key.transaction_id, request.key.step) for request in requests}
    assert len(steps) == len(requests), (
        "commands for the same transaction and step must not share a batch"
    )
