"""Make the ledger append-only. A mistake is corrected with a new entry."""

from alembic import op

revision = "v3"
down_revision = "v2"


def upgrade() -> None:
    op.execute("CALL make_append_only('postings')")
