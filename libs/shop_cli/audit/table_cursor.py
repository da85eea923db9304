"""Buffered database cursor that reads a table page by page, sorted by transaction id."""

from bisect import bisect_left
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import asyncpg
    from asyncpg.cursor import Cursor

# Rows per fetch.
PAGE_SIZE = 2_000


@dataclass(frozen=True, slots=True)
class TableQuery:
    """SQL query that reads one kind of record for the audit, such as payments, from one service's database.

    Attributes:
        service: The service whose database is queried.
        field: The field of `AuditRecords` that receives the records.
        record_factory: Builds a record from the columns of a row.
        key_column: The column with the transaction id, by which the rows are sorted and split into chunks. It must sort
            bytewise. If empty, all rows are read at once.
    """

    service: str
    field: str
    record_factory: Callable[..., Any]
    query: str
    key_column: str = ""

    @property
    def ordered_query(self) -> str:
        return f"{self.query} ORDER BY {self.key_column}" if self.key_column else self.query

    def get_key(self, row: Any) -> str:
        return row[self.key_column] if self.key_column else ""


class TableCursor:
    """Database cursor that buffers a query's rows, so that all rows with one transaction id are returned together."""

    def __init__(self, table: TableQuery) -> None:
        self.table = table
        self._buffer: list[Any] = []
        self._cursor: Cursor[asyncpg.Record] | None = None
        self._is_exhausted = False

    @property
    def last_key(self) -> str | None:
        """The transaction id of the cursor's last buffered row, or None if the query has no more rows to fetch.

        Further rows with this id may not have been fetched yet.
        """
        return None if self._is_exhausted else self.table.get_key(self._buffer[-1])

    async def fill(self, connection: asyncpg.Connection[asyncpg.Record]) -> None:
        """Fetch rows into the cursor's buffer until it holds a full page or the query has no more rows.

        Fetching also continues until the buffer holds all rows of at least one transaction id.
        """
        self._cursor = self._cursor or await connection.cursor(self.table.ordered_query)

        while not self._is_exhausted and (
            len(self._buffer) < PAGE_SIZE or self._first_key == self.last_key
        ):
            page = await self._cursor.fetch(PAGE_SIZE)
            self._buffer += page
            self._is_exhausted = len(page) < PAGE_SIZE

    def pop_before(self, key: str | None) -> list[Any]:
        """Remove the rows whose transaction id sorts before `key`, or all for None, and return their records."""
        count = len(self._buffer)
        if key is not None:
            count = bisect_left(self._buffer, key, key=self.table.get_key)

        rows = self._buffer[:count]
        self._buffer = self._buffer[count:]
        return [self.table.record_factory(*row) for row in rows]

    @property
    def _first_key(self) -> str:
        return self.table.get_key(self._buffer[0])
