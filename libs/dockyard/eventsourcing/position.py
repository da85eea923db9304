"""Global event positions, and the watermark up to which the event store can be read without missing an event.

An event gets its position when it is inserted, not when it commits. A reader that only tracked the highest position
it had seen would permanently skip the events of a slower transaction. Readers therefore stop at a watermark, called
the *settled* position, at or below which no new event can appear (ADR 8):

1.  Before a statement inserts events, a trigger takes a shared advisory lock whose key is the sequence's last value.
    The transaction's events all get higher positions. The lock is released after the transaction has committed or
    rolled back. A prepared transaction keeps it.
2.  A reader fetches the sequence's last value, and then the smallest locked key. The watermark is the smaller one.
3.  The reader selects events up to the watermark, in a snapshot taken afterwards.

No event is skipped. A position at or below the watermark was allocated before the reader's first query, so its writer
already held a lock with a lower key. That lock was released by the second query, or the watermark would be lower. The
writer had therefore finished, and the later snapshot sees its committed events.

Only transactions that write events can hold back the watermark. Other long transactions do not delay readers.
"""

from datetime import UTC, datetime
from hashlib import blake2b

from sqlalchemy import text

# The position before the first event.
START_POSITION = 0

# The last position allocated by any transaction, committed or not.
LAST_POSITION_SQL = "coalesce(pg_sequence_last_value('dockyard.events_sequence_seq'), 0)"
SELECT_LAST_POSITION = text(f"SELECT {LAST_POSITION_SQL}")


# Selects the watermark and the last allocated position. Read the events in a later statement, because this statement's
# snapshot may be too old to include all events up to the watermark.
SELECT_WATERMARK = text("SELECT settled, newest FROM dockyard.settled_events()")


def digest_event(stream_id: str, version: int, recorded_at: datetime) -> str:
    """Identify a stored event by what no erasure or release changes. A position cannot, because a restore reuses it."""
    identity = f"{stream_id} {version} {recorded_at.astimezone(UTC).isoformat()}"
    return blake2b(identity.encode(), digest_size=16).hexdigest()
