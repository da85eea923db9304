"""Create the table that names each customer's current cart."""

import sqlalchemy as sa
from alembic import op
from sqlalchemy.dialects.postgresql import JSONB

revision = "v3"
down_revision = "v2"


def upgrade() -> None:
    op.create_table(
        "current_carts",
        sa.Column("customer_id", sa.Text(collation="C"), primary_key=True),
        sa.Column("cart_id", sa.Text(collation="C"), nullable=False),
        sa.Column("earlier_carts", JSONB(), nullable=False),
    )
