"""Each service's own database on a server: made when missing, owned by an ordinary role of its own."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from urllib.parse import quote, urlsplit, urlunsplit

import asyncpg

from dockyard.local.problems import EnvironmentProblem
from libs.runtime.postgres import CONNECT_ERRORS, connect, describe
from libs.runtime.server_urls import WRITE_IT_SO, can_be_taken_apart
from libs.topology import SERVICES

OLDEST_VERSION = 140_000
# What a database that was not made yet answers: no such database, no such role, another password, may not connect.
NOT_MADE = (
    asyncpg.InvalidCatalogNameError,
    asyncpg.InvalidAuthorizationSpecificationError,
    asyncpg.InvalidPasswordError,
    asyncpg.InsufficientPrivilegeError,
)
MAY_NOT = asyncpg.InsufficientPrivilegeError
# Where an administrator's URL comes from, unless somebody says otherwise.
CORRECT = "correct or unset DOCKYARD_POSTGRES_URL"


@dataclass(frozen=True, slots=True)
class Wanted:
    """A database to be there: its name, which is also its role's name, and the service that it is for."""

    service: str
    name: str
    password: str


def database_name(service: str, suffix: str) -> str:
    return f"dockyard_{service}{suffix}"


async def provide(admin_url: str, wanted: Sequence[Wanted], correct: str = CORRECT) -> dict[str, str]:
    """Create the missing roles and databases, and return the database URLs by service.

    Raises:
        EnvironmentProblem: The server cannot be used. `correct` is the advice in the message.
    """
    if not can_be_taken_apart(admin_url):
        raise EnvironmentProblem(f"the administrator's URL of PostgreSQL {WRITE_IT_SO}")
    urls = {one.service: url_of(admin_url, one.name, one.name, one.password) for one in wanted}
    if missing := [one for one in wanted if not await can_be_used(urls[one.service], correct, admin_url)]:
        urls |= await _make(admin_url, missing, correct)
    if unusable := sorted(
        [one.service for one in missing if not await can_be_used(urls[one.service], correct, admin_url)]
    ):
        raise EnvironmentProblem(
            f"the databases of {', '.join(unusable)} exist but cannot be used with {_shown(admin_url)}: "
            f"drop them, or {correct}, which has to be their owner's"
        )
    return urls


async def can_be_used(url: str, correct: str = CORRECT, admin_url: str = "") -> bool:
    """Return whether the URL's role can connect to its database.

    Raises:
        EnvironmentProblem: The server cannot be reached. The message names `admin_url`, if the URL derives from one.
    """
    try:
        connection = await connect(url)
    except NOT_MADE:
        return False
    except CONNECT_ERRORS as error:
        raise _unreachable(admin_url or url, error, correct) from None
    await connection.close()
    return True


async def _make(admin_url: str, missing: Sequence[Wanted], correct: str) -> dict[str, str]:
    """Makes roles and databases; the URLs by service."""
    async with administering(admin_url, correct) as connection:
        if connection.get_server_version().major * 10_000 < OLDEST_VERSION:
            raise EnvironmentProblem(f"{_shown(admin_url)} is too old: PostgreSQL 14 or newer is needed")
        return {one.service: await _make_one(connection, admin_url, one) for one in missing}


@asynccontextmanager
async def administering(admin_url: str, correct: str) -> "AsyncIterator[asyncpg.Connection[asyncpg.Record]]":
    """The administrator's connection for as long as the block lasts. Raises EnvironmentProblem."""
    try:
        connection = await connect(admin_url)
    except CONNECT_ERRORS as error:
        raise _unreachable(admin_url, error, correct) from None
    try:
        yield connection
    finally:
        await connection.close()


async def _make_one(connection: "asyncpg.Connection[asyncpg.Record]", admin_url: str, one: Wanted) -> str:
    owner = one.name if await _make_owner(connection, one) else ""
    await _make_database(connection, admin_url, one.name, owner)
    if owner:
        return url_of(admin_url, one.name, owner, one.password)
    return _with_database(admin_url, one.name)


async def _make_owner(connection: "asyncpg.Connection[asyncpg.Record]", one: Wanted) -> bool:
    """Makes the service's role; False when the administrator may not make roles."""
    if not await make_role(connection, one.name, one.password):
        return False
    # Only a member may give a database to the role.
    await connection.execute(f"GRANT {one.name} TO CURRENT_USER")
    return True


async def make_role(connection: "asyncpg.Connection[asyncpg.Record]", name: str, password: str) -> bool:
    """Makes a role that can log in, or gives it this password; False when the administrator may not make roles."""
    exists = await connection.fetchval("SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = $1)", name)
    # DDL takes no parameters. Names need no quoting; a password may be anybody's.
    quoted = await connection.fetchval("SELECT quote_literal($1)", password)
    try:
        await connection.execute(f"{'ALTER' if exists else 'CREATE'} ROLE {name} LOGIN PASSWORD {quoted}")
    except MAY_NOT:
        return False
    return True


async def _make_database(
    connection: "asyncpg.Connection[asyncpg.Record]", admin_url: str, name: str, owner: str
) -> None:
    if await connection.fetchval("SELECT EXISTS (SELECT FROM pg_database WHERE datname = $1)", name):
        return
    owned = f"OWNER {owner}" if owner else ""
    try:
        # The order of bytes, which the services need; in a database with another one each column has to say so.
        await connection.execute(
            f"CREATE DATABASE {name} {owned} TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C'"
        )
        await connection.execute(f"REVOKE ALL ON DATABASE {name} FROM PUBLIC")
    except MAY_NOT:
        raise EnvironmentProblem(
            f"the user of {_shown(admin_url)} may not create databases: grant it CREATEDB, "
            f"or have {', '.join(database_name(service.name, '') for service in SERVICES)} made for it"
        ) from None


def url_of(admin_url: str, database: str, user: str, password: str) -> str:
    """The URL of a database on the administrator's server for another user."""
    parts = urlsplit(admin_url)
    where = parts.netloc.rpartition("@")[2]
    return urlunsplit(
        ("postgresql", f"{quote(user, safe='')}:{quote(password, safe='')}@{where}", f"/{database}", parts.query, "")
    )


def _with_database(admin_url: str, database: str) -> str:
    parts = urlsplit(admin_url)
    return urlunsplit(("postgresql", parts.netloc, f"/{database}", parts.query, ""))


def _shown(url: str) -> str:
    """A URL without its secret."""
    parts = urlsplit(url)
    return f"PostgreSQL at {parts.netloc.rpartition('@')[2]} (user {parts.username})"


def _unreachable(url: str, error: BaseException, correct: str) -> EnvironmentProblem:
    return EnvironmentProblem(f"{_shown(url)} cannot be used ({describe(error)}): start it, or {correct}")
