"""Add what a separate schema, external steps, external subscribers and the Kafka bridge need."""

from alembic import op

revision = "v7"
down_revision = "v6"

SEPARATE_SCHEMA: tuple[str, ...] = ()


EXTERNAL_STEPS: tuple[str, ...] = ()


EXTERNAL_SUBSCRIBERS: tuple[str, ...] = ()


KAFKA: tuple[str, ...] = ()


def upgrade() -> None:
    """Run the statements in order."""
    for statement in (*SEPARATE_SCHEMA, *EXTERNAL_STEPS, *EXTERNAL_SUBSCRIBERS, *KAFKA):
        op.execute(statement)
