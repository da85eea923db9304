"""PostgreSQL repository that tracks the progress and deadlines of choreographed checkouts.

Deadlines use the database's clock, so all replicas agree on them.
"""

from collections.abc import Collection, Sequence

from sqlalchemy import Double, Integer, bindparam, text

from dockyard.db.batch_sql import text_arrays, timestamp_arrays
from dockyard.db.connection import Connection
from order.choreography import COMPENSATION_DEADLINE_FACTOR, ChoreographyStage
from order.ports import ChoreographyTransition, ConsumedCheckoutEvent, NewChoreography, StalledCheckout

_TIMEOUT_PARAM = bindparam("seconds", type_=Double)
_COMPENSATION_TIMEOUT_PARAM = bindparam("undo_seconds", type_=Double)

# Runs in the transaction that places the orders.
INSERT_CHOREOGRAPHIES = text(
    """
    INSERT INTO choreographies (order_id, traceparent, status, started_at, last_progress_at, deadline_at)
    SELECT order_id, traceparent, 'running', started_at, statement_timestamp(),
           statement_timestamp() + make_interval(secs => :seconds)
      FROM unnest(:order_ids, :traceparents, :started_at) AS new (order_id, traceparent, started_at)
    ON CONFLICT (order_id) DO NOTHING
    """
).bindparams(_TIMEOUT_PARAM, *text_arrays("order_ids", "traceparents"), *timestamp_arrays("started_at"))

# To avoid deadlocks, every transaction locks in order-id order, and before it appends events to the orders.
LOCK_CHOREOGRAPHIES = text(
    "SELECT order_id FROM choreographies WHERE order_id = ANY(:order_ids) ORDER BY order_id FOR UPDATE"
).bindparams(*text_arrays("order_ids"))

# A consumed event resets the deadline and returns a parked checkout to 'aborted'. Ended checkouts are not changed.
EXTEND_DEADLINES = text(
    """
    UPDATE choreographies
       SET status = CASE status WHEN 'parked' THEN 'aborted' ELSE status END, parked_reason = '',
           last_event = new.event, last_progress_at = statement_timestamp(),
           deadline_at = statement_timestamp()
                         + make_interval(secs => CASE status WHEN 'running' THEN :seconds ELSE :undo_seconds END)
      FROM unnest(:order_ids, :events) AS new (order_id, event)
     WHERE choreographies.order_id = new.order_id AND status <> 'ended'
    """
).bindparams(_TIMEOUT_PARAM, _COMPENSATION_TIMEOUT_PARAM, *text_arrays("order_ids", "events"))

# The join drops events of unknown or purged checkouts.
INSERT_LOG_ENTRIES = text(
    """
    INSERT INTO choreography_log (order_id, at, event, detail)
    SELECT order_id, statement_timestamp(), event, detail
      FROM unnest(:order_ids, :events, :details) WITH ORDINALITY AS new (order_id, event, detail, place)
      JOIN choreographies USING (order_id)
     ORDER BY place
    """
).bindparams(*text_arrays("order_ids", "events", "details"))

# Stores the stage that follows from the order's own events, and resets the deadline.
UPDATE_STAGES = text(
    """
    UPDATE choreographies
       SET status = new.status, parked_reason = '', last_event = coalesce(nullif(new.event, ''), last_event),
           last_progress_at = statement_timestamp(),
           deadline_at = statement_timestamp()
                         + make_interval(secs => CASE new.status WHEN 'running' THEN :seconds ELSE :undo_seconds END)
      FROM unnest(:order_ids, :statuses, :events) AS new (order_id, status, event)
     WHERE choreographies.order_id = new.order_id
    """
).bindparams(_TIMEOUT_PARAM, _COMPENSATION_TIMEOUT_PARAM, *text_arrays("order_ids", "statuses", "events"))

# Overdue checkouts, earliest deadline first. Skips rows that another transaction has locked.
LOCK_STALLED = text(
    """
    SELECT order_id, status, last_event, traceparent FROM choreographies
     WHERE status IN ('running', 'aborted') AND deadline_at <= statement_timestamp()
     ORDER BY deadline_at LIMIT :limit
       FOR UPDATE SKIP LOCKED
    """
).bindparams(bindparam("limit", type_=Integer))
# True if the earliest deadline has passed. Returns no row if no checkout is active.
HAS_STALLED = text(
    """
    SELECT deadline_at <= statement_timestamp() FROM choreographies
     WHERE status IN ('running', 'aborted') ORDER BY deadline_at LIMIT 1
    """
)
PARK_CHOREOGRAPHIES = text(
    """
    UPDATE choreographies SET status = 'parked', parked_reason = new.reason, last_progress_at = statement_timestamp()
      FROM unnest(:order_ids, :reasons) AS new (order_id, reason)
     WHERE choreographies.order_id = new.order_id
    """
).bindparams(*text_arrays("order_ids", "reasons"))


class PostgresChoreographyRepository:
    """Repository of choreographed checkouts that works in the caller's database transaction.

    A checkout is overdue after `deadline_seconds` without progress. An aborted one gets `COMPENSATION_DEADLINE_FACTOR`
    times as long: no client waits for it, and an unavailable participant needs time to recover.
    """

    def __init__(self, connection: Connection, deadline_seconds: float) -> None:
        self._connection = connection
        self._deadline_seconds = deadline_seconds
        self._timeout_params = {
            "seconds": deadline_seconds,
            "undo_seconds": deadline_seconds * COMPENSATION_DEADLINE_FACTOR,
        }

    async def start(self, starts: Sequence[NewChoreography]) -> None:
        if starts:
            await self._connection.execute(
                INSERT_CHOREOGRAPHIES,
                {
                    "order_ids": [start.order_id for start in starts],
                    "traceparents": [start.traceparent for start in starts],
                    "started_at": [start.at for start in starts],
                    "seconds": self._deadline_seconds,
                },
            )

    async def lock(self, order_ids: Collection[str]) -> None:
        if order_ids:
            await self._connection.execute(LOCK_CHOREOGRAPHIES, {"order_ids": sorted(order_ids)})

    async def update_stages(self, transitions: Sequence[ChoreographyTransition]) -> None:
        if transitions:
            await self._connection.execute(
                UPDATE_STAGES,
                {
                    "order_ids": [transition.order_id for transition in transitions],
                    "statuses": [transition.stage.value for transition in transitions],
                    "events": [transition.event for transition in transitions],
                    **self._timeout_params,
                },
            )

    async def record_events(self, events: Sequence[ConsumedCheckoutEvent]) -> None:
        """Lock choreographed checkouts, log the event consumed for each (at most one) and reset their deadlines."""
        if not events:
            return
        columns = {
            "order_ids": [observed.order_id for observed in events],
            "events": [observed.event for observed in events],
        }
        await self.lock(columns["order_ids"])
        await self._connection.execute(EXTEND_DEADLINES, {**columns, **self._timeout_params})
        await self._connection.execute(
            INSERT_LOG_ENTRIES, {**columns, "details": [observed.detail for observed in events]}
        )

    async def lock_stalled(self, limit: int) -> Sequence[StalledCheckout]:
        """Lock and return up to `limit` choreographed checkouts whose deadline has passed, most overdue first.

        Only running and aborted checkouts qualify. Rows that another transaction has locked are skipped.
        """
        rows = await self._connection.execute(LOCK_STALLED, {"limit": limit})
        return [
            StalledCheckout(order_id, ChoreographyStage(status), event, traceparent)
            for order_id, status, event, traceparent in rows
        ]

    async def park(self, reasons: Sequence[tuple[str, str]]) -> None:
        """Mark choreographed checkouts as parked (waiting for an operator), given as (order id, reason) pairs."""
        if reasons:
            order_ids, details = [list(column) for column in zip(*reasons, strict=True)]
            await self._connection.execute(PARK_CHOREOGRAPHIES, {"order_ids": order_ids, "reasons": details})
            log_params = {"order_ids": order_ids, "events": ["Parked"] * len(order_ids), "details": details}
            await self._connection.execute(INSERT_LOG_ENTRIES, log_params)
