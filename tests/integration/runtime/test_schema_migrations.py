"""Tests of migrations and schema checks: older code accepts a newer schema unless a migration forbids it."""

from pathlib import Path

import asyncpg
import pytest

from dockyard.db.database import Database
from dockyard.db.migrate import PreReleaseSchemaError, SchemaMismatchError, check_schema, migrate
from dockyard.errors import StartupError
from psp.main import MIGRATIONS
from tests.conftest import DatabaseFactory

SCRIPT = """
from alembic import op

revision = "{revision}"
down_revision = {down}
{rule}


def upgrade():
    op.execute("CREATE TABLE lamps_{revision} (id int)")
"""


def write_migrations(directory: Path, revisions: int, rule: str = "") -> Path:
    """Write an Alembic migrations directory with `revisions` test migrations, and return its path.

    `rule` is an extra line for the newest migration, such as its `oldest_code` declaration.
    """
    (directory / "versions").mkdir(parents=True)
    for number in range(1, revisions + 1):
        text = SCRIPT.format(
            revision=f"000{number}",
            down=f'"000{number - 1}"' if number > 1 else None,
            rule=rule if number == revisions else "",
        )
        (directory / "versions" / f"000{number}_lamps.py").write_text(text)
    return directory


async def test_older_code_accepts_a_newer_schema_and_does_not_change_it(
    make_database: DatabaseFactory, tmp_path: Path
) -> None:
    before, after = write_migrations(tmp_path / "before", 1), write_migrations(tmp_path / "after", 2)
    url = await make_database("lamps")
    await migrate(url, after)

    assert not await migrate(url, before)

    assert await _revision(url) == "0002"
    await _check(url, before)
    await _check(url, after)


async def test_incompatible_newer_schema_fails_the_check(make_database: DatabaseFactory, tmp_path: Path) -> None:
    before = write_migrations(tmp_path / "before", 1)
    url = await make_database("lamps")
    await migrate(url, write_migrations(tmp_path / "after", 3, rule='oldest_code = "0002"'))

    with pytest.raises(SchemaMismatchError, match=r"revision 0003, which is incompatible .*: start a newer version"):
        await _check(url, before)
    await _check(url, write_migrations(tmp_path / "between", 2))


async def test_older_schema_fails_the_check_until_migrated(make_database: DatabaseFactory, tmp_path: Path) -> None:
    after = write_migrations(tmp_path / "after", 2)
    url = await make_database("lamps")
    with pytest.raises(SchemaMismatchError, match="revision none, but this version needs 0002"):
        await _check(url, after)

    await migrate(url, write_migrations(tmp_path / "before", 1))

    with pytest.raises(SchemaMismatchError, match="revision 0001, but this version needs 0002: run"):
        await _check(url, after)

    assert await migrate(url, after)
    assert not await migrate(url, after)
    await _check(url, after)


@pytest.mark.parametrize(("revision", "comment"), [("0001", "NULL"), ("0001", "'0001'"), ("0010", "'0007'")])
async def test_pre_release_database_is_rejected(revision: str, comment: str, make_database: DatabaseFactory) -> None:
    url = await make_database("old")
    connection = await asyncpg.connect(url)
    await connection.execute(
        f"CREATE TABLE alembic_version AS SELECT text '{revision}' AS version_num;"
        f"COMMENT ON TABLE alembic_version IS {comment}"
    )
    await connection.close()

    for use in (migrate, _check):
        with pytest.raises(PreReleaseSchemaError, match="cannot be migrated: replace it with an empty database"):
            await use(url, MIGRATIONS)


@pytest.mark.parametrize("is_prepared", [True, False])
async def test_blocked_migration_times_out_and_names_the_blocker(
    is_prepared: bool, make_database: DatabaseFactory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dockyard.db.migrate.LOCK_TIMEOUT_MS", 50)
    monkeypatch.setattr("dockyard.db.migrate.LOCK_RETRY_DELAY_SECONDS", 0.01)
    url, after = await make_database("lamps"), write_migrations(tmp_path / "after", 2)
    await migrate(url, write_migrations(tmp_path / "before", 1))
    script = after / "versions" / "0002_lamps.py"
    script.write_text(script.read_text() + '    op.execute("CREATE INDEX ON lamps_0001 (id)")\n')
    other = await asyncpg.connect(url)
    await other.execute("BEGIN; INSERT INTO lamps_0001 VALUES (1)")
    if is_prepared:
        await other.execute("PREPARE TRANSACTION 'lamp-1'")

    with pytest.raises(StartupError, match="lamp-1" if is_prepared else "pg_stat_activity"):
        await migrate(url, after)

    await other.execute("COMMIT PREPARED 'lamp-1'" if is_prepared else "COMMIT")
    await other.close()
    await migrate(url, after)
    assert await _revision(url) == "0002"


async def _check(url: str, migrations: Path) -> None:
    database = Database.open(url, 1, "test")
    try:
        await check_schema(database, migrations)
    finally:
        await database.close()


async def _revision(url: str) -> str:
    connection = await asyncpg.connect(url)
    try:
        return str(await connection.fetchval("SELECT version_num FROM alembic_version"))
    finally:
        await connection.close()
