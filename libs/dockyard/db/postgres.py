"""PostgreSQL connections through asyncpg, from the libpq URLs that `psql` and hosting providers use."""

import asyncio
import ssl
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

import asyncpg

from dockyard.errors import StartupError, UnavailableError

CONNECT_TIMEOUT_SECONDS = 5.0

# asyncpg would send these options of libpq and SQLAlchemy to the server, which rejects them. None of them affects
# security. The pool closes idle connections, which does the job of TCP keepalives.
IGNORED_OPTIONS = frozenset(
    {
        "fallback_application_name",
        "keepalives",
        "keepalives_count",
        "keepalives_idle",
        "keepalives_interval",
        "load_balance_hosts",
        "prepared_statement_cache_size",
        "sslcompression",
        "sslsni",
        "tcp_user_timeout",
    }
)
# asyncpg does not implement these, so a URL can prefer them but not require them.
UNSUPPORTED_PROTECTIONS = ("channel_binding", "gssencmode")

# Selects the fields of `TableSet`. The column's comment is a `migration_history.Record`.
FIND_TABLE_SETS = """
    SELECT nspname AS schema, coalesce(record ->> 'service', '') AS service,
           coalesce(record ->> 'is_separate' = 'true', false) AS is_separate,
           pg_table_is_visible(pg_class.oid) AS is_visible, pg_get_userbyid(relowner) = current_user AS is_owned
      FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace,
           CAST(col_description(pg_class.oid, 1) AS jsonb) AS record
     WHERE relname = 'dockyard_version'
"""
PREPEND_SCHEMA = "SELECT set_config('search_path', quote_ident($1) || ', ' || current_setting('search_path'), false)"
APPEND_SCHEMA = "SELECT set_config('search_path', current_setting('search_path') || ', ' || quote_ident($1), false)"

# The errors that `connect` raises. An invalid URL is a ValueError.
CONNECT_ERRORS = (asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError, OSError, ValueError)


class TableSet(NamedTuple):
    """The framework's tables of one service in a database.

    Attributes:
        schema: The schema that has them.
        service: The service's name, or "" if no migration has recorded it.
        is_separate: Whether `DATABASE_SCHEMA` put them there. Otherwise they are beside the service's own tables.
        is_visible: Whether the connection's search path finds them.
        is_owned: Whether the connection's role owns them.
    """

    schema: str
    service: str
    is_separate: bool
    is_visible: bool
    is_owned: bool


async def connect(url: str, **arguments: Any) -> "asyncpg.Connection[Any]":
    """Open one PostgreSQL connection from a libpq URL.

    Args:
        url: A `postgresql://` or `postgres://` URL, or SQLAlchemy's `postgresql+asyncpg://`. If it lists several
            hosts, the one that accepts writes is used.
        **arguments: Passed on to `asyncpg.connect`.

    Raises:
        Exception: One of `CONNECT_ERRORS`.
    """
    query = parse_qsl(urlsplit(url).query)
    options = {name: value for name, value in query if name not in IGNORED_OPTIONS}
    if "ssl" in options:  # SQLAlchemy's name for it.
        options["sslmode"] = options.pop("ssl")
    for name in UNSUPPORTED_PROTECTIONS:
        if options.pop(name, "") == "require":
            raise ValueError(f"the driver does not support {name}=require; use sslmode=verify-full instead")
    timeout = float(options.pop("connect_timeout", 0))
    arguments["timeout"] = timeout if timeout > 0 else CONNECT_TIMEOUT_SECONDS
    urls = _split_hosts(url.partition("?")[0])
    # SQLAlchemy lists several hosts as `?host=a:5432&host=b:5432`.
    hosts = [{name: value} for name, value in query if name == "host"] or [{}]
    if len(urls) > 1 or len(hosts) > 1:
        options.setdefault("target_session_attrs", "read-write")
    dsns = [f"{url}?{urlencode(options | host, quote_via=quote)}" for url in urls for host in hosts]
    return await (_connect_to_any(dsns, arguments) if len(dsns) > 1 else asyncpg.connect(dsns[0], **arguments))


async def connect_as_reader(url: str, **arguments: Any) -> "asyncpg.Connection[Any]":
    """Open a connection like `connect`, which finds a service's tables even if its role has another search path."""
    connection, _ = await connect_to_service(url, "", **arguments)
    return connection


async def connect_to_service(url: str, name: str, **arguments: Any) -> tuple["asyncpg.Connection[Any]", str]:
    """Return a connection like that of `connect_as_reader`, and the schema of the service's framework tables.

    Raises:
        UnavailableError: If the database has the tables of several services, and none has this name.
    """
    connection = await connect(url, **arguments)
    try:
        found = choose_table_set([TableSet(*row) for row in await connection.fetch(FIND_TABLE_SETS)], name)
        if found and not found.is_visible:
            # A separate schema comes last, because the application's tables may have the same names.
            await connection.execute(APPEND_SCHEMA if found.is_separate else PREPEND_SCHEMA, found.schema)
    except BaseException:
        connection.terminate()
        raise
    return connection, found.schema if found else ""


def choose_table_set(table_sets: Sequence[TableSet], service: str) -> TableSet | None:
    """Return a service's tables for a caller that lacks its settings, or None if the database has none.

    Raises:
        UnavailableError: If the choice is ambiguous.
    """
    named = [item for item in table_sets if service and item.service == service]
    candidates = named or [item for item in table_sets if item.is_visible] or table_sets
    if len(candidates) > 1:
        names = ", ".join(sorted(item.service or item.schema for item in candidates))
        raise UnavailableError(f"the database has the tables of several services ({names}): name one of them")
    return candidates[0] if candidates else None


def _split_hosts(url: str) -> list[str]:
    """Return one URL for each host of a URL without a query."""
    parts = urlsplit(url)
    user, at, hosts = parts.netloc.rpartition("@")
    return [f"{parts.scheme.removesuffix('+asyncpg')}://{user}{at}{host}{parts.path}" for host in hosts.split(",")]


async def _connect_to_any(dsns: Sequence[str], arguments: Mapping[str, Any]) -> "asyncpg.Connection[Any]":
    """Connect to several hosts at once, and return the first connection that opens.

    asyncpg tries hosts in turn under one timeout, so it would never get past a host that has stopped responding.
    """
    opened: list[asyncpg.Connection[Any]] = []
    errors: list[Exception] = []

    async def attempt(dsn: str) -> None:
        try:
            opened.append(await asyncpg.connect(dsn, **arguments))
        except CONNECT_ERRORS as error:
            errors.append(error)
        else:
            for task in tasks:
                task.cancel()

    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(attempt(dsn)) for dsn in dsns]
        if opened:
            return opened.pop()
    finally:
        for unused in opened:
            unused.terminate()
    # A server's own response, such as a wrong password, says more than an unreachable or read-only host.
    raise max(errors, key=lambda error: (isinstance(error, asyncpg.PostgresError), not isinstance(error, OSError)))


def describe_connect_error(error: BaseException) -> str:
    """Return a one-line explanation of why a PostgreSQL connection attempt failed."""
    if isinstance(error, asyncpg.TargetServerAttributeNotMatched):
        return "only a read-only server responds"
    return " ".join(str(error).split()) or type(error).__name__


def is_unreachable(error: BaseException) -> bool:
    """Return whether a connection attempt failed because no server responded, and not in the TLS handshake or later."""
    # asyncpg raises a plain `ConnectionError` if the server refuses TLS.
    return isinstance(error, OSError) and not isinstance(error, ssl.SSLError) and type(error) is not ConnectionError


def explain_connect_error(url: str, error: BaseException) -> StartupError:
    """Return the error with which a process stops if it cannot connect to its database."""
    advice = "check the database URL" + (" and that the server is running" if is_unreachable(error) else "")
    return StartupError(f"cannot connect to database {database_name(url)} ({describe_connect_error(error)}); {advice}")


def database_name(url: str) -> str:
    """Return the database name in a PostgreSQL URL."""
    return unquote(urlsplit(url).path[1:])


async def check_server(url: str) -> None:
    """Check that the URL leads to a writable PostgreSQL server that gives each client its own session.

    Raises:
        StartupError: If the server is unreachable, read-only, or behind a pooler in transaction mode.
    """
    try:
        has_own_session = await _has_own_session(url)
    except CONNECT_ERRORS as error:
        raise explain_connect_error(url, error) from error
    if not has_own_session:
        raise StartupError(
            f"database {database_name(url)} is behind a connection pooler in transaction mode, which does not keep"
            " session settings or LISTEN; set pool_mode = session, or connect directly"
        )


async def _has_own_session(url: str) -> bool:
    open_connection = partial(connect, url, target_session_attrs="read-write", statement_cache_size=0)
    backend = "SELECT pg_backend_pid()"
    first = await open_connection()
    try:
        second = await open_connection()
        try:
            before = await first.fetchval(backend)
            # A pooler now lends that session to the second client, or gives the first client another one.
            async with second.transaction():
                return bool(await second.fetchval(backend) != before == await first.fetchval(backend))
        finally:
            await second.close()
    finally:
        await first.close()
