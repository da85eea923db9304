"""What the order service has begun and not ended."""

from collections.abc import Mapping

from sqlalchemy import text

from libs.messaging.streams import published_streams

# A checkout takes seconds: one that takes longer waits for somebody.
SAGA_BACKLOG = text(
    """
    SELECT 'sagas',
           coalesce(extract(epoch FROM now() - min(updated_at)), 0)::float8,
           count(*),
           (SELECT count(*) FROM sagas WHERE status = 'parked')
      FROM sagas WHERE status IN ('running', 'compensating')
    """
)
# These have a deadline of their own, at which somebody looks after them.
CHOREOGRAPHY_BACKLOG = text(
    """
    SELECT 'choreographies',
           coalesce(extract(epoch FROM now() - min(deadline_at)), 0)::float8,
           count(*),
           (SELECT count(*) FROM choreographies WHERE status = 'parked')
      FROM choreographies WHERE status IN ('running', 'aborted')
    """
)
# Some sagas always wait: for a slow card, or for who is away for one of them alone.
SLOW_SAGAS_TOLERATED = 50
# How long ago the one behind these began; each of the others began before. Choreographed checkouts are not
# among them: they have a deadline, and what holds them all up shows in the outbox and its readers.
CHECKOUT_BACKLOG = text(
    f"""
    SELECT 'checkouts', coalesce(max(extract(epoch FROM now() - started_at)), 0)::float8, count(*), 0
      FROM (SELECT started_at FROM sagas WHERE status IN ('running', 'compensating')
             ORDER BY started_at OFFSET {SLOW_SAGAS_TOLERATED}) AS waiting
    """  # noqa: S608  (a constant)
)
BACKLOG_QUERIES = (SAGA_BACKLOG, CHOREOGRAPHY_BACKLOG)
# New orders depend on it.
CHECKOUT_POLL_INTERVAL_SECONDS = 1.0

# For how many seconds each may be behind while new orders are taken. A checkout takes a second or two, unless somebody
# is away. Messages are kept until they are read: at 500 orders a second these five minutes are some hundred megabytes.
MESSAGE_LAG_SECONDS_MAX = 300.0
LAG_SECONDS_MAX: Mapping[str, float] = {
    "checkouts": 8.0,
    "outbox": MESSAGE_LAG_SECONDS_MAX,
    **{
        f"consumer {group}": MESSAGE_LAG_SECONDS_MAX
        for groups in published_streams("order").values()
        for group in groups
    },
}
