"""Provisioning of one PostgreSQL database per service, each owned by its own unprivileged role."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from urllib.parse import quote, urlsplit, urlunsplit

import asyncpg

from dockyard.db.postgres import CONNECT_ERRORS, connect, describe_connect_error
from dockyard.runtime.url_validation import MALFORMED_URL_MESSAGE, is_parseable_url
from dockyard_cli.errors import HostEnvironmentError

VERSION_MIN = 140_000
# Connection errors that mean that the database or its role is not set up yet.
NOT_PROVISIONED_ERRORS = (
    asyncpg.InvalidCatalogNameError,
    asyncpg.InvalidAuthorizationSpecificationError,
    asyncpg.InvalidPasswordError,
    asyncpg.InsufficientPrivilegeError,
)
PRIVILEGE_ERROR = asyncpg.InsufficientPrivilegeError
# Default advice in error messages. It names the usual source of the admin URL.
DEFAULT_HINT = "correct or unset DOCKYARD_POSTGRES_URL"


@dataclass(frozen=True, slots=True)
class DatabaseSpec:
    """Name and password of a service's database. The role that owns the database has the same name."""

    service: str
    name: str
    password: str


def database_name(system: str, service: str, suffix: str = "") -> str:
    return f"{system}_{service}{suffix}"


async def provision_databases(
    admin_url: str, specs: Sequence[DatabaseSpec], hint: str = DEFAULT_HINT
) -> dict[str, str]:
    """Create the services' missing PostgreSQL roles and databases, and return the database URLs by service.

    An existing role that cannot connect gets the password in its spec. If the admin user may not create roles, the
    returned URL has the admin's credentials instead.

    Raises:
        HostEnvironmentError: If the server cannot be used. The message includes `hint` as advice.
    """
    if not is_parseable_url(admin_url):
        raise HostEnvironmentError(f"the PostgreSQL admin URL {MALFORMED_URL_MESSAGE}")
    urls = {spec.service: build_database_url(admin_url, spec.name, spec.name, spec.password) for spec in specs}
    if missing := [spec for spec in specs if not await can_connect(urls[spec.service], hint, admin_url)]:
        urls |= await _provision_missing(admin_url, missing, hint)
    if unusable := sorted(
        [spec.service for spec in missing if not await can_connect(urls[spec.service], hint, admin_url)]
    ):
        raise HostEnvironmentError(
            f"the databases of {', '.join(unusable)} exist but cannot be used with {_describe_server(admin_url)}: "
            f"drop them, or {hint} to connect as their owner"
        )
    return urls


async def can_connect(url: str, hint: str = DEFAULT_HINT, admin_url: str = "") -> bool:
    """Return whether the role in a PostgreSQL URL can connect to the URL's database.

    Raises:
        HostEnvironmentError: If the server is unreachable. The message names the host and user of `admin_url`, or of
            `url` if `admin_url` is empty.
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
    """Create the PostgreSQL roles and databases listed in `missing`, and return the database URLs by service."""
    async with admin_connection(admin_url, hint) as connection:
        if connection.get_server_version().major * 10_000 < VERSION_MIN:
            raise HostEnvironmentError(f"{_describe_server(admin_url)} is too old: use PostgreSQL 14 or newer")
        return {spec.service: await _provision_database(connection, admin_url, spec) for spec in missing}


@asynccontextmanager
async def admin_connection(admin_url: str, hint: str) -> "AsyncIterator[asyncpg.Connection[asyncpg.Record]]":
    """Open an admin connection to PostgreSQL for the duration of a `with` block.

    Raises:
        HostEnvironmentError: If the connection fails.
    """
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
    """Create the role that owns a service's database. Return False if the admin may not create roles."""
    if not await upsert_role(connection, spec.name, spec.password):
        return False
    # Only a member of a role can make that role the owner of a database.
    await connection.execute(f"GRANT {spec.name} TO CURRENT_USER")
    return True


async def upsert_role(connection: "asyncpg.Connection[asyncpg.Record]", name: str, password: str) -> bool:
    """Create a PostgreSQL login role or update its password. Return False if permission is denied."""
    exists = await connection.fetchval("SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = $1)", name)
    # DDL does not accept bind parameters. Role names need no quoting, but a password can contain any character.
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
        # The services require bytewise sorting. With another default collation, each column would have to specify "C".
        await connection.execute(
            f"CREATE DATABASE {name} {owner_clause} TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C'"
        )
        await connection.execute(f"REVOKE ALL ON DATABASE {name} FROM PUBLIC")
    except PRIVILEGE_ERROR:
        raise HostEnvironmentError(
            f"cannot create databases in {_describe_server(admin_url)}: grant the user CREATEDB, "
            f"or have an administrator create {name} and the databases of the other services"
        ) from None


def build_database_url(admin_url: str, database: str, user: str, password: str) -> str:
    """Build the URL of a database on the same server as `admin_url`, with different credentials."""
    parts = urlsplit(admin_url)
    host = parts.netloc.rpartition("@")[2]
    return urlunsplit(
        ("postgresql", f"{quote(user, safe='')}:{quote(password, safe='')}@{host}", f"/{database}", parts.query, "")
    )


def _with_database(admin_url: str, database: str) -> str:
    parts = urlsplit(admin_url)
    return urlunsplit(("postgresql", parts.netloc, f"/{database}", parts.query, ""))


def _describe_server(url: str) -> str:
    """Describe a PostgreSQL URL by host and user, without the password, for use in error messages."""
    parts = urlsplit(url)
    return f"PostgreSQL at {parts.netloc.rpartition('@')[2]} (user {parts.username})"


def _unreachable_error(url: str, error: BaseException, hint: str) -> HostEnvironmentError:
    return HostEnvironmentError(
        f"cannot connect to {_describe_server(url)}: {describe_connect_error(error)}; start it, or {hint}"
    )
