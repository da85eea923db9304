"""The Alembic environment. `dockyard.db.migration_history` passes it its options and a connection."""

from alembic import context

context.configure(**context.config.attributes["options"])
context.run_migrations()
