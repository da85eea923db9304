"""Create the read model of sales."""

import sqlalchemy as sa
from alembic import op
from sqlalchemy.dialects.postgresql import JSONB

revision = "v1"
down_revision = None


def upgrade() -> None:
    op.create_table(
        "open_orders",
        sa.Column("order_id", sa.Text(collation="C"), primary_key=True),
        sa.Column("sale", JSONB(), nullable=False),
    )
    op.create_table(
        "daily_sales",
        sa.Column("day", sa.Date(), primary_key=True),
        sa.Column("currency", sa.Text(collation="C"), primary_key=True),
        sa.Column("orders", sa.BigInteger(), nullable=False),
        sa.Column("revenue_minor", sa.Numeric(), nullable=False),
    )
    op.create_table(
        "product_sales",
        sa.Column("day", sa.Date(), primary_key=True),
        sa.Column("currency", sa.Text(collation="C"), primary_key=True),
        sa.Column("sku", sa.Text(collation="C"), primary_key=True),
        sa.Column("units", sa.BigInteger(), nullable=False),
        sa.Column("revenue_minor", sa.Numeric(), nullable=False),
    )
