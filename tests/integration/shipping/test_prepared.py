"""Bookings that are prepared: nobody sees them before their commit, and an outcome comes once."""

import asyncio
from datetime import date

from libs.kernel.errors import Unavailable
from libs.participant.barrier import ExecutionMode
from libs.participant.terms import Terms
from services.shipping.domain import Service, shipment_id_of
from services.shipping.handlers import Done
from tests.integration.participant.insides import CONNECTIONS, code
from tests.integration.shipping.running_shipping import (
    PLACES,
    RunningShipping,
    book,
    dispatch,
    prepare,
)

PREPARED = Terms(ExecutionMode.PREPARE)
T1 = shipment_id_of("t1")


async def test_a_prepared_booking_is_seen_once_it_is_committed_and_may_leave(shipping: RunningShipping) -> None:
    answered = await shipping.have(prepare("t1"))
    assert isinstance(answered, Done)
    assert (answered.shipment_id, answered.ship_date) == (T1, "2026-02-01")
    assert (await shipping.status("t1"), await shipping.booked()) == ("none", 0)
    assert await shipping.application.confirm("t1", PREPARED) == answered
    assert (await shipping.status("t1"), await shipping.booked()) == ("released", 1)
    assert await shipping.application.confirm("t1", PREPARED) == answered
    assert await shipping.told(dispatch("d1", T1)) == ["done"]


async def test_a_repeated_prepare_is_answered_with_the_same_shipment(shipping: RunningShipping) -> None:
    await shipping.have(prepare("t1"))
    assert await shipping.have(prepare("t1")) == Done(T1)
    done = await shipping.application.confirm("t1", PREPARED)
    assert await shipping.have(prepare("t1")) == done
    assert (await shipping.booked(), await shipping.prepared.overdue(0.0, 10)) == (1, [])


async def test_when_every_place_is_taken_a_prepare_is_refused(shipping: RunningShipping) -> None:
    await shipping.execute(*(book(f"b{number}") for number in range(PLACES)))
    assert code(await shipping.have(prepare("t1"))) == "no-capacity"
    assert await shipping.booked() == PLACES


async def test_a_prepared_booking_locks_no_day_behind_the_one_it_needs(shipping: RunningShipping) -> None:
    await shipping.execute(book("b1"))
    await shipping.have(prepare("t1"))
    locked = []
    free = "SELECT FROM capacity_days WHERE ship_date = $1 FOR UPDATE SKIP LOCKED"
    for day in (date(2026, 2, 1), date(2026, 2, 2)):
        locked.append(not await shipping.rows(free, day))
    assert locked == [True, False]


async def test_who_needs_the_day_of_a_prepared_booking_waits_for_its_outcome(shipping: RunningShipping) -> None:
    await shipping.execute(book("b1"))
    await shipping.have(prepare("t1"))
    async with asyncio.TaskGroup() as group:
        second = group.create_task(shipping.role.execute(prepare("t2")))
        await shipping.until_somebody_waits()
        await shipping.application.confirm("t1", PREPARED)
    assert second.result().ship_date == "2026-02-02"


async def test_who_waits_too_long_is_told_that_nothing_happened(shipping: RunningShipping) -> None:
    await shipping.have(prepare("t1"))
    told = await shipping.have(prepare("t2"))
    assert isinstance(told, Unavailable)
    await shipping.application.cancel("t1", PREPARED)
    assert isinstance(await shipping.have(prepare("t2")), Done)


async def test_prepares_that_wait_leave_connections_to_who_could_end_them(shipping: RunningShipping) -> None:
    await shipping.have(prepare("t0"))
    async with asyncio.TaskGroup() as group:
        waiting = [group.create_task(shipping.have(prepare(f"t{number}"))) for number in range(1, CONNECTIONS + 2)]
        await shipping.until_somebody_waits()
        await shipping.application.confirm("t0", PREPARED)
        timed_out = [one for one in waiting if one.done() and isinstance(one.result(), Unavailable)]
        assert not timed_out, "the confirmation got a connection only after a prepare had timed out"
        for one in waiting:
            one.cancel()
    assert await shipping.status("t0") == "released"


async def test_prepares_of_two_zones_do_not_meet(shipping: RunningShipping) -> None:
    await shipping.application.create_carrier("k", "tern", "Tern", [Service("tern", "FR", 1)])
    prepared = [await shipping.have(prepare("t1")), await shipping.have(prepare("t2", zone="FR"))]
    assert all(isinstance(one, Done) for one in prepared)
