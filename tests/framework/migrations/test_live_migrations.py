"""Tests of migrations that come from two branches, fail halfway, or meet locks and other migrators."""

import asyncio
import shutil
import sys
import warnings
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import asyncpg
import pytest
from sqlalchemy import MetaData

from dockyard.db import schema
from dockyard.db.database import Database
from dockyard.errors import StartupError
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until

BLOCK = "with op.get_context().autocommit_block():"
BUILD_INDEX = "    op.execute('CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS by_id ON lamps (id)')"
ADD_COLUMN = "op.execute('ALTER TABLE lamps ADD watts int')"
TO_CENTS = "op.execute('UPDATE lamps SET price = price * 100')"
INDEXES = "SELECT array_agg(indisvalid) FROM pg_index WHERE indrelid = 'lamps'::regclass"
MIGRATORS = "FROM pg_stat_activity WHERE application_name = 'dockyard-migrate' AND datname = current_database()"
WAITING_MIGRATOR = f"SELECT pid {MIGRATORS} AND wait_event_type = 'Lock'"


@dataclass
class Lamps:
    """A database at revision `v1`, its migrations, and two connections."""

    url: str
    directory: Path
    sql: asyncpg.Connection[Any]
    other: asyncpg.Connection[Any]

    def write(
        self, revision: str, parent: str | None, *lines: str, header: str = "", name: str = ""
    ) -> Path:
        body = "\n    ".join(lines or [f"op.execute('CREATE TABLE {revision} ()')"])
        path = self.directory / "versions" / f"{name or revision}.py"
        path.write_text(
            f"import sqlalchemy as sa\nfrom alembic import op\nrevision = {revision!r}\ndown_revision = {parent!r}\n"
            f"{header}\ndef upgrade():\n    {body}\n"
        )
        return path

    async def migrate(self) -> bool:
        return await schema.migrate(self.url, self.directory)

    async def start(self) -> None:
        database = Database(self.url, 1, "test")
        try:
            await schema.check_schema(database, self.directory)
        finally:
            await database.close()

    async def assert_refused(self, message: str) -> None:
        for action in (self.migrate, self.start):
            with pytest.raises(StartupError, match=message):
                await action()


@pytest.fixture
async def lamps(
    make_database: DatabaseFactory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Lamps]:
    monkeypatch.setattr("sys.dont_write_bytecode", True)  # The tests rewrite files within a second.
    monkeypatch.setattr(schema, "LOCK_TIMEOUTS_MS", (20,) * 1000)
    monkeypatch.setattr(schema, "LOCK_RETRY_DELAY_SECONDS", 0.01)
    url = await make_database("lamps", seed_sql=["SELECT"])
    (tmp_path / "versions").mkdir()
    lamps = Lamps(url, tmp_path, await asyncpg.connect(url), await asyncpg.connect(url))
    lamps.write(
        "v1",
        None,
        "op.execute('CREATE TABLE lamps (id int, price int)')",
        "op.execute('CREATE TABLE t ()')",
    )
    await lamps.migrate()
    yield lamps
    await lamps.sql.close()
    await lamps.other.close()


@pytest.mark.parametrize(("deployed", "merged"), [("v2_a", "v2_b"), ("v2_b", "v2_a")])
async def test_two_heads_are_refused_until_they_are_merged(
    deployed: str, merged: str, lamps: Lamps
) -> None:
    lamps.write(deployed, "v1")
    await lamps.migrate()
    other_branch = lamps.write(merged, "v1")
    await lamps.assert_refused("2 heads, v2_a and v2_b: run `dockyard migrate merge")

    merge = schema.merge_heads(lamps.directory)

    assert merge and schema.merge_heads(lamps.directory) is None
    assert await lamps.migrate()
    await lamps.start()
    await lamps.sql.execute("SELECT FROM v2_a, v2_b")
    # Roll back to the release before the merge.
    merge.unlink()
    other_branch.unlink()
    assert not await lamps.migrate()
    await lamps.start()


async def test_two_files_with_one_revision_are_refused(lamps: Lamps) -> None:
    lamps.write("v2", "v1", name="ours")
    lamps.write("v2", "v1", name="theirs")
    with warnings.catch_warnings(action="ignore"):
        await lamps.assert_refused("v2 is present more than once")


async def test_a_migration_inserted_before_an_applied_one_is_refused(lamps: Lamps) -> None:
    lamps.write("v2_b", "v1")
    await lamps.migrate()
    lamps.write("v2_a", "v1")
    lamps.write("v2_b", "v2_a")
    await lamps.assert_refused("v2_b without v2_a, which now comes before it")


async def test_a_database_that_is_further_along_another_branch_is_refused(lamps: Lamps) -> None:
    branch = [lamps.write("v2_b", "v1"), lamps.write("v3_b", "v2_b")]
    await lamps.migrate()
    for path in branch:
        path.unlink()
    lamps.write("v2_a", "v1")
    await lamps.assert_refused("is on another branch, and lacks v2_a")


async def test_a_failed_migration_leaves_the_earlier_ones_applied(lamps: Lamps) -> None:
    await lamps.sql.execute("CREATE TYPE stage AS ENUM ('new')")
    first = lamps.write(
        "v2",
        "v1",
        """op.execute("ALTER TYPE stage ADD VALUE 'lost'")""",
        header="oldest_code = 'v2'",
    )
    second = lamps.write("v3", "v2", ADD_COLUMN, BUILD_INDEX.strip())
    with pytest.raises(
        StartupError, match=r"v3.py failed .* move that statement to .*autocommit_block"
    ):
        await lamps.migrate()

    for path in (first, second):
        path.rename(path.with_suffix(".off"))
    with pytest.raises(StartupError, match="revision v2, which is incompatible"):
        await lamps.start()

    first.with_suffix(".off").rename(first)
    lamps.write("v3", "v2", ADD_COLUMN, """op.execute("SELECT 'lost'::stage")""")
    assert await lamps.migrate()


async def test_timeouts_of_the_role_and_of_an_earlier_migration_do_not_apply(lamps: Lamps) -> None:
    timeouts = ("statement_timeout", "idle_in_transaction_session_timeout", "lock_timeout")
    lamps.url += ("&" if "?" in lamps.url else "?") + "&".join(f"{name}=50000" for name in timeouts)
    settings = " || ".join(f"current_setting('{name}')" for name in timeouts)
    record = f'op.execute("INSERT INTO seen SELECT {settings}")'
    lamps.write(
        "v2",
        "v1",
        "op.execute('CREATE TABLE seen (s text)')",
        "op.execute('SET statement_timeout = 9000')",
    )
    lamps.write("v3", "v2", record)
    lamps.write("v4", "v3", BLOCK, f"    {record}")
    lamps.write("v5", "v4", record)

    await lamps.migrate()

    assert [row[0] for row in await lamps.sql.fetch("SELECT s FROM seen")] == [
        "0020ms",
        "000",
        "0020ms",
    ]


async def test_a_failed_block_runs_again_from_the_top(lamps: Lamps) -> None:
    await lamps.sql.execute("INSERT INTO lamps VALUES (1, 5), (1, 6)")
    by_price = "    op.create_index('by_price', 'lamps', ['price'], postgresql_concurrently=True{})"
    lamps.write("v2", "v1", '"""A docstring."""', BLOCK, by_price.format(""), BUILD_INDEX)
    for problem in ("could not create unique index", "already exists.*`if_not_exists=True`"):
        with pytest.raises(StartupError, match=problem):
            await lamps.migrate()

    await lamps.sql.execute("DELETE FROM lamps WHERE price = 6")
    lamps.write("v2", "v1", BLOCK, by_price.format(", if_not_exists=True"), BUILD_INDEX)
    await lamps.migrate()

    assert await lamps.sql.fetchval(INDEXES) == [True, True]


@pytest.mark.parametrize(
    "lines",
    [
        (TO_CENTS, BLOCK, BUILD_INDEX),
        (BLOCK, BUILD_INDEX, TO_CENTS),
        (TO_CENTS, "op.execute('COMMIT')"),
        (TO_CENTS, "op.get_bind().commit()"),
    ],
)
async def test_a_migration_that_would_commit_in_part_is_refused(
    lines: tuple[str, ...], lamps: Lamps
) -> None:
    await lamps.sql.execute("INSERT INTO lamps VALUES (1, 5)")
    lamps.write("v2", "v1", BLOCK, "    op.execute('SELECT 1')")
    lamps.write("v3", "v2", *lines)

    with pytest.raises(
        StartupError, match=r"v3\.py commits before its end, .* a migration of its own"
    ):
        await lamps.migrate()

    assert (
        await lamps.sql.fetchval("SELECT price FROM lamps"),
        await lamps.sql.fetchval(INDEXES),
    ) == (5, None)


async def test_an_index_build_without_a_name_is_refused(lamps: Lamps) -> None:
    lamps.write("v2", "v1", BLOCK, BUILD_INDEX.replace("IF NOT EXISTS by_id ", ""))
    with pytest.raises(StartupError, match="give the index a name"):
        await lamps.migrate()


async def test_a_lock_timeout_repeats_only_its_own_migration(
    lamps: Lamps, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    await lamps.sql.execute("INSERT INTO lamps VALUES (1, 5)")
    lamps.write("v2", "v1", TO_CENTS)
    lamps.write("v3", "v2", BLOCK, BUILD_INDEX)
    lamps.write("v4", "v3", TO_CENTS, "op.execute('ALTER TABLE t ADD note text')")
    await lamps.other.execute("BEGIN; LOCK t IN ACCESS SHARE MODE")

    async def has_retried() -> bool:
        return "timed out waiting for a table lock" in caplog.text

    async with asyncio.TaskGroup() as group:
        group.create_task(lamps.migrate())
        await until(has_retried)
        await lamps.sql.execute("SELECT FROM t")
        await lamps.other.execute("COMMIT")

    assert (
        await lamps.sql.fetchval("SELECT price FROM lamps WHERE NOT EXISTS (SELECT note FROM t)")
        == 50_000
    )


async def test_other_migrators_do_not_disturb_an_index_build(
    lamps: Lamps, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    previous_release = shutil.copytree(
        lamps.directory / "versions", lamps.directory / "previous" / "versions"
    ).parent
    lamps.write("v2", "v1", BLOCK, BUILD_INDEX)
    await lamps.other.execute("BEGIN; INSERT INTO lamps VALUES (1)")

    async def is_waiting() -> bool:
        return "waiting for another process" in caplog.text

    async with asyncio.TaskGroup() as group:
        group.create_task(lamps.migrate())
        await until(lambda: lamps.sql.fetchval(WAITING_MIGRATOR))
        group.create_task(lamps.migrate())
        await until(is_waiting)
        assert not await schema.migrate(lamps.url, previous_release)
        await lamps.other.execute("COMMIT")

    assert await lamps.sql.fetchval(INDEXES) == [True]
    assert "retrying" not in caplog.text


async def test_an_index_build_whose_connection_is_lost_is_resumed(lamps: Lamps) -> None:
    lamps.write("v2", "v1", BLOCK, BUILD_INDEX)
    await lamps.other.execute("BEGIN; INSERT INTO lamps VALUES (1)")

    async with asyncio.TaskGroup() as group:
        group.create_task(
            until(
                lambda: lamps.sql.fetchval(
                    WAITING_MIGRATOR.replace("pid", "pg_terminate_backend(pid)")
                )
            )
        )
        with pytest.raises(StartupError, match=r"v2\.py failed"):
            await lamps.migrate()
    await lamps.other.execute("COMMIT")
    assert await lamps.sql.fetchval(INDEXES) == [False]

    await lamps.migrate()
    assert await lamps.sql.fetchval(INDEXES) == [True]


@pytest.mark.sweep
async def test_an_index_build_that_outlives_its_migrator_is_accepted(lamps: Lamps) -> None:
    lamps.write("v2", "v1", BLOCK, BUILD_INDEX)
    await lamps.other.execute("BEGIN; INSERT INTO lamps VALUES (1)")
    code = "import asyncio, sys, dockyard.db.schema as s, pathlib; asyncio.run(s.migrate(sys.argv[1], pathlib.Path()))"
    migrator = await asyncio.create_subprocess_exec(
        sys.executable, "-c", code, lamps.url, cwd=lamps.directory
    )
    await until(lambda: lamps.sql.fetchval(WAITING_MIGRATOR))
    migrator.kill()
    await migrator.wait()
    await lamps.other.execute("COMMIT")

    await lamps.migrate()

    assert await lamps.sql.fetchval(INDEXES) == [True]


async def test_models_are_compared_despite_an_autocommit_block(
    lamps: Lamps, make_database: DatabaseFactory
) -> None:
    lamps.write("v2", "v1", BLOCK, BUILD_INDEX)

    changes = await schema.find_schema_differences(
        await make_database("empty"), MetaData(), lamps.directory
    )

    assert "remove_index" in [change[0] for change in changes]
    with pytest.raises(StartupError, match="migrate the database first, or use an empty one"):
        await schema.find_schema_differences(lamps.url, MetaData(), lamps.directory)
