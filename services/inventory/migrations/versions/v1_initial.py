"""The inventory database's first migration: products, stock deductions."""

from alembic import op

revision = "v1"
down_revision = None

INVENTORY_DDL = (
    """
    CREATE TABLE products (
        sku text COLLATE "C" PRIMARY KEY,
        name text COLLATE "C" NOT NULL,
        price_minor bigint NOT NULL CHECK (price_minor > 0),
        currency text COLLATE "C" NOT NULL,
        on_hand bigint NOT NULL CHECK (on_hand >= 0),
        reserved bigint NOT NULL CHECK (reserved >= 0),
        sold bigint NOT NULL CHECK (sold >= 0),
        received bigint NOT NULL,
        revision bigint NOT NULL,
        CONSTRAINT products_stock_balanced CHECK (on_hand + reserved + sold = received)
    ) WITH (fillfactor = 50)
    """,
    """
    CREATE TABLE deductions (
        transaction_id text COLLATE "C" PRIMARY KEY,
        lines jsonb NOT NULL,
        status text COLLATE "C" NOT NULL CHECK (status IN ('held', 'deducted', 'restocked')),
        deducted_at timestamptz NOT NULL DEFAULT now(),
        lease_until timestamptz,
        CONSTRAINT deductions_held_until CHECK ((status = 'held') = (lease_until IS NOT NULL))
    ) WITH (fillfactor = 90)
    """,
    # Only a hold has a lease, so this index need not refer to the status, and a change of status alone can be a
    # heap-only update.
    "CREATE INDEX deductions_held ON deductions (lease_until) WHERE lease_until IS NOT NULL",
)


def upgrade() -> None:
    for statement in INVENTORY_DDL:
        op.execute(statement)
