"""The Alembic history of the framework's own tables. `dockyard.db.schema` applies it to every database."""
