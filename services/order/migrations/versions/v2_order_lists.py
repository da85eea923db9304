"""Index the orders by status and by time, without blocking writes."""

from alembic import op

revision = "v2"
down_revision = "v1"

INDEXES = {
    "order_view_by_status": ["status", "placed_at", "order_id"],
    "order_view_by_time": ["placed_at", "order_id"],
}


def upgrade() -> None:
    with op.get_context().autocommit_block():
        for name, columns in INDEXES.items():
            op.create_index(
                name, "order_view", columns, postgresql_concurrently=True, if_not_exists=True
            )
