"""The Alembic environment. `dockyard.db.schema` passes it its options and a connection in an open transaction."""

from alembic import context

context.configure(**context.config.attributes["options"])
context.run_migrations()
