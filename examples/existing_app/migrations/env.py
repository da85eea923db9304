"""The application's own Alembic environment, which knows nothing about Dockyard."""

import asyncio

from alembic import context
from sqlalchemy import Connection

from library.database import engine
from library.models import Base


def run_migrations(connection: Connection) -> None:
    context.configure(connection=connection, target_metadata=Base.metadata)
    context.run_migrations()


async def main() -> None:
    async with engine.begin() as connection:
        await connection.run_sync(run_migrations)
    await engine.dispose()


asyncio.run(main())
