"""The order database's initial migration: read models, customers and erasures."""

from alembic import op

revision = "v1"
down_revision = None

READ_MODELS_DDL = (
    """
    CREATE TABLE order_view (
        order_id text COLLATE "C" PRIMARY KEY,
        customer_id text COLLATE "C" NOT NULL,
        status text COLLATE "C" NOT NULL,
        reason text COLLATE "C" NOT NULL,
        coordination text COLLATE "C" NOT NULL,
        lines jsonb NOT NULL,
        total_minor bigint NOT NULL,
        currency text COLLATE "C" NOT NULL,
        ship_to jsonb,
        placed_at timestamptz NOT NULL,
        updated_at timestamptz NOT NULL,
        version int NOT NULL,
        payment_confirmation jsonb
    ) WITH (fillfactor = 80)
    """,
    # Order ids sort by time: newest first is a backward scan of either index.
    "CREATE INDEX order_view_by_customer ON order_view (customer_id, order_id)",
    # For the admin API's list. The predicate uses only a column that never changes, which keeps updates cheap.
    "CREATE INDEX order_view_naive ON order_view (order_id) WHERE coordination = 'naive'",
    """
    CREATE TABLE catalogue (
        sku text COLLATE "C" PRIMARY KEY,
        name text COLLATE "C" NOT NULL,
        price_minor bigint NOT NULL,
        currency text COLLATE "C" NOT NULL,
        revision bigint NOT NULL,
        available bigint,
        available_at timestamptz
    )
    """,
)

CUSTOMERS_DDL = (
    # A customer's unfinished orders and recent failures.
    """
    CREATE TABLE customers (
        customer_id text COLLATE "C" PRIMARY KEY,
        open_orders jsonb NOT NULL DEFAULT '{}',
        failure_expiries timestamptz[] NOT NULL DEFAULT '{}',
        erasure_id text COLLATE "C"
    ) WITH (fillfactor = 70)
    """,
    """
    CREATE TABLE erasures (
        erasure_id text COLLATE "C" PRIMARY KEY,
        saga_id text COLLATE "C" NOT NULL,
        customer_id text COLLATE "C" NOT NULL,
        requested_by text COLLATE "C" NOT NULL,
        requested_at timestamptz NOT NULL,
        completed_at timestamptz,
        plain_events int NOT NULL DEFAULT 0
    )
    """,
)


def upgrade() -> None:
    for statement in (*READ_MODELS_DDL, *CUSTOMERS_DDL):
        op.execute(statement)
