"""Execution of an operator's admin actions (retry, skip, compensate, close) on stuck checkouts and cancellations.

An action's saga log entry, order event and audit log record commit in one PostgreSQL transaction.
"""

from dataclasses import dataclass, replace
from datetime import datetime
from typing import Protocol

from sqlalchemy import text

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import ConflictError, DockyardError, IdempotencyKeyReusedError, NotFoundError, UnavailableError
from dockyard.runtime.clock import Clock, IdGenerator
from dockyard.runtime.failpoints import failpoint
from dockyard.saga.log import COMPENSATING, LogAppendRequest, LogConflictError, LogRecord
from dockyard.saga.log_entries import Skipped
from dockyard.saga.postgres_log import append_records
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import current_traceparent
from order import domain
from order.adapters.admin_queries import PostgresAdminQueries
from order.adapters.unit_of_work import PostgresUnitOfWork, PostgresUnitOfWorkFactory
from order.admin_action_rules import (
    build_evidence_claim,
    decide_log_entry,
    decide_saga_event,
    decide_uncoordinated_event,
    validate_request,
    verify_evidence,
)
from order.admin_ports import (
    OUTCOME_BY_ACTION,
    REJECTED,
    AdminActionRecord,
    AdminActionRequest,
    AdminActionResult,
    AdminActionTarget,
    AdminActionType,
    ParticipantEffectsReader,
    SagaActionTarget,
    UncoordinatedActionTarget,
)
from order.choreography import ChoreographyStage, get_stage
from order.domain import CHOREOGRAPHED, Order
from order.ports import ChoreographyTransition, OrderStreamAppend

# One accepted action per idempotency key. A concurrent request with the same key blocks here until the first ends.
INSERT_ACTION = text(
    """
    INSERT INTO operator_actions
           (action_id, idempotency_key, fingerprint, transaction_id, action_type, step, operator, justification,
            evidence, outcome, rejected, at, forced, records)
    VALUES (:action_id, :key, :fingerprint, :transaction_id, :action_type, :step, :operator, :justification,
            :evidence, '', false, :at, :forced, :records)
    ON CONFLICT (idempotency_key) WHERE NOT rejected DO NOTHING
    """
)
# Rejected actions are audited too. Repeating a request that is rejected with the same code adds no row.
INSERT_REJECTED_ACTION = text(
    """
    INSERT INTO operator_actions
           (action_id, idempotency_key, fingerprint, transaction_id, action_type, step, operator, justification,
            evidence, outcome, rejected, at, forced, records)
    VALUES (:action_id, :key, :fingerprint, :transaction_id, :action_type, :step, :operator, :justification,
            :evidence, :outcome, true, :at, :forced, :records)
    ON CONFLICT (idempotency_key, fingerprint, outcome) WHERE rejected DO NOTHING
    """
)
SELECT_ACTION_BY_KEY = text(
    """
    SELECT fingerprint, action_id, transaction_id, action_type, step, operator, justification, evidence, outcome, at,
           forced, records
      FROM operator_actions WHERE idempotency_key = :key AND NOT rejected
    """
)
UPDATE_OUTCOME = text("UPDATE operator_actions SET step = :step, outcome = :outcome WHERE action_id = :action_id")
# The caller must already hold the row lock.
SELECT_CHOREOGRAPHY_STATUS = text("SELECT status FROM choreographies WHERE order_id = :order_id")

log = get_logger(__name__)


class SagaResumer(Protocol):
    """The part of the saga executor that resumes a parked saga after an admin action.

    If this replica cannot run sagas at the moment, another replica finds the saga in its next recovery sweep.
    """

    async def resume(self, saga_id: str) -> None: ...


@dataclass(frozen=True, slots=True)
class _AppliedAction:
    """The result of applying an operator's action: its audit log outcome, any skipped saga step, and the order."""

    outcome: str
    step: str
    order: Order


class PostgresAdminActionService:
    """Service that retries, skips, compensates or closes a checkout or cancellation at an operator's request.

    The evidence for a skip or close is checked against the participants' records, unless the action is forced. After
    the commit, the service notifies the commit listeners and resumes a parked saga that was not closed.
    """

    def __init__(
        self,
        database: Database,
        queries: PostgresAdminQueries,
        uow_factory: PostgresUnitOfWorkFactory,
        resumer: SagaResumer,
        participant_states: ParticipantEffectsReader,
        clock: Clock,
    ) -> None:
        self._database = database
        self._queries = queries
        self._uow_factory = uow_factory
        self._resumer = resumer
        self._participant_states = participant_states
        self._clock = clock
        self._ids = IdGenerator(clock)

    async def execute(self, request: AdminActionRequest) -> AdminActionResult:
        """Execute an operator's retry, skip, compensate or close idempotently, and audit it even if it is rejected."""
        draft = self._build_record(validate_request(request))
        try:
            action = await self._execute(request, draft)
        except (ConflictError, IdempotencyKeyReusedError, NotFoundError) as error:
            await self._record_rejection(request, draft, error)
            raise
        return AdminActionResult(action, await self._queries.get(request.transaction_id))

    async def _execute(self, request: AdminActionRequest, draft: AdminActionRecord) -> AdminActionRecord:
        target = await self._queries.load_target(request.transaction_id)
        # Call the participants first: a database transaction must not wait for another service.
        needs_evidence = request.action_type in {AdminActionType.SKIP, AdminActionType.CLOSE}
        states = await self._participant_states.fetch(target.order_id) if needs_evidence else ()
        draft = replace(draft, records="; ".join(map(str, states)))
        async with self._database.transaction() as connection:
            previous = await _claim_or_load_previous(connection, request, draft)
            if previous is not None:
                return previous
            uow = self._uow_factory.join(connection)
            applied = await _apply_action(connection, uow, request, target, draft.at)
            claim = build_evidence_claim(request, target, applied.step, applied.order)
            if claim is not None and not request.force:
                verify_evidence(claim, states)
            action = replace(draft, step=applied.step or draft.step, outcome=applied.outcome)
            await connection.execute(
                UPDATE_OUTCOME, {"step": action.step, "outcome": action.outcome, "action_id": action.action_id}
            )
            failpoint("order.commit.before")
        failpoint("order.commit.after")
        _log_action("admin action executed", action)
        await self._notify_committed(request, target, uow)
        return action

    async def _record_rejection(
        self, request: AdminActionRequest, draft: AdminActionRecord, error: DockyardError
    ) -> None:
        action = replace(draft, outcome=f"{REJECTED}: {error.code}")
        _log_action("admin action rejected", action)
        async with self._database.transaction() as connection:
            await connection.execute(INSERT_REJECTED_ACTION, {**_to_row(request, action), "outcome": action.outcome})

    def _build_record(self, request: AdminActionRequest) -> AdminActionRecord:
        return AdminActionRecord(
            action_id=self._ids.new("act"),
            transaction_id=request.transaction_id,
            action_type=request.action_type.value,
            step=request.step,
            operator=request.operator,
            justification=request.justification,
            evidence=request.evidence,
            outcome="",
            at=self._clock.now(),
            forced=request.force,
        )

    async def _notify_committed(
        self, request: AdminActionRequest, target: AdminActionTarget, uow: PostgresUnitOfWork
    ) -> None:
        """Announce the order changes of an operator's committed action, and resume a parked saga unless it was closed.

        This only reduces latency: polling finds the change if a notification is lost.
        """
        if uow.committed.orders:
            self._uow_factory.notify_committed(uow)
        if (
            isinstance(target, SagaActionTarget)
            and target.state.parked is not None
            and request.action_type is not AdminActionType.CLOSE
        ):
            await self._resumer.resume(request.transaction_id)


async def _apply_action(
    connection: Connection,
    uow: PostgresUnitOfWork,
    request: AdminActionRequest,
    target: AdminActionTarget,
    at: datetime,
) -> _AppliedAction:
    is_choreographed = isinstance(target, UncoordinatedActionTarget) and target.coordination == CHOREOGRAPHED
    if is_choreographed:
        await uow.choreographies.lock([target.order_id])
    order = (await uow.orders.load({target.order_id})).get(target.order_id)
    if order is None:
        raise NotFoundError(f"order {target.order_id} not found")
    if isinstance(target, SagaActionTarget):
        step = await _append_saga_log_entry(connection, request, target, order, at)
        event = decide_saga_event(request, target, order, at)
    else:
        step, event = "", decide_uncoordinated_event(request, order, target, at)
    updated = await _append_event(uow, order, event) if event is not None else order
    if is_choreographed:
        await _update_choreography_stage(connection, uow, target, updated)
    return _AppliedAction(OUTCOME_BY_ACTION.get(request.action_type) or f"order-{updated.status}", step, updated)


async def _append_event(uow: PostgresUnitOfWork, order: Order, event: domain.OrderChangeEvent) -> Order:
    """Append an event to an order's history in the event store, and return the updated order.

    Raises:
        UnavailableError: If the order was modified concurrently.
    """
    append = OrderStreamAppend(domain.evolve(order, event), order.version, (event,), current_traceparent())
    (stored,) = await uow.orders.append([append])
    if stored is None:
        raise UnavailableError("the order was modified concurrently; retry", code="version-conflict")
    return stored


def _to_row(request: AdminActionRequest, action: AdminActionRecord) -> dict[str, object]:
    return {
        "action_id": action.action_id,
        "key": request.key,
        "fingerprint": request.fingerprint,
        "transaction_id": action.transaction_id,
        "action_type": action.action_type,
        "step": action.step,
        "operator": action.operator,
        "justification": action.justification,
        "evidence": action.evidence,
        "at": action.at,
        "forced": action.forced,
        "records": action.records,
    }


def _log_action(message: str, action: AdminActionRecord) -> None:
    extra = {
        "transaction_id": action.transaction_id,
        "action_type": action.action_type,
        "step": action.step,
        "operator": action.operator,
    }
    log.warning(message, extra={**extra, "justification": action.justification, "outcome": action.outcome})


async def _claim_or_load_previous(
    connection: Connection, request: AdminActionRequest, draft: AdminActionRecord
) -> AdminActionRecord | None:
    """Claim an admin request's idempotency key by inserting its audit log row, and return None.

    If an earlier admin action was accepted with this key, return its audit log record instead.

    Raises:
        IdempotencyKeyReusedError: If the key was used with a different request.
    """
    if await connection.count(INSERT_ACTION, _to_row(request, draft)):
        return None
    fingerprint, *columns = (await connection.execute(SELECT_ACTION_BY_KEY, {"key": request.key})).one()
    if fingerprint != request.fingerprint:
        raise IdempotencyKeyReusedError("this Idempotency-Key was used with a different request; use a new key")
    return AdminActionRecord(*columns)


async def _append_saga_log_entry(
    connection: Connection, request: AdminActionRequest, target: SagaActionTarget, order: Order, at: datetime
) -> str:
    """Append the admin action's entry, if any, to the saga log, and return the skipped step's name or "".

    Raises:
        ConflictError: If the saga's state does not allow the admin action, or its log has changed concurrently.
    """
    entry = decide_log_entry(request, target, order)
    if entry is None:
        return ""
    stored = target.stored
    log_append = LogAppendRequest(stored.instance.saga_id, [LogRecord(stored.records[-1].seq + 1, at, entry)])
    try:
        await append_records(connection, [log_append])
    except LogConflictError:
        raise _concurrent_update_error() from None
    return entry.step if isinstance(entry, Skipped) else ""


async def _update_choreography_stage(
    connection: Connection, uow: PostgresUnitOfWork, target: AdminActionTarget, order: Order
) -> None:
    """Store a choreographed checkout's new stage and deadline after an operator's action.

    Raises:
        ConflictError: If the stage has changed since `target` was loaded.
    """
    assert isinstance(target, UncoordinatedActionTarget), "expected a choreographed checkout, got a saga"
    expected_status = ChoreographyStage.ABORTED if target.status == COMPENSATING else target.status
    if await connection.scalar(SELECT_CHOREOGRAPHY_STATUS, {"order_id": target.order_id}) != expected_status:
        raise _concurrent_update_error()
    stage = get_stage(order)
    event = "CheckoutAborted" if stage is ChoreographyStage.ABORTED else ""
    await uow.choreographies.update_stages([ChoreographyTransition(order.order_id, stage, event)])


def _concurrent_update_error() -> ConflictError:
    return ConflictError("the transaction was modified concurrently; check its state again", code="concurrent-update")
