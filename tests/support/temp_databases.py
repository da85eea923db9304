"""Fast creation and removal of PostgreSQL databases for tests."""

import asyncio
import os
import secrets
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit, urlunsplit

import asyncpg

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.db.roles import build_grant_statement
from dockyard.db.schema import migrate
from dockyard_cli.local.platform import LocalPlatform

# Part of every role and database name, so that concurrent test runs can share an external server.
RUN_ID = f"{os.getpid()}_{secrets.token_hex(3)}"
ROLE = f"dockyard_test_{RUN_ID}"
PASSWORD = secrets.token_urlsafe(16)

# Service databases use a linguistic collation if the server supports it (version 15 or later, built with ICU). Tests
# then catch queries that depend on byte order without requesting it.
ICU_LOCALE_OPTIONS = "ENCODING 'UTF8' LOCALE_PROVIDER icu ICU_LOCALE 'en-US'"
SUPPORTS_ICU_LOCALE = """
    SELECT current_setting('server_version_num')::int >= 150000
       AND EXISTS (SELECT FROM pg_collation WHERE collname = 'en-US-x-icu')
"""
SUPPORTS_COPY_STRATEGY = "SELECT current_setting('server_version_num')::int >= 150000"

DatabaseFactory = Callable[..., Awaitable[str]]


class TempDatabaseManager:
    """An admin client that creates and drops test databases, usable from any event loop.

    It keeps one connection open on a loop in its own thread, because connecting costs more than most statements.
    """

    def __init__(self, url: str) -> None:
        self.url = url
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._lock = asyncio.Lock()
        self._connection: asyncpg.Connection[asyncpg.Record] | None = None
        self._copy_strategy: str | None = None
        self._templates: dict[tuple[Path | None, tuple[str, ...]], str] = {}

    def close(self) -> None:
        self.run_sync(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def run_sync[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the admin client's event loop and block until it finishes."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    async def create_role(self) -> None:
        """Create the role that owns the test databases. As in production, it has no other privileges."""
        await self._execute(f"CREATE ROLE {ROLE} LOGIN PASSWORD '{PASSWORD}'")

    async def create_database(
        self, hint: str, migrations_dir: Path | None, seed_sql: Sequence[str]
    ) -> str:
        """Create a test database, empty or copied from a migrated and seeded template, and return its name."""
        is_empty = migrations_dir is None and not seed_sql
        template = (
            "template1" if is_empty else await self._ensure_template(migrations_dir, seed_sql)
        )
        name = f"t_{RUN_ID}_{hint.replace('-', '_')[:24]}_{secrets.token_hex(3)}"
        await self._execute(
            f"CREATE DATABASE {name} OWNER {ROLE} TEMPLATE {template} {await self._get_copy_strategy()}"
        )
        return name

    async def get_template_url(self, migrations_dir: Path, seed_sql: Sequence[str]) -> str:
        """Return the URL of the migrated template of the test databases, creating it if needed. Do not write to it."""
        return self.url_for(await self._ensure_template(migrations_dir, seed_sql))

    async def drop(self, *names: str) -> None:
        """Drop the databases if they exist, ending their connections and rolling back prepared transactions."""
        for name in names:
            prepared = await self._fetch(
                "SELECT gid FROM pg_prepared_xacts WHERE database = $1", name
            )
            if prepared:
                database_url = urlsplit(self.url)._replace(path=f"/{name}").geturl()
                await _execute_all(
                    database_url, *(f"ROLLBACK PREPARED '{gid}'" for (gid,) in prepared)
                )
            await self._execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")

    async def drop_with_roles(self, urls: Iterable[str]) -> None:
        """Drop a platform's databases and their roles, so that nothing remains on an external server."""
        for url in urls:
            parts = urlsplit(url)
            await self.drop(parts.path[1:])
            if parts.username != urlsplit(self.url).username:
                await self._execute(f"DROP ROLE IF EXISTS {parts.username}, {parts.username}_owner")

    async def drop_all(self) -> None:
        query = "SELECT datname FROM pg_database WHERE datdba = (SELECT oid FROM pg_roles WHERE rolname = $1)"
        await self.drop(*(name for (name,) in await self._fetch(query, ROLE)))
        await self._execute(f"DROP ROLE {ROLE}")

    def url_for(self, database: str) -> str:
        """Return the URL with which the unprivileged test role connects to a database."""
        parts = urlsplit(self.url)
        host = parts.netloc.rpartition("@")[2]
        login = f"{ROLE}:{quote(PASSWORD, safe='')}"
        return urlunsplit(("postgresql", f"{login}@{host}", f"/{database}", parts.query, ""))

    async def _ensure_template(self, migrations_dir: Path | None, seed_sql: Sequence[str]) -> str:
        key = migrations_dir, tuple(seed_sql)
        if key not in self._templates:
            name = f"t_{RUN_ID}_template_{len(self._templates)}"
            ((has_icu,),) = await self._fetch(SUPPORTS_ICU_LOCALE)
            locale_options = ICU_LOCALE_OPTIONS if has_icu else ""
            await self._execute(
                f"CREATE DATABASE {name} OWNER {ROLE} TEMPLATE template0 {locale_options}"
            )
            await migrate(self.url_for(name), migrations_dir)
            if seed_sql:
                await _execute_all(self.url_for(name), *seed_sql)
            self._templates[key] = name
        return self._templates[key]

    async def _get_copy_strategy(self) -> str:
        """Return the `STRATEGY FILE_COPY` clause for `CREATE DATABASE`, or "" before PostgreSQL 15."""
        if self._copy_strategy is None:
            ((is_supported,),) = await self._fetch(SUPPORTS_COPY_STRATEGY)
            self._copy_strategy = "STRATEGY FILE_COPY" if is_supported else ""
        return self._copy_strategy

    async def _execute(self, statement: str) -> None:
        await self._run_on_loop(lambda connection: connection.execute(statement))

    async def _fetch(self, query: str, *arguments: str) -> Sequence[Sequence[Any]]:
        rows: Sequence[Sequence[Any]] = await self._run_on_loop(
            lambda connection: connection.fetch(query, *arguments)
        )
        return rows

    async def _run_on_loop(self, work: Any) -> Any:
        """Run `work(connection)` on the event loop that owns the admin connection."""

        async def run_locked() -> Any:
            async with self._lock:
                if self._connection is None or self._connection.is_closed():
                    self._connection = await asyncpg.connect(self.url)
                return await work(self._connection)

        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(run_locked(), self._loop))

    async def _close(self) -> None:
        if self._connection is not None:
            await self._connection.close()


async def change_schema(platform: LocalPlatform, service: str, *statements: str) -> None:
    """Run statements in a platform's database as a migration would: as the owner, which then grants the privileges."""
    grant = build_grant_statement(urlsplit(platform.database_urls[service]).username or "")
    await _execute_all(platform.database_owner_urls[service], *statements, grant)


async def _execute_all(url: str, *statements: str) -> None:
    connection = await asyncpg.connect(url)
    try:
        for statement in statements:
            await connection.execute(statement)
    finally:
        await connection.close()


class ForcedRollbackError(Exception):
    """An exception that is raised inside a transaction only to roll it back."""


@asynccontextmanager
async def rolled_back(database: Database) -> AsyncIterator[Connection]:
    """Run a `with` block in a database transaction that is always rolled back, and yield its connection."""
    with suppress(ForcedRollbackError):
        async with database.transaction() as connection:
            yield connection
            raise ForcedRollbackError


async def execute(url: str, *statements: str) -> None:
    connection = await asyncpg.connect(url)
    for statement in statements:
        await connection.execute(statement)
    await connection.close()
