"""Running a handler at most once per key: claim the key, call the handler, and store or replay its result."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Protocol

import msgspec

from dockyard.context.unit_of_work import UnitOfWork
from dockyard.errors import (
    DockyardError,
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    RejectedError,
    RequestInProgressError,
    TransactionExpiredError,
    UnavailableError,
    UnknownContractError,
    get_retry_after,
)
from dockyard.handlers.invocations import invoke_handlers
from dockyard.handlers.watchdog import Invocation
from dockyard.idempotency.barrier import (
    AlreadyCompensatedVerdict,
    BarrierClaimRequest,
    BarrierKey,
    BarrierVerdict,
    DuplicateVerdict,
    EmptyCompensationVerdict,
    ExpiredTransactionVerdict,
    FirstAttemptVerdict,
    InProgressVerdict,
    KeyReusedVerdict,
    RecordLostVerdict,
)
from dockyard.idempotency.postgres_barrier import PostgresBarrier
from dockyard.payload_notes import Payload, split_note, with_note
from dockyard.payloads import (
    Codec,
    check_size,
    describe_code,
    describe_details,
    describe_message,
)
from dockyard.redaction import note_payloads
from dockyard.request.metadata import FailedAttempt


class PendingAnswer(msgspec.Struct, frozen=True):
    """The time and the message with which an outside system first answered that it decides later."""

    at: datetime
    message: str


class StoredResult(msgspec.Struct, frozen=True, omit_defaults=True):
    """A command's success or rejection, as it is stored in its idempotency record and replayed to duplicates.

    Attributes:
        payload: The encoded result of a success. None if there was nothing to compensate or confirm.
        code: The error code of a rejection, or empty for a success.
        message: The message of a rejection.
        details: The details of a rejection.
        result: Instead of `payload`, the result of a saga's local step, as built-in types.
        finished_at: When a call to an outside system got this result. Other commands finish when they claim their key.
        failed_attempts: The attempts that this call retried before it got the result.
        pending: Set if this call was pending before it got the result.
        note: What `payload` or `result` has lost. See `dockyard.payload_notes`.
    """

    payload: bytes | None = None
    code: str = ""
    message: str = ""
    details: dict[str, str] = {}
    result: Any = None
    finished_at: datetime | None = None
    failed_attempts: tuple[FailedAttempt, ...] = ()
    pending: PendingAnswer | None = None
    note: str = ""

    @classmethod
    def of(cls, payload: Payload[bytes]) -> StoredResult:
        """Return the success with a result from `Codec.pack`."""
        data, note = split_note(payload)
        return cls(data, note=note)

    @property
    def packed(self) -> Payload[bytes]:
        """The encoded result with its note, or empty bytes."""
        return with_note(self.payload or b"", self.note)

    @classmethod
    def decode(cls, data: bytes) -> StoredResult:
        """Parse the `result` column of an idempotency record."""
        return msgspec.json.decode(data, type=cls)

    def encode(self) -> bytes:
        """Return the value for the `result` column of an idempotency record."""
        return msgspec.json.encode(self)


# A result to store and replay, or an error after which the command may run again.
Outcome = StoredResult | Exception

RECORD_LOST = "record-lost"

NO_EFFECT = StoredResult()
# The result of a try whose call to an outside system had no response when its hold was cancelled.
CANCELLED_IN_DOUBT = StoredResult(
    code="already-compensated", message="the action was cancelled before it finished"
)


class Keyed(Protocol):
    """A request that may have an idempotency key."""

    @property
    def claim_request(self) -> BarrierClaimRequest | None:
        """The key and the hash of the request. Without it, the handler always runs."""


def is_rejection(error: DockyardError) -> bool:
    """Return whether an error is a `RejectedError`."""
    return isinstance(error, RejectedError)


def is_final_refusal(error: DockyardError) -> bool:
    """Return whether an error, such as a `NotFoundError`, is the result of a saga's step that may fail (ADR 5)."""
    return not isinstance(error, UnavailableError | InDoubtError | RequestInProgressError)


@dataclass(frozen=True, slots=True)
class NewInvocation:
    """The decision to call a request's handler. A retry may follow any error but those that `is_final` accepts."""

    invocation: Invocation[StoredResult]
    is_final: Callable[[DockyardError], bool] = is_rejection


# Decides from the barrier's verdicts what each request needs: an invocation, or only a response.
type Planner[KeyedT: Keyed] = Callable[
    [Mapping[KeyedT, BarrierVerdict]], Awaitable[Mapping[KeyedT, NewInvocation | Outcome]]
]


async def run_once[KeyedT: Keyed](
    unit: UnitOfWork,
    requests: Sequence[KeyedT],
    plan: Planner[KeyedT],
    prefetch: Callable[[Sequence[KeyedT]], Awaitable[object]] | None = None,
) -> dict[KeyedT, Outcome]:
    """Claim the requests' keys, call the handlers that `plan` selects, and store their results and rejections.

    Returns:
        Each request's outcome, in order. If that is an exception, the request has had no effect and its key is free.

    Raises:
        Exception: If a handler fails. See `invoke_handlers`.
    """
    # Claim.
    barrier = unit.context.safeguards.get(PostgresBarrier)(unit.connection)
    claims = {
        request: request.claim_request for request in requests if request.claim_request is not None
    }
    claimed = await barrier.claim(list(claims.values()))
    verdicts: dict[KeyedT, BarrierVerdict] = dict.fromkeys(requests, FirstAttemptVerdict())
    verdicts.update(zip(claims, claimed, strict=True))

    plans = await plan(verdicts)
    new: dict[KeyedT, NewInvocation] = {}
    outcomes: dict[KeyedT, Outcome] = {}
    for request, item in plans.items():
        if isinstance(item, NewInvocation):
            new[request] = item
        else:
            outcomes[request] = item

    async def load(part: slice) -> object:
        return await prefetch(list(new)[part]) if prefetch else None

    # Run.
    unit.payloads += new
    invocations = [item.invocation for item in new.values()]
    values = await invoke_handlers(unit, invocations, load if prefetch else None)
    for (request, item), value in zip(new.items(), values, strict=True):
        outcomes[request] = value
        if isinstance(value, DockyardError):
            note_payloads(value, request)
            if item.is_final(value):
                outcomes[request] = to_stored(value)

    # Store.
    records = [
        (claim.key, verdicts[request], outcomes[request]) for request, claim in claims.items()
    ]
    await record_outcomes(barrier, records)
    await barrier.store_later_reads(zip(claims.values(), claimed, strict=True))
    return {request: outcomes[request] for request in requests}


def encode_result[T](name: str, result: T, codec: Codec[T]) -> StoredResult:
    """Encode what the handler `name` has returned. Raises `TypeError` if a retry could not be given that result."""
    if not isinstance(result, codec.type):
        raise TypeError(f"{name} must return {codec.name}, but returned {type(result).__name__}")

    try:
        data, note = split_note(codec.pack(result))
        return StoredResult(check_size(data, "it"), note=note)
    except (TypeError, InvalidRequestError) as error:
        raise TypeError(f"the result of {name} cannot be stored: {error}") from None


def to_stored(rejection: DockyardError) -> StoredResult:
    """Convert a rejection to its stored form."""
    code = describe_code(rejection)
    return StoredResult(None, code, describe_message(rejection), describe_details(rejection))


def to_rejection(stored: StoredResult) -> RejectedError:
    """Convert a stored rejection to the error that the caller gets."""
    return RejectedError(stored.message, code=stored.code, details=stored.details, is_stored=True)


def from_outcome(outcome: Outcome, codec: Codec[Any]) -> Any:
    """Convert an outcome to the typed result or the exception that the caller gets."""
    if isinstance(outcome, Exception):
        return outcome
    if outcome.code:
        return to_rejection(outcome)
    return None if outcome.payload is None else codec.receive(outcome.packed)


def to_result[T](outcome: Outcome, codec: Codec[T]) -> T | None:
    """Return the typed result of a committed outcome, or raise its rejection or error.

    Raises:
        InDoubtError: If the result cannot be decoded. The command has taken effect, so it must not look rejected.
    """
    try:
        value: T | Exception | None = from_outcome(outcome, codec)
    except (InvalidRequestError, UnknownContractError) as error:
        raise unreadable_result_error(error) from error

    if isinstance(value, Exception):
        raise value
    return value


def unreadable_result_error(cause: DockyardError) -> InDoubtError:
    """Return the error for a command that has taken effect, but whose result this replica cannot decode."""
    message = f"the result does not match its contract: {cause.message}"
    if isinstance(cause, UnknownContractError):
        return InDoubtError(message, code=cause.code, retry_after_seconds=get_retry_after(cause))
    return InDoubtError(message, code="invalid-result")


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
                "the compensation arrived before this action",
                code="already-compensated",
                is_stored=True,
            )
        case ExpiredTransactionVerdict():
            return TransactionExpiredError(
                "the transaction is older than TRANSACTION_HISTORY_RETENTION_DAYS; start a new one"
            )
        case EmptyCompensationVerdict():
            return NO_EFFECT
        case RecordLostVerdict():
            return InDoubtError(
                "the action succeeded, but its participant has no record of it, as after a restore from a backup;"
                " repair the participant's records, and retry",
                code=RECORD_LOST,
            )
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
    barrier: PostgresBarrier, outcomes: Sequence[tuple[BarrierKey, BarrierVerdict, Outcome]]
) -> None:
    """Store the new results of commands that were claimed and applied in the barrier's database transaction.

    The claim of a command that failed is deleted. If it stayed, two concurrent retries would both find it without a
    result, and both would apply the command.
    """
    new = [(key, outcome) for key, verdict, outcome in outcomes if is_unanswered(verdict)]

    results = [(key, outcome.encode()) for key, outcome in new if isinstance(outcome, StoredResult)]
    await barrier.store_results(results)

    failed_keys = [key for key, outcome in new if isinstance(outcome, Exception)]
    await barrier.release(failed_keys)
