"""Execution of the steps that run in the coordinator's own process.

A local step commits with an idempotency record, like a participant's action, and steps that arrive together share one
database transaction. The pivot also records the decision to commit in the saga's row, where it competes with an abort.
"""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Any

import msgspec

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.errors import DockyardError, InDoubtError, RejectedError
from dockyard.participant.barrier import (
    LOCAL_STEP_PREFIX,
    AlreadyCompensatedVerdict,
    BarrierClaimRequest,
    BarrierKey,
    BarrierVerdict,
    DuplicateVerdict,
    EmptyCompensationVerdict,
    FirstAttemptVerdict,
    InProgressVerdict,
    Operation,
)
from dockyard.runtime.batching import Batcher
from dockyard.saga import decisions
from dockyard.saga.definition import LOCAL, TIMEOUT_SECONDS, Decision, LocalCall, Prefetch, SagaCall
from dockyard.saga.local_step_commit import LocalStepCommit
from dockyard.saga.log import LogAppendRequest, LogConflictError
from dockyard.saga.postgres_log import append_records
from dockyard.saga.run import SagaRun
from dockyard.saga.step_invoker import CommandContext
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import current_traceparent, restore_context, use_context
from dockyard.transaction import Transaction

log = get_logger(__name__)


class LocalWork(msgspec.Struct, frozen=True):
    """One local call for one saga."""

    call: LocalCall
    run: SagaRun[Any]
    traceparent: str

    @property
    def key(self) -> BarrierKey:
        """The key of the call's idempotency record."""
        return BarrierKey(LOCAL_STEP_PREFIX + self.run.saga_id, self.call.key, self.call.operation)


class _StoredOutcome(msgspec.Struct, frozen=True, omit_defaults=True):
    """A local call's result, or its rejection if there is a code, as the idempotency record stores it."""

    result: Any = None
    code: str = ""
    message: str = ""

    def to_result(self) -> Any:
        """Return the result, or the rejection as an exception."""
        return RejectedError(self.message, code=self.code, is_stored=True) if self.code else self.result


_decode_outcome = msgspec.json.Decoder(_StoredOutcome).decode


class LocalStepRunner:
    """The participant for local steps, which can also commit them together with their saga log entries."""

    participant = LOCAL

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._batcher: Batcher[LocalWork, Any] = Batcher(
            "local saga steps", self._run_batch, key=lambda work: work.run.saga_id
        )
        context.on_drain(self._batcher.drain)

    async def execute(self, command: SagaCall, context: CommandContext) -> Any:
        """Run a local step in the next batch, and return its result as built-in types."""
        call, run = _unpack(command, context)
        if call.handler is None and not call.decision:
            return None
        return await self._batcher.submit(LocalWork(call, run, current_traceparent()))

    async def commit(
        self, commits: Sequence[LocalStepCommit], appends: Sequence[LogAppendRequest]
    ) -> Collection[str] | None:
        """Run local steps, and write the log entries of those that succeed in the same transaction."""
        batch = [LocalWork(*_unpack(commit.call, commit.context), commit.traceparent) for commit in commits]
        try:
            async with self._context.unit() as unit:
                outcomes = await run_local_calls(unit, batch)
                succeeded = [
                    commit.log_append
                    for commit, outcome in zip(commits, outcomes, strict=True)
                    if not isinstance(outcome, DockyardError)
                ]
                if succeeded or appends:
                    await append_records(unit.connection, [*succeeded, *appends])
        except LogConflictError:
            return None
        return {log_append.saga_id for log_append in succeeded}

    async def _run_batch(self, batch: Sequence[LocalWork]) -> Sequence[Any]:
        async with self._context.unit() as unit:
            return await run_local_calls(unit, batch)


class ExternalStepRunner:
    """The participant for external steps, which calls their functions directly."""

    async def execute(self, command: SagaCall, context: CommandContext) -> Any:
        """Call an external step's function, and return its result as built-in types."""
        call, run = _unpack(command, context)
        return await call.handler(run)


def _unpack(command: SagaCall, context: CommandContext) -> tuple[Any, SagaRun[Any]]:
    assert context.run is not None
    return command, context.run


async def run_local_calls(unit: UnitOfWork, batch: Sequence[LocalWork]) -> list[Any]:
    """Run at most one local call per saga, and return each result or `DockyardError`. A failed call has no effect."""
    wanted = {work.run.saga_id: work.call.decision for work in batch if work.call.decision}
    # First, so that this transaction and an abort both lock the saga's row before any of the application's rows.
    lost_commits = await decisions.record(unit.connection, wanted)
    outcomes: dict[str, Any] = {work.run.saga_id: lost_commits.get(work.run.saga_id) for work in batch}
    outcomes |= await _run_once(
        unit, [work for work in batch if work.call.handler and work.run.saga_id not in lost_commits]
    )
    failed_commits = [
        saga_id
        for saga_id, decision in wanted.items()
        if decision is Decision.COMMIT and saga_id not in lost_commits and isinstance(outcomes[saga_id], DockyardError)
    ]
    await decisions.withdraw_commits(unit.connection, failed_commits)
    return list(outcomes.values())


async def _run_once(unit: UnitOfWork, batch: Sequence[LocalWork]) -> Mapping[str, Any]:
    """Run the handlers that have not run before, and return all outcomes by saga id."""
    barrier = unit.context.safeguards.barrier(unit.connection)
    verdicts = await barrier.claim([BarrierClaimRequest(work.key, b"") for work in batch])
    outcomes: dict[str, Any] = {}
    new: list[tuple[LocalWork, Any]] = []
    for work, verdict in zip(batch, verdicts, strict=True):
        if (known := _known_outcome(verdict)) is not None:
            outcomes[work.run.saga_id] = known.to_result()
        else:
            assert isinstance(verdict, FirstAttemptVerdict), f"a local step's record has no result: {verdict}"
            new.append((work, verdict.do_result and _decode_outcome(verdict.do_result).result))
    results = await _run_handlers(unit, new)
    stored = {work.key: _to_stored(work, result) for (work, _), result in zip(new, results, strict=True)}
    await barrier.store_results([(key, msgspec.json.encode(outcome)) for key, outcome in stored.items() if outcome])
    await barrier.release([key for key, outcome in stored.items() if outcome is None])
    for (work, _), result in zip(new, results, strict=True):
        outcome = stored[work.key]
        outcomes[work.run.saga_id] = result if outcome is None else outcome.to_result()
    return outcomes


def _known_outcome(verdict: BarrierVerdict) -> _StoredOutcome | None:
    match verdict:
        case DuplicateVerdict(result=stored):
            return _decode_outcome(stored)
        case AlreadyCompensatedVerdict():
            return _StoredOutcome(code="already-compensated", message="the compensation ran before this step")
        case EmptyCompensationVerdict():
            return _StoredOutcome()
        case FirstAttemptVerdict(do_result=stored) | InProgressVerdict(do_result=stored) if (
            stored is not None and _decode_outcome(stored).code
        ):
            # The step was rejected, so there is nothing to compensate or to store. A repeat finds no result either.
            return _StoredOutcome()
        case _:
            return None


def _to_stored(work: LocalWork, result: Any) -> _StoredOutcome | None:
    """Return the outcome to store, or None if the call must be tried again.

    A compensation or a step after the pivot is never given up.
    """
    if not isinstance(result, DockyardError):
        return _StoredOutcome(result)
    is_compensation = work.call.operation is Operation.UNDO or work.call.decision is Decision.ABORT
    is_final = isinstance(result, RejectedError) and not is_compensation and not work.call.must_succeed
    return _StoredOutcome(code=result.code, message=result.message) if is_final else None


async def _run_handlers(unit: UnitOfWork, items: Sequence[tuple[LocalWork, Any]]) -> list[Any]:
    async def prefetch(group: Sequence[tuple[LocalWork, Any]]) -> object:
        runs: defaultdict[Prefetch, list[SagaRun[Any]]] = defaultdict(list)
        for work, _ in group:
            if work.call.prefetch is not None:
                runs[work.call.prefetch].append(work.run)
        return [await hook(Transaction(unit), hook_runs) for hook, hook_runs in runs.items()]

    async def handle(item: tuple[LocalWork, Any]) -> Any:
        work, action_result = item
        with use_context(restore_context(work.traceparent)):
            return await _call_handler(unit, work, action_result)

    results = await unit.run_each(items, handle, prefetch)
    return [_report_bug(work, result) for (work, _), result in zip(items, results, strict=True)]


async def _call_handler(unit: UnitOfWork, work: LocalWork, action_result: Any) -> Any:
    """Call a handler with its timeout. The executor's own timeout stops only the wait for the batch, not the batch."""
    call = work.call
    assert call.handler is not None
    timeout_seconds = call.timeout_seconds or TIMEOUT_SECONDS
    timeout = asyncio.timeout(timeout_seconds + unit.context.settings.breakpoint_seconds)
    try:
        async with timeout:
            return await call.handler(Transaction(unit, work.run.id, call.key), work.run, action_result)
    except TimeoutError:
        if not timeout.expired():
            raise
        raise InDoubtError(f"{call.key} did not finish within {timeout_seconds} s", code="step-timeout") from None


def _report_bug(work: LocalWork, result: Any) -> Any:
    """Log an unexpected exception, and replace it with an error that counts towards the step's retry limit."""
    if isinstance(result, DockyardError) or not isinstance(result, Exception):
        return result
    extra = {"saga_id": work.run.saga_id, "step": work.call.key}
    with use_context(restore_context(work.traceparent)):
        log.error("saga step raised an unexpected error", exc_info=result, extra=extra)
    return InDoubtError(f"{type(result).__name__}: {result}", code="internal")
