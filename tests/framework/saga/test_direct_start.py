"""`Coordinator.run`, which starts a saga with the rules of a command's idempotency key."""

import asyncio

import pytest

from dockyard import IdempotencyKeyReusedError, SagaStatus, ServiceSettings
from dockyard.idempotency.key_purge import KeyPurge
from dockyard.request.caller import Caller
from dockyard.request.metadata import RequestMetadata, use_request_metadata
from tests.framework.saga.trips import BROKEN, FakeParticipant, TripRequest, Trips
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


async def run(trips: Trips, key: str | None, nights: int = 2, caller: str = "ada") -> SagaStatus:
    with use_request_metadata(RequestMetadata(caller=Caller(caller))):
        return await trips.sagas.run(
            trips.booking, TripRequest(nights), key=key, wait_seconds=WAIT_TIMEOUT_SECONDS
        )


async def test_concurrent_requests_with_one_key_start_one_saga(
    trips: Trips, settings: ServiceSettings
) -> None:
    async with Trips().running(settings) as other:
        statuses = await asyncio.gather(
            *(run(replica, key) for key in "aabb" for replica in (trips, other))
        )

    assert {status.state for status in statuses} == {"completed"}
    assert len({status.saga_id for status in statuses[:4]}) == 1
    assert set(await trips.query("SELECT saga_id FROM dockyard.sagas")) == {
        statuses[0].saga_id,
        statuses[4].saga_id,
    }


async def test_key_belongs_to_one_caller_and_one_request(trips: Trips) -> None:
    statuses = [
        await run(trips, "k"),
        await run(trips, "k", caller="bob"),
        await run(trips, None),
        await run(trips, None),
    ]

    with pytest.raises(IdempotencyKeyReusedError):
        await run(trips, "k", nights=3)
    with (
        pytest.raises(IdempotencyKeyReusedError),
        use_request_metadata(RequestMetadata(caller=Caller("ada"))),
    ):
        await trips.sagas.run(trips.tcc, TripRequest(3), key="k")
    assert (
        await trips.query("SELECT count(*) FROM dockyard.sagas")
        == [len({status.saga_id for status in statuses})]
        == [4]
    )


async def test_key_outlives_an_unfinished_saga(trips: Trips, hotels: FakeParticipant) -> None:
    completed = await run(trips, "completed")
    hotels.errors["do send-voucher"] = BROKEN
    parked = await run(trips, "parked")
    hotels.errors.clear()
    await trips.query("UPDATE dockyard.barrier SET created_at = now() - interval '8 days'")

    assert sum([count async for count in trips.service.registry.context.get(KeyPurge).steps()]) == 1

    assert (await run(trips, "parked")).saga_id == parked.saga_id
    assert (await run(trips, "completed")).saga_id != completed.saga_id


async def test_run_is_forbidden_inside_a_transaction(trips: Trips) -> None:
    with pytest.raises(RuntimeError, match=r"write `sagas\.start\(tx"):
        async with trips.service.transaction():
            await run(trips, "k")
