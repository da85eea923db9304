"""A state model of a service that takes part in a checkout, for model checking, built on the production code.

A command is one transaction, so a crash during it is equivalent to a lost command or a lost response. The model has
explicit states for the cases in which work is left unfinished:

- A claim without a result, because the participant calls a payment provider before it stores the result.
- A prepared transaction.
- A prepared transaction that was committed or rolled back just before a crash, so the barrier does not show it.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from dockyard import ExecutionMode
from dockyard.errors import DockyardError
from dockyard.idempotency.barrier import (
    BarrierClaimRequest,
    BarrierKey,
    BarrierRow,
    BarrierVerdict,
    FirstAttemptVerdict,
    Operation,
    do_key,
    evaluate_claim,
)
from dockyard.idempotency.results import StoredResult, is_unanswered, known_result
from shipping.domain import ShipmentStatus, status_after_confirm

DONE, REJECTED, NO_RESPONSE = "done", "rejected", "no response"
CHARGED, DECLINED, REFUNDED = "charged", "declined", "refunded"
LIVE = frozenset({ShipmentStatus.HELD, ShipmentStatus.BOOKED, ShipmentStatus.RELEASED})
KEYS = {operation: BarrierKey("t1", "effect", operation) for operation in Operation}
FINGERPRINT = b""

# As in production, a success has a payload, even if it is empty. A result without one has nothing to compensate.
SUCCESS, REJECTION = StoredResult(b""), StoredResult(code="rejected")
INITIAL_STATUS = {
    ExecutionMode.IMMEDIATE: ShipmentStatus.BOOKED,
    ExecutionMode.RESERVE: ShipmentStatus.HELD,
    ExecutionMode.PREPARE: ShipmentStatus.RELEASED,
}


@dataclass(frozen=True, slots=True)
class ParticipantBehaviour:
    """Options for a service in the checkout model checker. A test injects a bug by turning a safeguard off.

    Attributes:
        calls_provider: The participant calls an idempotent payment provider between the claim and the result.
        barrier: The participant uses the idempotency barrier.
        suspends: An empty compensation blocks its action if the action arrives later.
    """

    calls_provider: bool = False
    barrier: bool = True
    suspends: bool = True


class ParticipantState(NamedTuple):
    """The model checker's state of one service: idempotency rows, booking status, effect counts and provider charge.

    `prepared` is the complete state that results if the prepared transaction commits, or None.
    """

    do: BarrierRow | None = None
    undo: BarrierRow | None = None
    confirm: BarrierRow | None = None
    status: ShipmentStatus | None = None
    applied_count: int = 0
    compensated_count: int = 0
    provider: str = ""
    prepared: Any = None

    @property
    def is_live(self) -> bool:
        """True if the participant has a prepared transaction, a hold, a booking or a charge for the order."""
        return self.prepared is not None or self.status in LIVE or self.provider == CHARGED

    @property
    def is_pending(self) -> bool:
        """True if the participant has a hold or a prepared transaction that is waiting for a decision."""
        return self.prepared is not None or self.status is ShipmentStatus.HELD

    def row(self, key: BarrierKey) -> BarrierRow | None:
        row: BarrierRow | None = getattr(self, key.operation.value)
        return row

    def with_row(self, key: BarrierKey, row: BarrierRow) -> ParticipantState:
        match key.operation:
            case Operation.DO:
                return self._replace(do=row)
            case Operation.UNDO:
                return self._replace(undo=row)
            case Operation.CONFIRM:
                return self._replace(confirm=row)


CommandDeliveryOutcome = tuple[ParticipantState, str]
"""A pair of a modelled service's state after a command and the response that the caller receives."""
CommandWorkOutcome = tuple[ParticipantState, StoredResult | None]
"""A pair of a modelled service's state after a command's work and its result, which is None if interrupted."""


@cache
def deliver(
    state: ParticipantState,
    operation: Operation,
    mode: ExecutionMode,
    behaviour: ParticipantBehaviour,
) -> tuple[CommandDeliveryOutcome, ...]:
    """Return every possible (state, response) pair after a modelled service receives one checkout command."""
    if mode is ExecutionMode.PREPARE:
        results = (
            _prepare(state, behaviour)
            if operation is Operation.DO
            else _end_prepared(state, operation, behaviour)
        )
    elif state.prepared is not None:
        results = [
            (state, NO_RESPONSE)
        ]  # The prepared transaction holds the row locks, so the command times out.
    else:
        results = _execute(state, operation, mode, behaviour)
    return tuple(dict.fromkeys(results))


def _prepare(
    state: ParticipantState, behaviour: ParticipantBehaviour
) -> list[CommandDeliveryOutcome]:
    """Return the possible (state, response) pairs after a modelled service handles a two-phase commit prepare.

    A success stays prepared, a rejection is committed immediately, and a duplicate gets the earlier response.
    """
    if state.prepared is not None:
        return [(state, DONE)]
    claim, _ = claim_key(state, Operation.DO, behaviour)
    results = _execute(state, Operation.DO, ExecutionMode.PREPARE, behaviour)
    if known_result(claim) is not None:
        return results
    return [
        (_committed_part(state, after)._replace(prepared=after), DONE)
        if response == DONE
        else (after, response)
        for after, response in results
    ]


def _committed_part(before: ParticipantState, prepared: ParticipantState) -> ParticipantState:
    """Return the part of a modelled two-phase prepare that is already durable: its provider call and idempotency row.

    Without a provider call, the state is unchanged.
    """
    if not prepared.provider:
        return before
    assert prepared.do is not None
    return before._replace(
        do=replace(prepared.do, result=None),
        provider=prepared.provider,
        applied_count=prepared.applied_count,
    )


def _end_prepared(
    state: ParticipantState, operation: Operation, behaviour: ParticipantBehaviour
) -> list[CommandDeliveryOutcome]:
    """Return the possible (state, response) pairs after a modelled service commits or rolls back its prepare.

    The service then handles the command normally, or crashes before that.
    """
    if state.prepared is None:
        return _execute(state, operation, ExecutionMode.PREPARE, behaviour)
    ended = state.prepared if operation is Operation.CONFIRM else state._replace(prepared=None)
    return [(ended, NO_RESPONSE), *_execute(ended, operation, ExecutionMode.PREPARE, behaviour)]


def _execute(
    state: ParticipantState,
    operation: Operation,
    mode: ExecutionMode,
    behaviour: ParticipantBehaviour,
) -> list[CommandDeliveryOutcome]:
    """Return the possible (state, response) pairs after a modelled service deduplicates and runs a command."""
    claim, claimed = claim_key(state, operation, behaviour)
    known = known_result(claim)
    if known is not None:
        return [store_result(state, claimed, claim, operation, known)]
    work_results = (
        _provider_work(claimed, operation, mode)
        if behaviour.calls_provider
        else _local_work(claimed, operation, mode)
    )
    return [
        (after, NO_RESPONSE)
        if result is None
        else store_result(state, after, claim, operation, result)
        for after, result in work_results
    ]


def claim_key(
    state: ParticipantState, operation: Operation, behaviour: ParticipantBehaviour
) -> tuple[BarrierVerdict, ParticipantState]:
    """Model the idempotency check of a command: return the verdict, such as duplicate, and the state with its rows."""
    request = BarrierClaimRequest(KEYS[operation])
    if not behaviour.barrier:
        return FirstAttemptVerdict(), state
    own, do = state.row(request.key), state.row(do_key(request.key))
    claimed = (
        state if own else state.with_row(request.key, BarrierRow(FINGERPRINT, None, operation))
    )
    if operation is Operation.UNDO and do is None and behaviour.suspends:
        claimed = claimed.with_row(do_key(request.key), BarrierRow(b"", None, Operation.UNDO))
    return evaluate_claim(request, own, do), claimed


def store_result(
    before: ParticipantState,
    after: ParticipantState,
    claim: BarrierVerdict,
    operation: Operation,
    result: StoredResult | DockyardError,
) -> CommandDeliveryOutcome:
    response = DONE if isinstance(result, StoredResult) and not result.code else REJECTED
    if not (is_unanswered(claim) and isinstance(result, StoredResult)):
        return before, response
    key = KEYS[operation]
    row = after.row(key) or BarrierRow(FINGERPRINT, None, operation)
    return after.with_row(key, replace(row, result=result.encode())), response


def _local_work(
    state: ParticipantState, operation: Operation, mode: ExecutionMode
) -> Iterator[CommandWorkOutcome]:
    """Yield the possible (state, result) pairs of a command in a modelled service that calls no payment provider."""
    match operation:
        case Operation.DO:
            yield (
                state._replace(status=INITIAL_STATUS[mode], applied_count=state.applied_count + 1),
                SUCCESS,
            )
            yield state, REJECTION
        case Operation.CONFIRM:
            yield _confirm(state)
        case Operation.UNDO:
            yield (
                state._replace(
                    status=ShipmentStatus.CANCELLED,
                    compensated_count=state.compensated_count + (state.status in LIVE),
                ),
                SUCCESS,
            )


def _confirm(state: ParticipantState) -> CommandWorkOutcome:
    if state.status is None:
        return state, REJECTION
    return state._replace(status=status_after_confirm(state.status)), SUCCESS


def _provider_work(
    state: ParticipantState, operation: Operation, mode: ExecutionMode
) -> Iterator[CommandWorkOutcome]:
    """Yield the possible (state, result) pairs of a command in a modelled service that calls a payment provider.

    The work may be interrupted after the claim and after each provider call.
    """
    yield state, None
    if operation is Operation.CONFIRM:
        yield _confirm(state)
        return
    for after_call in _provider_responses(state):
        yield after_call, None
        if operation is Operation.DO:
            yield _finish_do(after_call, mode)
        else:
            yield from _compensate(after_call)


def _provider_responses(state: ParticipantState) -> Iterator[ParticipantState]:
    """Yield the model states after the payment provider approves or declines a charge. A repeat changes nothing."""
    if state.provider:
        yield state
    else:
        yield state._replace(provider=CHARGED, applied_count=state.applied_count + 1)
        yield state._replace(provider=DECLINED)


def _finish_do(state: ParticipantState, mode: ExecutionMode) -> CommandWorkOutcome:
    if state.provider == DECLINED:
        return state, REJECTION
    return state._replace(
        status=INITIAL_STATUS[mode] if state.provider == CHARGED else ShipmentStatus.CANCELLED
    ), SUCCESS


def _compensate(state: ParticipantState) -> Iterator[CommandWorkOutcome]:
    """Yield the outcomes of a modelled payment compensation, which refunds the charge unless it was declined.

    If the original charge command was interrupted, the compensation also stores that command's result.
    """
    assert state.do is not None
    result = REJECTION if state.provider == DECLINED else SUCCESS
    known = state._replace(
        do=replace(state.do, result=state.do.result or msgspec.json.encode(result))
    )
    if state.provider == DECLINED:
        yield known, SUCCESS
        return
    refunded = known._replace(
        status=ShipmentStatus.CANCELLED,
        provider=REFUNDED,
        compensated_count=state.compensated_count + (state.provider == CHARGED),
    )
    yield known._replace(provider=REFUNDED, compensated_count=refunded.compensated_count), None
    yield refunded, SUCCESS
