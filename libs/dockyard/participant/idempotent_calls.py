"""Running functions at most once per idempotency key, in the style of Stripe's idempotency keys."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.errors import RequestInProgressError
from dockyard.participant.barrier import (
    BarrierClaimRequest,
    BarrierKey,
    KeyReusedVerdict,
    Operation,
    build_claim_request,
)
from dockyard.participant.handler_calls import call_handlers
from dockyard.participant.results import (
    NO_EFFECT,
    from_outcome,
    key_reused_error,
    known_result,
    record_outcomes,
    to_outcome,
)
from dockyard.payloads import Codec

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class CallResult(Generic[T]):
    """The result of a command.

    Attributes:
        value: What the handler returned.
        replayed: True if the handler did not run, because an earlier request had the same idempotency key.
    """

    value: T
    replayed: bool = False


@dataclass(frozen=True, slots=True, eq=False)
class IdempotentCall:
    """A function to run at most once.

    Attributes:
        claim_request: The idempotency key and the hash of the request. Without it, the function always runs.
        codec: Encodes the result for replays.
        call: The function. It may be called again after its writes were rolled back.
        request: For the prefetch function.
    """

    claim_request: BarrierClaimRequest | None
    codec: Codec[Any]
    call: Callable[[], Awaitable[Any]]
    request: Any = None


def key_transaction_id(key: str) -> str:
    """Return the transaction id under which a client's idempotency key is recorded."""
    return f"key:{key}"


def key_claim_request(key: str, operation: str, payload: bytes) -> BarrierClaimRequest:
    """Build the claim of a client's idempotency key. Each operation has its own keys."""
    return build_claim_request(BarrierKey(key_transaction_id(key), operation, Operation.DO), payload)


def request_in_progress_error() -> RequestInProgressError:
    """Return the error for a request whose idempotency key belongs to a request that has not finished."""
    return RequestInProgressError("a request with this Idempotency-Key is still in progress; retry later")


async def bind_key(context: ServiceContext, key: str, operation: str, payload: bytes) -> None:
    """Record which request an idempotency key belongs to, for a request that its transaction id makes idempotent.

    Raises:
        IdempotencyKeyReusedError: If the key is already bound to a different request.
    """
    claim = key_claim_request(key, operation, payload)
    async with context.database.transaction() as connection:
        barrier = context.safeguards.barrier(connection)
        (verdict,) = await barrier.claim([BarrierClaimRequest(claim.key, claim.fingerprint, NO_EFFECT.encode())])
    if isinstance(verdict, KeyReusedVerdict):
        raise key_reused_error()


async def run_once_each(
    unit: UnitOfWork,
    calls: Sequence[IdempotentCall],
    prefetch: Callable[[Sequence[IdempotentCall]], Awaitable[object]] | None = None,
    *,
    wait_for_locks: bool = True,
) -> list[CallResult[Any] | Exception]:
    """Run the calls whose keys are new, replay the others, and return each result or exception.

    A result or `RejectedError` is stored with the key. After any other exception the key stays unused.
    """
    barrier = unit.context.safeguards.barrier(unit.connection)
    claims, results = _distinct_claims(calls)
    verdicts = dict(zip(claims, await barrier.claim(list(claims.values())), strict=True))
    for call, verdict in verdicts.items():
        if (known := known_result(verdict)) is not None:
            value = from_outcome(known, call.codec)
            results[call] = value if isinstance(value, Exception) else CallResult(value, replayed=True)

    new_calls = [call for call in calls if call not in results]
    returned = await call_handlers(unit, new_calls, lambda call: call.call(), prefetch, wait_for_locks=wait_for_locks)
    values = dict(zip(new_calls, returned, strict=True))
    await record_outcomes(
        barrier,
        [(claims[call].key, verdicts[call], to_outcome(values[call], call.codec)) for call in claims if call in values],
    )
    results |= {call: value if isinstance(value, Exception) else CallResult(value) for call, value in values.items()}
    return [results[call] for call in calls]


def _distinct_claims(
    calls: Sequence[IdempotentCall],
) -> tuple[dict[IdempotentCall, BarrierClaimRequest], dict[IdempotentCall, CallResult[Any] | Exception]]:
    """Return the claim of the first call with each key, and an error for each later call with the same key."""
    claims: dict[IdempotentCall, BarrierClaimRequest] = {}
    errors: dict[IdempotentCall, CallResult[Any] | Exception] = {}
    seen: set[BarrierKey] = set()
    for call in calls:
        if call.claim_request is None:
            continue
        if call.claim_request.key in seen:
            errors[call] = request_in_progress_error()
        else:
            claims[call] = call.claim_request
            seen.add(call.claim_request.key)
    return claims, errors
