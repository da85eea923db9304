"""Shipping's handlers on a real database: a place is given once, given back once, and never given twice."""

import asyncio

import asyncpg
import pytest

from libs.kernel.errors import Conflict, Locked, Unavailable
from libs.participant.barrier import Entry, Key, Operation
from libs.participant.commands import Command
from libs.participant.terms import Terms
from libs.resilience.deadline import Deadline
from services.shipping.domain import Address, Service, shipment_id_of
from services.shipping.handlers import CreateCarrier, Done, Effect
from tests.integration.participant.insides import codes
from tests.integration.shipping.running_shipping import (
    DAYS_AHEAD,
    PER_DAY,
    PLACES,
    RunningShipping,
    book,
    cancel,
    confirm,
    dispatch,
    hold,
)


async def test_a_batch_fills_the_days_in_order_and_refuses_only_who_comes_too_late(shipping: RunningShipping) -> None:
    outcomes = await shipping.execute(*(book(f"t{number}") for number in range(5)))
    assert codes(outcomes) == ["done"] * 4 + ["no-capacity"]
    days = [outcome.ship_date for outcome in outcomes if isinstance(outcome, Done)]
    assert days == ["2026-02-01", "2026-02-01", "2026-02-02", "2026-02-02"]
    assert await shipping.booked() == DAYS_AHEAD * PER_DAY


async def test_an_unserved_zone_is_refused_without_harm_to_its_neighbours(shipping: RunningShipping) -> None:
    assert codes(await shipping.execute(book("t1"), book("t2", zone="AQ"))) == ["done", "zone-not-served"]


async def test_a_place_given_back_is_taken_in_the_same_batch(shipping: RunningShipping) -> None:
    await shipping.execute(*(book(f"t{number}") for number in range(PLACES)))
    assert await shipping.told(book("t9"), cancel("t2")) == ["done", "done"]
    assert await shipping.booked() == PLACES


async def test_a_parcel_leaves_only_after_its_order_is_confirmed_and_then_stays_gone(shipping: RunningShipping) -> None:
    await shipping.execute(book("t1"))
    (early,) = await shipping.execute(dispatch("d1", shipment_id_of("t1")))
    assert isinstance(early, Conflict)
    await shipping.confirm_orders("t1")
    assert codes(await shipping.execute(dispatch("d2", shipment_id_of("t1")))) == ["done"]
    assert codes(await shipping.execute(cancel("t1"))) == ["already-dispatched"]
    assert await shipping.booked() == 1


async def test_a_confirmation_does_not_wake_a_cancelled_booking(shipping: RunningShipping) -> None:
    await shipping.execute(book("t1"))
    await shipping.execute(cancel("t1"))
    await shipping.confirm_orders("t1")
    (outcome,) = await shipping.execute(dispatch("d1", shipment_id_of("t1")))
    assert isinstance(outcome, Conflict)


async def test_batches_that_give_back_and_take_at_once_do_not_wait_in_a_circle(shipping: RunningShipping) -> None:
    carriers = ("gull", "tern")
    async with shipping.handlers.units.open() as unit:
        for carrier_id in carriers:
            zones = [Service(carrier_id, zone, 10) for zone in ("DE", "FR")]
            await unit.shipping.create_carrier(carrier_id, carrier_id, zones)
    first = [f"a{number}" for number in range(20)]
    second = [f"b{number}" for number in range(20)]
    await shipping.execute(*(book(one, zone) for one, zone in zip(first, ("DE", "FR") * 10, strict=True)))
    await shipping.execute(*(book(one, zone) for one, zone in zip(second, ("FR", "DE") * 10, strict=True)))
    left = [*(cancel(one) for one in first), *(book(f"c{number}", "FR") for number in range(5))]
    right = [*(cancel(one) for one in reversed(second)), *(book(f"d{number}") for number in range(5))]
    told = await asyncio.gather(shipping.told(*left), shipping.told(*right))
    assert list(told) == [["done"] * 25] * 2
    assert await shipping.booked() == 10


async def test_who_books_while_another_does_gets_the_place_after_that_one(shipping: RunningShipping) -> None:
    await shipping.execute(book("t0"))
    assert await shipping.overlapping(book("t1"), book("t2")) == ["done", "done"]
    taken = await shipping.rows("SELECT ship_date::text, booked FROM capacity_days ORDER BY ship_date")
    assert [tuple(row) for row in taken] == [("2026-02-01", 2), ("2026-02-02", 1)]


async def test_who_ends_a_booking_while_another_does_finds_it_ended(shipping: RunningShipping) -> None:
    await shipping.execute(hold("t1"), hold("t2"))
    assert await shipping.overlapping(cancel("t1"), confirm("t1")) == ["done", "done"]
    assert await shipping.overlapping(confirm("t2"), cancel("t2")) == ["done", "done"]
    assert ([await shipping.status(one) for one in ("t1", "t2")], await shipping.booked()) == (["cancelled"] * 2, 0)


async def test_days_that_somebody_keeps_hold_up_only_their_zone(shipping: RunningShipping) -> None:
    more = CreateCarrier("tern", "Tern", (Service("tern", "FR", PER_DAY),))
    await shipping.execute(Command(Entry(Key("key:t", "create-carrier", Operation.DO), b"t"), more), book("t0"))
    async with asyncio.TaskGroup() as group, shipping.handlers.units.open() as unit:
        await shipping.handlers.execute_in(unit, [book("t1")])
        wanted = (book("t2"), book("t3", zone="FR"), cancel("t0"))
        german, french, back = (group.create_task(shipping.role.execute(command)) for command in wanted)
        assert (await french).carrier_id == "tern"
        await shipping.until_somebody_waits()
        assert not german.done() and not back.done()
    assert (german.result().carrier_id, await shipping.booked()) == ("gull", 3)


async def test_who_does_not_wait_is_told_what_is_locked_and_nothing_happened(shipping: RunningShipping) -> None:
    await shipping.execute(book("t0"))
    async with shipping.handlers.units.open() as unit:
        await shipping.handlers.execute_in(unit, [book("t1")])
        for command in (book("t2"), cancel("t0")):
            with pytest.raises(Locked) as locked:
                await shipping.role.execute(command, Terms(waits=False))
            assert locked.value.row == "DE"
    assert (await shipping.status("t0"), await shipping.booked()) == ("booked", 2)
    assert await shipping.execute(cancel("t2")) == [Done()]
    assert await shipping.told(book("t2"), cancel("t0")) == ["already-compensated", "done"]


async def test_a_command_whose_time_is_over_when_its_turn_comes_is_not_executed(shipping: RunningShipping) -> None:
    with pytest.raises(Unavailable) as late:
        await shipping.application.book(
            "t1", Address("Ada", "Quay 1", "Hamburg", "20457", "DE"), 1, Terms(deadline=Deadline(0.0))
        )
    assert (late.value.code, await shipping.booked()) == ("deadline-exceeded", 0)


async def test_a_promise_that_is_lowered_keeps_the_places_that_were_given(shipping: RunningShipping) -> None:
    await shipping.execute(book("t1"), book("t2"), book("t3"))
    assert await shipping.told(promise("less", 1), book("t4")) == ["done", "no-capacity"]
    assert await promised(shipping) == [("2026-02-01", 2, 2), ("2026-02-02", 1, 1)]
    assert await shipping.told(promise("more", 3)) == ["done"]
    assert await shipping.told(book("t6")) == ["done"]
    assert await promised(shipping) == [("2026-02-01", 3, 3), ("2026-02-02", 1, 3)]


async def test_no_day_can_hold_more_than_was_promised_whoever_writes_it(shipping: RunningShipping) -> None:
    await shipping.execute(book("t1"))
    with pytest.raises(asyncpg.CheckViolationError):
        await shipping.rows("UPDATE capacity_days SET booked = booked + 2")
    with pytest.raises(asyncpg.CheckViolationError):
        await shipping.rows("UPDATE capacity_days SET capacity = 0")


def promise(key: str, parcels_per_day: int) -> Command[Effect]:
    carrier = CreateCarrier("gull", "Gull", (Service("gull", "DE", parcels_per_day),))
    return Command(Entry(Key(f"key:{key}", "create-carrier", Operation.DO), b""), carrier)


async def promised(shipping: RunningShipping) -> list[tuple[str, int, int]]:
    """Each day with what is booked and what is promised."""
    rows = await shipping.rows("SELECT ship_date::text, booked, capacity FROM capacity_days ORDER BY ship_date")
    return [tuple(row) for row in rows]
