"""Refuse or repair a database that ran an early form of `v1`, which changed in place before it was frozen."""

from alembic import op

revision = "v3"
down_revision = "v2"

# `external_calls` was the last table that `v1` gained. A database without it may also have other columns and keys.
REQUIRE_ALL_TABLES = """
    DO $$ BEGIN
        IF to_regclass('external_calls') IS NULL THEN
            RAISE 'an early development version created it without the table external_calls; use an empty database';
        END IF;
    END $$
"""


def upgrade() -> None:
    """Check the tables, and repeat the only statement that `v1` gained after them."""
    op.execute(REQUIRE_ALL_TABLES)
    op.execute("REVOKE UPDATE, DELETE, TRUNCATE ON events FROM CURRENT_USER")
