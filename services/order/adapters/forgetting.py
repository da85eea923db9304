"""Which orders are over, and what is deleted of those of long ago: all but their own events and view."""

from collections.abc import Collection, Sequence

from sqlalchemy import text

from libs.participant.forgetting import ORDERS, old_keys
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.purge import Purge, by_id
from libs.runtime.settings import KeepingSettings
from libs.runtime.sql import texts
from libs.saga.forgetting import FORGET as FORGET_SAGAS

# Decided orders with which nobody goes on. One that is cancelled afterwards is another transaction: its participants
# take back what their own records have.
ENDED = text(
    """
    SELECT order_id FROM order_view
     WHERE order_id = ANY(:order_ids) AND status <> 'pending'
       AND NOT EXISTS (SELECT FROM sagas
                        WHERE saga_id >= order_view.order_id AND saga_id < order_view.order_id || '0'
                          AND sagas.status <> 'ended')
       AND NOT EXISTS (SELECT FROM choreographies
                        WHERE choreographies.order_id = order_view.order_id AND choreographies.status <> 'ended')
    """
).bindparams(*texts("order_ids"))

# Ended checkouts that nobody coordinated, with what was heard of them, oldest first.
FORGET_CHOREOGRAPHIES = text(
    """
    WITH old AS (
        SELECT order_id FROM choreographies
         WHERE order_id > :after AND order_id < :before AND status = 'ended'
           AND last_progress_at < now() - make_interval(secs => :seconds)
         ORDER BY order_id LIMIT :limit
           FOR UPDATE SKIP LOCKED
    ), heard AS (
        DELETE FROM choreography_log USING old WHERE choreography_log.order_id = old.order_id
    ), forgotten AS (
        DELETE FROM choreographies USING old WHERE choreographies.order_id = old.order_id
    )
    SELECT count(*), max(order_id) FROM old
    """
)

# A key's answer is the order it stands for; a request that was refused has none.
IS_DECIDED = """
    (answer IS NULL OR EXISTS (SELECT FROM order_view
                                WHERE order_id = convert_from(result, 'UTF8') AND status <> 'pending'))
"""


class OrderEndings:
    """Tells participants what they may forget."""

    def __init__(self, database: Database) -> None:
        self._database = database

    async def ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        async with self._database.read() as connection:
            return (await connection.execute(ENDED, {"order_ids": list(transaction_ids)})).column()


def purges(database: Database, settings: KeepingSettings, clock: Clock) -> Sequence[Purge]:
    """All that this service deletes by itself."""
    days = settings.transaction_history_retention_days
    kinds = {
        "idempotency keys": old_keys(database, settings.idempotency_key_retention_days, IS_DECIDED),
        "sagas": by_id(database, FORGET_SAGAS, ORDERS, days, clock),
        "choreographies": by_id(database, FORGET_CHOREOGRAPHIES, ORDERS, days, clock),
    }
    return [Purge(kind, steps, clock, settings.purge_interval_seconds) for kind, steps in kinds.items()]
