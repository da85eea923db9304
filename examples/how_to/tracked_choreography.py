"""A service without sagas that starts a choreographed booking and tracks it."""

from datetime import datetime

from pydantic import BaseModel

from dockyard import Action, Service, Topic, Transaction
from dockyard.choreography import ChoreographyTracker, TrackedStep
from dockyard.saga import Failure


class StayRequested(BaseModel):
    hotel_id: str


class StayAborted(BaseModel):
    code: str


class RoomPending(BaseModel):
    until: datetime


class RoomReserved(BaseModel):
    pass


class RoomRejected(BaseModel):
    code: str


class RoomReleased(BaseModel):
    code: str


class Stay(BaseModel):
    id: str


RESERVE_ROOM = Action("hotels", "reserve-room", request=StayRequested, result=RoomReserved)
STAYS = Topic("stays", events=[StayRequested, StayAborted], publishers=["trips"], subscribers=["hotels"])
ROOMS = Topic(
    "rooms",
    events=[RoomPending, RoomReserved, RoomRejected, RoomReleased],
    publishers=["hotels"],
    subscribers=["trips"],
)

service = Service("trips")
service.publishes(STAYS)

stays = ChoreographyTracker(
    "stay",
    start_event=StayRequested,
    abort_event=StayAborted,
    steps=[TrackedStep(RESERVE_ROOM, RoomReserved, RoomRejected, RoomReleased)],
    timeout_seconds=30,
)
service.coordinator(choreographies=[stays])


@stays.on_abort
async def abort_stay(tx: Transaction, failure: Failure) -> None:
    tx.publish(STAYS, StayAborted(code=failure.code))


@service.command()
async def request_stay(tx: Transaction, request: StayRequested) -> Stay:
    stay = Stay(id=tx.new_id("stay"))
    tx.publish(STAYS, request, key=stay.id)
    stays.start(tx, stay.id)
    return stay


@service.subscribe(ROOMS, *ROOMS.events, tracker=stays)
async def follow_stay(tx: Transaction, event: object) -> None:
    match event:
        case RoomPending(until=until):
            stays.wait(tx, tx.id, "the hotel's answer", until=until, ended_by=[RoomReserved, RoomRejected])
        case RoomReserved() if stays.may_complete(tx):
            stays.end(tx, tx.id)
        case RoomRejected(code=code) | RoomReleased(code=code):
            stays.end(tx, tx.id, code)
