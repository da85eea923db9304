"""The results that are stored in idempotency records, and the rules for storing and replaying them."""

from collections.abc import Sequence
from typing import Any, TypeVar

import msgspec

from dockyard.errors import (
    DockyardError,
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    RejectedError,
    TransactionExpiredError,
)
from dockyard.participant.barrier import (
    AlreadyCompensatedVerdict,
    BarrierKey,
    BarrierVerdict,
    DuplicateVerdict,
    EmptyCompensationVerdict,
    ExpiredTransactionVerdict,
    FirstAttemptVerdict,
    IdempotencyBarrier,
    InProgressVerdict,
    KeyReusedVerdict,
)
from dockyard.payloads import Codec

T = TypeVar("T")


class StoredResult(msgspec.Struct, frozen=True, omit_defaults=True):
    """A command's success or rejection, as it is stored in its idempotency record and replayed to duplicates.

    Attributes:
        payload: The encoded result of a success. None if there was nothing to compensate or confirm.
        code: The error code of a rejection, or empty for a success.
        message: The message of a rejection.
        details: The details of a rejection.
    """

    payload: bytes | None = None
    code: str = ""
    message: str = ""
    details: dict[str, str] = {}

    @classmethod
    def decode(cls, data: bytes) -> "StoredResult":
        """Parse the `result` column of an idempotency record."""
        return msgspec.json.decode(data, type=cls)

    def encode(self) -> bytes:
        """Return the value for the `result` column of an idempotency record."""
        return msgspec.json.encode(self)


# A result to store and replay, or an error after which the command may run again.
Outcome = StoredResult | Exception

NO_EFFECT = StoredResult()


def to_outcome(value: T | Exception, codec: Codec[T]) -> Outcome:
    """Convert a handler's return value or exception. Of the exceptions, only a `RejectedError` is stored."""
    if isinstance(value, RejectedError):
        return StoredResult(None, value.code, value.message, dict(value.details))
    return value if isinstance(value, Exception) else StoredResult(codec.encode(value))


def from_outcome(outcome: Outcome, codec: Codec[Any]) -> Any:
    """Convert an outcome to the typed result or the exception that the caller gets."""
    if isinstance(outcome, Exception):
        return outcome
    if outcome.code:
        return RejectedError(outcome.message, code=outcome.code, details=outcome.details, is_stored=True)
    return None if outcome.payload is None else codec.decode(outcome.payload)


def to_result(outcome: Outcome, codec: Codec[T]) -> T | None:
    """Return the typed result of a committed outcome, or raise its rejection or error.

    Raises:
        InDoubtError: If the result cannot be decoded. The command has taken effect, so it must not look rejected.
    """
    try:
        value: T | Exception | None = from_outcome(outcome, codec)
    except InvalidRequestError as error:
        raise InDoubtError(f"the stored result is not a valid {codec.name}", code="invalid-result") from error
    if isinstance(value, Exception):
        raise value
    return value


def key_reused_error() -> IdempotencyKeyReusedError:
    """Return the error for an idempotency key that was already used with a different request."""
    return IdempotencyKeyReusedError("this key was used with a different request; use a new key")


def known_result(verdict: BarrierVerdict) -> StoredResult | DockyardError | None:
    """Return the outcome that the barrier's verdict determines, or None if the command must be applied."""
    match verdict:
        case DuplicateVerdict(result=stored):
            return StoredResult.decode(stored)
        case AlreadyCompensatedVerdict():
            return RejectedError(
                "the compensation arrived before this action", code="already-compensated", is_stored=True
            )
        case ExpiredTransactionVerdict():
            return TransactionExpiredError(
                "the transaction is older than TRANSACTION_HISTORY_RETENTION_DAYS; start a new one"
            )
        case EmptyCompensationVerdict():
            return NO_EFFECT
        case KeyReusedVerdict():
            return key_reused_error()
        case FirstAttemptVerdict(do_result=stored) if (
            stored is not None and StoredResult.decode(stored).payload is None
        ):
            # Nothing to compensate: the action was rejected, or the record only binds a client's key to a request.
            return NO_EFFECT
        case FirstAttemptVerdict() | InProgressVerdict():
            return None


def is_unanswered(verdict: BarrierVerdict) -> bool:
    """Return whether a command has claimed its key and has no stored result yet."""
    return isinstance(verdict, FirstAttemptVerdict | EmptyCompensationVerdict | InProgressVerdict)


async def record_outcomes(
    barrier: IdempotencyBarrier, outcomes: Sequence[tuple[BarrierKey, BarrierVerdict, Outcome]]
) -> None:
    """Store the new results of commands that were claimed and applied in the barrier's database transaction.

    The claim of a command that failed is deleted. If it stayed, two concurrent retries would both find it without a
    result, and both would apply the command.
    """
    new = [(key, outcome) for key, verdict, outcome in outcomes if is_unanswered(verdict)]
    await barrier.store_results([(key, outcome.encode()) for key, outcome in new if isinstance(outcome, StoredResult)])
    await barrier.release([key for key, outcome in new if isinstance(outcome, Exception)])
