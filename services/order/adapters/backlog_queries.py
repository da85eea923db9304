"""Backlog queries for unfinished sagas and choreographies, and the lag limits that trigger backpressure.

Each query returns a component name, its lag in seconds, and its numbers of unfinished and parked items. See
docs/patterns.md.
"""

from collections.abc import Mapping

from sqlalchemy import text

from shop.topics import CHECKOUTS, ORDERS

# Lag is the longest time since an active saga was updated. A healthy checkout finishes within seconds.
SAGA_BACKLOG = text(
    """
    SELECT 'sagas',
           coalesce(extract(epoch FROM now() - min(updated_at)), 0)::float8,
           count(*),
           (SELECT count(*) FROM sagas WHERE status = 'parked')
      FROM sagas WHERE status IN ('running', 'compensating')
    """
)
# Lag is measured from the earliest deadline, at which the timeout monitor should have aborted or parked the checkout.
CHOREOGRAPHY_BACKLOG = text(
    """
    SELECT 'choreographies',
           coalesce(extract(epoch FROM now() - min(deadline_at)), 0)::float8,
           count(*),
           (SELECT count(*) FROM choreographies WHERE status = 'parked')
      FROM choreographies WHERE status IN ('running', 'aborted')
    """
)
# A few slow sagas are normal, such as those with a slow card or with a failure that affects only one order.
SLOW_SAGAS_TOLERATED = 50
# Lag is the age of the oldest active saga after skipping the tolerated ones. Choreographed checkouts are excluded: they
# have a deadline, and a general stall shows up as outbox or consumer lag.
CHECKOUT_BACKLOG = text(
    f"""
    SELECT 'checkouts', coalesce(max(extract(epoch FROM now() - started_at)), 0)::float8, count(*), 0
      FROM (SELECT started_at FROM sagas WHERE status IN ('running', 'compensating')
             ORDER BY started_at OFFSET {SLOW_SAGAS_TOLERATED}) AS waiting
    """  # noqa: S608  (a constant)
)
BACKLOG_QUERIES = (SAGA_BACKLOG, CHOREOGRAPHY_BACKLOG)
# Short, because backpressure on new orders depends on this measurement.
CHECKOUT_POLL_INTERVAL_SECONDS = 1.0

# Maximum lag per component before backpressure rejects new orders. A checkout takes a second or two unless a
# participant is unavailable. Messages are retained until consumed: at 500 orders per second, five minutes of them are a
# few hundred megabytes.
MESSAGE_LAG_SECONDS_MAX = 300.0
LAG_SECONDS_MAX: Mapping[str, float] = {
    "checkouts": 8.0,
    "outbox": MESSAGE_LAG_SECONDS_MAX,
    **{
        f"consumer {topic.consumer_group(subscriber)}": MESSAGE_LAG_SECONDS_MAX
        for topic in (ORDERS, CHECKOUTS)
        for subscriber in topic.subscribers
    },
}
