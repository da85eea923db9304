"""The Alembic environment of all services. `dockyard.db.migrate` passes it a connection in an open transaction."""

from alembic import context

context.configure(connection=context.config.attributes["connection"])
context.run_migrations()
