"""What a saga's log need not keep any more."""

from sqlalchemy import text

# Ended sagas with their lines, oldest first.
PURGE_ENDED_SAGAS = text(
    """
    WITH old AS (
        SELECT saga_id FROM sagas
         WHERE saga_id > :after AND saga_id < :before AND status = 'ended'
           AND updated_at < now() - make_interval(secs => :seconds)
         ORDER BY saga_id LIMIT :limit
           FOR UPDATE SKIP LOCKED
    ), lines AS (
        DELETE FROM saga_log USING old WHERE saga_log.saga_id = old.saga_id
    ), forgotten AS (
        DELETE FROM sagas USING old WHERE sagas.saga_id = old.saga_id
    )
    SELECT count(*), max(saga_id) FROM old
    """
)
