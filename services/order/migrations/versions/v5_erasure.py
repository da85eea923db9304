"""Record erasures, and let an order's address be erased."""

from alembic import op

revision = "v5"
down_revision = "v4"

CREATE_TABLE = """
    CREATE TABLE erasures (
        erasure_id text COLLATE "C" PRIMARY KEY,
        saga_id text COLLATE "C" NOT NULL,
        customer_id text COLLATE "C" NOT NULL,
        requested_by text COLLATE "C" NOT NULL,
        requested_at timestamptz NOT NULL,
        completed_at timestamptz,
        plain_events int NOT NULL DEFAULT 0
    )
"""


def upgrade() -> None:
    op.execute(CREATE_TABLE)
    op.execute('ALTER TABLE customers ADD COLUMN erasure_id text COLLATE "C"')
    op.execute("ALTER TABLE order_view ALTER COLUMN ship_to DROP NOT NULL")
