"""Add what a separate schema, external steps, external subscribers and the Kafka bridge need."""

from alembic import op

revision = "v7"
down_revision = "v6"

SEPARATE_SCHEMA: tuple[str, ...] = ()


EXTERNAL_STEPS: tuple[str, ...] = ()


# No replica may deliver the message before `leased_until`, which is the end of a call's lease or of a backoff.
EXTERNAL_SUBSCRIBERS: tuple[str, ...] = (
    "ALTER TABLE deferred_messages ADD COLUMN leased_until timestamptz, ADD COLUMN failing_since timestamptz",
)


KAFKA: tuple[str, ...] = ()


def upgrade() -> None:
    """Run the statements in order."""
    for statement in (*SEPARATE_SCHEMA, *EXTERNAL_STEPS, *EXTERNAL_SUBSCRIBERS, *KAFKA):
        op.execute(statement)
