"""A participant as its barrier and its record make it: the claim, what a kept answer says, and what confirming and
cancelling make of a record are those that run in production.

One command is one transaction, so a participant that dies in it has done either everything or nothing: the same as an
answer, or a command, that was lost. What can be left in between is a state of its own here: a claim without an answer,
because its participant asks a processor outside before it settles; a transaction that is prepared; one that was
committed or rolled back by a participant that died before its barrier said so.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import DockyardError, RejectedError
from libs.participant.barrier import (
    BarrierKey,
    BarrierRow,
    ClaimRequest,
    ClaimResult,
    ExecutionMode,
    FirstAttempt,
    Operation,
    do_key,
    evaluate_claim,
)
from libs.participant.results import StoredResult, rejection_result, result_from_claim, should_store
from services.shipping.domain import INITIAL_STATUS, ShipmentStatus, status_after

DONE, REJECTED, NO_RESPONSE = "done", "refused", "no answer"
CHARGED, DECLINED, REFUNDED = "charged", "declined", "refunded"
LIVE = frozenset({ShipmentStatus.HELD, ShipmentStatus.BOOKED, ShipmentStatus.RELEASED})
KEYS = {operation: BarrierKey("t1", "effect", operation) for operation in Operation}
FINGERPRINT = b""

_decode = msgspec.json.Decoder(StoredResult[bool]).decode
SUCCESS: StoredResult[bool] = StoredResult(done=True)
REJECTION: StoredResult[bool] = rejection_result(RejectedError("not today"))


@dataclass(frozen=True, slots=True)
class ParticipantBehaviour:
    """How a participant works, and what a planted bug leaves out of it.

    `calls_provider`: between claiming and settling it asks a processor, which does it once and answers repeats alike.
    """

    calls_provider: bool = False
    barrier: bool = True
    suspends: bool = True


class ParticipantState(NamedTuple):
    """What its database holds, how often the effect was had and taken back, what a processor knows, what is prepared.

    `prepared` is the whole site as it will be once that is committed.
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
        """Something is kept for the order, or its money is."""
        return self.prepared is not None or self.status in LIVE or self.provider == CHARGED

    @property
    def is_pending(self) -> bool:
        """Somebody has to say what becomes of it."""
        return self.prepared is not None or self.status is ShipmentStatus.HELD

    def row(self, key: BarrierKey) -> BarrierRow | None:
        row: BarrierRow | None = getattr(self, key.operation.value)
        return row

    def with_row(self, key: BarrierKey, row: BarrierRow) -> "ParticipantState":
        match key.operation:
            case Operation.DO:
                return self._replace(do=row)
            case Operation.UNDO:
                return self._replace(undo=row)
            case Operation.CONFIRM:
                return self._replace(confirm=row)


Result = tuple[ParticipantState, str]
"""What a command leaves behind, and what its sender hears."""
WorkResult = tuple[ParticipantState, StoredResult[bool] | None]
"""How far the work of a command came; no answer where it ended early."""


@cache
def deliver(
    state: ParticipantState, operation: Operation, mode: ExecutionMode, behaviour: ParticipantBehaviour
) -> tuple[Result, ...]:
    """Everything that may come of one delivery."""
    if mode is ExecutionMode.PREPARE:
        results = (
            _prepare(state, behaviour) if operation is Operation.DO else _end_prepared(state, operation, behaviour)
        )
    elif state.prepared is not None:
        results = [(state, NO_RESPONSE)]  # its rows are locked: who wants them waits in vain
    else:
        results = _execute(state, operation, mode, behaviour)
    return tuple(dict.fromkeys(results))


def _prepare(state: ParticipantState, behaviour: ParticipantBehaviour) -> list[Result]:
    """A yes is prepared, a no is final at once; what was said before is said again."""
    if state.prepared is not None:
        return [(state, DONE)]
    claim, _ = _claim(state, Operation.DO, ExecutionMode.PREPARE, behaviour)
    results = _execute(state, Operation.DO, ExecutionMode.PREPARE, behaviour)
    if result_from_claim(claim, _decode, SUCCESS) is not None:
        return results
    return [
        (_committed_part(state, after)._replace(prepared=after), DONE) if response == DONE else (after, response)
        for after, response in results
    ]


def _committed_part(before: ParticipantState, prepared: ParticipantState) -> ParticipantState:
    """What is committed while the rest is prepared: that the processor was asked, where there is one."""
    if not prepared.provider:
        return before
    assert prepared.do is not None
    return before._replace(
        do=replace(prepared.do, result=None), provider=prepared.provider, applied_count=prepared.applied_count
    )


def _end_prepared(state: ParticipantState, operation: Operation, behaviour: ParticipantBehaviour) -> list[Result]:
    """Ends what is prepared, then commands like everybody else."""
    if state.prepared is None:
        return _execute(state, operation, ExecutionMode.PREPARE, behaviour)
    ended = state.prepared if operation is Operation.CONFIRM else state._replace(prepared=None)
    return [(ended, NO_RESPONSE), *_execute(ended, operation, ExecutionMode.PREPARE, behaviour)]


def _execute(
    state: ParticipantState, operation: Operation, mode: ExecutionMode, behaviour: ParticipantBehaviour
) -> list[Result]:
    """One ordinary command: claim, work if there is any, keep the answer."""
    claim, claimed = _claim(state, operation, mode, behaviour)
    known = result_from_claim(claim, _decode, SUCCESS)
    if known is not None:
        return [_store_result(state, claimed, claim, operation, known)]
    work_results = (
        _provider_work(claimed, operation, mode) if behaviour.calls_provider else _local_work(claimed, operation, mode)
    )
    return [
        (after, NO_RESPONSE) if result is None else _store_result(state, after, claim, operation, result)
        for after, result in work_results
    ]


def _claim(
    state: ParticipantState, operation: Operation, mode: ExecutionMode, behaviour: ParticipantBehaviour
) -> tuple[ClaimResult, ParticipantState]:
    """As a barrier claims: inserts what is not there, then reads what was."""
    request = ClaimRequest(KEYS[operation], FINGERPRINT, mode=mode)
    if not behaviour.barrier:
        return FirstAttempt(), state
    own, do = state.row(request.key), state.row(do_key(request.key))
    claimed = state if own else state.with_row(request.key, BarrierRow(FINGERPRINT, None, operation))
    if operation is Operation.UNDO and do is None and behaviour.suspends:
        claimed = claimed.with_row(do_key(request.key), BarrierRow(b"", None, Operation.UNDO))
    suspended = do or BarrierRow(b"", None, Operation.UNDO)
    return evaluate_claim(request, own is None, do is None, own, suspended), claimed


def _store_result(
    before: ParticipantState,
    after: ParticipantState,
    claim: ClaimResult,
    operation: Operation,
    result: StoredResult[bool] | DockyardError,
) -> Result:
    response = DONE if isinstance(result, StoredResult) and result.done else REJECTED
    if not should_store(claim, result):
        return before, response
    key = KEYS[operation]
    row = after.row(key) or BarrierRow(FINGERPRINT, None, operation)
    return after.with_row(key, replace(row, result=msgspec.json.encode(result))), response


def _local_work(state: ParticipantState, operation: Operation, mode: ExecutionMode) -> Iterator[WorkResult]:
    """The work of a participant that needs nobody else."""
    match operation:
        case Operation.DO:
            yield state._replace(status=INITIAL_STATUS[mode], applied_count=state.applied_count + 1), SUCCESS
            yield state, REJECTION
        case Operation.CONFIRM:
            yield _confirm(state)
        case Operation.UNDO:
            yield (
                state._replace(
                    status=status_after(state.status, Operation.UNDO),
                    compensated_count=state.compensated_count + (state.status in LIVE),
                ),
                SUCCESS,
            )


def _confirm(state: ParticipantState) -> WorkResult:
    try:
        return state._replace(status=status_after(state.status, Operation.CONFIRM)), SUCCESS
    except RejectedError as rejection:
        return state, rejection_result(rejection)


def _provider_work(state: ParticipantState, operation: Operation, mode: ExecutionMode) -> Iterator[WorkResult]:
    """The work of one that asks outside; it may end after the claim, and after each question."""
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
    """What the processor may say; what it said before it says again."""
    if state.provider:
        yield state
    else:
        yield state._replace(provider=CHARGED, applied_count=state.applied_count + 1)
        yield state._replace(provider=DECLINED)


def _finish_do(state: ParticipantState, mode: ExecutionMode) -> WorkResult:
    if state.provider == DECLINED:
        return state, REJECTION
    return state._replace(
        status=INITIAL_STATUS[mode] if state.provider == CHARGED else ShipmentStatus.CANCELLED
    ), SUCCESS


def _compensate(state: ParticipantState) -> Iterator[WorkResult]:
    """Settles a do that was left open, and gives back what it took."""
    assert state.do is not None
    result = REJECTION if state.provider == DECLINED else SUCCESS
    known = state._replace(do=replace(state.do, result=state.do.result or msgspec.json.encode(result)))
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
