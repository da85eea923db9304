"""What a participant keeps of a command, and what a claim says without any work: the same in every service."""

from collections.abc import Callable
from typing import Any, Generic, TypeVar

import msgspec

from libs.kernel.errors import DockyardError, IdempotencyKeyReusedError, RejectedError, TransactionExpiredError
from libs.participant.barrier import (
    ClaimResult,
    EmptyCompensation,
    ExpiredAction,
    FingerprintMismatch,
    FirstAttempt,
    InProgress,
    Replay,
    SuspendedAction,
)

D = TypeVar("D")
D_co = TypeVar("D_co", covariant=True)


class StoredResult(msgspec.Struct, Generic[D_co], frozen=True):
    """What was done, or why it was refused."""

    done: D_co | None = None
    code: str = ""
    message: str = ""
    details: dict[str, str] = {}


def rejection_result(error: RejectedError) -> StoredResult[Any]:
    """A refusal as the barrier keeps it."""
    return StoredResult(None, error.code, error.message, dict(error.details))


def to_outcome(result: StoredResult[D] | DockyardError) -> D | DockyardError:
    """An answer as its caller hears of it."""
    if isinstance(result, DockyardError):
        return result
    return (
        result.done
        if result.done is not None
        else RejectedError(result.message, code=result.code, details=result.details)
    )


def should_store(claim: ClaimResult, result: object) -> bool:
    """Whether this answer belongs into the barrier: it is one, and it is new."""
    return isinstance(claim, FirstAttempt | EmptyCompensation | InProgress) and isinstance(result, StoredResult)


def should_release_claim(claim: ClaimResult, result: object) -> bool:
    """Whether a claim was made for nothing: an error is no answer, and the same may be asked again.

    Were the claim kept without one, two processes that are asked again at once would both have the effect.
    """
    return isinstance(claim, FirstAttempt) and isinstance(result, DockyardError)


def key_reused_error() -> IdempotencyKeyReusedError:
    return IdempotencyKeyReusedError("this key was used with a different request; use a new key")


def result_from_claim(
    claim: ClaimResult, decode: Callable[[bytes], StoredResult[D]], empty_result: StoredResult[D]
) -> StoredResult[D] | DockyardError | None:
    """The answer that needs no work; None where there is work to do. `nothing` answers an undo with nothing to undo."""
    match claim:
        case Replay(result=stored):
            return decode(stored)
        case SuspendedAction():
            return RejectedError("it was undone before it was done", code="already-compensated")
        case ExpiredAction():
            return TransactionExpiredError(
                "the transaction is older than TRANSACTION_HISTORY_RETENTION_DAYS; start a new one"
            )
        case EmptyCompensation():
            return empty_result
        case FingerprintMismatch():
            return key_reused_error()
        case FirstAttempt(do_result=stored) if stored is not None and decode(stored).done is None:
            return empty_result  # the do was refused: there is nothing to undo
        case FirstAttempt() | InProgress():
            return None
