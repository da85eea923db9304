"""Read-only PostgreSQL roles that let the audit query every service's database."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from dockyard.db.migration_runner import acquire_migration_lock
from dockyard.db.postgres import connect
from dockyard_cli.local.database_provisioning import admin_connection, upsert_role

# Runs as the database owner while the migration lock is held. Each schema and table therefore either exists already
# (GRANT) or is created later (default privileges).
GRANT_READ_SQL = """
    DO $$ DECLARE name text; BEGIN
        EXECUTE format('GRANT CONNECT ON DATABASE %I TO {reader}', current_database());
        FOR name IN SELECT nspname FROM pg_namespace
                     WHERE has_schema_privilege(oid, 'CREATE') AND nspname !~ '^(pg_|information_schema$)' LOOP
            EXECUTE format('GRANT USAGE ON SCHEMA %I TO {reader}', name);
            EXECUTE format('GRANT SELECT ON ALL TABLES IN SCHEMA %I TO {reader}', name);
        END LOOP;
    END $$;
    ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO {reader};
    ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {reader}
"""


@dataclass(frozen=True, slots=True)
class ReadOnlyDatabaseRole:
    """The credentials of a read-only role, and the owner's URL for the database that the role may read.

    `name` is interpolated into SQL, so it must be an identifier that needs no quoting.
    """

    name: str
    password: str = field(repr=False)
    owner_url: str = field(repr=False)


async def create_readonly_roles(admin_url: str, roles: Sequence[ReadOnlyDatabaseRole], hint: str) -> None:
    """Create read-only roles, if the admin user is permitted to, and grant each one read access to its database.

    Raises:
        HostEnvironmentError: If the admin connection fails. The message includes `hint`.
    """
    async with admin_connection(admin_url, hint) as connection:
        for name, password in {role.name: role.password for role in roles}.items():
            await upsert_role(connection, name, password)
    for role in roles:
        owner = await connect(role.owner_url)
        try:
            await acquire_migration_lock(owner)
            await owner.execute(GRANT_READ_SQL.format(reader=role.name))
        finally:
            await owner.close()
