"""The command results that are stored with idempotency keys, and the rules for storing and replaying them."""

from collections.abc import Callable
from typing import Any, Generic, TypeVar

import msgspec

from dockyard.errors import DockyardError, IdempotencyKeyReusedError, RejectedError, TransactionExpiredError
from dockyard.participant.barrier import (
    AlreadyCompensatedVerdict,
    BarrierVerdict,
    DuplicateVerdict,
    EmptyCompensationVerdict,
    ExpiredTransactionVerdict,
    FirstAttemptVerdict,
    InProgressVerdict,
    KeyReusedVerdict,
)

D = TypeVar("D")
D_co = TypeVar("D_co", covariant=True)


class StoredResult(msgspec.Struct, Generic[D_co], frozen=True):
    """A command's success or rejection, as it is stored with its idempotency key and replayed to duplicates.

    `done` holds the value of a success. If it is None, the other fields describe the rejection.
    """

    done: D_co | None = None
    code: str = ""
    message: str = ""
    details: dict[str, str] = {}


def rejection_result(error: RejectedError) -> StoredResult[Any]:
    """Convert a `RejectedError` to a result that can be stored with an idempotency key and replayed."""
    return StoredResult(None, error.code, error.message, dict(error.details))


def to_outcome(result: StoredResult[D] | DockyardError) -> D | DockyardError:
    """Convert a stored result to the command's success value or a `RejectedError`. Errors pass through."""
    if isinstance(result, DockyardError):
        return result
    return (
        result.done
        if result.done is not None
        else RejectedError(result.message, code=result.code, details=result.details)
    )


def should_store(claim: BarrierVerdict, result: object) -> bool:
    """Return whether to store a command's result with its idempotency key: only a new success or rejection."""
    return isinstance(claim, FirstAttemptVerdict | EmptyCompensationVerdict | InProgressVerdict) and isinstance(
        result, StoredResult
    )


def should_release_claim(claim: BarrierVerdict, result: object) -> bool:
    """Return whether to delete a newly recorded idempotency key, because its command failed without a result.

    If the key stayed, two concurrent retries would both find it in progress, and both would apply the command.
    """
    return isinstance(claim, FirstAttemptVerdict) and isinstance(result, DockyardError)


def key_reused_error() -> IdempotencyKeyReusedError:
    """Return the error for an idempotency key that was already used with a different request."""
    return IdempotencyKeyReusedError("this key was used with a different request; use a new key")


def result_from_claim(
    claim: BarrierVerdict, decode: Callable[[bytes], StoredResult[D]], empty_result: StoredResult[D]
) -> StoredResult[D] | DockyardError | None:
    """Return the response that a command's idempotency check already determines, or None if it must be applied.

    A duplicate gets its stored result. A reused key, an expired transaction or an action that arrived after its
    compensation gets an error. A compensation whose action never ran or was rejected gets `empty_result`.
    """
    match claim:
        case DuplicateVerdict(result=stored):
            return decode(stored)
        case AlreadyCompensatedVerdict():
            return RejectedError("the compensation arrived before this action", code="already-compensated")
        case ExpiredTransactionVerdict():
            return TransactionExpiredError(
                "the transaction is older than TRANSACTION_HISTORY_RETENTION_DAYS; start a new one"
            )
        case EmptyCompensationVerdict():
            return empty_result
        case KeyReusedVerdict():
            return key_reused_error()
        case FirstAttemptVerdict(do_result=stored) if stored is not None and decode(stored).done is None:
            return empty_result  # The action was rejected, so there is nothing to compensate.
        case FirstAttemptVerdict() | InProgressVerdict():
            return None
