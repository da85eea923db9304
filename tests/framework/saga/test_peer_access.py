"""Tests of a coordinator whose participant checks its credentials."""

from typing import Any

import pytest

from dockyard import Caller, ServiceSettings, UnavailableError
from dockyard.auth.grpc_guards import authorise_service
from dockyard.auth.grpc_rules import read_rules
from dockyard.clock import SystemClock
from dockyard.participant.servicer import PARTICIPANT_SERVICE, ParticipantServicer
from dockyard.v1 import participant_pb2, participant_pb2_grpc
from tests.framework.saga.trips import FakeParticipant, Trips
from tests.support.socket_servers import serve_grpc
from tests.support.tokens import PEER_SECRET
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

CORRECT = {"callers": ["trips"], "peer_secrets": {"trips": PEER_SECRET}}
MISTAKES = {"wrong secret": {"peer_secrets": {"trips": "w" * 32}}, "not a caller": {"callers": []}}


@pytest.mark.parametrize("mistake", MISTAKES.values(), ids=MISTAKES)
async def test_refused_call_is_retried_and_does_not_reject_the_step(
    settings: ServiceSettings, mistake: dict[str, Any]
) -> None:
    hotels = FakeParticipant()
    servicer = ParticipantServicer(
        hotels.execute, hotels.read_trail, SystemClock(), WAIT_TIMEOUT_SECONDS
    )
    # The participant has the wrong configuration for two calls: one read, and the first attempt of the first step.
    mistakes = [mistake, mistake]

    async def authorise(method: str, context: Any) -> Caller:
        current = settings.model_copy(update=CORRECT | (mistakes.pop() if mistakes else {}))
        return await authorise_service(
            read_rules(PARTICIPANT_SERVICE, servicer), current, method, context
        )

    async with (
        serve_grpc(PARTICIPANT_SERVICE, servicer.add_to, authorise=authorise) as (address, _),
        Trips().running(settings.model_copy(update={"peers": {"hotels": address}})) as trips,
    ):
        client = trips.service.context.grpc_client("hotels")
        get_trail = client.stub(participant_pb2_grpc.ParticipantServiceStub).GetTrail
        with pytest.raises(UnavailableError, match="hotels refused the call") as refusal:
            await client.send(
                get_trail,
                participant_pb2.GetTrailRequest(transaction_id="t1"),
                WAIT_TIMEOUT_SECONDS,
            )
        assert refusal.value.code == "peer-access-denied"

        trip_id = await trips.run("completed")
        await trips.sagas.timeline(trip_id)

    assert (mistakes, hotels.reached) == ([], ["do reserve-room", "do send-voucher", "trail"])
