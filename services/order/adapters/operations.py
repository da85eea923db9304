"""Operators' view of transactions: sagas by their logs, choreographies by what was heard, naive ones by silence."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta

from sqlalchemy import text

from libs.kernel.errors import NotFound, Unavailable
from libs.kernel.fields import check
from libs.runtime.clock import Clock
from libs.runtime.connection import Connection, Row
from libs.runtime.database import Database
from libs.saga import timeline
from libs.saga.definition import Saga
from libs.saga.log import COMPENSATING, ENDED, PARKED, RUNNING, Remembered, SagaLog
from libs.saga.machine import Phase, State, fold, step_at
from services.order.adapters.queries import OrderQueries
from services.order.domain import CHOREOGRAPHED, NAIVE, UNMOVED_SECONDS, Order
from services.order.operations import (
    Action,
    ActionPage,
    OrderSubject,
    SagaSubject,
    Subject,
    Transaction,
    TransactionPage,
    checked_state,
)
from services.order.saga import CANCELLATION, CHECKOUTS

# Sorts after every action id.
NEWEST = "act_~"
CANCELLATION_STYLE = "cancellation"
STYLES = {
    **{saga.name: coordination for coordination, saga in CHECKOUTS.items()},
    CANCELLATION.name: CANCELLATION_STYLE,
}

# Transactions of every style that have not ended, oldest first; each source gives no more than a page of its own. An
# order that was just placed may not be in the view yet, and so without its customer.
PAGE = text(
    """
    SELECT every.*, coalesce(order_view.customer_id, '') AS customer_id FROM (
        (SELECT saga_id AS id, 'saga' AS source, status, parked_reason AS reason, started_at, updated_at AS since,
                '' AS heard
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
            AND :state IN ('', CASE WHEN updated_at < :unmoved THEN 'parked' ELSE 'running' END)
          ORDER BY order_id LIMIT :limit)
    ) AS every
      LEFT JOIN order_view ON order_view.order_id = split_part(id, '/', 1)
     ORDER BY id LIMIT :limit
    """
)
CHOREOGRAPHY = text(
    """
    SELECT order_id AS id, status, parked_reason AS reason, started_at, last_progress_at AS since, last_event AS heard
      FROM choreographies WHERE order_id = :order_id
    """
)
ACTIONS = text(
    """
    SELECT action_id, transaction_id, action_type, step, operator, justification, evidence, outcome, at,
           forced, records FROM operator_actions
     WHERE action_id < :before ORDER BY action_id DESC LIMIT :limit
    """
)
ACTIONS_OF = text(
    """
    SELECT action_id, transaction_id, action_type, step, operator, justification, evidence, outcome, at,
           forced, records FROM operator_actions
     WHERE transaction_id = :transaction_id AND action_id < :before ORDER BY action_id DESC LIMIT :limit
    """
)


class OperationsReader:
    """Reads transactions and what operators did to them. `sagas` are the definitions by name."""

    def __init__(
        self,
        database: Database,
        sagas: Mapping[str, Saga],
        saga_log: SagaLog,
        queries: OrderQueries,
        clock: Clock,
        *,
        unmoved_seconds: float = UNMOVED_SECONDS,
    ) -> None:
        self._database = database
        self._sagas = sagas
        self._log = saga_log
        self._queries = queries
        self._clock = clock
        self._unmoved = timedelta(seconds=unmoved_seconds)

    async def page(self, state: str, limit: int, after: str) -> TransactionPage:
        """Transactions that have not ended, oldest first. Raises Invalid."""
        values = {"state": checked_state(state), "after": after and check("transaction_id", after), "limit": limit + 1}
        async with self._database.read() as connection:
            rows = await connection.execute(PAGE, {**values, "unmoved": self._clock.now() - self._unmoved})
        shown = rows[:limit]
        logs = await self._log.load([row.id for row in shown if row.source == "saga"])
        readable = [row for row in shown if row.source != "saga" or row.id in logs]
        transactions = [replace(self._seen(self._listed(row, logs)), customer_id=row.customer_id) for row in readable]
        return TransactionPage(transactions, shown[-1].id if len(rows) > limit else "")

    async def get(self, transaction_id: str) -> Transaction:
        """One transaction, ended or not. Raises NotFound, Invalid."""
        subject = await self.subject(check("transaction_id", transaction_id))
        return replace(self._seen(subject), customer_id=await self._customer(subject))

    async def _customer(self, subject: Subject) -> str:
        if isinstance(subject, SagaSubject) and subject.is_checkout:
            return str(subject.remembered.instance.input.customer_id)
        order = await self._queries.fold(subject.order_id)
        return order.customer_id if order is not None else ""

    async def actions(self, transaction_id: str, limit: int, before: str) -> ActionPage:
        """What operators did, newest first."""
        values = {"before": check("transaction_id", before or NEWEST), "limit": limit + 1}
        async with self._database.read() as connection:
            rows = await (
                connection.execute(ACTIONS_OF, {**values, "transaction_id": check("transaction_id", transaction_id)})
                if transaction_id
                else connection.execute(ACTIONS, values)
            )
            found = [Action(*row) for row in rows]
        return ActionPage(found[:limit], found[limit - 1].action_id if len(found) > limit else "")

    async def subject(self, transaction_id: str) -> Subject:
        """What the transaction is, and where it is. Raises NotFound, Unavailable."""
        found = (await self._log.load([transaction_id])).get(transaction_id)
        if found is not None:
            return self._saga(found)
        order = await self._queries.fold(transaction_id)
        if order is None:
            raise NotFound(f"there is no transaction {transaction_id}")
        if order.coordination in CHECKOUTS and not order.decided:
            raise Unavailable(f"the log of {transaction_id} cannot be read here", code="history-unreadable")
        if order.coordination == CHOREOGRAPHED and not order.decided:
            async with self._database.read() as connection:
                row = await _choreography(connection, transaction_id)
            if row is not None:
                return self._heard(row)
        return self._unheard(order)

    def _listed(self, row: Row, logs: Mapping[str, Remembered]) -> Subject:
        match row.source:
            case "saga":
                return self._saga(logs[row.id])
            case "choreographed":
                return self._heard(row)
            case _:
                return self._naive(row.id, row.started_at, row.since)

    def _saga(self, remembered: Remembered) -> SagaSubject:
        saga = self._sagas[remembered.instance.saga]
        return SagaSubject(saga, remembered, fold(line.entry for line in remembered.lines))

    def _unheard(self, order: Order) -> OrderSubject:
        """A checkout that nothing but its order tells of."""
        if order.coordination == NAIVE and not order.decided:
            return self._naive(order.order_id, order.placed_at, order.updated_at)
        status = ENDED if order.decided else RUNNING
        reason = f"{order.status}: {order.reason}" if order.reason else str(order.status)
        return OrderSubject(
            order.order_id, order.coordination, status, reason, "", order.placed_at, order.updated_at, False
        )

    def _naive(self, order_id: str, started_at: datetime, last_progress_at: datetime) -> OrderSubject:
        if self._is_long_ago(last_progress_at):
            reason = "its calls ended without a decision: nobody goes on with it"
            return OrderSubject(order_id, NAIVE, PARKED, reason, "an operator", started_at, last_progress_at, True)
        return OrderSubject(order_id, NAIVE, RUNNING, "", "its calls", started_at, last_progress_at, False)

    def _heard(self, row: Row) -> OrderSubject:
        status = COMPENSATING if row.status == "aborted" else row.status
        heard = f"what follows {row.heard}" if row.heard else "its first reaction"
        waits_for = (
            f"{'an operator' if status == PARKED else heard} since {row.since.isoformat(timespec='milliseconds')}"
        )
        is_abandoned = status == PARKED or self._is_long_ago(row.since)
        return OrderSubject(
            row.id, CHOREOGRAPHED, status, row.reason, waits_for, row.started_at, row.since, is_abandoned
        )

    def _is_long_ago(self, last_progress_at: datetime) -> bool:
        return last_progress_at < self._clock.now() - self._unmoved

    def _seen(self, subject: Subject) -> Transaction:
        if isinstance(subject, OrderSubject):
            return Transaction(
                transaction_id=subject.order_id,
                order_id=subject.order_id,
                coordination=subject.coordination,
                status=subject.status,
                phase=subject.status,
                reason=subject.reason,
                waits_for=subject.waits_for,
                started_at=subject.started_at,
                since=subject.last_progress_at,
                age_seconds=self._age(subject.last_progress_at),
            )
        instance, state = subject.remembered.instance, subject.state
        lines = subject.remembered.lines
        since = timeline.moved_at(lines) if lines else instance.started_at
        return Transaction(
            transaction_id=instance.saga_id,
            order_id=subject.order_id,
            coordination=STYLES[instance.saga],
            status=_status(state),
            phase=str(state.phase),
            reason=state.outcome or state.parked or "",
            waits_for=subject.waits_for,
            started_at=instance.started_at,
            since=since,
            age_seconds=self._age(since),
            skippable=subject.provable,
            step=step_at(subject.saga, state),
        )

    def _age(self, since: datetime) -> float:
        return max((self._clock.now() - since).total_seconds(), 0.0)


def _status(state: State) -> str:
    if state.phase is Phase.ENDED:
        return ENDED
    if state.parked is not None:
        return PARKED
    return COMPENSATING if state.phase is Phase.COMPENSATING else RUNNING


async def _choreography(connection: Connection, order_id: str) -> Row | None:
    found: Row | None = (await connection.execute(CHOREOGRAPHY, {"order_id": order_id})).one_or_none()
    return found
