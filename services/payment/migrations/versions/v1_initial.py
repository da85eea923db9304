"""The payment database's initial migration: accounts, payments, ledger."""

from alembic import op

revision = "v1"
down_revision = None

PAYMENT_DDL = (
    """
    CREATE TABLE accounts (
        account_id text COLLATE "C" PRIMARY KEY,
        name text COLLATE "C" NOT NULL,
        opened_at timestamptz NOT NULL DEFAULT now()
    )
    """,
    """
    CREATE TABLE payments (
        payment_id text COLLATE "C" PRIMARY KEY,
        transaction_id text COLLATE "C" NOT NULL,
        step text COLLATE "C" NOT NULL,
        account_id text COLLATE "C" NOT NULL,
        amount_minor bigint NOT NULL CHECK (amount_minor > 0),
        currency text COLLATE "C" NOT NULL,
        status text COLLATE "C" NOT NULL CHECK (status IN (
            'charging', 'unconfirmed', 'authorising', 'authorised', 'capturing', 'charged', 'declined',
            'voiding', 'voided', 'refunding', 'refunded')),
        created_at timestamptz NOT NULL,
        decline_code text COLLATE "C" NOT NULL DEFAULT '',
        provider_reference text COLLATE "C" NOT NULL DEFAULT '',
        UNIQUE (transaction_id, step)
    ) WITH (fillfactor = 70)
    """,
    "CREATE INDEX payments_by_account ON payments (account_id)",
    # The double-entry ledger. One transaction writes both postings of an entry, and the audit checks that every entry
    # sums to zero; a deferred constraint trigger for that doubled the cost of an entry (25 µs more). Balances are
    # computed as sums, so there is no hot row.
    """
    CREATE TABLE postings (
        posting_id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        entry_id text COLLATE "C" NOT NULL,
        account text COLLATE "C" NOT NULL,
        amount_minor bigint NOT NULL CHECK (amount_minor <> 0),
        currency text COLLATE "C" NOT NULL,
        memo text COLLATE "C" NOT NULL,
        payment_id text COLLATE "C" NOT NULL REFERENCES payments,
        posted_at timestamptz NOT NULL DEFAULT now(),
        UNIQUE (entry_id, account)
    )
    """,
    "CREATE INDEX postings_by_account ON postings (account, posting_id)",
    # A mistake in the ledger is corrected with a new entry.
    "CALL dockyard.make_append_only('postings')",
)


def upgrade() -> None:
    for statement in PAYMENT_DDL:
        op.execute(statement)
