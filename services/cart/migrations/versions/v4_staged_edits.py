"""Add the columns with which requests stage their edits of a current cart."""

import sqlalchemy as sa
from alembic import op
from sqlalchemy.dialects.postgresql import JSONB

revision = "v4"
down_revision = "v3"


def upgrade() -> None:
    op.add_column(
        "current_carts", sa.Column("revision", sa.BigInteger(), nullable=False, server_default="0")
    )
    op.add_column(
        "current_carts", sa.Column("staged_edits", JSONB(), nullable=False, server_default="[]")
    )
