"""The first migration of the simulated payment provider's database, with charges, refunds and confirmations."""

from alembic import op

revision = "v1"
down_revision = None

PSP_DDL = (
    # `capture` is true if the money was to be taken immediately, and false for an authorisation.
    """
    CREATE TABLE charges (
        charge_id text COLLATE "C" PRIMARY KEY,
        key text COLLATE "C" NOT NULL UNIQUE,
        reference text COLLATE "C" NOT NULL,
        amount_minor bigint NOT NULL CHECK (amount_minor > 0),
        currency text COLLATE "C" NOT NULL,
        refunded_minor bigint NOT NULL DEFAULT 0 CHECK (refunded_minor BETWEEN 0 AND amount_minor),
        created_at timestamptz NOT NULL DEFAULT now(),
        capture boolean NOT NULL DEFAULT true,
        status text COLLATE "C" NOT NULL DEFAULT 'captured'
            CHECK (status IN ('unconfirmed', 'declined', 'authorised', 'captured', 'voided')),
        CONSTRAINT charges_refunded_captured CHECK (refunded_minor = 0 OR status = 'captured')
    ) WITH (fillfactor = 80)
    """,
    "CREATE INDEX charges_by_reference ON charges (reference)",
    """
    CREATE TABLE refunds (
        key text COLLATE "C" PRIMARY KEY,
        charge_id text COLLATE "C" NOT NULL REFERENCES charges,
        amount_minor bigint NOT NULL CHECK (amount_minor > 0),
        created_at timestamptz NOT NULL DEFAULT now()
    )
    """,
    # Charges that wait for the customer's confirmation (3-D Secure).
    """
    CREATE TABLE confirmations (
        token text COLLATE "C" PRIMARY KEY,
        charge_id text COLLATE "C" NOT NULL UNIQUE REFERENCES charges,
        options text COLLATE "C" NOT NULL
    )
    """,
)


def upgrade() -> None:
    for statement in PSP_DDL:
        op.execute(statement)
