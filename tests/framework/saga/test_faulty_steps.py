"""Sagas whose functions hang or fail, or whose values the saga log or a replica cannot read back unchanged."""

import asyncio
from dataclasses import dataclass
from typing import Any

import pytest
from sqlalchemy import text

from dockyard import RejectedError, Saga, SagaRun, SagaStatus, Service, ServiceSettings, Transaction
from dockyard.errors import InvalidRequestError
from dockyard.participant.termination import CoordinatorOutcome
from dockyard.saga.coordinator.api import Coordinator
from tests.framework.saga.trips import TWO_ATTEMPTS, FakeParticipant, Trips
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until


@dataclass
class Note:
    text: str


def new_saga() -> Saga[Note]:
    return Saga("note", input=Note, retry=TWO_ATTEMPTS, completion_retry=TWO_ATTEMPTS)


async def start(service: Service[Any], sagas: Coordinator, saga: Saga[Note], note: str) -> str:
    async with service.transaction() as tx:
        saga_id = tx.new_id("note")
        sagas.start(tx, saga, saga_id, Note(note))
    return saga_id


async def run_alone(settings: ServiceSettings, saga: Saga[Note], note: str = "") -> SagaStatus:
    service = Service("notes")
    sagas = service.coordinator(saga)
    async with service.running(settings):
        return await sagas.wait(await start(service, sagas, saga, note), WAIT_TIMEOUT_SECONDS)


@pytest.mark.parametrize("hangs_in", ["python", "query"])
@pytest.mark.real_timeouts
async def test_pivot_that_hangs_does_not_stop_other_sagas(
    settings: ServiceSettings, hangs_in: str
) -> None:
    service, saga = Service("notes"), new_saga()
    hanging, released = asyncio.Event(), asyncio.Event()

    @saga.pivot(timeout_seconds=0.1)
    async def publish(tx: Transaction, run: SagaRun[Note]) -> None:
        if run.input.text == "hang" and not hanging.is_set():
            hanging.set()
            while hangs_in == "query" and not released.is_set():
                await tx.session.execute(text("SELECT pg_sleep(1)"))
            await released.wait()

    sagas = service.coordinator(saga)
    async with service.running(settings):
        slow = await start(service, sagas, saga, "hang")
        await hanging.wait()
        other = await start(service, sagas, saga, "")
        states = [
            (await sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS)).state for saga_id in (other, slow)
        ]
        released.set()

    assert states == ["completed", "completed"]


async def test_retry_runs_a_rejected_local_step_after_the_pivot_again(trips: Trips) -> None:
    saga_id = f"{await trips.run('completed')}/cancel"
    trips.errors["mark-cancelled"] = RejectedError("the trip is locked", code="trip-locked")
    await trips.run("parked", trips.cancellation, saga_id)
    trips.errors.clear()

    assert await trips.act("retry", saga_id) == "resumed"

    assert (await trips.wait(saga_id)).state == "completed"


@pytest.mark.real_timeouts
async def test_on_abort_that_fails_or_hangs_does_not_withhold_the_outcomes_of_other_sagas(
    trips: Trips,
) -> None:
    confirmed, stuck = (
        await trips.run("completed", trips.tcc),
        await trips.park_at(trips, "confirm", trips.tcc),
    )
    expected = [CoordinatorOutcome.UNDECIDED, CoordinatorOutcome.CONFIRM]

    trips.errors["abort"] = ValueError("a bug")
    assert await trips.outcomes.resolve([stuck, confirmed]) == expected

    trips.pause("abort")
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        assert await trips.outcomes.resolve([stuck, confirmed]) == expected


@pytest.mark.parametrize(
    "change",
    [
        """UPDATE dockyard.sagas SET input = '{"nights": "two"}'""",
        """UPDATE dockyard.saga_log SET entry = entry || '{"result": {}}' WHERE entry->>'step' = 'award'""",
    ],
    ids=["input", "result"],
)
async def test_saga_that_a_replica_cannot_decode_is_left_to_others_for_a_while(
    trips: Trips, hotels: FakeParticipant, change: str
) -> None:
    trip_id = await trips.park_at(trips, "confirm")
    await trips.query(change)
    scheduler = trips.sagas._running().runtime.scheduler
    takeovers = "SELECT 1 FROM dockyard.saga_log WHERE entry->>'type' = 'TakenOver'"

    assert await trips.act("retry", trip_id) == "resumed"
    await scheduler._poll()

    assert trip_id not in scheduler.drivers
    assert await trips.query(takeovers) == []
    (listed,) = (await trips.get())["transactions"]
    assert "this replica cannot decode its input or a result: " in listed["waits_for"]
    await trips.query("UPDATE dockyard.saga_log SET at = at - interval '1 hour'")
    await until(lambda: trips.query(takeovers))


async def test_input_with_a_nul_character_is_an_invalid_request(settings: ServiceSettings) -> None:
    saga = new_saga()

    @saga.pivot
    async def publish(tx: Transaction, run: SagaRun[Note]) -> None: ...

    assert (await run_alone(settings, saga, r"only an escape: \u0000")).state == "completed"
    with pytest.raises(InvalidRequestError, match="NUL"):
        await run_alone(settings, saga, "a\0b")
