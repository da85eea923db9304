"""Tests that a service's role can do its work, but cannot change append-only tables or the schema."""

import secrets
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import asyncpg
import pytest
import pytest_asyncio

from dockyard.db.database import Database
from dockyard.db.roles import warn_about_excess_privileges
from dockyard.db.schema import migrate
from dockyard.errors import StartupError
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.database_provisioning import (
    DatabaseSpec,
    build_database_url,
    provision_databases,
)
from dockyard_cli.local.state import DatabaseUrls
from tests.framework.eventsourcing.rebuilds import SELECT_TRIPS, book, rebuild
from tests.framework.eventsourcing.trips import run_trips
from tests.support.database_attacks import find_successful_attacks
from tests.support.temp_databases import TempDatabaseManager

DOCUMENTED_SQL = (Path(__file__).parents[3] / "examples/how_to/separate_owner.sql").read_text()
# The default since PostgreSQL 15. Before, only a superuser can do this.
CLOSE_PUBLIC_SCHEMA = (
    "GRANT CREATE ON SCHEMA public TO pg_database_owner; REVOKE CREATE ON SCHEMA public FROM PUBLIC"
)
CREATE_TABLES = (
    "CREATE TABLE lamps (id serial PRIMARY KEY, name text)",
    "CREATE TABLE sales (id serial, lamp int REFERENCES lamps ON DELETE CASCADE, note text) PARTITION BY RANGE (id)",
    "CALL dockyard.make_append_only('sales', updatable => '{note}')",
    "CREATE TABLE all_sales PARTITION OF sales DEFAULT",
    "CREATE VIEW recent_sales AS SELECT * FROM sales",
    "CREATE SCHEMA reports",
    "CREATE TABLE reports.totals (id bigint GENERATED ALWAYS AS IDENTITY)",
)
ORDINARY_WORK = """
    INSERT INTO lamps (name) VALUES ('sold'), ('unsold');
    INSERT INTO sales (lamp) SELECT id FROM lamps WHERE name = 'sold';
    UPDATE lamps SET name = 'renamed' WHERE name = 'sold';
    UPDATE sales SET note = 'erased';
    DELETE FROM lamps WHERE name = 'unsold';
    SELECT setval('lamps_id_seq', nextval('lamps_id_seq') + 10);
    INSERT INTO reports.totals DEFAULT VALUES;
    TRUNCATE reports.totals;
"""


async def execute(url: str, statements: str) -> None:
    connection = await asyncpg.connect(url)
    try:
        await connection.execute(statements)
    finally:
        await connection.close()


@dataclass
class Lamps:
    """A service's database and migrations, on a server whose admin is no superuser, as on a managed PostgreSQL."""

    superuser_url: str
    admin_url: str
    spec: DatabaseSpec
    directory: Path

    async def provision(self, **changes: Any) -> DatabaseUrls:
        urls = await provision_databases(self.admin_url, [replace(self.spec, **changes)])
        await execute(
            urlsplit(self.superuser_url)._replace(path=f"/{self.spec.name}").geturl(),
            CLOSE_PUBLIC_SCHEMA,
        )
        return urls["lamps"]

    async def migrate(self, urls: DatabaseUrls, *statements: str) -> None:
        """Add a migration with the statements, if there are any, and migrate the database."""
        if statements:
            count = len([*self.directory.glob("versions/*.py")])
            (self.directory / "versions" / f"v{count + 1}.py").write_text(
                "from alembic import op\n"
                f"revision, down_revision = 'v{count + 1}', {f'v{count}' if count else None!r}\n"
                f"def upgrade():\n    for statement in {statements!r}:\n        op.execute(statement)\n"
            )
        await migrate(urls.service, self.directory, owner_url=urls.owner)

    @property
    def owner_url(self) -> str:
        return build_database_url(
            self.admin_url, self.spec.name, self.spec.owner, self.spec.owner_password
        )


@pytest_asyncio.fixture
async def lamps(administrator: TempDatabaseManager, tmp_path: Path) -> AsyncIterator[Lamps]:
    name = f"t_{secrets.token_hex(4)}"
    await execute(
        administrator.url, f"CREATE ROLE {name}_admin LOGIN CREATEDB CREATEROLE PASSWORD 'admin'"
    )
    (tmp_path / "versions").mkdir()
    admin_url = build_database_url(administrator.url, "postgres", f"{name}_admin", "admin")
    yield Lamps(
        administrator.url, admin_url, DatabaseSpec("lamps", name, "service", "owner"), tmp_path
    )
    await administrator.drop(name)
    await execute(administrator.url, f"DROP ROLE IF EXISTS {name}, {name}_owner, {name}_admin")


async def read_warnings(url: str, caplog: pytest.LogCaptureFixture) -> list[str]:
    caplog.clear()
    database = Database(url, 1, "test")
    await warn_about_excess_privileges(database)
    await database.close()
    return caplog.messages


async def assert_restricted(url: str) -> None:
    await execute(url, ORDINARY_WORK)
    assert await find_successful_attacks(url, sales="lamp", all_sales="lamp") == []
    # PostgreSQL runs these with the owner's privileges.
    for attack in (
        "UPDATE recent_sales SET lamp = NULL",
        "DELETE FROM recent_sales",
        "DELETE FROM lamps",
    ):
        with pytest.raises(asyncpg.InsufficientPrivilegeError, match="sales is append-only"):
            await execute(url, attack)


async def test_new_tables_need_no_grant_and_one_line_makes_one_append_only(
    lamps: Lamps, caplog: pytest.LogCaptureFixture
) -> None:
    urls = await lamps.provision()
    await lamps.migrate(urls, *CREATE_TABLES)

    await assert_restricted(urls.service)
    assert await read_warnings(urls.service, caplog) == []
    with pytest.raises(StartupError, match="set DATABASE_OWNER_URL"):
        await lamps.migrate(DatabaseUrls(urls.service), "UPDATE sales SET lamp = NULL")
    await lamps.migrate(urls)

    await execute(
        urls.owner, f"GRANT ALL ON sales TO PUBLIC; REVOKE ALL ON lamps FROM {lamps.spec.name}"
    )
    assert "too many privileges" in (await read_warnings(urls.service, caplog))[0]
    await lamps.migrate(urls)
    await assert_restricted(urls.service)


async def test_an_application_that_migrates_itself_keeps_its_privileges(lamps: Lamps) -> None:
    urls = await lamps.provision()
    await execute(urls.owner, "CREATE TABLE events (); CREATE TABLE alembic_version ()")
    await migrate(urls.service, owner_url=urls.owner)

    await execute(urls.service, "SELECT dockyard.settled_events(); DELETE FROM dockyard.sagas")
    for statement in (
        "DELETE FROM dockyard.events",
        "CREATE TABLE dockyard.more ()",
        "TABLE events",
        "TABLE alembic_version",
    ):
        with pytest.raises(asyncpg.InsufficientPrivilegeError):
            await execute(urls.service, statement)


@pytest.mark.sweep
async def test_service_role_rebuilds_a_projection(lamps: Lamps) -> None:
    urls = await lamps.provision()
    await migrate(urls.service, owner_url=urls.owner)
    async with run_trips(urls.owner):  # Creates the tables of the read models.
        pass
    await lamps.migrate(
        urls,
        "CREATE TRIGGER kept BEFORE UPDATE ON trip_rows FOR EACH ROW"
        " EXECUTE FUNCTION suppress_redundant_updates_trigger()",
    )
    async with run_trips(urls.service) as trips:
        expected = await book(trips, "a", 2)
        await trips.rows("UPDATE trip_rows SET status = 'damaged'")

        await rebuild(trips.view)

        assert await trips.rows(SELECT_TRIPS) == expected
        assert await trips.rows(
            "SELECT tgrelid::regclass::text FROM pg_trigger WHERE tgname = 'kept'"
        ) == [("trip_rows",)]
        assert (
            await trips.rows("SELECT relname FROM pg_class WHERE relowner = current_user::regrole")
            == []
        )
        await book(trips, "b", 1)


@pytest.mark.parametrize("has_own_schema", [False, True])
async def test_database_with_one_role_gets_an_owner(
    lamps: Lamps, has_own_schema: bool, caplog: pytest.LogCaptureFixture
) -> None:
    before = await lamps.provision(owner_password="")
    if has_own_schema:
        await execute(before.service, "CREATE SCHEMA AUTHORIZATION CURRENT_USER")
    await lamps.migrate(before, *CREATE_TABLES)
    (warning,) = await read_warnings(before.service, caplog)
    assert "owns the tables" in warning and "dockyard databases create" in warning

    urls = await lamps.provision()

    assert urls == DatabaseUrls(before.service, lamps.owner_url)
    await execute(urls.service, ORDINARY_WORK)
    await lamps.migrate(urls, "ALTER TABLE lamps ADD watts int")
    await assert_restricted(urls.service)


async def test_documented_sql_gives_a_database_an_owner(
    lamps: Lamps, caplog: pytest.LogCaptureFixture
) -> None:
    url, name = (await lamps.provision(owner_password="")).service, lamps.spec.name
    # The owner's URL is ignored while the service's role owns the tables.
    urls = DatabaseUrls(url, lamps.owner_url)
    await lamps.migrate(urls, *CREATE_TABLES)

    statements = DOCUMENTED_SQL.replace("shop_order", name).replace(
        "REPLACE_WITH_A_PASSWORD", "owner"
    )
    await execute(build_database_url(lamps.admin_url, name, f"{name}_admin", "admin"), statements)

    await execute(url, "INSERT INTO lamps (name) VALUES ('meanwhile')")
    await lamps.migrate(urls)
    await assert_restricted(url)
    assert await read_warnings(url, caplog) == []


@pytest.mark.sweep
async def test_prepared_transaction_postpones_the_transfer_to_the_owner(lamps: Lamps) -> None:
    before = await lamps.provision(owner_password="")
    await lamps.migrate(before, *CREATE_TABLES)
    gid = lamps.spec.name
    await execute(
        before.service, f"BEGIN; INSERT INTO lamps DEFAULT VALUES; PREPARE TRANSACTION '{gid}'"
    )

    assert await lamps.provision() == before

    await execute(before.service, f"COMMIT PREPARED '{gid}'")
    await assert_restricted((await lamps.provision()).service)


async def test_service_cannot_have_the_name_of_an_owner(postgres_server: str) -> None:
    specs = [
        DatabaseSpec(name, f"shop_{name}", "service", "owner") for name in ("pet", "pet_owner")
    ]
    with pytest.raises(
        HostEnvironmentError, match="the owner of shop_pet would have the name of a service's role"
    ):
        await provision_databases(postgres_server, specs)
