"""Store the steps of each saga version, and tie each saga to the steps that it started with."""

from alembic import op

revision = "v4"
down_revision = "v3"

STATEMENTS = (
    """
    CREATE TABLE saga_versions (
        saga text COLLATE "C" NOT NULL,
        version int NOT NULL,
        steps_hash text COLLATE "C" NOT NULL,
        steps jsonb NOT NULL,
        PRIMARY KEY (saga, version, steps_hash)
    )
    """,
    'CREATE TABLE saga_releases (versions_hash text COLLATE "C" PRIMARY KEY)',
    # Existing sagas get the default, and so do those that replicas of the previous release still start.
    """ALTER TABLE sagas ADD COLUMN steps_hash text COLLATE "C" NOT NULL DEFAULT ''""",
)


def upgrade() -> None:
    """Create the tables, and add the column without rewriting its table."""
    for statement in STATEMENTS:
        op.execute(statement)
