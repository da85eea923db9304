"""Tests of the shipping service's handlers on a real database: capacity is booked and freed exactly once."""

import asyncio

import asyncpg
import pytest

from dockyard import ConflictError, ExecutionMode, RejectedError
from dockyard.context.unit_of_work import open_unit
from dockyard.db import find_schema_differences
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.registered_actions import ParticipantRuntime
from shipping.commands import Dispatch, dispatch
from shipping.main import service
from shipping.models import Base
from shop.actions import BOOK_SHIPMENT
from shop.shipping.v1.shipping_pb2 import BookShipment
from shop.topics import SHIPMENTS
from tests.framework.with_shop.shipping.harness import (
    TOTAL_CAPACITY,
    address,
    book,
    cancel,
    capacity_by_day,
    confirm,
    confirm_order,
    set_capacity,
    status,
)
from tests.support.event_delivery import read_outbox
from tests.support.running_service import RunningService, describe, together

IMMEDIATE, RESERVE, PREPARE = ExecutionMode.IMMEDIATE, ExecutionMode.RESERVE, ExecutionMode.PREPARE


async def test_models_match_the_migrations(shipping: RunningService) -> None:
    assert await find_schema_differences(shipping.url, Base.metadata, service.migrations) == []


@pytest.mark.parametrize("mode", [IMMEDIATE, RESERVE])
async def test_batch_fills_days_in_order_and_rejects_the_rest(
    shipping: RunningService, mode: ExecutionMode
) -> None:
    zones = ["DE", "AQ", "DE", "nowhere", "DE", "DE", "DE"]
    outcomes = await together(
        *(book(shipping, f"t{i}", zone, mode=mode) for i, zone in enumerate(zones))
    )

    days_or_errors = [
        getattr(outcome, "ship_date", None) or describe(outcome) for outcome in outcomes
    ]
    first, second = "2026-02-01", "2026-02-02"
    assert days_or_errors == [
        first,
        "zone-not-served",
        first,
        "invalid-request",
        second,
        second,
        "no-capacity",
    ]


async def test_freed_slot_can_be_booked_in_the_same_batch(shipping: RunningService) -> None:
    await together(*(book(shipping, f"t{number}") for number in range(TOTAL_CAPACITY)))

    assert list(map(describe, await together(book(shipping, "t9"), cancel(shipping, "t2")))) == [
        "done",
        "done",
    ]


async def test_transaction_has_only_one_shipment(shipping: RunningService) -> None:
    outcomes = await together(book(shipping, "t1"), book(shipping, "t1", step="second-parcel"))

    assert list(map(describe, outcomes)) == ["done", "invalid-request"]


@pytest.mark.parametrize(
    ("mode", "statuses"),
    [
        (IMMEDIATE, ["booked", "booked", "cancelled"]),
        (RESERVE, ["held", "released", "cancelled"]),
        (PREPARE, ["none", "released", "cancelled"]),
    ],
)
async def test_status_after_booking_confirm_and_compensation(
    shipping: RunningService, mode: ExecutionMode, statuses: list[str]
) -> None:
    for command, expected in zip((book, confirm, cancel), statuses, strict=True):
        await command(shipping, "t1", mode=mode)
        assert await status(shipping, "t1") == expected


@pytest.mark.parametrize(("mode", "expected"), [(RESERVE, "cancelled"), (PREPARE, "none")])
async def test_unconfirmed_booking_can_be_undone(
    shipping: RunningService, mode: ExecutionMode, expected: str
) -> None:
    await book(shipping, "t1", mode=mode)
    await cancel(shipping, "t1", mode=mode)

    assert await status(shipping, "t1") == expected


@pytest.mark.parametrize("mode", [IMMEDIATE, RESERVE])
async def test_dispatch_requires_a_confirmed_order_and_is_final(
    shipping: RunningService, mode: ExecutionMode
) -> None:
    request = Dispatch((await book(shipping, "t1", mode=mode)).shipment_id)
    with pytest.raises(ConflictError):
        await dispatch(request, key="d1")
    await confirm_order("t1")
    await dispatch(request, key="d1")
    await dispatch(request, key="d2")
    await confirm_order("t1")
    await confirm(shipping, "t1", mode=mode)

    assert list(map(describe, await together(cancel(shipping, "t1")))) == ["already-dispatched"]
    assert await status(shipping, "t1") == "dispatched"
    ((key, event),) = await read_outbox(service, SHIPMENTS)
    assert (key, event.order_id, event.shipment_id, event.carrier_id) == (
        "t1",
        "t1",
        request.shipment_id,
        "gull",
    )


async def test_order_confirmation_does_not_release_a_cancelled_booking(
    shipping: RunningService,
) -> None:
    await book(shipping, "t1")
    await cancel(shipping, "t1")
    await confirm_order("t1")

    assert await status(shipping, "t1") == "cancelled"


async def test_booking_on_another_replica_delays_only_its_zone(shipping: RunningService) -> None:
    await set_capacity("tern", FR=2)
    async with asyncio.TaskGroup() as group, open_unit(shipping.context) as unit:
        commands = [
            ActionCommand(BOOK_SHIPMENT, name, request=BookShipment(address=address()))
            for name in "ab"
        ]
        await shipping.context.get(ParticipantRuntime).execute_in_unit(unit, commands)
        german = group.create_task(book(shipping, "t1"))
        assert (await book(shipping, "t2", "FR")).carrier_id == "tern"
        assert not german.done()

    assert german.result().ship_date == "2026-02-02"


async def test_prepared_booking_delays_only_its_zone(shipping: RunningService) -> None:
    await set_capacity("tern", FR=2)
    await book(shipping, "t0")
    await book(shipping, "t1", mode=PREPARE)
    async with asyncio.TaskGroup() as group:
        german = group.create_task(book(shipping, "t2", mode=PREPARE))
        await book(shipping, "t3", "FR", mode=PREPARE)
        await shipping.wait_for_lock_waiter()
        await confirm(shipping, "t1", mode=PREPARE)

    assert german.result().ship_date == "2026-02-02"


async def test_changing_the_capacity_preserves_existing_bookings(shipping: RunningService) -> None:
    await together(*(book(shipping, f"t{number}") for number in range(3)))
    await set_capacity("gull", DE=1)
    with pytest.raises(RejectedError):
        await book(shipping, "t4")
    assert await capacity_by_day(shipping) == [("2026-02-01", 2, 2), ("2026-02-02", 1, 1)]

    await set_capacity("gull", DE=3)
    await book(shipping, "t5")
    assert await capacity_by_day(shipping) == [("2026-02-01", 3, 3), ("2026-02-02", 1, 3)]


async def test_check_constraint_prevents_overbooking(shipping: RunningService) -> None:
    await book(shipping, "t1")
    with pytest.raises(asyncpg.CheckViolationError):
        await shipping.rows("UPDATE capacity_days SET booked = booked + 2")


async def test_booking_is_cancelled_once_after_its_idempotency_records_are_purged(
    shipping: RunningService,
) -> None:
    booking = await book(shipping, "t1")
    await shipping.rows("INSERT INTO dockyard.barrier_purge_watermark VALUES ('t0', 't9')")
    results = []
    for _ in range(2):
        await shipping.rows("DELETE FROM dockyard.barrier")
        results.append(await cancel(shipping, "t1"))

    assert results == [booking, None]
    assert await status(shipping, "t1") == "cancelled"


async def test_compensation_of_another_step_does_not_cancel_an_old_booking(
    shipping: RunningService,
) -> None:
    await book(shipping, "t1")
    await shipping.rows("INSERT INTO dockyard.barrier_purge_watermark VALUES ('t0', 't9')")

    assert await cancel(shipping, "t1", step="second-parcel") is None
    assert await status(shipping, "t1") == "booked"


async def test_cancel_locks_the_zone_before_its_day_as_a_booking_does(
    shipping: RunningService,
) -> None:
    await book(shipping, "t1")
    async with (
        asyncio.TaskGroup() as group,
        shipping.locking("SELECT FROM carrier_zones FOR UPDATE"),
    ):
        group.create_task(cancel(shipping, "t1"))
        await shipping.wait_for_lock_waiter()
        await shipping.rows("SELECT FROM capacity_days FOR UPDATE NOWAIT")
