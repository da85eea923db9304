"""Where a reader of the event store is: the number of the newest event it has seen, and how far it may go.

An event gets its number when it is written, not when it commits. A reader that remembered the highest number it saw
would skip the event of a slower transaction for ever. So every writer says beforehand from where on it may still add
something, and a reader goes no further than that: up to there all is *settled*.

1.  Before a statement adds events, a trigger takes a shared advisory lock whose key is the sequence's newest number.
    What the transaction adds afterwards has higher numbers. The lock ends with the transaction: after what it wrote
    can be seen, or is given up. A prepared transaction keeps it.
2.  A reader asks, in this order, for the sequence's newest number and for the smallest key that is locked. Settled is
    the smaller of the two.
3.  It reads events up to there, with a snapshot taken after that.

Nothing is skipped: let an event's number be at most what is settled. It was drawn before the reader's first look, so
its writer had its lock before that, under a key below the number. At the second look that lock was gone, or the key
would bound what is settled; so its writer had ended, and the snapshot taken afterwards sees what it wrote.

Only writers of events take part. Whatever else is open in the database, for however long, holds no reader back.
"""

from sqlalchemy import text

from libs.kernel.errors import InvalidRequestError

# Before the first event.
START_POSITION = 0
# Numbers have 48 bits; the 16 above them keep these advisory locks apart from all others.
ADVISORY_LOCK_TAG = 0x4456
POSITION_MAX = 2**48 - 1

# The last number that was drawn, whoever drew it, and whether or not it is committed.
LAST_POSITION_SQL = "coalesce(pg_sequence_last_value('events_sequence_seq'), 0)"
SELECT_LAST_POSITION = text(f"SELECT {LAST_POSITION_SQL}")

POSITIONS_DDL = (
    "CREATE UNIQUE INDEX events_by_sequence ON events (sequence)",
    f"""
    CREATE FUNCTION announce_events() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        PERFORM pg_advisory_xact_lock_shared(({ADVISORY_LOCK_TAG}::bigint << 48) + {LAST_POSITION_SQL});
        RETURN NULL;
    END
    $$
    """,
    """
    CREATE TRIGGER events_are_announced BEFORE INSERT ON events
       FOR EACH STATEMENT EXECUTE FUNCTION announce_events()
    """,
    # VOLATILE and two statements: each has a snapshot of its own, the second one a later one.
    f"""
    CREATE FUNCTION settled_events(OUT settled bigint, OUT newest bigint) LANGUAGE plpgsql VOLATILE AS $$
    BEGIN
        newest := {LAST_POSITION_SQL};
        SELECT least(newest, min(((classid::bigint & 65535) << 32) + objid::bigint)) INTO settled
          FROM pg_locks
         WHERE locktype = 'advisory' AND objsubid = 1 AND classid::bigint >> 16 = {ADVISORY_LOCK_TAG} AND granted
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database());
    END
    $$
    """,  # noqa: S608  (constants)
)

# Up to where nothing can appear any more, and the newest number. What is read up to there is read by a later
# statement: this one's own snapshot may be too old for it.
SELECT_WATERMARK = text("SELECT settled, newest FROM settled_events()")


def parse_position(value: str) -> int:
    """Reads a position that a caller sends back; none is the beginning. Raises Invalid."""
    if not value:
        return START_POSITION
    if not (value.isascii() and value.isdecimal() and len(value) <= len(str(POSITION_MAX))):
        raise invalid_position_error(value)
    return int(value)


def invalid_position_error(value: object) -> InvalidRequestError:
    return InvalidRequestError(f"{str(value)[:40]!r} is not a position we gave out", code="position-invalid")
