"""The purge of ended sagas, and the responses that let participants purge their records."""

from dockyard.clock import RANDOM_BYTES, sortable_id
from dockyard.saga.log.postgres import saga_purge
from dockyard.v1 import coordination_pb2, coordination_pb2_grpc
from tests.framework.saga.trips import FakeParticipant, Trips
from tests.support.tokens import PEER_METADATA


def old_id(prefix: str, number: int = 0) -> str:
    return sortable_id(prefix, 1_700_000_000_000 + number, bytes(RANDOM_BYTES))


async def test_old_ended_sagas_of_every_prefix_are_purged_with_their_records(
    trips: Trips, hotels: FakeParticipant
) -> None:
    purged = [
        await trips.run("completed", saga_id=old_id(prefix))
        for prefix in ("day", "day_trip", "voyage")
    ]
    await trips.run("completed", trips.cancellation, f"{purged[0]}/cancel")
    parked = await trips.park_at(hotels, "do send-voucher", saga_id=old_id("voyage", 1))
    await trips.query("UPDATE dockyard.sagas SET updated_at = now() - interval '31 days'")
    kept = {
        parked,
        await trips.run("completed", saga_id=old_id("day", 1)),
        await trips.run("completed"),
    }

    context = trips.service.context
    assert sum([count async for count in saga_purge(context.database, 30, context.clock)()]) == 4

    for ids in (
        "saga_id FROM dockyard.sagas",
        "saga_id FROM dockyard.saga_log",
        "substr(transaction_id, 6) FROM dockyard.barrier",
    ):
        assert set(await trips.query(f"SELECT {ids}")) == kept


async def test_transaction_has_ended_unless_one_of_its_sagas_is_unfinished_or_recent(
    trips: Trips, hotels: FakeParticipant
) -> None:
    ended, cancelling, purged = (
        await trips.run("completed"),
        await trips.run("completed"),
        old_id("trip"),
    )
    await trips.park_at(hotels, "undo send-voucher", trips.cancellation, f"{cancelling}/cancel")
    parked = await trips.park_compensating(hotels)
    await trips.query("UPDATE dockyard.sagas SET updated_at = now() - interval '91 days'")
    recent = await trips.run("completed")

    async with trips.grpc("internal") as channel:
        request = coordination_pb2.ListEndedRequest(
            transaction_ids=[ended, cancelling, parked, recent, purged]
        )
        response = await coordination_pb2_grpc.CoordinatorServiceStub(channel).ListEnded(
            request, metadata=PEER_METADATA
        )

    assert response.transaction_ids == [ended, purged]
    assert await trips.outcomes.list_retained(purged, recent) == [cancelling, parked, recent]
    assert await trips.outcomes.list_retained(purged, cancelling) == [cancelling]
    assert await trips.outcomes.list_retained(cancelling, parked) == [parked]
