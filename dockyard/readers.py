"""Roles that see everything in a service's database and change nothing there: for the audit, which only looks."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from dockyard.local.databases import administering, make_role
from libs.runtime.migrate import ADVISORY_LOCK
from libs.runtime.postgres import connect

# What the owner lets a reader do, in one transaction in which nobody migrates: every table is there before, or made
# after, and both can be read.
LET_READ = """
    DO $$ BEGIN EXECUTE format('GRANT CONNECT ON DATABASE %I TO {reader}', current_database()); END $$;
    GRANT SELECT ON ALL TABLES IN SCHEMA public TO {reader};
    ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {reader}
"""


@dataclass(frozen=True, slots=True)
class Reader:
    """A role, and the URL of who owns the database that it may read. Its name needs no quoting."""

    name: str
    password: str = field(repr=False)
    owner_url: str = field(repr=False)


async def let_read(admin_url: str, readers: Sequence[Reader], correct: str) -> None:
    """Makes the roles, as far as the administrator may, and lets each read. Raises EnvironmentProblem."""
    async with administering(admin_url, correct) as connection:
        for name, password in {one.name: one.password for one in readers}.items():
            await make_role(connection, name, password)
    for one in readers:
        owner = await connect(one.owner_url)
        try:
            async with owner.transaction():
                await owner.execute("SELECT pg_advisory_xact_lock($1)", ADVISORY_LOCK)
                await owner.execute(LET_READ.format(reader=one.name))
        finally:
            await owner.close()
