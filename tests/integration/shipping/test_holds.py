"""Places that are held: nobody else has them, nobody sees them as booked, and who held too long asks."""

import asyncio

import pytest

from libs.kernel.errors import Conflict
from services.shipping.domain import Service, shipment_id_of
from tests.integration.shipping.running_shipping import (
    PLACES,
    RunningShipping,
    book,
    cancel,
    confirm,
    dispatch,
    hold,
)


async def test_a_held_place_is_taken_and_its_parcel_may_not_leave(shipping: RunningShipping) -> None:
    assert await shipping.told(hold("t1")) == ["done"]
    assert (await shipping.status("t1"), await shipping.booked()) == ("held", 1)
    (early,) = await shipping.execute(dispatch("d1", shipment_id_of("t1")))
    assert isinstance(early, Conflict)


async def test_a_hold_lasts_as_long_as_was_asked_by_the_clock_of_the_database(shipping: RunningShipping) -> None:
    await shipping.execute(hold("t1", lease_ms=90_000), book("t2"))
    leases = await shipping.rows(
        "SELECT extract(epoch FROM lease_until - (SELECT created_at FROM barrier WHERE transaction_id = 't1'))::int"
        " FROM shipments ORDER BY transaction_id"
    )
    assert [row[0] for row in leases] == [90, None]


async def test_who_holds_the_last_place_leaves_none_to_the_next(shipping: RunningShipping) -> None:
    assert await shipping.told(*(hold(f"t{number}") for number in range(PLACES))) == ["done"] * PLACES
    assert await shipping.told(hold("t8"), book("t9")) == ["no-capacity"] * 2
    assert await shipping.told(cancel("t1")) == ["done"]
    assert await shipping.told(hold("t10")) == ["done"]
    assert await shipping.booked() == PLACES


async def test_a_confirmed_hold_may_leave_and_is_confirmed_once(shipping: RunningShipping) -> None:
    held = await shipping.execute(hold("t1"))
    assert await shipping.execute(confirm("t1")) == held
    assert await shipping.execute(confirm("t1")) == held
    assert (await shipping.status("t1"), await shipping.booked()) == ("released", 1)
    assert await shipping.told(dispatch("d1", shipment_id_of("t1"))) == ["done"]
    assert await shipping.told(cancel("t1")) == ["already-dispatched"]


@pytest.mark.parametrize("confirmed_first", [True, False])
async def test_the_news_of_the_order_and_the_confirmation_release_once_in_either_order(
    shipping: RunningShipping, confirmed_first: bool
) -> None:
    held = await shipping.execute(hold("t1"))
    if confirmed_first:
        assert await shipping.execute(confirm("t1")) == held
    await shipping.confirm_orders("t1")
    assert await shipping.status("t1") == "released"
    assert await shipping.execute(confirm("t1")) == held
    assert await shipping.told(dispatch("d1", shipment_id_of("t1"))) == ["done"]
    await shipping.confirm_orders("t1")
    assert await shipping.status("t1") == "dispatched"


async def test_a_parcel_that_left_before_its_confirmation_came_is_confirmed(shipping: RunningShipping) -> None:
    held = await shipping.execute(hold("t1"))
    await shipping.confirm_orders("t1")
    await shipping.execute(dispatch("d1", shipment_id_of("t1")))
    assert await shipping.execute(confirm("t1")) == held
    assert await shipping.status("t1") == "dispatched"


async def test_a_batch_ends_each_hold_in_its_own_way(shipping: RunningShipping) -> None:
    await shipping.execute(*(hold(f"t{number}") for number in range(3)), book("t3"))
    told = await shipping.told(confirm("t0"), cancel("t1"), hold("t9"), confirm("t8"), cancel("t3"))
    assert told == ["done", "done", "done", "hold-not-found", "done"]
    statuses = [await shipping.status(f"t{number}") for number in range(4)]
    assert statuses == ["released", "cancelled", "held", "cancelled"]
    assert await shipping.booked() == 3


async def test_confirmations_and_the_news_of_their_orders_do_not_wait_in_a_circle(shipping: RunningShipping) -> None:
    await shipping.application.create_carrier("k", "tern", "Tern", [Service("tern", "DE", 40)])
    names = [f"t{number:02}" for number in range(40)]
    await shipping.execute(*(hold(name) for name in names))
    told, _ = await asyncio.gather(
        shipping.told(*(confirm(name) for name in reversed(names))), shipping.confirm_orders(*names)
    )
    assert told == ["done"] * 40
    assert {await shipping.status(name) for name in names} == {"released"}


# Who held too long asks.
