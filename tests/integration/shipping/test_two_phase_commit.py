"""Tests of shipment bookings under two-phase commit, and of the row locks that they hold."""

import asyncio
from datetime import date

from dockyard.errors import UnavailableError
from dockyard.participant.barrier import ExecutionMode
from dockyard.participant.command_options import CommandOptions
from shipping.domain import CarrierZoneCapacity, derive_shipment_id
from shipping.handlers import ShippingCommandResult
from tests.integration.participant.harness import POOL_SIZE, code
from tests.integration.shipping.harness import TOTAL_CAPACITY, ShippingHarness, book, dispatch, prepare

PREPARE_OPTIONS = CommandOptions(ExecutionMode.PREPARE)
T1_SHIPMENT_ID = derive_shipment_id("t1")


async def test_prepared_booking_is_visible_and_released_after_commit(shipping: ShippingHarness) -> None:
    result = await shipping.try_execute(prepare("t1"))
    assert isinstance(result, ShippingCommandResult)
    assert (result.shipment_id, result.ship_date) == (T1_SHIPMENT_ID, "2026-02-01")
    assert (await shipping.status("t1"), await shipping.booked_parcels()) == ("none", 0)
    assert await shipping.application.confirm("t1", PREPARE_OPTIONS) == result
    assert (await shipping.status("t1"), await shipping.booked_parcels()) == ("released", 1)
    assert await shipping.application.confirm("t1", PREPARE_OPTIONS) == result
    assert await shipping.execute_for_codes(dispatch("d1", T1_SHIPMENT_ID)) == ["done"]


async def test_duplicate_prepare_returns_the_same_shipment(shipping: ShippingHarness) -> None:
    await shipping.try_execute(prepare("t1"))
    assert await shipping.try_execute(prepare("t1")) == ShippingCommandResult(T1_SHIPMENT_ID)
    result = await shipping.application.confirm("t1", PREPARE_OPTIONS)
    assert await shipping.try_execute(prepare("t1")) == result
    assert (await shipping.booked_parcels(), await shipping.prepared.list_overdue(0.0, 10)) == (1, [])


async def test_prepare_is_rejected_when_capacity_is_exhausted(shipping: ShippingHarness) -> None:
    await shipping.execute(*(book(f"b{number}") for number in range(TOTAL_CAPACITY)))
    assert code(await shipping.try_execute(prepare("t1"))) == "no-capacity"
    assert await shipping.booked_parcels() == TOTAL_CAPACITY


async def test_prepared_booking_does_not_lock_later_days(shipping: ShippingHarness) -> None:
    await shipping.execute(book("b1"))
    await shipping.try_execute(prepare("t1"))
    locked = []
    lock_query = "SELECT FROM capacity_days WHERE ship_date = $1 FOR UPDATE SKIP LOCKED"
    for day in (date(2026, 2, 1), date(2026, 2, 2)):
        locked.append(not await shipping.rows(lock_query, day))
    assert locked == [True, False]


async def test_booking_waits_for_a_day_locked_by_a_prepare(shipping: ShippingHarness) -> None:
    await shipping.execute(book("b1"))
    await shipping.try_execute(prepare("t1"))
    async with asyncio.TaskGroup() as group:
        second = group.create_task(shipping.dispatcher.execute(prepare("t2")))
        await shipping.wait_for_lock_waiter()
        await shipping.application.confirm("t1", PREPARE_OPTIONS)
    assert second.result().ship_date == "2026-02-02"


async def test_prepare_lock_timeout_is_retriable(shipping: ShippingHarness) -> None:
    await shipping.try_execute(prepare("t1"))
    outcome = await shipping.try_execute(prepare("t2"))
    assert isinstance(outcome, UnavailableError)
    await shipping.application.cancel("t1", PREPARE_OPTIONS)
    assert isinstance(await shipping.try_execute(prepare("t2")), ShippingCommandResult)


async def test_waiting_prepares_leave_connections_for_commits(shipping: ShippingHarness) -> None:
    await shipping.try_execute(prepare("t0"))
    async with asyncio.TaskGroup() as group:
        waiting = [group.create_task(shipping.try_execute(prepare(f"t{number}"))) for number in range(1, POOL_SIZE + 2)]
        await shipping.wait_for_lock_waiter()
        await shipping.application.confirm("t0", PREPARE_OPTIONS)
        timed_out = [item for item in waiting if item.done() and isinstance(item.result(), UnavailableError)]
        assert not timed_out, "the confirmation got a connection only after a prepare had timed out"
        for item in waiting:
            item.cancel()
    assert await shipping.status("t0") == "released"


async def test_prepares_in_different_zones_do_not_block_each_other(shipping: ShippingHarness) -> None:
    await shipping.application.create_carrier("k", "tern", "Tern", [CarrierZoneCapacity("tern", "FR", 1)])
    results = [await shipping.try_execute(prepare("t1")), await shipping.try_execute(prepare("t2", zone="FR"))]
    assert all(isinstance(item, ShippingCommandResult) for item in results)
