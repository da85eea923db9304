"""Add what a separate schema and external subscribers need."""

from alembic import op

revision = "v7"
down_revision = "v6"

# Advisory locks belong to the database. A second service in it gets its own tag for the locks of the event watermark,
# or the first one's writers would hold back its readers. See `dockyard.eventsourcing.position`.
SEPARATE_SCHEMA = (
    """
    DO $$ DECLARE tag text := 20000 + 'events'::regclass::oid::bigint % 10000; BEGIN
        IF (SELECT count(*) FROM pg_class WHERE relname = 'dockyard_version') > 1
           AND pg_sequence_last_value('events_sequence_seq') IS NULL THEN
            EXECUTE replace(pg_get_functiondef('lock_event_watermark'::regproc), '17494', tag);
            EXECUTE replace(pg_get_functiondef('settled_events'::regproc), '17494', tag);
        END IF;
    END $$
    """,
)

# No replica may deliver the message before `leased_until`, which is the end of a call's lease or of a backoff.
EXTERNAL_SUBSCRIBERS = (
    "ALTER TABLE deferred_messages ADD COLUMN leased_until timestamptz, ADD COLUMN failing_since timestamptz",
)


def upgrade() -> None:
    """Run the statements in order."""
    for statement in (*SEPARATE_SCHEMA, *EXTERNAL_SUBSCRIBERS):
        op.execute(statement)
