"""Sagas on the public API: typed results, compensation, local steps, recovery and waiting."""

import asyncio
from dataclasses import dataclass

import httpx
import pytest
from fastapi import Security

from dockyard import (
    ExternalCall,
    NotFoundError,
    RejectedError,
    Saga,
    SagaRun,
    Service,
    ServiceSettings,
    Transaction,
    anonymous,
)
from dockyard.errors import StartupError
from dockyard.saga import Failure
from tests.framework.saga.trips import (
    ARRIVAL,
    RESERVE_ROOM,
    FakeParticipant,
    Reservation,
    RoomRequest,
    TripRequest,
    Trips,
)
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

CONFIRMED = ["award", "confirm 200 2030 20"]
FULL = RejectedError("no room is free", code="hotel-full")


@dataclass
class Transfer:
    amount: int


async def test_one_process_saga_needs_only_a_database(settings: ServiceSettings) -> None:
    service = Service("bank")
    transfer = Saga("transfer", input=Transfer)
    calls: list[str] = []

    @transfer.local(compensate=False)
    async def quote(tx: Transaction, run: SagaRun[Transfer]) -> Transfer:
        return Transfer(run.input.amount + 1)

    @transfer.external()
    async def debit(call: ExternalCall, run: SagaRun[Transfer]) -> None:
        calls.append(f"debit {run[quote].amount}")

    @debit.compensate
    async def refund(call: ExternalCall, run: SagaRun[Transfer], result: None) -> None:
        calls.append(f"refund {run.failure.code}")

    @transfer.local(compensate=False)
    async def check(tx: Transaction, run: SagaRun[Transfer]) -> None:
        if run.input.amount > 100:
            raise RejectedError("the amount is too high", code="over-limit")

    sagas = service.coordinator(transfer)

    @service.app.post("/transfers", dependencies=[Security(anonymous)])
    async def create(body: Transfer) -> str:
        async with service.transaction() as tx:
            transfer_id = tx.new_id("transfer")
            sagas.start(tx, transfer, transfer_id, body)
        return (await sagas.wait(transfer_id, WAIT_TIMEOUT_SECONDS)).state

    client = httpx.AsyncClient(transport=httpx.ASGITransport(service.app), base_url="http://bank")
    async with service.running(settings.model_copy(update={"peers": {}})), client:
        states = [
            (await client.post("/transfers", json={"amount": amount})).json() for amount in (5, 500)
        ]

    assert states == ["completed", "compensated"]
    assert calls == ["debit 6", "debit 501", "refund over-limit"]


@pytest.mark.parametrize(
    ("variant", "commands"),
    [
        ("booking", ["do reserve-room", "do send-voucher"]),
        ("tcc", ["do reserve-room", "confirm reserve-room", "do send-voucher"]),
        ("two_phase", ["do reserve-room", "confirm reserve-room", "do send-voucher"]),
    ],
)
async def test_results_keep_their_types_in_every_protocol(
    trips: Trips, hotels: FakeParticipant, variant: str, commands: list[str]
) -> None:
    trip_id = await trips.start(getattr(trips, variant))

    status = await trips.wait(trip_id)

    assert (status.state, status.failure, status[trips.room]) == (
        "completed",
        None,
        Reservation(200, ARRIVAL),
    )
    assert (await trips.wait(trip_id))[trips.room] == Reservation(200, ARRIVAL), (
        "as read from the log"
    )
    assert await trips.effects(trip_id) == CONFIRMED
    assert hotels.reached == commands
    needing_compensation = [
        command.step for command in hotels.commands if command.needs_compensation
    ]
    assert needing_compensation == (["reserve-room"] if variant == "booking" else [])
    assert {command.coordinator for command in hotels.commands} == {"trips"}
    assert hotels.effects[trip_id] == {"reserve-room": True, "send-voucher": True}


async def test_rejection_compensates_in_reverse_order_and_then_reports_the_failure(
    trips: Trips, hotels: FakeParticipant
) -> None:
    hotels.errors["do reserve-room"] = FULL
    trip_id = await trips.start()

    status = await trips.wait(trip_id)

    assert (status.state, status.failure) == (
        "compensated",
        Failure("hotel-full", "no room is free"),
    )
    assert await trips.effects(trip_id) == ["award", "revoke 20", "fail hotel-full"]
    assert trips.room not in status


@pytest.mark.parametrize(
    ("error", "code"), [(FULL, "hotel-full"), (ValueError("a bug"), "internal")]
)
async def test_failed_local_step_leaves_no_write_and_is_not_compensated(
    trips: Trips, error: Exception, code: str
) -> None:
    trips.errors["award"] = error

    trip_id = await trips.run("compensated")

    assert await trips.effects(trip_id) == [f"fail {code}"]


async def test_rejected_pivot_leaves_no_write_and_no_decision_to_commit(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trips.errors["confirm"] = RejectedError("the trip is too expensive", code="over-budget")

    trip_id = await trips.run("compensated")

    assert await trips.effects(trip_id) == ["award", "revoke 20", "fail over-budget"]
    assert hotels.effects[trip_id] == {}
    assert await trips.query("SELECT decision FROM dockyard.sagas") == ["abort"]


async def test_concurrent_sagas_each_take_effect_once(trips: Trips) -> None:
    trip_ids = await asyncio.gather(*(trips.start(nights=nights) for nights in range(1, 31)))

    await asyncio.gather(*map(trips.wait, trip_ids))

    assert [await trips.effects(trip_id) for trip_id in trip_ids] == [
        ["award", f"confirm {100 * nights} 2030 {10 * nights}"] for nights in range(1, 31)
    ]


async def test_recovery_repeats_no_local_effect_and_restores_its_result(
    settings: ServiceSettings, hotels: FakeParticipant
) -> None:
    reserving = hotels.pause("do reserve-room")
    async with Trips().running(settings) as first:
        trip_id = await first.start()
        await hotels.until_reached("do reserve-room")
        asyncio.get_running_loop().call_soon(reserving.set)
    async with Trips().running(settings, background_tasks=False) as stopped:
        # As after a crash between each commit and its entry.
        await stopped.query("DELETE FROM dockyard.saga_log WHERE seq > 1")

    async with Trips().running(settings) as second:
        assert (await second.wait(trip_id)).state == "completed"
        assert await second.effects(trip_id) == CONFIRMED


async def test_pivot_is_rolled_back_if_its_log_entries_are_fenced_off(trips: Trips) -> None:
    confirming = trips.pause("confirm")
    trip_id = await trips.start()
    await trips.until_reached("confirm")
    await trips.query(
        """INSERT INTO dockyard.saga_log SELECT saga_id, max(seq) + 1, now(), '{"type": "Parked", "reason": ""}'
             FROM dockyard.saga_log GROUP BY saga_id"""
    )

    confirming.set()

    async def has_stopped() -> bool:
        return trip_id not in trips.sagas._running().runtime.scheduler.drivers

    await until(has_stopped)
    assert await trips.effects(trip_id) == ["award"]
    assert await trips.query("SELECT decision FROM dockyard.sagas") == [""]


async def test_sensitive_fields_are_erased_when_the_saga_ends(
    trips: Trips, hotels: FakeParticipant
) -> None:
    reserving = hotels.pause("do reserve-room")
    trip_id = await trips.start()
    assert await trips.query("SELECT input FROM dockyard.sagas") == [
        {"nights": 2, "passport": "P-123"}
    ]

    reserving.set()
    await trips.wait(trip_id)

    assert await trips.query("SELECT input FROM dockyard.sagas") == [{"nights": 2}]


async def test_starting_an_existing_saga_does_nothing(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.run("completed")

    await trips.start(saga_id=trip_id)
    await trips.run("completed")

    assert [command.transaction_id for command in hotels.commands].count(trip_id) == 2


async def test_saga_of_a_rolled_back_transaction_does_not_exist(trips: Trips) -> None:
    trip_id = trips.service.context.ids.new("trip")

    async def start_and_fail() -> None:
        async with trips.service.transaction() as tx:
            trips.sagas.start(tx, trips.booking, trip_id, TripRequest())
            await tx.unit.flush()
            raise FULL

    with pytest.raises(RejectedError):
        await start_and_fail()
    with pytest.raises(NotFoundError):
        await trips.wait(trip_id)


async def test_start_rejects_ids_that_could_not_be_purged_or_resolved(trips: Trips) -> None:
    trip_id = trips.service.context.ids.new("trip")
    for saga, saga_id in (
        (trips.booking, "trip-1"),
        (trips.booking, f"{trip_id}/a b"),
        (trips.tcc, f"{trip_id}/2"),
    ):
        with pytest.raises(ValueError, match="suffix"):
            await trips.start(saga, saga_id)


async def test_later_saga_undoes_the_actions_of_the_same_transaction(
    trips: Trips, hotels: FakeParticipant
) -> None:
    trip_id = await trips.run("completed")

    await trips.run("completed", trips.cancellation, f"{trip_id}/cancel")

    assert hotels.effects[trip_id] == {}
    assert await trips.effects(trip_id) == [*CONFIRMED, "mark-cancelled"]


async def test_timeout_or_shutdown_ends_a_wait(trips: Trips, hotels: FakeParticipant) -> None:
    hotels.pause("do reserve-room")
    assert (await trips.sagas.wait(await trips.start(), 0)).state == "running"
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
        waiting = group.create_task(
            trips.sagas.wait(await trips.start(), 10 * WAIT_TIMEOUT_SECONDS)
        )
        await hotels.until_reached("do reserve-room", 2)
        for hook in trips.service.registry.context.lifecycle.shutdown_hooks:
            hook()

    assert waiting.result().state == "running"
    hotels.release_all()


async def test_call_runs_an_action_without_a_saga(trips: Trips) -> None:
    assert await trips.sagas.call(RESERVE_ROOM, "t1", RoomRequest(3)) == Reservation(300, ARRIVAL)
    assert await trips.query("SELECT 1 FROM dockyard.sagas") == []


@pytest.mark.parametrize(
    ("peers", "problem"),
    [
        (
            {"hotels": "127.0.0.1:1"},
            "the address of maps is unknown: add it to .* `external_peers`",
        ),
        (
            {"hotels": "127.0.0.1:1", "maps": "maps.example"},
            "the address of maps must start with http:// or https://",
        ),
        (
            {"hotels": "http://127.0.0.1:1", "maps": "https://maps.example"},
            "the address is an HTTP URL",
        ),
    ],
)
async def test_service_does_not_start_without_usable_peer_addresses(
    settings: ServiceSettings, peers: dict[str, str], problem: str
) -> None:
    service = Trips().service
    service.http_client("maps")
    with pytest.raises(StartupError, match=problem):
        async with service.running(settings.model_copy(update={"peers": peers})):
            pass
