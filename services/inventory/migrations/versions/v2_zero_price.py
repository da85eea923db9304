"""Allow a price of zero."""

from alembic import op

revision = "v2"
down_revision = "v1"


def upgrade() -> None:
    # `NOT VALID` skips the scan of the existing rows, which would keep the table locked. The next migration scans them.
    op.execute(
        """
        ALTER TABLE products
            DROP CONSTRAINT products_price_positive,
            ADD CONSTRAINT products_price_not_negative CHECK (price_minor >= 0) NOT VALID
        """
    )
