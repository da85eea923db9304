"""Roles that see everything in a service's database and change nothing there: for the audit, which only looks."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from dockyard.local.databases import admin_connection, upsert_role
from libs.runtime.migrate import ADVISORY_LOCK
from libs.runtime.postgres import connect

# What the owner lets a reader do, in one transaction in which nobody migrates: every table is there before, or made
# after, and both can be read.
GRANT_READ_SQL = """
    DO $$ BEGIN EXECUTE format('GRANT CONNECT ON DATABASE %I TO {reader}', current_database()); END $$;
    GRANT SELECT ON ALL TABLES IN SCHEMA public TO {reader};
    ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {reader}
"""


@dataclass(frozen=True, slots=True)
class ReadOnlyRole:
    """A role, and the URL of who owns the database that it may read. Its name needs no quoting."""

    name: str
    password: str = field(repr=False)
    owner_url: str = field(repr=False)


async def create_readonly_roles(admin_url: str, roles: Sequence[ReadOnlyRole], hint: str) -> None:
    """Makes the roles, as far as the administrator may, and lets each read. Raises EnvironmentProblem."""
    async with admin_connection(admin_url, hint) as connection:
        for name, password in {role.name: role.password for role in roles}.items():
            await upsert_role(connection, name, password)
    for role in roles:
        owner = await connect(role.owner_url)
        try:
            async with owner.transaction():
                await owner.execute("SELECT pg_advisory_xact_lock($1)", ADVISORY_LOCK)
                await owner.execute(GRANT_READ_SQL.format(reader=role.name))
        finally:
            await owner.close()
