"""Translation of asyncpg and SQLAlchemy errors into Dockyard's retryable errors."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from asyncpg import DataError, InternalClientError, InvalidCachedStatementError, PostgresError
from sqlalchemy import exc

from dockyard.errors import DockyardError, LockTimeoutError, OverloadedError, UnavailableError


class ConnectionLostError(ConnectionError):
    """An error of the database driver's socket. Any other `OSError` or `TimeoutError` is the application's own."""


DATABASE_ERRORS = (PostgresError, InternalClientError, exc.DBAPIError, ConnectionLostError)

# SQLSTATE codes and classes, from appendix A of the PostgreSQL manual.
LOCK_TIMEOUT = "55P03"
STATEMENT_TIMEOUT = "57014"
DEADLOCK = "40P01"
READ_ONLY = "25006"
# The first is a serialization failure.
RETRY_STATES = ("40001", DEADLOCK, STATEMENT_TIMEOUT)
# Connection failure, server shutdown, transaction timeouts.
CONNECTION_LOST_STATES = ("08", "57P", "25P03", "25P04")
# Out of memory, disk space or connections.
EXHAUSTED_STATES = ("53",)
# The server's function that ends a wait at a timeout. `NOWAIT` fails elsewhere, with the same SQLSTATE.
TIMEOUT_FUNCTION = "ProcessInterrupts"
# While a statement waits for another transaction, its error context begins with a row's position, in any language:
# `while updating tuple (0,1) in relation "accounts"`.
ROW_WAIT_CONTEXT = re.compile(r"[^\"\n]*\(\d+,\d+\)")
UNSTORABLE_VALUES = {
    "22001": "a text is too long",
    "22003": "a number is out of range",
    "22021": "a text has a character that cannot be stored, such as NUL",
    "22P05": "a text has a character that cannot be stored, such as NUL",
}


@contextmanager
def translate_errors(name: str) -> Iterator[None]:
    """Convert transient database errors in the block to `UnavailableError` or one of its subclasses.

    Other errors pass through unchanged. `name` is the database's name, for the message.
    """
    try:
        yield
    except exc.TimeoutError as error:
        raise OverloadedError(
            f"all connections to database {name} are busy", retry_after_seconds=1.0
        ) from error
    except DATABASE_ERRORS as error:
        if translated := _translate(name, error):
            raise translated from error
        raise


def _translate(name: str, error: BaseException) -> DockyardError | None:
    state = sqlstate(error)
    cause = _driver_error(error)

    if is_unanswered(error):
        return UnavailableError(f"database {name} does not respond")
    if is_connection_lost(error):
        return UnavailableError(f"the connection to database {name} was lost")

    if isinstance(cause, InvalidCachedStatementError):
        return UnavailableError(
            f"database {name} was migrated during the transaction", code="database-busy"
        )
    if is_lock_timeout(error):
        return LockTimeoutError(f"a lock in database {name} was not granted in time")
    if state.startswith(RETRY_STATES):
        return UnavailableError(
            f"database {name} aborted the transaction ({state})", code="database-busy"
        )
    if state.startswith((READ_ONLY, *EXHAUSTED_STATES)):
        return UnavailableError(f"database {name} cannot complete the transaction: {cause.args[0]}")
    return None


def is_lock_timeout(error: BaseException) -> bool:
    """Return whether the error shows that the server has ended a statement while it waited for a lock."""
    if sqlstate(error) == STATEMENT_TIMEOUT:
        context = getattr(_driver_error(error), "context", None) or ""
        return ROW_WAIT_CONTEXT.match(context) is not None
    return sqlstate(error) == LOCK_TIMEOUT


def is_transient(error: BaseException) -> bool:
    """Return whether a statement has failed because of other work or a time limit, and may succeed if repeated.

    The failure of `NOWAIT` is left out, because the statement has asked for it.
    """
    cause = _driver_error(error)
    if sqlstate(error) == LOCK_TIMEOUT:
        return getattr(cause, "server_source_function", "") == TIMEOUT_FUNCTION
    if isinstance(cause, InvalidCachedStatementError):
        return True
    return sqlstate(error).startswith((*RETRY_STATES, *EXHAUSTED_STATES))


def is_unanswered(error: BaseException) -> bool:
    """Return whether the driver has stopped waiting for the response to a statement."""
    cause = _driver_error(error)
    return isinstance(cause, TimeoutError) or isinstance(error.__cause__, TimeoutError)


def is_connection_lost(error: BaseException) -> bool:
    """Return True if the error means that the database connection broke or timed out.

    A commit that fails this way is in doubt.
    """
    if isinstance(error, exc.DBAPIError) and error.connection_invalidated:
        return True

    cause = _driver_error(error)
    if isinstance(error, DATABASE_ERRORS) and isinstance(cause, OSError | InternalClientError):
        return True
    return sqlstate(error).startswith(CONNECTION_LOST_STATES)


def is_pool_stale(error: BaseException) -> bool:
    """Return whether a database error suggests a failover or network fault, which affects all pooled connections."""
    return is_connection_lost(error) or sqlstate(error) == READ_ONLY


def describe_unstorable_value(error: BaseException) -> str:
    """Return why the database or its driver refused a value of the right type, or "" for any other error."""
    cause = _driver_error(error)
    encoding_error = cause.__cause__ if isinstance(cause, DataError) else None
    if isinstance(encoding_error, OverflowError | UnicodeEncodeError):
        return "a number is out of range, or a text has a lone surrogate"
    return UNSTORABLE_VALUES.get(sqlstate(error), "")


def sqlstate(error: BaseException | None) -> str:
    """Return the PostgreSQL error code (SQLSTATE), or "" if the error did not come from the server."""
    if error is None:
        return ""
    return getattr(_driver_error(error), "sqlstate", None) or ""


def _driver_error(error: BaseException) -> BaseException:
    return error.driver_exception if isinstance(error, exc.DBAPIError) else error
