"""The trips service: the REST API, the coordinator of the booking saga, and the read model."""

from pathlib import Path
from typing import Annotated

from fastapi import Depends, Header
from sqlalchemy import select
from sqlalchemy.ext.asyncio import AsyncSession

from contracts import TRIPS
from dockyard import RecordedEvent, Service, Transaction
from dockyard.http import IdempotencyKey, ResponseBody, parse_prefer_wait
from dockyard.resilience import rate_limit
from trips.domain import Booked, Rejected, Requested, Trip
from trips.models import Base, TripRow
from trips.saga import Name, TripRequest, booking, tcc_booking


class TripOut(ResponseBody):
    id: str
    status: str
    price: int | None
    reason: str | None


service = Service("trips", metadata=Base.metadata, migrations=Path(__file__).parent / "migrations")
service.publishes(TRIPS)
sagas = service.coordinator(booking, tcc_booking)
trips = service.repository(Trip)


# The trip, its saga and the idempotency key commit together.
@service.command()
async def request_trip(tx: Transaction, request: TripRequest) -> TripOut:
    trip = Trip(tx.new_id("trip"))
    trip.record(Requested(request.traveller, request.budget))
    tx.add(trip)
    sagas.start(tx, tcc_booking if request.protocol == "tcc" else booking, trip.id, request)
    return TripOut.model_validate(trip)


@service.projection(of=Trip, tables=[TripRow])
async def trip_list(session: AsyncSession, event: RecordedEvent) -> None:
    match event.data:
        case Requested(traveller):
            session.add(TripRow(id=event.aggregate_id, traveller=traveller, status="requested"))
        case Booked(price):
            await session.merge(TripRow(id=event.aggregate_id, status="booked", price=price))
        case Rejected(reason):
            await session.merge(TripRow(id=event.aggregate_id, status="rejected", reason=reason))


@service.app.post("/trips", status_code=201, dependencies=[Depends(rate_limit("100/10s"))])
async def create_trip(body: TripRequest, key: IdempotencyKey, prefer: Annotated[str, Header()] = "") -> TripOut:
    """Request a trip. With `Prefer: wait=10`, wait up to 10 seconds until it is booked or rejected."""
    trip = await request_trip(body, key=key)
    if wait_seconds := parse_prefer_wait(prefer):
        await sagas.wait(trip.id, wait_seconds)
        return await get_trip(trip.id)
    return trip


@service.app.get("/trips/{trip_id}")
async def get_trip(trip_id: Name) -> TripOut:
    """Return a trip's current state, from its events."""
    return TripOut.model_validate(await trips.get(trip_id))


@service.app.get("/trips")
async def list_trips(traveller: Name) -> list[TripOut]:
    """Return a traveller's 100 newest trips, from the read model."""
    await trip_list.catch_up()  # Read-your-writes: without this, the newest changes could be missing.
    query = select(TripRow).where(TripRow.traveller == traveller).order_by(TripRow.id.desc()).limit(100)
    async with service.session() as session:
        return TripOut.from_objects(await session.scalars(query))
