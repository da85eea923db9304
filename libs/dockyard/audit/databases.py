"""Read-only snapshots of the services' databases."""

from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

import asyncpg
from sqlalchemy import NullPool
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from dockyard.db import postgres
from dockyard.errors import UnavailableError


class UnknownServiceError(KeyError):
    """The error for a service whose database is not among the `Databases`."""

    def __init__(self, service: str, known: Iterable[str]) -> None:
        super().__init__(f"there is no service named {service}: choose from {', '.join(known)}")
        self.service = service


class Databases(Mapping[str, AsyncSession]):
    """One read-only SQLAlchemy session for each service, by service name.

    All queries of one session see the same snapshot. The snapshots of two services are taken at slightly different
    times, so the audit reports a violation only if the next scan finds it too. A query names a table of the framework
    as in `dockyard.sagas`.
    """

    def __init__(self, sessions: Mapping[str, AsyncSession], urls: Mapping[str, str]) -> None:
        self._sessions = sessions
        self._urls = urls

    async def connect(self, service: str, **arguments: Any) -> asyncpg.Connection[Any]:
        """Open another connection to a service's database, outside the snapshot. The caller must close it.

        Args:
            service: The service's name.
            **arguments: Passed on to `asyncpg.connect`.
        """
        if service not in self._urls:
            raise UnknownServiceError(service, self)
        return await postgres.connect_as_reader(self._urls[service], **arguments)

    def __getitem__(self, service: str) -> AsyncSession:
        if service not in self._sessions:
            raise UnknownServiceError(service, self)
        return self._sessions[service]

    def __iter__(self) -> Iterator[str]:
        return iter(self._sessions)

    def __len__(self) -> int:
        return len(self._sessions)


@asynccontextmanager
async def open_databases(urls: Mapping[str, str]) -> AsyncIterator[Databases]:
    """Connect to each service's database for the duration of the block.

    Raises:
        UnavailableError: If a database is unreachable.
    """
    async with AsyncExitStack() as stack:
        sessions = {
            name: await stack.enter_async_context(_open_session(name, url))
            for name, url in urls.items()
        }
        yield Databases(sessions, urls)


@asynccontextmanager
async def _open_session(service: str, url: str) -> AsyncIterator[AsyncSession]:
    engine = create_async_engine(
        "postgresql+asyncpg://",
        async_creator=lambda: postgres.connect_as_reader(url),
        poolclass=NullPool,
        isolation_level="REPEATABLE READ",
        execution_options={"postgresql_readonly": True},
    )

    async with AsyncSession(engine) as session:
        try:
            await session.connection()
        except (DBAPIError, *postgres.CONNECT_ERRORS) as error:
            reason = postgres.describe_connect_error(getattr(error, "orig", error))
            raise UnavailableError(
                f"cannot read the {service} database ({reason}): run `dockyard status`"
            ) from error
        yield session
