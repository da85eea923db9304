"""The buffered changes to the table `durable_timers`: scheduling, cancelling and consuming a timer."""

from dataclasses import dataclass
from datetime import datetime, timedelta

from sqlalchemy import bindparam, text
from sqlalchemy.dialects.postgresql import ARRAY, INTERVAL

from dockyard.core.unit_of_work import UnitOfWork
from dockyard.db.batch_sql import bytea_arrays, text_arrays, timestamp_arrays

# A successor updates its predecessor's row, so a cancellation that waits for that row's lock deletes the successor.
WRITE_CHANGES = text(
    """
    WITH changes AS (
        SELECT * FROM unnest(:commands, :keys, :data, :times, :delays, :traceparents)
                   AS change (command, key, data, at, delay, traceparent)
    ), cancelled AS (
        DELETE FROM dockyard.durable_timers USING changes
         WHERE (durable_timers.command, durable_timers.key) = (changes.command, changes.key) AND changes.data IS NULL
    )
    INSERT INTO dockyard.durable_timers (command, key, due_at, data, traceparent)
    SELECT command, key, greatest(at, statement_timestamp() + delay, statement_timestamp()), data, traceparent
      FROM changes WHERE data IS NOT NULL ORDER BY command, key
    ON CONFLICT (command, key) DO UPDATE
       SET timer_id = excluded.timer_id, due_at = excluded.due_at, data = excluded.data,
           traceparent = excluded.traceparent, retry_at = NULL, failures = 0, error = '', parked = false
    """
).bindparams(
    *text_arrays("commands", "keys", "traceparents"),
    *bytea_arrays("data"),
    *timestamp_arrays("times"),
    bindparam("delays", type_=ARRAY(INTERVAL)),
)
LOCK_TIMER = text("SELECT true FROM dockyard.durable_timers WHERE timer_id = :timer_id FOR UPDATE")


class TimerSupersededError(Exception):
    """An error that rolls back the handler of a timer that was replaced or cancelled while the handler ran."""


@dataclass(frozen=True, slots=True)
class TimerChange:
    """A timer to store or, without `data`, to delete.

    Attributes:
        fired_id: The id of the timer that this transaction fires. If that timer is gone, the transaction fails.
    """

    command: str
    key: str
    data: bytes | None = None
    at: datetime | None = None
    after: timedelta | None = None
    traceparent: str = ""
    fired_id: int | None = None


async def write_last(unit: UnitOfWork, changes: list[TimerChange]) -> None:
    """Move the changes behind the unit's other writes, so that all transactions lock timers after other rows."""
    for change in changes:
        unit.defer(_write, change)


async def _write(unit: UnitOfWork, changes: list[TimerChange]) -> None:
    for change in changes:
        if change.fired_id and not await unit.connection.scalar(LOCK_TIMER, {"timer_id": change.fired_id}):
            raise TimerSupersededError
    latest = {(change.command, change.key): change for change in changes}.values()
    values = {
        "commands": [change.command for change in latest],
        "keys": [change.key for change in latest],
        "data": [change.data for change in latest],
        "times": [change.at for change in latest],
        "delays": [change.after for change in latest],
        "traceparents": [change.traceparent for change in latest],
    }
    await unit.connection.execute(WRITE_CHANGES, values)
