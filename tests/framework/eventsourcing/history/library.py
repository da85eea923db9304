"""A publisher of loans and a reader of their history, in releases that a test can combine."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Annotated, Any

from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import Aggregate, Personal, RecordedEvent, Service, Topic
from dockyard_cli.local.ports import free_port
from tests.support.running_service import RunningService, rows, run_service
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

SECRET = "s" * 43
# Each message appends a row, so a repeat or a wrong order would show.
READER_SCHEMA = [
    'CREATE TABLE lines (id serial PRIMARY KEY, loan text COLLATE "C", text text COLLATE "C")',
    "CREATE TABLE mails (loan text)",
]


@dataclass(frozen=True)
class Borrowed:
    title: str
    email: Annotated[str | None, Personal()] = None


@dataclass(frozen=True)
class Reminded:
    pass


@dataclass(frozen=True)
class Returned:
    pass


class Loan(Aggregate, events=[Borrowed, Reminded, Returned]):
    def apply(self, event: object) -> None: ...


@dataclass(frozen=True)
class LoanBegan:
    title: str


@dataclass(frozen=True)
class LoanEnded:
    pass


class Base(DeclarativeBase):
    pass


class Line(Base):
    __tablename__ = "lines"

    id: Mapped[int] = mapped_column(primary_key=True)
    loan: Mapped[str]
    text: Mapped[str]


def create_topic(**options: Any) -> Topic:
    defaults = {"events": [LoanBegan, LoanEnded], "subscribers": [], "readers": ["statistics"]}
    return Topic("loans", publishers=["lending"], **defaults | options)


def to_message(_loan_id: str, event: object) -> object:
    match event:
        case Borrowed(title=title):
            return LoanBegan(title)
        case Returned():
            return LoanEnded()
    return None


class Lending:
    """One release of the publisher."""

    def __init__(
        self, mapping: Callable[[str, Any], Any] = to_message, version: int = 1, **topic: Any
    ) -> None:
        self.service: Service[Any] = Service("lending")
        self.topic = create_topic(**topic)
        self.service.history(self.topic, of=Loan, version=version)(mapping)
        self.service.erasure()

    async def record(self, loan_id: str, *events: object) -> int:
        """Store a new loan with these events, and return its position."""
        async with self.service.transaction() as tx:
            tx.add(loan := Loan(loan_id))
            for event in events:
                loan.record(event)
        return loan.position

    async def lend(self, *titles: str) -> int:
        positions = [await self.record(title, Borrowed(title)) for title in titles]
        return positions[-1]


class Statistics:
    """One release of the reader. It fails on the loans in `failing`."""

    def __init__(self, failing: tuple[str, ...] = (), **topic: Any) -> None:
        self.failing = failing
        self.events: list[RecordedEvent] = []
        self.service: Service[Any] = Service("statistics")
        self.view = self.service.projection(of=create_topic(**topic), tables=[Line])(self.lines)

    async def lines(self, session: AsyncSession, event: RecordedEvent) -> None:
        self.events.append(event)
        text = event.data.title if isinstance(event.data, LoanBegan) else "ended"
        session.add(Line(loan=event.aggregate_id, text=text))
        if event.aggregate_id in self.failing:
            raise ValueError("a bug")

    async def catch_up(self, position: int | None = None) -> None:
        await self.view.catch_up(position, timeout_seconds=WAIT_TIMEOUT_SECONDS)


@dataclass
class Library:
    """The two databases, and the ports on which two replicas of the publisher can listen."""

    lending_url: str
    statistics_url: str
    ports: list[int] = field(default_factory=lambda: [free_port(), free_port()])

    @asynccontextmanager
    async def publishing(self, lending: Lending, replica: int = 0) -> AsyncIterator[RunningService]:
        secrets = {"statistics": SECRET, "stranger": "t" * 43}
        async with (
            run_service(lending.service, self.lending_url, peer_secrets=secrets) as running,
            running.serve_grpc("internal", self.ports[replica]),
        ):
            yield running

    @asynccontextmanager
    async def reading(self, statistics: Statistics) -> AsyncIterator[RunningService]:
        address = "ipv4:" + ",".join(f"127.0.0.1:{port}" for port in self.ports)
        settings = {"follows": {"lending": address}, "peer_secrets": {"lending": SECRET}}
        async with run_service(
            statistics.service, self.statistics_url, background_tasks=True, **settings
        ) as running:
            yield running

    async def list_lines(self) -> list[str]:
        found = await rows(self.statistics_url, "SELECT text FROM lines ORDER BY id")
        return [text for (text,) in found]

    async def until_lines(self, expected: list[str]) -> None:
        async def has_lines() -> bool:
            return await self.list_lines() == expected

        await until(has_lines)

    async def restore(self, position: int) -> None:
        """Put the publisher's event store back to a position, as a restore from a backup does."""
        await rows(
            self.lending_url,
            f"""
            DO $$ BEGIN
                GRANT DELETE ON dockyard.events, dockyard.event_streams TO CURRENT_USER;
                ALTER TABLE dockyard.events DISABLE TRIGGER USER;
                ALTER TABLE dockyard.event_streams DISABLE TRIGGER USER;
                DELETE FROM dockyard.event_streams
                 WHERE stream_id IN (SELECT stream_id FROM dockyard.events WHERE sequence > {position});
                DELETE FROM dockyard.events WHERE sequence > {position};
                ALTER TABLE dockyard.events ENABLE TRIGGER USER;
                PERFORM setval('dockyard.events_sequence_seq', {position});
            END $$
            """,  # noqa: S608  (a number)
        )


async def describe(running: RunningService) -> Any:
    response = await running.admin_http.get("/v1/projections")
    return response.json()["projections"][0]


async def wait_for_stop(running: RunningService) -> Any:
    async def has_stopped() -> bool:
        return (await describe(running)).get("stopped_at") is not None

    await until(has_stopped)
    return (await describe(running))["stopped_at"]
