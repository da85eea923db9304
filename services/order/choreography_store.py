"""The queries that track the progress and deadlines of choreographed checkouts.

Deadlines use the database's clock, so all replicas agree on them. To avoid deadlocks and version conflicts, a
transaction locks a checkout's row before it loads the order.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from enum import StrEnum
from typing import NamedTuple

from sqlalchemy import Double, bindparam, text

from dockyard import Transaction
from dockyard.db import Connection, text_arrays, timestamp_arrays
from order.service import service

# An aborted checkout gets this many times the usual deadline to be compensated. No client waits for that, and an
# unavailable participant needs time to recover.
COMPENSATION_DEADLINE_FACTOR = 10


class ChoreographyStage(StrEnum):
    """The stages of a choreographed checkout. A parked checkout waits for an operator or a late event."""

    RUNNING = "running"
    ABORTED = "aborted"
    PARKED = "parked"
    ENDED = "ended"


class NewCheckout(NamedTuple):
    order_id: str
    traceparent: str
    started_at: datetime


class LogEntry(NamedTuple):
    order_id: str
    event: str
    detail: str


_TIMEOUTS = (bindparam("seconds", type_=Double), bindparam("undo_seconds", type_=Double))

INSERT_CHECKOUTS = text(
    """
    INSERT INTO choreographies (order_id, traceparent, status, started_at, last_progress_at, deadline_at)
    SELECT order_id, traceparent, 'running', started_at, statement_timestamp(),
           statement_timestamp() + make_interval(secs => :seconds)
      FROM unnest(:order_ids, :traceparents, :times) AS new (order_id, traceparent, started_at)
    """
).bindparams(_TIMEOUTS[0], *text_arrays("order_ids", "traceparents"), *timestamp_arrays("times"))

LOCK_CHECKOUTS = text(
    "SELECT order_id FROM choreographies WHERE order_id = ANY(:order_ids) ORDER BY order_id FOR UPDATE"
).bindparams(*text_arrays("order_ids"))

# Any event resets the deadline, and returns a parked checkout to 'aborted'.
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
).bindparams(*_TIMEOUTS, *text_arrays("order_ids", "events"))

ABORT_CHECKOUTS = text(
    """
    UPDATE choreographies
       SET status = 'aborted', parked_reason = '', last_event = 'CheckoutAborted',
           last_progress_at = statement_timestamp(),
           deadline_at = statement_timestamp() + make_interval(secs => :undo_seconds)
     WHERE order_id = ANY(:order_ids) AND status <> 'ended'
    """
).bindparams(_TIMEOUTS[1], *text_arrays("order_ids"))

END_CHECKOUTS = text(
    """
    UPDATE choreographies SET status = 'ended', parked_reason = '', last_progress_at = statement_timestamp()
     WHERE order_id = ANY(:order_ids) AND status <> 'ended'
    """
).bindparams(*text_arrays("order_ids"))

PARK_CHECKOUTS = text(
    """
    UPDATE choreographies SET status = 'parked', parked_reason = new.reason, last_progress_at = statement_timestamp()
      FROM unnest(:order_ids, :reasons) AS new (order_id, reason)
     WHERE choreographies.order_id = new.order_id
    """
).bindparams(*text_arrays("order_ids", "reasons"))

# The join drops the events of unknown or purged checkouts.
INSERT_LOG_ENTRIES = text(
    """
    INSERT INTO choreography_log (order_id, at, event, detail)
    SELECT order_id, statement_timestamp(), event, detail
      FROM unnest(:order_ids, :events, :details) AS new (order_id, event, detail) JOIN choreographies USING (order_id)
    """
).bindparams(*text_arrays("order_ids", "events", "details"))


async def lock_checkouts(tx: Transaction, order_ids: Collection[str]) -> None:
    """Lock the choreographed checkouts among `order_ids`. Call this before loading an order that may have one."""
    await tx.connection.execute(LOCK_CHECKOUTS, {"order_ids": list(order_ids)})


async def insert_checkouts(connection: Connection, checkouts: Sequence[NewCheckout]) -> None:
    """Start tracking new checkouts."""
    order_ids, traceparents, times = map(list, zip(*checkouts, strict=True))
    values = {"order_ids": order_ids, "traceparents": traceparents, "times": times}
    await connection.execute(INSERT_CHECKOUTS, values | _timeouts())


async def record_progress(connection: Connection, entries: Sequence[LogEntry]) -> None:
    """Log one consumed event for each of some locked checkouts, and reset their deadlines."""
    order_ids, events, details = map(list, zip(*entries, strict=True))
    await connection.execute(EXTEND_DEADLINES, {"order_ids": order_ids, "events": events, **_timeouts()})
    await connection.execute(INSERT_LOG_ENTRIES, {"order_ids": order_ids, "events": events, "details": details})


async def mark_aborted(connection: Connection, order_ids: Sequence[str]) -> None:
    """Start the compensation deadline of checkouts that have not ended."""
    await connection.execute(ABORT_CHECKOUTS, {"order_ids": order_ids, **_timeouts()})


async def mark_ended(connection: Connection, order_ids: Sequence[str]) -> None:
    """Stop tracking the deadlines of checkouts whose orders are decided."""
    await connection.execute(END_CHECKOUTS, {"order_ids": order_ids})


async def park(connection: Connection, reasons: Mapping[str, str]) -> None:
    """Leave checkouts to an operator, given the reason for each order id."""
    if reasons:
        order_ids, details = list(reasons), list(reasons.values())
        await connection.execute(PARK_CHECKOUTS, {"order_ids": order_ids, "reasons": details})
        events = ["Parked"] * len(order_ids)
        await connection.execute(INSERT_LOG_ENTRIES, {"order_ids": order_ids, "events": events, "details": details})


def _timeouts() -> dict[str, float]:
    seconds = service.settings.choreography_deadline_seconds + service.settings.breakpoint_seconds
    return {"seconds": seconds, "undo_seconds": seconds * COMPENSATION_DEADLINE_FACTOR}
