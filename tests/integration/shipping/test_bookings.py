"""Tests of the shipping service's handlers on a real database: capacity is booked and freed exactly once."""

import asyncio

import asyncpg
import pytest

from dockyard.errors import ConflictError, LockTimeoutError, UnavailableError
from dockyard.participant.barrier import BarrierClaimRequest, BarrierKey, Operation
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.commands import ParticipantCommand
from dockyard.resilience.deadline import Deadline
from shipping.domain import Address, CarrierZoneCapacity, derive_shipment_id
from shipping.handlers import CreateCarrier, ShippingAction, ShippingCommandResult
from tests.integration.participant.harness import codes
from tests.integration.shipping.harness import (
    BOOKING_WINDOW_DAYS,
    PARCELS_PER_DAY,
    TOTAL_CAPACITY,
    ShippingHarness,
    book,
    cancel,
    confirm,
    dispatch,
    hold,
)


async def test_batch_fills_days_in_order_and_rejects_the_overflow(shipping: ShippingHarness) -> None:
    outcomes = await shipping.execute(*(book(f"t{number}") for number in range(5)))
    assert codes(outcomes) == ["done"] * 4 + ["no-capacity"]
    days = [outcome.ship_date for outcome in outcomes if isinstance(outcome, ShippingCommandResult)]
    assert days == ["2026-02-01", "2026-02-01", "2026-02-02", "2026-02-02"]
    assert await shipping.booked_parcels() == BOOKING_WINDOW_DAYS * PARCELS_PER_DAY


async def test_unserved_zone_does_not_fail_its_batch(shipping: ShippingHarness) -> None:
    assert codes(await shipping.execute(book("t1"), book("t2", zone="AQ"))) == ["done", "zone-not-served"]


async def test_freed_slot_can_be_booked_in_the_same_batch(shipping: ShippingHarness) -> None:
    await shipping.execute(*(book(f"t{number}") for number in range(TOTAL_CAPACITY)))
    assert await shipping.execute_for_codes(book("t9"), cancel("t2")) == ["done", "done"]
    assert await shipping.booked_parcels() == TOTAL_CAPACITY


async def test_dispatch_requires_a_confirmed_order_and_is_final(shipping: ShippingHarness) -> None:
    await shipping.execute(book("t1"))
    (outcome,) = await shipping.execute(dispatch("d1", derive_shipment_id("t1")))
    assert isinstance(outcome, ConflictError)
    await shipping.confirm_orders("t1")
    assert codes(await shipping.execute(dispatch("d2", derive_shipment_id("t1")))) == ["done"]
    assert codes(await shipping.execute(cancel("t1"))) == ["already-dispatched"]
    assert await shipping.booked_parcels() == 1


async def test_order_confirmation_does_not_release_a_cancelled_booking(shipping: ShippingHarness) -> None:
    await shipping.execute(book("t1"))
    await shipping.execute(cancel("t1"))
    await shipping.confirm_orders("t1")
    (outcome,) = await shipping.execute(dispatch("d1", derive_shipment_id("t1")))
    assert isinstance(outcome, ConflictError)


async def test_concurrent_cancel_and_book_batches_do_not_deadlock(shipping: ShippingHarness) -> None:
    carriers = ("gull", "tern")
    async with shipping.handler.units.open() as unit:
        for carrier_id in carriers:
            zones = [CarrierZoneCapacity(carrier_id, zone, 10) for zone in ("DE", "FR")]
            await unit.shipping.create_carrier(carrier_id, carrier_id, zones)
    first = [f"a{number}" for number in range(20)]
    second = [f"b{number}" for number in range(20)]
    await shipping.execute(
        *(book(transaction_id, zone) for transaction_id, zone in zip(first, ("DE", "FR") * 10, strict=True))
    )
    await shipping.execute(
        *(book(transaction_id, zone) for transaction_id, zone in zip(second, ("FR", "DE") * 10, strict=True))
    )
    left = [*(cancel(transaction_id) for transaction_id in first), *(book(f"c{number}", "FR") for number in range(5))]
    right = [
        *(cancel(transaction_id) for transaction_id in reversed(second)),
        *(book(f"d{number}") for number in range(5)),
    ]
    results = await asyncio.gather(shipping.execute_for_codes(*left), shipping.execute_for_codes(*right))
    assert list(results) == [["done"] * 25] * 2
    assert await shipping.booked_parcels() == 10


async def test_overlapping_bookings_are_serialised(shipping: ShippingHarness) -> None:
    await shipping.execute(book("t0"))
    assert await shipping.execute_overlapping(book("t1"), book("t2")) == ["done", "done"]
    rows = await shipping.rows("SELECT ship_date::text, booked FROM capacity_days ORDER BY ship_date")
    assert [tuple(row) for row in rows] == [("2026-02-01", 2), ("2026-02-02", 1)]


async def test_overlapping_confirm_and_cancel_are_serialised(shipping: ShippingHarness) -> None:
    await shipping.execute(hold("t1"), hold("t2"))
    assert await shipping.execute_overlapping(cancel("t1"), confirm("t1")) == ["done", "done"]
    assert await shipping.execute_overlapping(confirm("t2"), cancel("t2")) == ["done", "done"]
    assert (
        [await shipping.status(transaction_id) for transaction_id in ("t1", "t2")],
        await shipping.booked_parcels(),
    ) == (["cancelled"] * 2, 0)


async def test_locked_days_block_only_their_zone(shipping: ShippingHarness) -> None:
    carrier = CreateCarrier("tern", "Tern", (CarrierZoneCapacity("tern", "FR", PARCELS_PER_DAY),))
    await shipping.execute(
        ParticipantCommand(BarrierClaimRequest(BarrierKey("key:t", "create-carrier", Operation.DO), b"t"), carrier),
        book("t0"),
    )
    async with asyncio.TaskGroup() as group, shipping.handler.units.open() as unit:
        await shipping.handler.execute_in_unit(unit, [book("t1")])
        commands = (book("t2"), book("t3", zone="FR"), cancel("t0"))
        german, french, cancellation = (group.create_task(shipping.dispatcher.execute(command)) for command in commands)
        assert (await french).carrier_id == "tern"
        await shipping.wait_for_lock_waiter()
        assert not german.done() and not cancellation.done()
    assert (german.result().carrier_id, await shipping.booked_parcels()) == ("gull", 3)


async def test_no_wait_command_reports_the_locked_row_and_has_no_effect(shipping: ShippingHarness) -> None:
    await shipping.execute(book("t0"))
    async with shipping.handler.units.open() as unit:
        await shipping.handler.execute_in_unit(unit, [book("t1")])
        for command in (book("t2"), cancel("t0")):
            with pytest.raises(LockTimeoutError) as exc_info:
                await shipping.dispatcher.execute(command, CommandOptions(wait_for_locks=False))
            assert exc_info.value.row == "DE"
    assert (await shipping.status("t0"), await shipping.booked_parcels()) == ("booked", 2)
    assert await shipping.execute(cancel("t2")) == [ShippingCommandResult()]
    assert await shipping.execute_for_codes(book("t2"), cancel("t0")) == ["already-compensated", "done"]


async def test_command_past_its_deadline_is_not_executed(shipping: ShippingHarness) -> None:
    with pytest.raises(UnavailableError) as exc_info:
        await shipping.application.book(
            "t1", Address("Ada", "Quay 1", "Hamburg", "20457", "DE"), 1, CommandOptions(deadline=Deadline(0.0))
        )
    assert (exc_info.value.code, await shipping.booked_parcels()) == ("deadline-exceeded", 0)


async def test_lowering_capacity_preserves_existing_bookings(shipping: ShippingHarness) -> None:
    await shipping.execute(book("t1"), book("t2"), book("t3"))
    assert await shipping.execute_for_codes(set_capacity("less", 1), book("t4")) == ["done", "no-capacity"]
    assert await capacity_by_day(shipping) == [("2026-02-01", 2, 2), ("2026-02-02", 1, 1)]
    assert await shipping.execute_for_codes(set_capacity("more", 3)) == ["done"]
    assert await shipping.execute_for_codes(book("t6")) == ["done"]
    assert await capacity_by_day(shipping) == [("2026-02-01", 3, 3), ("2026-02-02", 1, 3)]


async def test_check_constraint_prevents_overbooking(shipping: ShippingHarness) -> None:
    await shipping.execute(book("t1"))
    with pytest.raises(asyncpg.CheckViolationError):
        await shipping.rows("UPDATE capacity_days SET booked = booked + 2")
    with pytest.raises(asyncpg.CheckViolationError):
        await shipping.rows("UPDATE capacity_days SET capacity = 0")


def set_capacity(key: str, parcels_per_day: int) -> ParticipantCommand[ShippingAction]:
    carrier = CreateCarrier("gull", "Gull", (CarrierZoneCapacity("gull", "DE", parcels_per_day),))
    return ParticipantCommand(
        BarrierClaimRequest(BarrierKey(f"key:{key}", "create-carrier", Operation.DO), b""), carrier
    )


async def capacity_by_day(shipping: ShippingHarness) -> list[tuple[str, int, int]]:
    """Return (date, booked parcels, capacity) for each shipping day."""
    rows = await shipping.rows("SELECT ship_date::text, booked, capacity FROM capacity_days ORDER BY ship_date")
    return [tuple(row) for row in rows]
