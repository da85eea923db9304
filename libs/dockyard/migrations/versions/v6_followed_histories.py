"""Let a projection's checkpoint refer to the event store of another service.

See `dockyard.eventsourcing.history_reader`.
"""

from alembic import op

revision = "v6_followed_histories"
down_revision = "v5_replica_identities"


def upgrade() -> None:
    """Add the columns. They are null in the rows of earlier releases."""
    # The same order as that in which a projection locks these tables.
    op.execute(
        """
        ALTER TABLE dockyard.projections
            ADD COLUMN IF NOT EXISTS publisher text COLLATE "C",
            ADD COLUMN IF NOT EXISTS digest text COLLATE "C"
        """
    )
    op.execute(
        'ALTER TABLE dockyard.quarantined_streams ADD COLUMN IF NOT EXISTS event_type text COLLATE "C"'
    )
