"""Data retention for the order service: purging of old sagas, choreographies and idempotency keys.

Order events and the read model are never purged. See docs/data-retention.md.
"""

from collections.abc import Collection, Sequence

from sqlalchemy import text

from dockyard.db.batch_sql import text_arrays
from dockyard.db.database import Database
from dockyard.db.purge import PurgeTask, purge_by_id_range
from dockyard.participant.retention import ORDER_ID_PREFIX, idempotency_key_purge
from dockyard.runtime.clock import Clock
from dockyard.runtime.settings import ServiceSettings
from dockyard.saga.retention import PURGE_ENDED_SAGAS

# Decided orders that have no unfinished saga or choreography. A later cancellation is a separate transaction, which
# participants compensate from their business records.
SELECT_FINISHED_ORDERS = text(
    """
    SELECT order_id FROM order_view
     WHERE order_id = ANY(:order_ids) AND status <> 'pending'
       AND NOT EXISTS (SELECT FROM sagas
                        WHERE saga_id >= order_view.order_id AND saga_id < order_view.order_id || '0'
                          AND sagas.status <> 'ended')
       AND NOT EXISTS (SELECT FROM choreographies
                        WHERE choreographies.order_id = order_view.order_id AND choreographies.status <> 'ended')
    """
).bindparams(*text_arrays("order_ids"))

# Deletes ended choreographies and their log entries, oldest first.
PURGE_CHOREOGRAPHIES = text(
    """
    WITH old AS (
        SELECT order_id FROM choreographies
         WHERE order_id > :after AND order_id < :before AND status = 'ended'
           AND last_progress_at < now() - make_interval(secs => :seconds)
         ORDER BY order_id LIMIT :limit
           FOR UPDATE SKIP LOCKED
    ), deleted_events AS (
        DELETE FROM choreography_log USING old WHERE choreography_log.order_id = old.order_id
    ), deleted_choreographies AS (
        DELETE FROM choreographies USING old WHERE choreographies.order_id = old.order_id
    )
    SELECT count(*), max(order_id) FROM old
    """
)

# An idempotency key may be purged once its order is decided. The stored result is the order id, or NULL if the request
# was rejected.
ORDER_DECIDED_CONDITION = """
    (result IS NULL OR EXISTS (SELECT FROM order_view
                                WHERE order_id = convert_from(result, 'UTF8') AND status <> 'pending'))
"""


class FinishedOrderLookup:
    """Query that reports which orders are finished, so that participants can purge their records of them."""

    def __init__(self, database: Database) -> None:
        self._database = database

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        async with self._database.read() as connection:
            return (await connection.execute(SELECT_FINISHED_ORDERS, {"order_ids": list(transaction_ids)})).column()


def build_purge_tasks(database: Database, settings: ServiceSettings, clock: Clock) -> Sequence[PurgeTask]:
    """Build the background tasks that purge expired idempotency keys, sagas and choreographies."""
    retention_days = settings.transaction_history_retention_days
    steps_by_kind = {
        "idempotency keys": idempotency_key_purge(
            database, settings.idempotency_key_retention_days, ORDER_DECIDED_CONDITION
        ),
        "sagas": purge_by_id_range(database, PURGE_ENDED_SAGAS, ORDER_ID_PREFIX, retention_days, clock),
        "choreographies": purge_by_id_range(database, PURGE_CHOREOGRAPHIES, ORDER_ID_PREFIX, retention_days, clock),
    }
    return [PurgeTask(kind, steps, clock, settings.purge_interval_seconds) for kind, steps in steps_by_kind.items()]
