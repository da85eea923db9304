"""Create the tables."""

import sqlalchemy as sa
from alembic import op

revision = "v1"
down_revision = None
# If this migration removes something that earlier code needs, name the oldest revision whose code still works:
# oldest_code = "v1"


def upgrade() -> None:
    op.create_table(
        "trip_list",
        sa.Column("id", sa.String(), nullable=False),
        sa.Column("traveller", sa.String(), nullable=False),
        sa.Column("status", sa.String(), nullable=False),
        sa.Column("price", sa.Integer(), nullable=True),
        sa.Column("reason", sa.String(), nullable=True),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index(op.f("ix_trip_list_traveller"), "trip_list", ["traveller"], unique=False)
