"""The schema of a service's framework tables: its creation, and the refusal of one that would lose or share them.

A database can have the tables of several services. Each set has a `dockyard_version` table, whose comment names the
service. That tells a second service from one whose `DATABASE_SCHEMA` has changed. See ADR 82.
"""

from sqlalchemy import Connection, text

from dockyard.db.migration_history import UNOBSERVED, History, SchemaMismatchError, run_unobserved
from dockyard.db.postgres import FIND_TABLE_SETS, TableSet
from dockyard.db.table_names import ROUTINES, TABLES
from dockyard.errors import StartupError

# Without a schema of their own, the framework's tables would also hide those later in the search path.
_FIND_TAKEN_NAME = text(
    """
    SELECT min(relname) FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
     WHERE relname = ANY(:names) AND (nspname = :schema OR :schema = '' AND pg_table_is_visible(pg_class.oid))
    """
)
_DESCRIBE_SCHEMA = text(
    """
    SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname = :schema), current_user,
           has_database_privilege(current_database(), 'CREATE')
    """
)
_FIND_UNPINNED_ROUTINES = text(
    """
    SELECT CAST(CAST(oid AS regprocedure) AS text) FROM pg_proc
     WHERE proname = ANY(:names) AND pronamespace = to_regnamespace(quote_ident(:schema))
       AND coalesce(CAST(proconfig AS text), '') NOT LIKE '%search_path=%'
    """
).execution_options(**{UNOBSERVED: True})
_HAS_OWN_HISTORY = text("SELECT to_regclass('alembic_version') IS NOT NULL AND to_regclass('dockyard_version') IS NULL")


def read_table_sets(connection: Connection) -> list[TableSet]:
    """Return the sets of framework tables in a database."""
    return [TableSet(*row) for row in connection.exec_driver_sql(FIND_TABLE_SETS)]


def check_place(connection: Connection, schema: str, service: str, database: str) -> TableSet | None:
    """Return the framework tables that a service finds with the setting `schema`, or None if it needs new ones.

    Raises:
        SchemaMismatchError: If the service's tables are, or may be, elsewhere, or those found are another service's.
    """
    table_sets = read_table_sets(connection)
    found = next((item for item in table_sets if (item.schema == schema if schema else item.is_visible)), None)
    for other in table_sets:
        is_own = bool(service) and other.service == service
        may_be_own = found is None and not (service and other.service)
        if other is not found and (is_own or may_be_own) and (schema or other.is_separate):
            raise SchemaMismatchError(
                f"database {database} has the framework's tables in schema {other.schema}, and this service would not"
                f" find its data: set DATABASE_SCHEMA to {other.schema}"
                + ("" if is_own else "; if they are another service's, migrate that service first")
            )
    if found and (schema or found.is_separate) and service and found.service not in ("", service):
        raise SchemaMismatchError(
            f"schema {found.schema} of database {database} has the tables of the service {found.service}:"
            f" set another DATABASE_SCHEMA for {service}"
        )
    return found


def check_names_are_free(connection: Connection, schema: str, history: History | None, database: str) -> None:
    """Raise `SchemaMismatchError` if creating the framework's tables would collide with the application's.

    `history` has the migrations that were passed to `Service`, if any.
    """
    # The autogenerate of a history that the application runs itself would drop unknown tables beside its own.
    names = TABLES if schema or history else (*TABLES, "alembic_version")
    if taken := connection.scalar(_FIND_TAKEN_NAME, {"names": list(names), "schema": schema}):
        raise SchemaMismatchError(
            f"database {database} already has a table named {taken}, so the framework's tables need a schema of their"
            " own: set DATABASE_SCHEMA to a new name"
        )
    if schema and history and history.scripts.keys() & _read_own_revisions(connection):
        raise SchemaMismatchError(
            f"the application has applied {history.directory} to database {database} itself, and the"
            " framework would apply it again: do not pass `migrations` to `Service`"
        )


def _read_own_revisions(connection: Connection) -> set[str]:
    """Return the heads of the Alembic history that the application applies without the framework."""
    if not connection.scalar(_HAS_OWN_HISTORY):
        return set()
    return set(connection.exec_driver_sql("TABLE alembic_version").scalars())


def create_schema(connection: Connection, schema: str, service_role: str) -> None:
    """Create the schema of the framework's tables, unless it exists. Raises `StartupError` if that is not possible."""
    exists, role, may_create = connection.execute(_DESCRIBE_SCHEMA, {"schema": schema}).one()
    if exists:
        return
    if schema in (role, service_role):
        raise StartupError(
            f"the role {schema} would search a schema of the same name before its own tables: set another"
            " DATABASE_SCHEMA"
        )
    if not may_create:
        raise StartupError(
            f'the role {role} may not create schemas: run `CREATE SCHEMA "{schema}" AUTHORIZATION "{role}"` as an'
            " administrator, or set DATABASE_OWNER_URL"
        )
    run_unobserved(connection, f'CREATE SCHEMA "{schema}"')


def pin_search_paths(connection: Connection, schema: str) -> None:
    """Make the framework's functions find its tables, whatever the search path of their caller is."""
    for routine in connection.scalars(_FIND_UNPINNED_ROUTINES, {"names": list(ROUTINES), "schema": schema}).all():
        run_unobserved(connection, f'ALTER ROUTINE {routine} SET search_path = "{schema}", pg_temp')
