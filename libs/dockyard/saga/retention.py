"""Retention of the saga log: the query that purges ended sagas. See docs/data-retention.md."""

from sqlalchemy import text

# Deletes one batch of ended sagas with their log entries, oldest first. Returns the count and the last id.
PURGE_ENDED_SAGAS = text(
    """
    WITH old AS (
        SELECT saga_id FROM sagas
         WHERE saga_id > :after AND saga_id < :before AND status = 'ended'
           AND updated_at < now() - make_interval(secs => :seconds)
         ORDER BY saga_id LIMIT :limit
           FOR UPDATE SKIP LOCKED
    ), deleted_entries AS (
        DELETE FROM saga_log USING old WHERE saga_log.saga_id = old.saga_id
    ), deleted_sagas AS (
        DELETE FROM sagas USING old WHERE sagas.saga_id = old.saga_id
    )
    SELECT count(*), max(saga_id) FROM old
    """
)
