"""The order database's initial migration: read models, choreographies and operator actions."""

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
        ship_to jsonb NOT NULL,
        placed_at timestamptz NOT NULL,
        updated_at timestamptz NOT NULL,
        version int NOT NULL
    ) WITH (fillfactor = 80)
    """,
    # Order ids sort by time: newest first is a backward scan of either index.
    "CREATE INDEX order_view_by_customer ON order_view (customer_id, order_id)",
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

CHOREOGRAPHIES_DDL = (
    """
    CREATE TABLE choreographies (
        order_id text COLLATE "C" PRIMARY KEY,
        traceparent text COLLATE "C" NOT NULL,
        status text COLLATE "C" NOT NULL CHECK (status IN ('running', 'aborted', 'parked', 'ended')),
        started_at timestamptz NOT NULL,
        last_progress_at timestamptz NOT NULL,
        deadline_at timestamptz NOT NULL,
        last_event text COLLATE "C" NOT NULL DEFAULT '',
        parked_reason text COLLATE "C" NOT NULL DEFAULT '',
        CONSTRAINT choreographies_parked_reason CHECK ((status = 'parked') = (parked_reason <> ''))
    ) WITH (fillfactor = 70)
    """,
    "CREATE INDEX choreographies_due ON choreographies (deadline_at) WHERE status IN ('running', 'aborted')",
    # The participants' events of each checkout, and its parking. The order's own events are in its stream.
    """
    CREATE TABLE choreography_log (
        order_id text COLLATE "C" NOT NULL,
        number bigint GENERATED ALWAYS AS IDENTITY,
        at timestamptz NOT NULL,
        event text COLLATE "C" NOT NULL,
        detail text COLLATE "C" NOT NULL,
        PRIMARY KEY (order_id, number)
    )
    """,
)

ADMIN_DDL = (
    # For the admin API's lists. The last predicate uses only a column that never changes, which keeps updates of the
    # read model cheap.
    "CREATE INDEX choreographies_by_id ON choreographies (order_id) WHERE status <> 'ended'",
    "CREATE INDEX order_view_naive ON order_view (order_id) WHERE coordination = 'naive'",
)


def upgrade() -> None:
    for statements in (READ_MODELS_DDL, CHOREOGRAPHIES_DDL, ADMIN_DDL):
        for statement in statements:
            op.execute(statement)
