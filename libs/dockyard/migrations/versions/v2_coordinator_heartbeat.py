"""Record when a replica of a coordinator last reached all of its participants."""

from alembic import op

revision = "v2"
down_revision = "v1"


def upgrade() -> None:
    """Create the table with its only row."""
    op.execute("CREATE TABLE coordinator_heartbeat (at timestamptz NOT NULL)")
    op.execute("INSERT INTO coordinator_heartbeat VALUES ('-infinity')")
