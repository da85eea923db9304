"""Each service's own database on a server: made when missing, owned by an ordinary role of its own."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from urllib.parse import quote, urlsplit, urlunsplit

import asyncpg

from dockyard.local.errors import HostEnvironmentError
from libs.runtime.postgres import CONNECT_ERRORS, connect, describe_connect_error
from libs.runtime.url_validation import MALFORMED_URL_MESSAGE, is_parseable_url
from libs.topology import SERVICES

VERSION_MIN = 140_000
# What a database that was not made yet answers: no such database, no such role, another password, may not connect.
NOT_PROVISIONED_ERRORS = (
    asyncpg.InvalidCatalogNameError,
    asyncpg.InvalidAuthorizationSpecificationError,
    asyncpg.InvalidPasswordError,
    asyncpg.InsufficientPrivilegeError,
)
PRIVILEGE_ERROR = asyncpg.InsufficientPrivilegeError
# Where an administrator's URL comes from, unless somebody says otherwise.
DEFAULT_HINT = "correct or unset DOCKYARD_POSTGRES_URL"


@dataclass(frozen=True, slots=True)
class DatabaseSpec:
    """A database to be there: its name, which is also its role's name, and the service that it is for."""

    service: str
    name: str
    password: str


def database_name(service: str, suffix: str) -> str:
    return f"dockyard_{service}{suffix}"


async def provision_databases(
    admin_url: str, specs: Sequence[DatabaseSpec], hint: str = DEFAULT_HINT
) -> dict[str, str]:
    """Create the missing roles and databases, and return the database URLs by service.

    Raises:
        EnvironmentProblem: The server cannot be used. `correct` is the advice in the message.
    """
    if not is_parseable_url(admin_url):
        raise HostEnvironmentError(f"the administrator's URL of PostgreSQL {MALFORMED_URL_MESSAGE}")
    urls = {spec.service: build_database_url(admin_url, spec.name, spec.name, spec.password) for spec in specs}
    if missing := [spec for spec in specs if not await can_connect(urls[spec.service], hint, admin_url)]:
        urls |= await _provision_missing(admin_url, missing, hint)
    if unusable := sorted(
        [spec.service for spec in missing if not await can_connect(urls[spec.service], hint, admin_url)]
    ):
        raise HostEnvironmentError(
            f"the databases of {', '.join(unusable)} exist but cannot be used with {_describe_server(admin_url)}: "
            f"drop them, or {hint}, which has to be their owner's"
        )
    return urls


async def can_connect(url: str, hint: str = DEFAULT_HINT, admin_url: str = "") -> bool:
    """Return whether the URL's role can connect to its database.

    Raises:
        EnvironmentProblem: The server cannot be reached. The message names `admin_url`, if the URL derives from one.
    """
    try:
        connection = await connect(url)
    except NOT_PROVISIONED_ERRORS:
        return False
    except CONNECT_ERRORS as error:
        raise _unreachable_error(admin_url or url, error, hint) from None
    await connection.close()
    return True


async def _provision_missing(admin_url: str, missing: Sequence[DatabaseSpec], hint: str) -> dict[str, str]:
    """Makes roles and databases; the URLs by service."""
    async with admin_connection(admin_url, hint) as connection:
        if connection.get_server_version().major * 10_000 < VERSION_MIN:
            raise HostEnvironmentError(f"{_describe_server(admin_url)} is too old: PostgreSQL 14 or newer is needed")
        return {spec.service: await _provision_database(connection, admin_url, spec) for spec in missing}


@asynccontextmanager
async def admin_connection(admin_url: str, hint: str) -> "AsyncIterator[asyncpg.Connection[asyncpg.Record]]":
    """The administrator's connection for as long as the block lasts. Raises EnvironmentProblem."""
    try:
        connection = await connect(admin_url)
    except CONNECT_ERRORS as error:
        raise _unreachable_error(admin_url, error, hint) from None
    try:
        yield connection
    finally:
        await connection.close()


async def _provision_database(
    connection: "asyncpg.Connection[asyncpg.Record]", admin_url: str, spec: DatabaseSpec
) -> str:
    owner = spec.name if await _create_owner(connection, spec) else ""
    await _create_database(connection, admin_url, spec.name, owner)
    if owner:
        return build_database_url(admin_url, spec.name, owner, spec.password)
    return _with_database(admin_url, spec.name)


async def _create_owner(connection: "asyncpg.Connection[asyncpg.Record]", spec: DatabaseSpec) -> bool:
    """Makes the service's role; False when the administrator may not make roles."""
    if not await upsert_role(connection, spec.name, spec.password):
        return False
    # Only a member may give a database to the role.
    await connection.execute(f"GRANT {spec.name} TO CURRENT_USER")
    return True


async def upsert_role(connection: "asyncpg.Connection[asyncpg.Record]", name: str, password: str) -> bool:
    """Makes a role that can log in, or gives it this password; False when the administrator may not make roles."""
    exists = await connection.fetchval("SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = $1)", name)
    # DDL takes no parameters. Names need no quoting; a password may be anybody's.
    quoted = await connection.fetchval("SELECT quote_literal($1)", password)
    try:
        await connection.execute(f"{'ALTER' if exists else 'CREATE'} ROLE {name} LOGIN PASSWORD {quoted}")
    except PRIVILEGE_ERROR:
        return False
    return True


async def _create_database(
    connection: "asyncpg.Connection[asyncpg.Record]", admin_url: str, name: str, owner: str
) -> None:
    if await connection.fetchval("SELECT EXISTS (SELECT FROM pg_database WHERE datname = $1)", name):
        return
    owner_clause = f"OWNER {owner}" if owner else ""
    try:
        # The order of bytes, which the services need; in a database with another one each column has to say so.
        await connection.execute(
            f"CREATE DATABASE {name} {owner_clause} TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C'"
        )
        await connection.execute(f"REVOKE ALL ON DATABASE {name} FROM PUBLIC")
    except PRIVILEGE_ERROR:
        raise HostEnvironmentError(
            f"the user of {_describe_server(admin_url)} may not create databases: grant it CREATEDB, "
            f"or have {', '.join(database_name(service.name, '') for service in SERVICES)} made for it"
        ) from None


def build_database_url(admin_url: str, database: str, user: str, password: str) -> str:
    """The URL of a database on the administrator's server for another user."""
    parts = urlsplit(admin_url)
    host = parts.netloc.rpartition("@")[2]
    return urlunsplit(
        ("postgresql", f"{quote(user, safe='')}:{quote(password, safe='')}@{host}", f"/{database}", parts.query, "")
    )


def _with_database(admin_url: str, database: str) -> str:
    parts = urlsplit(admin_url)
    return urlunsplit(("postgresql", parts.netloc, f"/{database}", parts.query, ""))


def _describe_server(url: str) -> str:
    """A URL without its secret."""
    parts = urlsplit(url)
    return f"PostgreSQL at {parts.netloc.rpartition('@')[2]} (user {parts.username})"


def _unreachable_error(url: str, error: BaseException, hint: str) -> HostEnvironmentError:
    return HostEnvironmentError(
        f"{_describe_server(url)} cannot be used ({describe_connect_error(error)}): start it, or {hint}"
    )
