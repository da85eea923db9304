"""Tracked choreographies in the admin API: lists, timelines and operators' actions. See ADR 15."""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from datetime import timedelta

from sqlalchemy import TextClause, text

from dockyard.admin.choreography_timeline import (
    ADMIN_STATUSES,
    build_timeline,
    credit_reactions,
    hide_event_details,
    summarise,
)
from dockyard.admin.repair_rules import OPERATOR_ABORT, concurrent_update_error
from dockyard.admin.saga_timeline import FORCE_CLOSED
from dockyard.admin.timeline_entries import Trails
from dockyard.admin.types import (
    DistributedTransactionQuery,
    DistributedTransactionSource,
    DistributedTransactionSummary,
    OperatorActionType,
    OperatorRequest,
    Timeline,
)
from dockyard.auth.identity import is_restricted_operator
from dockyard.choreography.tracked_rows import PARKED, lock
from dockyard.choreography.tracker import ChoreographyTracker
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.batch_sql import text_arrays
from dockyard.db.connection import Connection, Row, Rows
from dockyard.db.purge import SECONDS_PER_DAY
from dockyard.errors import ConflictError, UnavailableError
from dockyard.saga.declaration.run import Failure, transaction_id_of
from dockyard.transaction import Transaction

# After this long without an event, an operator may close an aborted choreography that is not parked yet.
MIN_IDLE_TIME = timedelta(seconds=60)

# The first branch uses a partial index. The second scans the primary key, and only if it can match.
_SELECT_PAGE = """
    (SELECT * FROM dockyard.tracked_choreographies WHERE status <> 'ended' AND status = ANY(:statuses) AND {page})
    UNION ALL
    (SELECT * FROM dockyard.tracked_choreographies
      WHERE :states && ARRAY['completed', 'compensated'] AND outcome = ANY(:states) AND {page})
"""
# By the value of `newest_first`.
SELECT_PAGE = {
    newest_first: text(
        _SELECT_PAGE.format(page=f":kind IN ('', kind) AND {page} LIMIT :limit")
    ).bindparams(*text_arrays("statuses", "states"))
    for newest_first, page in (
        (False, "transaction_id > :after ORDER BY transaction_id"),
        (True, "transaction_id < :after ORDER BY transaction_id DESC"),
    )
}
SELECT_ONE = text("SELECT * FROM dockyard.tracked_choreographies WHERE transaction_id = :id")
SELECT_RETAINED = text(
    """
    SELECT transaction_id FROM dockyard.tracked_choreographies
     WHERE transaction_id = ANY(:ids)
       AND (status <> 'ended' OR last_progress_at > now() - make_interval(secs => :seconds))
    """
).bindparams(*text_arrays("ids"))
SELECT_EVENTS = text(
    "SELECT at, event, detail FROM dockyard.choreography_events WHERE transaction_id = :id ORDER BY number LIMIT 200"
)


class ChoreographySource:
    """The `DistributedTransactionSource` of a service's tracked choreographies, and of `own`, if any."""

    def __init__(
        self,
        context: FrameworkContext,
        trackers: Sequence[ChoreographyTracker],
        own: DistributedTransactionSource | None,
    ) -> None:
        self._context = context
        self._trackers = {tracker.kind: tracker for tracker in trackers}
        self._own = own

    async def list_page(
        self, query: DistributedTransactionQuery
    ) -> Sequence[DistributedTransactionSummary]:
        """Return at least the first `query.limit` distributed transactions that match a query."""
        statuses = [status for status, state in ADMIN_STATUSES.items() if state in query.states]
        values = {
            "statuses": statuses,
            "states": [*query.states],
            "kind": query.kind,
            "after": query.after,
            "limit": query.limit,
        }

        rows = await self._fetch(SELECT_PAGE[query.newest_first], values)
        summaries = [summarise(row) for row in rows]
        if self._own:
            summaries += await self._own.list_page(query)
        return summaries

    async def filter_unfinished(self, transaction_ids: Sequence[str]) -> Collection[str]:
        """Return the distributed transactions that are unfinished, or tracked and ended within the retention period."""
        seconds = self._context.settings.transaction_history_retention_days * SECONDS_PER_DAY
        values = {"ids": list(transaction_ids), "seconds": seconds}
        rows = await self._fetch(SELECT_RETAINED, values)

        unfinished = set(rows.column())
        if self._own:
            unfinished.update(await self._own.filter_unfinished(transaction_ids))
        return unfinished

    async def get(self, transaction_id: str) -> DistributedTransactionSummary | None:
        """Return a distributed transaction as the service's own source describes it, or else as it is tracked."""
        summary = await self._own.get(transaction_id) if self._own else None
        if summary:
            return summary

        rows = await self._fetch(SELECT_ONE, {"id": transaction_id})
        return summarise(rows[0]) if rows else None

    async def get_timeline(self, transaction_id: str, *, has_saga: bool) -> Timeline | None:
        """Return the service's part of a distributed transaction's timeline."""
        rows = await self._fetch(SELECT_ONE, {"id": transaction_id})
        row = rows.one_or_none()

        own = None
        if self._own:
            has_record = has_saga or row is not None
            own = await self._own.get_timeline(transaction_id, has_saga=has_record)
        if row is None or row.kind not in self._trackers:
            return own

        events = await self._fetch(SELECT_EVENTS, {"id": transaction_id})
        choreography = self._trackers[row.kind].choreography
        timeline = build_timeline(self._context.name, choreography, row, events, own)
        return hide_event_details(timeline) if is_restricted_operator() else timeline

    def add_reactions(self, timeline: Timeline, trails: Trails) -> Timeline:
        """Credit the events in a result of `get_timeline` to the participants. Only a tracked one has steps."""
        tracker = self._trackers.get(timeline.kind)
        if tracker and timeline.steps:
            return credit_reactions(tracker.choreography, timeline, trails)
        return timeline

    async def is_tracked(self, connection: Connection, transaction_id: str) -> bool:
        """Return whether an id names a tracked choreography."""
        return bool(await connection.execute(SELECT_ONE, {"id": transaction_id}))

    async def decide(
        self,
        connection: Connection,
        request: OperatorRequest,
        transaction: DistributedTransactionSummary,
    ) -> Callable[[Transaction], Awaitable[object]]:
        """Lock a choreography, and return the function that applies an operator's action in the same transaction.

        Raises:
            ConflictError: If the current state does not allow the action.
        """
        tracker = self._trackers.get(transaction.kind)
        if tracker is None:
            raise UnavailableError(
                f"this replica does not declare the choreography {transaction.kind}"
            )

        row = await lock(connection, tracker.kind, transaction_id_of(request.transaction_id))
        if row is None or ADMIN_STATUSES[row.status] != transaction.status:
            raise concurrent_update_error()

        match request.action_type:
            case OperatorActionType.COMPENSATE:
                _require_not_aborted(row)
                return lambda tx: tracker.abort(
                    tx, tx.id, OPERATOR_ABORT.code, OPERATOR_ABORT.message
                )
            case OperatorActionType.RETRY:
                _require_parked(row, transaction)
                _require_aborted(row)
                return lambda tx: tracker.abort(
                    tx, tx.id, row.failure_code, "republished by an operator"
                )
            case OperatorActionType.CLOSE:
                idle_time = self._context.clock.now() - row.last_progress_at
                _require_closable(row, request, transaction, idle_time)
                return lambda tx: tracker.close(tx, Failure(FORCE_CLOSED, "closed by an operator"))
            case _:
                raise ConflictError(
                    f"{request.action_type} is not possible because a choreography has no coordinator;"
                    " retry or compensate it",
                    code="no-coordinator",
                )

    async def _fetch(self, statement: TextClause, values: Mapping[str, object]) -> Rows:
        async with self._context.database.read() as connection:
            return await connection.execute(statement, values)


def _require_not_aborted(row: Row) -> None:
    if row.failure_code:
        raise ConflictError(
            "the transaction is already compensating; retry it once it is parked",
            code="already-compensating",
        )


def _require_parked(row: Row, summary: DistributedTransactionSummary) -> None:
    if row.status != PARKED:
        raise ConflictError(
            f"the transaction is not parked; it is waiting for {summary.waits_for}",
            code="not-parked",
        )


def _require_aborted(row: Row) -> None:
    """Require an abort, after which a participant that processes the events late also compensates them."""
    if not row.failure_code:
        raise ConflictError(
            "participants may still continue this transaction; compensate it first",
            code="not-aborted",
        )


def _require_closable(
    row: Row, request: OperatorRequest, summary: DistributedTransactionSummary, idle_time: timedelta
) -> None:
    if row.status != PARKED and idle_time < MIN_IDLE_TIME:
        raise ConflictError(
            f"the transaction is still active; it is waiting for {summary.waits_for}",
            code="transaction-active",
        )

    _require_aborted(row)
    if not request.evidence:
        raise ConflictError(
            "a choreography has no record of its steps; provide evidence that nothing is left to compensate",
            code="steps-outstanding",
            details={"outstanding": "the compensation of any step"},
        )
