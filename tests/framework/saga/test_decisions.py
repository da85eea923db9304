"""The decision log: the race between an abort and the pivot, and what participants are told about it."""

import asyncio
from collections.abc import AsyncIterator, Mapping

import pytest
import pytest_asyncio

from dockyard import InvalidRequestError, NotFoundError, ServiceSettings, UnavailableError
from dockyard.clock import RANDOM_BYTES, sortable_id
from dockyard.context import watcher
from dockyard.db.connection import Connection
from dockyard.participant.termination import CoordinatorOutcome
from dockyard.saga import Failure
from dockyard.saga.declaration.definition import Decision
from dockyard.saga.log import decisions
from dockyard.saga.log.interface import LogAppendRequest, LogConflictError
from dockyard.v1 import coordination_pb2, coordination_pb2_grpc
from tests.framework.saga.trips import FakeParticipant, Trips
from tests.support.tokens import PEER_METADATA
from tests.support.waiting import until

CONFIRMED = ["award", "confirm 200 2030 20"]
ABORTED = ["award", "abort changed-mind", "revoke 20", "fail changed-mind"]
CONFIRM, CANCEL, UNDECIDED = CoordinatorOutcome
SELECT_LISTENERS = """
    SELECT 1 FROM pg_stat_activity
     WHERE datname = current_database() AND query LIKE 'LISTEN%' AND state = 'idle'
"""


async def start_until_reserving(trips: Trips, hotels: FakeParticipant) -> tuple[str, asyncio.Event]:
    """Start a TCC booking, and return its id and the event that lets its try finish."""
    reserving = hotels.pause("do reserve-room")
    trip_id = await trips.start(trips.tcc)
    await hotels.until_reached("do reserve-room")
    return trip_id, reserving


async def test_abort_compensates_a_running_saga_once(trips: Trips, hotels: FakeParticipant) -> None:
    trip_id, reserving = await start_until_reserving(trips, hotels)

    assert [await trips.abort(trip_id), await trips.abort(trip_id)] == [True, True]
    reserving.set()

    assert (await trips.wait(trip_id)).failure == Failure("changed-mind", "the traveller cancelled")
    assert (await trips.effects(trip_id), hotels.effects[trip_id]) == (ABORTED, {})


async def test_abort_in_a_savepoint_that_is_rolled_back_has_no_effect(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id, reserving = await start_until_reserving(trips, hotels)

    async with trips.service.transaction() as tx:
        savepoint = await tx.session.begin_nested()
        assert await trips.sagas.abort(tx, trip_id, "changed-mind", "the traveller cancelled")
        await savepoint.rollback()
    reserving.set()

    assert (await trips.wait(trip_id)).state == "completed"
    assert await trips.effects(trip_id) == CONFIRMED


async def test_abort_in_a_savepoint_that_is_released_reaches_the_driver(
    settings: ServiceSettings, hotels: FakeParticipant, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watcher, "POLL_INTERVAL_SECONDS", 3600)

    async with Trips().running(settings) as trips:
        trip_id, reserving = await start_until_reserving(trips, hotels)
        driver = trips.sagas._running().runtime.scheduler.drivers[trip_id]

        async def has_learnt() -> bool:
            return not driver.is_cancellable

        async with trips.service.transaction() as tx, tx.session.begin_nested():
            assert await trips.sagas.abort(tx, trip_id, "changed-mind", "the traveller cancelled")
        await until(has_learnt)
        reserving.set()

        assert (await trips.wait(trip_id)).state == "compensated"
        assert await trips.effects(trip_id) == ABORTED


async def test_abort_accepts_any_text_as_its_reason(trips: Trips, hotels: FakeParticipant) -> None:
    trip_id, reserving = await start_until_reserving(trips, hotels)

    async with trips.service.transaction() as tx:
        assert await trips.sagas.abort(tx, trip_id, "a\0b", "\ud800" + "x" * 1_000_000)
    reserving.set()

    assert (await trips.wait(trip_id)).failure == Failure(
        r"a\0b", r"\ud800".ljust(997, "x") + "..."
    )


async def test_abort_waits_for_a_pivot_in_progress_and_loses(trips: Trips) -> None:
    confirming = trips.pause("confirm")
    trip_id = await trips.start()
    await trips.until_reached("confirm")

    async with asyncio.TaskGroup() as group:
        abort = group.create_task(trips.abort(trip_id))
        await trips.until_lock_is_awaited()
        confirming.set()

    assert (abort.result(), (await trips.wait(trip_id)).state) == (False, "completed")
    assert await trips.effects(trip_id) == CONFIRMED


@pytest.mark.parametrize(("abort_commits", "effects"), [(True, ABORTED), (False, CONFIRMED)])
async def test_pivot_waits_for_an_abort_in_progress(
    trips: Trips, monkeypatch: pytest.MonkeyPatch, abort_commits: bool, effects: list[str]
) -> None:
    record, deciding = decisions.record, trips.pause("pivot")

    async def record_later(connection: Connection, wanted: Mapping[str, Decision]) -> object:
        if wanted:
            await trips.reach("pivot")
        return await record(connection, wanted)

    monkeypatch.setattr(decisions, "record", record_later)
    trip_id = await trips.start(trips.tcc)
    await trips.until_reached("pivot")
    aborting = trips.pause("abort")
    if not abort_commits:
        trips.errors["abort"] = UnavailableError("the abort failed")

    async def let_the_pivot_wait() -> None:
        await trips.until_reached("abort")
        deciding.set()
        await trips.until_lock_is_awaited()
        aborting.set()

    await asyncio.gather(trips.abort(trip_id), let_the_pivot_wait(), return_exceptions=True)

    await trips.wait(trip_id)
    assert await trips.effects(trip_id) == effects


async def test_decision_without_a_handler_loses_against_an_abort_that_was_not_announced(
    trips: Trips, hotels: FakeParticipant
) -> None:
    reserving = hotels.pause("do reserve-room")
    trip_id = await trips.start(trips.prepaid)
    await hotels.until_reached("do reserve-room")

    await trips.query("UPDATE dockyard.sagas SET decision = 'abort', abort_code = 'withdrawn'")
    reserving.set()

    assert (await trips.wait(trip_id)).failure == Failure("withdrawn", "")
    assert (trips.reached, hotels.effects[trip_id]) == (["fail"], {})


async def test_abort_after_a_failure_does_not_run_on_abort(
    trips: Trips, hotels: FakeParticipant
) -> None:
    hotels.errors["do reserve-room"] = UnavailableError("the hotel is down")
    trip_id = await trips.run("compensated")

    assert await trips.abort(trip_id)

    assert "abort" not in trips.reached
    with pytest.raises(NotFoundError):
        await trips.abort("trip_404")
    with pytest.raises(InvalidRequestError):
        await trips.abort("trip\0")


async def test_saga_with_a_pivot_in_another_system_is_abortable_until_it_is_sent(
    trips: Trips, hotels: FakeParticipant
) -> None:
    reserving, paying = hotels.pause("do reserve-room"), trips.pause("pay")
    early = await trips.start(trips.prepaid)
    await trips.query("UPDATE dockyard.sagas SET decision = 'abort', abort_code = 'unannounced'")
    reserving.set()
    assert (await trips.wait(early)).state == "compensated"
    assert "pay" not in trips.reached

    late = await trips.start(trips.prepaid)
    await trips.until_reached("pay")
    assert not await trips.abort(late)
    paying.set()
    assert (await trips.wait(late)).state == "completed"


async def test_resolve_returns_the_stored_decisions(trips: Trips, hotels: FakeParticipant) -> None:
    confirmed = await trips.run("completed", trips.tcc)
    hotels.errors["do reserve-room"] = UnavailableError("the hotel is down")
    compensated = await trips.run("compensated", trips.tcc)
    unknown, maybe_purged = (
        trips.service.context.ids.new("trip"),
        sortable_id("trip", 1, bytes(RANDOM_BYTES)),
    )

    async with trips.grpc("internal") as channel:
        request = coordination_pb2.ResolveRequest(
            transaction_ids=[confirmed, compensated, unknown, maybe_purged]
        )
        response = await coordination_pb2_grpc.CoordinatorServiceStub(channel).Resolve(
            request, metadata=PEER_METADATA
        )

    names = [coordination_pb2.Outcome.Name(outcome) for outcome in response.outcomes]
    assert names == ["OUTCOME_CONFIRM", "OUTCOME_CANCEL", "OUTCOME_CANCEL", "OUTCOME_UNDECIDED"]


async def test_resolve_aborts_an_undecided_saga_before_it_responds(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id, reserving = await start_until_reserving(trips, hotels)

    outcomes = await asyncio.gather(*(trips.outcomes.resolve([trip_id]) for _ in range(3)))

    assert (list(outcomes), await trips.effects(trip_id)) == (
        [[CANCEL]] * 3,
        ["award", "abort hold-expired"],
    )
    reserving.set()
    assert (await trips.wait(trip_id)).state == "compensated"


async def test_resolve_reports_a_pivot_that_commits_first(trips: Trips) -> None:
    confirming = trips.pause("confirm")
    trip_id = await trips.start(trips.tcc)
    await trips.until_reached("confirm")

    async with asyncio.TaskGroup() as group:
        outcomes = group.create_task(trips.outcomes.resolve([trip_id]))
        await trips.until_lock_is_awaited()
        confirming.set()

    assert outcomes.result() == [CONFIRM]


async def test_saga_stays_undecided_if_its_abort_cannot_be_stored(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id, reserving = await start_until_reserving(trips, hotels)
    trips.errors["abort"] = UnavailableError("the abort failed")

    assert await trips.outcomes.resolve([trip_id]) == [UNDECIDED]

    reserving.set()
    assert (await trips.wait(trip_id)).state == "completed"


async def test_saga_that_was_aborted_while_no_replica_ran_it_compensates_later(
    settings: ServiceSettings,
) -> None:
    async with Trips().running(settings, background_tasks=False) as idle:
        trip_id = await idle.start(idle.tcc)
        assert await idle.outcomes.resolve([trip_id]) == [CANCEL]

    async with Trips().running(settings) as trips:
        assert (await trips.wait(trip_id)).failure == Failure(
            "hold-expired", "a participant waited too long for the decision"
        )


@pytest_asyncio.fixture(params=["notified", "polling"])
async def replicas(
    request: pytest.FixtureRequest, settings: ServiceSettings, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[tuple[Trips, Trips]]:
    """Run two replicas that learn of each other's changes only from notifications, or only from polling."""
    if request.param == "notified":
        monkeypatch.setattr(watcher, "POLL_INTERVAL_SECONDS", 3600)
    else:
        monkeypatch.setattr(watcher, "POLL_INTERVAL_SECONDS", 0.01)
        monkeypatch.setattr(watcher.Watcher, "notify", lambda *_: None)
    async with Trips().running(settings) as first, Trips().running(settings) as second:
        await first.service.context.membership._renew()

        async def are_connected() -> bool:
            second_knows_first = bool(second.service.context.membership.peer_tokens)
            return second_knows_first and len(await first.query(SELECT_LISTENERS)) == 2

        await until(are_connected)
        yield first, second


def owner_first(replicas: tuple[Trips, Trips]) -> tuple[Trips, Trips]:
    """Return the replica that runs the saga, and the other one. Either may claim a new saga first."""
    first, second = replicas
    return (first, second) if "award" in first.reached else (second, first)


async def abort_until_owner_learns(trip_id: str, owner: Trips, other: Trips) -> None:
    driver = owner.sagas._running().runtime.scheduler.drivers[trip_id]
    assert driver.is_cancellable

    async def has_learnt() -> bool:
        return not driver.is_cancellable

    assert await other.abort(trip_id)
    await until(has_learnt)


async def test_owner_learns_of_an_abort_on_another_replica(
    replicas: tuple[Trips, Trips], hotels: FakeParticipant
) -> None:
    trip_id, reserving = await start_until_reserving(replicas[0], hotels)
    owner, other = owner_first(replicas)

    await abort_until_owner_learns(trip_id, owner, other)
    reserving.set()

    assert (await owner.wait(trip_id)).state == "compensated"
    assert await owner.query(
        "SELECT 1 FROM dockyard.saga_log WHERE entry->>'type' = 'CancelRequested'"
    )


async def test_owner_learns_of_an_abort_on_a_replica_that_is_losing_its_claim(
    replicas: tuple[Trips, Trips], hotels: FakeParticipant, monkeypatch: pytest.MonkeyPatch
) -> None:
    trip_id, reserving = await start_until_reserving(replicas[0], hotels)
    owner, other = owner_first(replicas)
    runtime = other.sagas._running().runtime
    claiming = other.pause("claim")

    async def lose_claim_later(request: LogAppendRequest) -> None:
        await other.reach("claim")
        raise LogConflictError(request.saga_id)

    async def has_no_driver() -> bool:
        return not runtime.scheduler.drivers

    # The other replica acts as if its search had found the saga just before the owner claimed it.
    await until(has_no_driver)
    stored = await runtime.load(trip_id)
    assert stored is not None
    monkeypatch.setattr(runtime.scheduler._context.writer, "append", lose_claim_later)
    runtime.scheduler.offer([stored.instance])
    await other.until_reached("claim")

    await abort_until_owner_learns(trip_id, owner, other)
    claiming.set()
    reserving.set()

    assert (await owner.wait(trip_id)).state == "compensated"


async def test_wait_on_another_replica_returns_the_outcome(
    replicas: tuple[Trips, Trips], hotels: FakeParticipant
) -> None:
    trip_id, reserving = await start_until_reserving(replicas[0], hotels)
    _, other = owner_first(replicas)

    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        waiting = group.create_task(other.sagas.wait(trip_id, 3600))
        assert (await other.sagas.wait(trip_id, 0)).state == "running"
        reserving.set()

    assert waiting.result()[other.room].price == 200
