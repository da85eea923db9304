"""Add what erasure and parked calls to outside systems need."""

from alembic import op

revision = "v6"
down_revision = "v5"

PERSONAL_DATA: tuple[str, ...] = ()

PARKED_CALLS: tuple[str, ...] = ()


def upgrade() -> None:
    """Run the statements in order."""
    for statement in (*PERSONAL_DATA, *PARKED_CALLS):
        op.execute(statement)
