"""PostgreSQL queries for the admin API: checkouts, cancellations and the audit log of operators' actions.

A saga's state comes from its log and a choreography's from the events consumed so far. A naive checkout has neither, so
its state is inferred from how long its order has been pending.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta

from sqlalchemy import text

from dockyard.db.connection import Connection, Row
from dockyard.db.database import Database
from dockyard.errors import NotFoundError, UnavailableError
from dockyard.runtime.clock import Clock
from dockyard.saga import timeline
from dockyard.saga.definition import SagaPlan
from dockyard.saga.log import COMPENSATING, ENDED, PARKED, RUNNING, SagaLog, StoredSaga
from dockyard.saga.state_machine import SagaPhase, SagaState, current_step, fold
from dockyard.validation import TRANSACTION_ID
from order.adapters.queries import PostgresOrderQueries
from order.admin_ports import (
    AdminActionPage,
    AdminActionRecord,
    AdminActionTarget,
    SagaActionTarget,
    TransactionPage,
    TransactionSummary,
    UncoordinatedActionTarget,
    validate_state_filter,
)
from order.domain import ABANDONED_AFTER_SECONDS, CHOREOGRAPHED, NAIVE, Order
from order.saga import CANCELLATION, CHECKOUT_SAGAS

# Sorts after every action id.
ACTION_ID_MAX = "act_~"
CANCELLATION_COORDINATION = "cancellation"
COORDINATION_BY_SAGA = {
    **{saga.name: coordination for coordination, saga in CHECKOUT_SAGAS.items()},
    CANCELLATION.name: CANCELLATION_COORDINATION,
}

# Unfinished transactions of all coordination modes, oldest first. Each branch returns at most one page. `customer_id`
# is empty for a new order that is not in the read model yet.
SELECT_UNFINISHED_PAGE = text(
    """
    SELECT every.*, coalesce(order_view.customer_id, '') AS customer_id FROM (
        (SELECT saga_id AS id, 'saga' AS source, status, parked_reason AS reason, started_at, updated_at AS since,
                '' AS last_event
           FROM sagas WHERE status = 'running' AND :state IN ('', 'running') AND saga_id > :after
          ORDER BY saga_id LIMIT :limit)
        UNION ALL
        (SELECT saga_id, 'saga', status, parked_reason, started_at, updated_at, ''
           FROM sagas WHERE status = 'compensating' AND :state IN ('', 'compensating') AND saga_id > :after
          ORDER BY saga_id LIMIT :limit)
        UNION ALL
        (SELECT saga_id, 'saga', status, parked_reason, started_at, updated_at, ''
           FROM sagas WHERE status = 'parked' AND :state IN ('', 'parked') AND saga_id > :after
          ORDER BY saga_id LIMIT :limit)
        UNION ALL
        (SELECT order_id, 'choreographed', status, parked_reason, started_at, last_progress_at, last_event
           FROM choreographies
          WHERE status <> 'ended' AND order_id > :after
            AND :state IN ('', CASE status WHEN 'aborted' THEN 'compensating' ELSE status END)
          ORDER BY order_id LIMIT :limit)
        UNION ALL
        (SELECT order_id, 'naive', 'pending', '', placed_at, updated_at, ''
           FROM order_view
          WHERE coordination = 'naive' AND status = 'pending' AND order_id > :after
            AND :state IN ('', CASE WHEN updated_at < :stalled_before THEN 'parked' ELSE 'running' END)
          ORDER BY order_id LIMIT :limit)
    ) AS every
      LEFT JOIN order_view ON order_view.order_id = split_part(id, '/', 1)
     ORDER BY id LIMIT :limit
    """
)
SELECT_CHOREOGRAPHY = text(
    """
    SELECT order_id AS id, status, parked_reason AS reason, started_at, last_progress_at AS since, last_event
      FROM choreographies WHERE order_id = :order_id
    """
)
SELECT_ACTIONS = text(
    """
    SELECT action_id, transaction_id, action_type, step, operator, justification, evidence, outcome, at,
           forced, records FROM operator_actions
     WHERE action_id < :before ORDER BY action_id DESC LIMIT :limit
    """
)
SELECT_ACTIONS_BY_TRANSACTION = text(
    """
    SELECT action_id, transaction_id, action_type, step, operator, justification, evidence, outcome, at,
           forced, records FROM operator_actions
     WHERE transaction_id = :transaction_id AND action_id < :before ORDER BY action_id DESC LIMIT :limit
    """
)


class PostgresAdminQueries:
    """PostgreSQL queries that show operators the state of checkouts and cancellations, and the audit log.

    `sagas` maps saga names to the definitions that are needed to interpret the saga logs.
    """

    def __init__(
        self,
        database: Database,
        sagas: Mapping[str, SagaPlan],
        saga_log: SagaLog,
        queries: PostgresOrderQueries,
        clock: Clock,
        *,
        abandoned_after_seconds: float = ABANDONED_AFTER_SECONDS,
    ) -> None:
        self._database = database
        self._sagas = sagas
        self._log = saga_log
        self._queries = queries
        self._clock = clock
        self._abandoned_after = timedelta(seconds=abandoned_after_seconds)

    async def list_unfinished(self, state: str, limit: int, after: str) -> TransactionPage:
        """Return a page of summaries of unfinished checkouts and cancellations, oldest first."""
        params = {
            "state": validate_state_filter(state),
            "after": after and TRANSACTION_ID.check("transaction_id", after),
            "limit": limit + 1,
        }
        async with self._database.read() as connection:
            rows = await connection.execute(
                SELECT_UNFINISHED_PAGE, {**params, "stalled_before": self._clock.now() - self._abandoned_after}
            )
        page_rows = rows[:limit]
        logs = await self._log.load([row.id for row in page_rows if row.source == "saga"])
        readable = [row for row in page_rows if row.source != "saga" or row.id in logs]
        transactions = [
            replace(self._to_summary(self._target_from_row(row, logs)), customer_id=row.customer_id) for row in readable
        ]
        return TransactionPage(transactions, page_rows[-1].id if len(rows) > limit else "")

    async def get(self, transaction_id: str) -> TransactionSummary:
        """Return the operator's summary of one checkout (in any coordination mode) or cancellation, finished or not."""
        target = await self.load_target(TRANSACTION_ID.check("transaction_id", transaction_id))
        return replace(self._to_summary(target), customer_id=await self._load_customer_id(target))

    async def _load_customer_id(self, target: AdminActionTarget) -> str:
        if isinstance(target, SagaActionTarget) and target.is_checkout:
            return str(target.stored.instance.input.customer_id)
        order = await self._queries.load(target.order_id)
        return order.customer_id if order is not None else ""

    async def list_actions(self, transaction_id: str, limit: int, before: str) -> AdminActionPage:
        """Return a page of the audit log of admin actions, newest first."""
        params = {"before": TRANSACTION_ID.check("transaction_id", before or ACTION_ID_MAX), "limit": limit + 1}
        async with self._database.read() as connection:
            rows = await (
                connection.execute(
                    SELECT_ACTIONS_BY_TRANSACTION,
                    {**params, "transaction_id": TRANSACTION_ID.check("transaction_id", transaction_id)},
                )
                if transaction_id
                else connection.execute(SELECT_ACTIONS, params)
            )
            records = [AdminActionRecord(*row) for row in rows]
        return AdminActionPage(records[:limit], records[limit - 1].action_id if len(records) > limit else "")

    async def load_target(self, transaction_id: str) -> AdminActionTarget:
        """Load the current state of a checkout (saga, choreographed or naive) or cancellation for the admin API.

        Raises:
            NotFoundError: If no saga or order has the id `transaction_id`.
            UnavailableError: If this replica cannot decode the saga's log or the order's events.
        """
        stored = (await self._log.load([transaction_id])).get(transaction_id)
        if stored is not None:
            return self._saga_target(stored)
        order = await self._queries.load(transaction_id)
        if order is None:
            raise NotFoundError(f"transaction {transaction_id} not found")
        if order.coordination in CHECKOUT_SAGAS and not order.is_decided:
            raise UnavailableError(
                f"this replica cannot read the saga log of {transaction_id}", code="history-unreadable"
            )
        if order.coordination == CHOREOGRAPHED and not order.is_decided:
            async with self._database.read() as connection:
                row = await _load_choreography(connection, transaction_id)
            if row is not None:
                return self._choreography_target(row)
        return self._target_from_order(order)

    def _target_from_row(self, row: Row, logs: Mapping[str, StoredSaga]) -> AdminActionTarget:
        match row.source:
            case "saga":
                return self._saga_target(logs[row.id])
            case "choreographed":
                return self._choreography_target(row)
            case _:
                return self._naive_target(row.id, row.started_at, row.since)

    def _saga_target(self, stored: StoredSaga) -> SagaActionTarget:
        saga = self._sagas[stored.instance.saga]
        return SagaActionTarget(saga, stored, fold(record.entry for record in stored.records))

    def _target_from_order(self, order: Order) -> UncoordinatedActionTarget:
        """Derive a checkout's state from its order alone, for when no saga or choreography record applies."""
        if order.coordination == NAIVE and not order.is_decided:
            return self._naive_target(order.order_id, order.placed_at, order.updated_at)
        status = ENDED if order.is_decided else RUNNING
        reason = f"{order.status}: {order.reason}" if order.reason else str(order.status)
        return UncoordinatedActionTarget(
            order.order_id, order.coordination, status, reason, "", order.placed_at, order.updated_at, False
        )

    def _naive_target(
        self, order_id: str, started_at: datetime, last_progress_at: datetime
    ) -> UncoordinatedActionTarget:
        if self._is_stalled(last_progress_at):
            reason = "the naive checkout stopped without a decision and will not resume"
            return UncoordinatedActionTarget(
                order_id, NAIVE, PARKED, reason, "an operator", started_at, last_progress_at, True
            )
        return UncoordinatedActionTarget(
            order_id, NAIVE, RUNNING, "", "a participant's response", started_at, last_progress_at, False
        )

    def _choreography_target(self, row: Row) -> UncoordinatedActionTarget:
        status = COMPENSATING if row.status == "aborted" else row.status
        next_event = f"the next event after {row.last_event}" if row.last_event else "the first participant event"
        waits_for = (
            f"{'an operator' if status == PARKED else next_event} since {row.since.isoformat(timespec='milliseconds')}"
        )
        is_abandoned = status == PARKED or self._is_stalled(row.since)
        return UncoordinatedActionTarget(
            row.id, CHOREOGRAPHED, status, row.reason, waits_for, row.started_at, row.since, is_abandoned
        )

    def _is_stalled(self, last_progress_at: datetime) -> bool:
        return last_progress_at < self._clock.now() - self._abandoned_after

    def _to_summary(self, target: AdminActionTarget) -> TransactionSummary:
        if isinstance(target, UncoordinatedActionTarget):
            return TransactionSummary(
                transaction_id=target.order_id,
                order_id=target.order_id,
                coordination=target.coordination,
                status=target.status,
                phase=target.status,
                reason=target.reason,
                waits_for=target.waits_for,
                started_at=target.started_at,
                since=target.last_progress_at,
                age_seconds=self._age_seconds(target.last_progress_at),
            )
        instance, state = target.stored.instance, target.state
        records = target.stored.records
        since = timeline.last_progress_at(records) if records else instance.started_at
        return TransactionSummary(
            transaction_id=instance.saga_id,
            order_id=target.order_id,
            coordination=COORDINATION_BY_SAGA[instance.saga],
            status=_saga_status(state),
            phase=str(state.phase),
            reason=state.outcome or state.parked or "",
            waits_for=target.waits_for,
            started_at=instance.started_at,
            since=since,
            age_seconds=self._age_seconds(since),
            skippable=target.skippable_steps,
            step=current_step(target.saga, state),
        )

    def _age_seconds(self, since: datetime) -> float:
        return max((self._clock.now() - since).total_seconds(), 0.0)


def _saga_status(state: SagaState) -> str:
    if state.phase is SagaPhase.ENDED:
        return ENDED
    if state.parked is not None:
        return PARKED
    return COMPENSATING if state.phase is SagaPhase.COMPENSATING else RUNNING


async def _load_choreography(connection: Connection, order_id: str) -> Row | None:
    row: Row | None = (await connection.execute(SELECT_CHOREOGRAPHY, {"order_id": order_id})).one_or_none()
    return row
