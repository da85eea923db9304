"""A small event-sourced service for tests: two aggregate classes and two read models."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel
from sqlalchemy import ForeignKey
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import (
    Aggregate,
    ConflictError,
    RecordedEvent,
    Service,
    ServiceContext,
    ServiceSettings,
    event,
)
from tests.support.running_service import rows
from tests.support.timeouts import with_test_timeouts
from tests.support.tokens import AUTH_SETTINGS


class Stop(BaseModel):
    city: str


@dataclass(frozen=True)
class TripRequested:
    traveller: str


class StopAdded(BaseModel):
    stop: Stop


@event("TripConfirmed", version=2, upcasters={1: lambda data: {"price": data["price"] * 100}})
@dataclass(frozen=True)
class TripConfirmed:
    """Version 1 had the price in euros, and version 2 has it in cents."""

    price: int


class Trip(Aggregate, events=[TripRequested, StopAdded, TripConfirmed], snapshot_every=3):
    status: str = "new"
    price: int = 0
    stops: list[Stop] = []  # noqa: RUF012  (each aggregate gets a copy)

    def confirm(self, price: int) -> None:
        if self.status != "requested":
            raise ConflictError(f"the trip is {self.status}")
        self.record(TripConfirmed(price))

    def apply(self, event: object) -> None:
        match event:
            case TripRequested():
                self.status = "requested"
            case StopAdded(stop=stop):
                self.stops.append(stop)
            case TripConfirmed(price=price):
                self.status, self.price = "confirmed", price


@dataclass(frozen=True)
class InvoiceSent:
    amount: int


class Invoice(Aggregate, events=[InvoiceSent]):
    amount: int

    def apply(self, event: InvoiceSent) -> None:
        self.amount = event.amount


class Base(DeclarativeBase):
    pass


class TripRow(Base):
    __tablename__ = "trip_rows"

    id: Mapped[str] = mapped_column(primary_key=True)
    status: Mapped[str] = mapped_column(index=True)


class StopRow(Base):
    __tablename__ = "stop_rows"

    number: Mapped[int] = mapped_column(primary_key=True)
    trip_id: Mapped[str] = mapped_column(ForeignKey(TripRow.id))
    city: Mapped[str]


class EventCount(Base):
    __tablename__ = "event_counts"

    type: Mapped[str] = mapped_column(primary_key=True)
    count: Mapped[int]


async def trip_view(session: AsyncSession, event: RecordedEvent) -> None:
    match event.data:
        case TripRequested():
            session.add(TripRow(id=event.aggregate_id, status="requested"))
            await session.flush()
        case StopAdded(stop=stop):
            session.add(StopRow(trip_id=event.aggregate_id, city=stop.city))
        case TripConfirmed():
            (await session.get_one(TripRow, event.aggregate_id)).status = "confirmed"


class TripService:
    """One replica of the test service. Its `counts` projection fails on the event types in `failing_types`."""

    context: ServiceContext

    def __init__(self, url: str) -> None:
        self.url = url
        self.failing_types: set[str] = set()
        self.service: Service[ServiceSettings] = Service("trips", metadata=Base.metadata)
        self.trips = self.service.repository(Trip)
        self.invoices = self.service.repository(Invoice)
        self.view = self.service.projection(of=Trip, tables=[TripRow, StopRow])(trip_view)
        self.counts = self.service.projection(
            of=[Trip, Invoice], tables=[EventCount], name="counts", quarantine=True
        )(self._count)

    async def _count(self, session: AsyncSession, event: RecordedEvent) -> None:
        assert event.type not in self.failing_types
        row = await session.get(EventCount, event.type) or EventCount(type=event.type, count=0)
        row.count += 1
        session.add(row)

    async def request(self, trip_id: str, *cities: str) -> Trip:
        trip = Trip(trip_id)
        trip.record(TripRequested("ada"))
        async with self.service.transaction() as tx:
            tx.add(trip)
            for city in cities:
                trip.record(StopAdded(stop=Stop(city=city)))
        return trip

    async def confirm(self, trip_id: str, price: int = 300) -> Trip:
        async with self.service.transaction() as tx:
            trip = await tx.load(Trip, trip_id)
            trip.confirm(price)
        return trip

    async def rows(self, query: str, *values: Any) -> list[Any]:
        return await rows(self.url, query, *values)

    async def tamper(self, statement: str) -> None:
        """Run an update of stored events, which the service's role may not do until it grants itself the privilege."""
        await self.rows("GRANT UPDATE ON dockyard.events TO CURRENT_USER")
        await self.rows(statement)


@asynccontextmanager
async def run_trips(url: str, *, background_tasks: bool = True) -> AsyncIterator[TripService]:
    trips = TripService(url)
    options = with_test_timeouts(**AUTH_SETTINGS)
    settings = ServiceSettings(database_url=url, http_port=1, admin_http_port=1, **options)
    async with trips.service.running(settings, background_tasks=background_tasks) as context:
        trips.context = context
        async with context.database.engine.begin() as connection:
            await connection.run_sync(Base.metadata.create_all)
        yield trips
