"""What the order service has begun and not ended."""

from collections.abc import Mapping

from sqlalchemy import text

from libs.messaging.streams import streams_written

# A checkout takes seconds: one that takes longer waits for somebody.
SAGAS = text(
    """
    SELECT 'sagas',
           coalesce(extract(epoch FROM now() - min(updated_at)), 0)::float8,
           count(*),
           (SELECT count(*) FROM sagas WHERE status = 'parked')
      FROM sagas WHERE status IN ('running', 'compensating')
    """
)
# These have a deadline of their own, at which somebody looks after them.
CHOREOGRAPHIES = text(
    """
    SELECT 'choreographies',
           coalesce(extract(epoch FROM now() - min(deadline_at)), 0)::float8,
           count(*),
           (SELECT count(*) FROM choreographies WHERE status = 'parked')
      FROM choreographies WHERE status IN ('running', 'aborted')
    """
)
# Some sagas always wait: for a slow card, or for who is away for one of them alone.
WAITING_MAX = 50
# How long ago the one behind these began; each of the others began before. Choreographed checkouts are not
# among them: they have a deadline, and what holds them all up shows in the outbox and its readers.
CHECKOUTS = text(
    f"""
    SELECT 'checkouts', coalesce(max(extract(epoch FROM now() - started_at)), 0)::float8, count(*), 0
      FROM (SELECT started_at FROM sagas WHERE status IN ('running', 'compensating')
             ORDER BY started_at OFFSET {WAITING_MAX}) AS waiting
    """  # noqa: S608  (a constant)
)
LOOKS = (SAGAS, CHOREOGRAPHIES)
# New orders depend on it.
CHECKOUTS_EVERY_SECONDS = 1.0

# For how many seconds each may be behind while new orders are taken. A checkout takes a second or two, unless somebody
# is away. Messages are kept until they are read: at 500 orders a second these five minutes are some hundred megabytes.
UNREAD_SECONDS_MAX = 300.0
BEHIND_MAX: Mapping[str, float] = {
    "checkouts": 8.0,
    "outbox": UNREAD_SECONDS_MAX,
    **{f"consumer {group}": UNREAD_SECONDS_MAX for groups in streams_written("order").values() for group in groups},
}
