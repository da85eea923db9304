"""A table in the order of transactions, of which a few pages are here at a time."""

from bisect import bisect_left
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import asyncpg
    from asyncpg.cursor import Cursor

# Rows that are on their way from a database at a time.
PAGE_SIZE = 2_000


@dataclass(frozen=True, slots=True)
class TableQuery:
    """Rows of a service's database that become one field of the records; `by` is the column with their transaction.

    The column is called as in the record, and sorts by its bytes. Without one all rows come first.
    """

    service: str
    field: str
    record_factory: Callable[..., Any]
    query: str
    key_column: str = ""

    @property
    def ordered_query(self) -> str:
        return f"{self.query} ORDER BY {self.key_column}" if self.key_column else self.query

    def get_key(self, record: Any) -> str:
        return getattr(record, self.key_column) if self.key_column else ""


class TableCursor:
    """What has been read of one table, and not been taken yet."""

    def __init__(self, table: TableQuery) -> None:
        self.table = table
        self._buffer: list[Any] = []
        self._cursor: Cursor[asyncpg.Record] | None = None
        self._is_exhausted = False

    @property
    def last_key(self) -> str | None:
        """The transaction from which on there may be more rows; None when all are here."""
        return None if self._is_exhausted else self.table.get_key(self._buffer[-1])

    async def fill(self, connection: "asyncpg.Connection[asyncpg.Record]") -> None:
        """Reads on until there is a page, and a whole transaction in it."""
        self._cursor = self._cursor or await connection.cursor(self.table.ordered_query)
        while not self._is_exhausted and (len(self._buffer) < PAGE_SIZE or self._first_key == self.last_key):
            page = await self._cursor.fetch(PAGE_SIZE)
            self._buffer += [self.table.record_factory(*row) for row in page]
            self._is_exhausted = len(page) < PAGE_SIZE

    @property
    def _first_key(self) -> str:
        return self.table.get_key(self._buffer[0])

    def pop_before(self, key: str | None) -> list[Any]:
        """The rows of all transactions before this one; None stands for the end."""
        count = len(self._buffer) if key is None else bisect_left(self._buffer, key, key=self.table.get_key)
        records, self._buffer = self._buffer[:count], self._buffer[count:]
        return records
