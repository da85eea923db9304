"""Retention of the saga log: purging ended sagas with their entries. See docs/data-retention.md."""

from collections.abc import AsyncGenerator
from contextlib import aclosing

from sqlalchemy import text

from dockyard.db.database import Database
from dockyard.db.purge import PurgeSteps, purge_by_id_range
from dockyard.runtime.clock import Clock
from dockyard.saga.run import transaction_id_of

# Deletes one batch of ended sagas, oldest first, with their log entries, their waits and the idempotency records of
# their local steps. Returns the count and the last id.
PURGE_ENDED_SAGAS = text(
    """
    WITH old AS (
        SELECT saga_id FROM dockyard.sagas
         WHERE saga_id > :after AND saga_id < :before AND status = 'ended'
           AND updated_at < now() - make_interval(secs => :seconds)
         ORDER BY saga_id LIMIT :limit
           FOR UPDATE SKIP LOCKED
    ), deleted_entries AS (
        DELETE FROM dockyard.saga_log USING old WHERE saga_log.saga_id = old.saga_id
    ), deleted_waits AS (
        DELETE FROM dockyard.saga_waits USING old WHERE saga_waits.saga_id = old.saga_id
    ), deleted_records AS (
        DELETE FROM dockyard.barrier USING old WHERE barrier.transaction_id = 'saga:' || old.saga_id
    ), deleted_sagas AS (
        DELETE FROM dockyard.sagas USING old WHERE sagas.saga_id = old.saga_id
    )
    SELECT count(*), max(saga_id) FROM old
    """
)
SELECT_NEXT_ID = text("SELECT min(saga_id) FROM dockyard.sagas WHERE saga_id > :after")


def saga_purge(database: Database, retention_days: float, clock: Clock) -> PurgeSteps:
    """Create the job that deletes ended sagas after the retention period, one id prefix after another."""

    async def steps() -> AsyncGenerator[int, None]:
        after = ""
        while True:
            async with database.read() as connection:
                saga_id = await connection.scalar(SELECT_NEXT_ID, {"after": after})
            if saga_id is None:
                return
            prefix = transaction_id_of(saga_id).rpartition("_")[0]
            async with aclosing(
                purge_by_id_range(database, PURGE_ENDED_SAGAS, prefix, retention_days, clock)()
            ) as purge:
                async for count in purge:
                    yield count
            # The timestamp in an id starts with the digit 0 until the year 2527.
            after = max(saga_id, f"{prefix}_1")

    return steps
