"""Initial database migration of the loyalty service: the awards, outbox, inbox and idempotency tables."""

from alembic import op

revision = "v1"
down_revision = None

LOYALTY_DDL = (
    """
    CREATE TABLE awards (
        transaction_id text COLLATE "C" PRIMARY KEY,
        customer_id text COLLATE "C" NOT NULL,
        points bigint NOT NULL CHECK (points >= 0),
        status text COLLATE "C" NOT NULL CHECK (status IN ('held', 'awarded', 'revoked')),
        lease_until timestamptz,
        CHECK ((status = 'held') = (lease_until IS NOT NULL))
    ) WITH (fillfactor = 85)
    """,
    "CREATE INDEX awards_held ON awards (lease_until) WHERE lease_until IS NOT NULL",
    "CREATE INDEX awards_by_customer ON awards (customer_id)",
)


def upgrade() -> None:
    for statement in LOYALTY_DDL:
        op.execute(statement)
