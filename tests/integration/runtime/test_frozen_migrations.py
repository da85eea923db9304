"""Tests that committed migrations never change, and that the framework's code fits the schema that they create."""

import ast
import hashlib
import pkgutil
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import asyncpg
import pytest
from alembic import command
from sqlalchemy import ClauseElement, TableClause, TextClause, select
from sqlalchemy.dialects.postgresql.asyncpg import PGDialect_asyncpg
from sqlalchemy.ext.asyncio import create_async_engine

import dockyard
from dockyard.db.schema import _FRAMEWORK, SchemaMismatchError, migrate
from dockyard.db.table_names import qualify
from tests.conftest import DatabaseFactory

ROOT = Path(__file__).parents[3]
FRAMEWORK_MIGRATIONS = sorted(ROOT.glob("libs/dockyard/migrations/versions/v*.py"))
SERVICE_MIGRATIONS = [*ROOT.glob("services/*/migrations/versions/v*.py"), *ROOT.glob("examples/*/*/migrations/*/v*.py")]
# The start of each file's SHA-256. Add a line for a new migration, and never change one.
CHECKSUMS = {
    "libs/dockyard/migrations/versions/v1_initial.py": "223cf38bd8f63ad3",
    "libs/dockyard/migrations/versions/v2_coordinator_heartbeat.py": "6705a471df4fe192",
    "libs/dockyard/migrations/versions/v3_check_early_databases.py": "4389d63bda114751",
    "libs/dockyard/migrations/versions/v4_saga_versions.py": "6a4c1d5df0b4e1ae",
    "libs/dockyard/migrations/versions/v5_waits.py": "496085cb2b2603ff",
    "libs/dockyard/migrations/versions/v6_erasure.py": "1396f178da271a51",
    "libs/dockyard/migrations/versions/v7_integration.py": "bc16a1c466ce6ff4",
    "services/cart/migrations/versions/v1_create_tables.py": "2a2746da46fd8afd",
    "services/cart/migrations/versions/v2_expiry.py": "8df417c5fedd532a",
    "services/inventory/migrations/versions/v1_initial.py": "ff73b6492656f605",
    "services/order/migrations/versions/v1_initial.py": "5fd382ce4ad945d9",
    "services/order/migrations/versions/v2_tracked_choreographies.py": "37ee7da60111cfdc",
    "services/order/migrations/versions/v3_payment_confirmation.py": "c365af9a00b69776",
    "services/order/migrations/versions/v4_customers.py": "48af9bb3ce48af0a",
    "services/order/migrations/versions/v5_erasure.py": "da0987669b10e0fc",
    "services/payment/migrations/versions/v1_initial.py": "598bc0947aec12d6",
    "services/payment/migrations/versions/v2_unconfirmed.py": "fa827ade7cc9990e",
    "services/payment/migrations/versions/v3_append_only_ledger.py": "25ea1df9a6a40f44",
    "services/psp/migrations/versions/v1_initial.py": "c87edfaf9e734e1a",
    "services/psp/migrations/versions/v2_confirmations.py": "519282dce9d22c6c",
    "services/shipping/migrations/versions/v1_initial.py": "b72d4f7803f7d75f",
}


def checksum(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()[:16]


def test_committed_migrations_are_unchanged() -> None:
    changed = [name for name, recorded in CHECKSUMS.items() if checksum(ROOT / name) != recorded]
    assert not changed, "existing databases will not run these again: restore them, and add a new migration instead"


def test_every_migration_of_the_framework_is_frozen() -> None:
    found = {path.relative_to(ROOT).as_posix(): checksum(path) for path in FRAMEWORK_MIGRATIONS}
    new = {name: value for name, value in found.items() if name not in CHECKSUMS}
    assert not new, f"add {new} to CHECKSUMS"


def test_migrations_import_no_code_that_can_change() -> None:
    for path in (*FRAMEWORK_MIGRATIONS, *SERVICE_MIGRATIONS):
        nodes = list(ast.walk(ast.parse(path.read_text())))
        modules = [node.module or "." for node in nodes if isinstance(node, ast.ImportFrom)]
        modules += [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
        assert {module.partition(".")[0] for module in modules} <= {"alembic", "sqlalchemy"}, path


def find_statements() -> Iterator[tuple[str, ClauseElement]]:
    """Yield the SQL statements that the framework has as constants, and a query for each table that it declares."""
    for module in pkgutil.walk_packages(dockyard.__path__, "dockyard."):
        if module.name.endswith("__main__") or module.name.startswith("dockyard.testing"):
            continue
        for name, value in vars(import_module(module.name)).items():
            # A rebuild creates the table `rebuild_run` in a schema of its own.
            if isinstance(value, TextClause | TableClause) and "rebuild_run" not in str(value):
                yield f"{module.name}.{name}", select(value) if isinstance(value, TableClause) else value


async def test_statements_and_tables_of_the_framework_fit_the_migrated_schema(make_database: DatabaseFactory) -> None:
    url, statements, errors = await make_database("schema"), dict(find_statements()), {}
    await migrate(url, schema="apart")  # Outside the search path, so that a name without `dockyard.` fails.
    connection = await asyncpg.connect(url)
    for name, statement in statements.items():
        try:
            await connection.prepare(qualify(str(statement.compile(dialect=PGDialect_asyncpg())), "apart"))  # type: ignore[no-untyped-call]
        except asyncpg.PostgresError as error:
            errors[name] = str(error)
    await connection.close()

    assert "dockyard.saga.coordinator.SAGAS" in statements
    assert errors == {}, "add a migration to libs/dockyard/migrations/versions"


async def create_early_database(make_database: DatabaseFactory, change: str) -> str:
    """Create a database at revision `v2` that differs from the frozen migrations by the SQL in `change`."""
    url = await make_database("early")
    engine = create_async_engine(url.replace("postgresql://", "postgresql+asyncpg://"))
    async with engine.begin() as connection:
        await connection.run_sync(lambda sync: command.upgrade(_FRAMEWORK.configure(sync), "v2"))
        await connection.exec_driver_sql(change)
    await engine.dispose()
    return url


async def test_early_database_without_all_tables_is_refused(make_database: DatabaseFactory) -> None:
    url = await create_early_database(make_database, "DROP TABLE external_calls")

    with pytest.raises(SchemaMismatchError, match=r"cannot be migrated: .*external_calls; use an empty database"):
        await migrate(url)


async def test_early_database_with_mutable_events_is_repaired(make_database: DatabaseFactory) -> None:
    url = await create_early_database(make_database, "GRANT ALL ON events TO CURRENT_USER")

    assert await migrate(url)

    connection = await asyncpg.connect(url)
    can_change = await connection.fetchval("SELECT has_table_privilege('events', 'UPDATE, DELETE, TRUNCATE')")
    await connection.close()
    assert not can_change
