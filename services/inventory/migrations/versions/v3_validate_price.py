"""Validate the constraint on prices. The scan blocks neither reads nor writes."""

from alembic import op

revision = "v3"
down_revision = "v2"


def upgrade() -> None:
    op.execute("ALTER TABLE products VALIDATE CONSTRAINT products_price_not_negative")
