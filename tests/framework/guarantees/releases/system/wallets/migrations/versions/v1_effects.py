"""Create the table of effects."""

from alembic import op

revision = "v1"
down_revision = None


def upgrade() -> None:
    op.execute("CREATE TYPE currency AS ENUM ('EUR')")
    op.execute(
        "CREATE TABLE effects (sale text, effect text, cents int, currency currency DEFAULT 'EUR')"
    )
