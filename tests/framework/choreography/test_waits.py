"""Tests of a flow with two pending steps. Each participant has its own stream, so their events arrive in any order."""

from collections.abc import AsyncIterator
from dataclasses import make_dataclass
from datetime import datetime, timedelta
from typing import Any

import pytest

from dockyard import Action, Service, Transaction
from dockyard.choreography import Choreography, ChoreographyStep
from tests.framework.saga.trips import serve_participant
from tests.support.event_delivery import deliver
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import PEER_SECRET

EVENTS: dict[str, Any] = {
    name: make_dataclass(name, [])
    for name in ("Started", "VisaPending", "VisaIssued", "RoomPending", "RoomBooked", "SeatBooked")
}
PARTICIPANTS = ("visas", "rooms", "seats")
ISSUE_VISA = Action("visas", "issue-visa", request=EVENTS["Started"], result=EVENTS["VisaIssued"])
BOOK_ROOM = Action("rooms", "book-room", request=EVENTS["VisaIssued"], result=EVENTS["RoomBooked"])
BOOK_SEAT = Action("seats", "book-seat", request=EVENTS["RoomBooked"], result=EVENTS["SeatBooked"])
TRIP = Choreography(
    "trip",
    starter="trips",
    steps=[
        ChoreographyStep(ISSUE_VISA, pending=EVENTS["VisaPending"]),
        ChoreographyStep(BOOK_ROOM, pending=EVENTS["RoomPending"]),
        BOOK_SEAT,
    ],
)

service = Service("trips")
flows = service.track(TRIP)


@flows.on_pending(EVENTS["VisaPending"], "the visa")
@flows.on_pending(EVENTS["RoomPending"], "the room")
async def wait_for_an_hour(tx: Transaction, event: object) -> datetime:
    return tx.now + timedelta(hours=1)


@pytest.fixture
async def trips(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    url = await make_database("trips", seed_sql=["SELECT 1"])
    async with serve_participant() as participant:
        peers = dict.fromkeys(PARTICIPANTS, participant.address)
        secrets = {name: PEER_SECRET + name for name in PARTICIPANTS}
        async with run_service(
            service, url, peers=peers, peer_secrets=secrets, breakpoint_seconds=0
        ) as running:
            yield running


@pytest.mark.parametrize(
    ("events", "waits_for"),
    [
        (["VisaPending", "VisaIssued", "RoomPending"], ["the room"]),
        (["VisaPending", "RoomPending", "VisaIssued"], ["the room"]),
        (["RoomPending", "VisaPending", "VisaIssued"], ["the room"]),
        (["RoomPending", "RoomBooked", "VisaPending"], []),
    ],
)
async def test_a_flow_waits_for_its_latest_step(
    trips: RunningService, events: list[str], waits_for: list[str]
) -> None:
    async with service.transaction() as tx:
        flow_id = tx.new_id("trip")
        flows.start(tx, flow_id, EVENTS["Started"]())

    for name in events:
        await deliver(service, TRIP.topic, (flow_id, EVENTS[name]()))

    rows = await trips.rows(
        "SELECT waits_for FROM dockyard.tracked_choreographies WHERE status = 'waiting'"
    )
    assert [wait for (wait,) in rows] == waits_for
