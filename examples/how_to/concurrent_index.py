"""A migration that builds an index without blocking writes."""

from alembic import op

revision = "v2"
down_revision = "v1"


# --8<-- [start:upgrade]
def upgrade() -> None:
    with op.get_context().autocommit_block():
        op.create_index("by_sale", "effects", ["sale"], postgresql_concurrently=True)


# --8<-- [end:upgrade]
