"""Tests of shipping holds (TCC): a held slot uses capacity but cannot be dispatched until it is confirmed."""

import asyncio

import pytest

from dockyard.errors import ConflictError
from shipping.domain import CarrierZoneCapacity, derive_shipment_id
from tests.integration.shipping.harness import TOTAL_CAPACITY, ShippingHarness, book, cancel, confirm, dispatch, hold


async def test_hold_uses_capacity_and_cannot_be_dispatched(shipping: ShippingHarness) -> None:
    assert await shipping.execute_for_codes(hold("t1")) == ["done"]
    assert (await shipping.status("t1"), await shipping.booked_parcels()) == ("held", 1)
    (outcome,) = await shipping.execute(dispatch("d1", derive_shipment_id("t1")))
    assert isinstance(outcome, ConflictError)


async def test_hold_lease_uses_the_database_clock(shipping: ShippingHarness) -> None:
    await shipping.execute(hold("t1", lease_ms=90_000), book("t2"))
    leases = await shipping.rows(
        "SELECT extract(epoch FROM lease_until - (SELECT created_at FROM barrier WHERE transaction_id = 't1'))::int"
        " FROM shipments ORDER BY transaction_id"
    )
    assert [row[0] for row in leases] == [90, None]


async def test_holding_the_last_slot_rejects_later_requests(shipping: ShippingHarness) -> None:
    assert (
        await shipping.execute_for_codes(*(hold(f"t{number}") for number in range(TOTAL_CAPACITY)))
        == ["done"] * TOTAL_CAPACITY
    )
    assert await shipping.execute_for_codes(hold("t8"), book("t9")) == ["no-capacity"] * 2
    assert await shipping.execute_for_codes(cancel("t1")) == ["done"]
    assert await shipping.execute_for_codes(hold("t10")) == ["done"]
    assert await shipping.booked_parcels() == TOTAL_CAPACITY


async def test_confirm_is_idempotent_and_allows_dispatch(shipping: ShippingHarness) -> None:
    hold_results = await shipping.execute(hold("t1"))
    assert await shipping.execute(confirm("t1")) == hold_results
    assert await shipping.execute(confirm("t1")) == hold_results
    assert (await shipping.status("t1"), await shipping.booked_parcels()) == ("released", 1)
    assert await shipping.execute_for_codes(dispatch("d1", derive_shipment_id("t1"))) == ["done"]
    assert await shipping.execute_for_codes(cancel("t1")) == ["already-dispatched"]


@pytest.mark.parametrize("confirmed_first", [True, False])
async def test_order_event_and_confirm_release_once_in_either_order(
    shipping: ShippingHarness, confirmed_first: bool
) -> None:
    hold_results = await shipping.execute(hold("t1"))
    if confirmed_first:
        assert await shipping.execute(confirm("t1")) == hold_results
    await shipping.confirm_orders("t1")
    assert await shipping.status("t1") == "released"
    assert await shipping.execute(confirm("t1")) == hold_results
    assert await shipping.execute_for_codes(dispatch("d1", derive_shipment_id("t1"))) == ["done"]
    await shipping.confirm_orders("t1")
    assert await shipping.status("t1") == "dispatched"


async def test_confirm_succeeds_after_dispatch(shipping: ShippingHarness) -> None:
    hold_results = await shipping.execute(hold("t1"))
    await shipping.confirm_orders("t1")
    await shipping.execute(dispatch("d1", derive_shipment_id("t1")))
    assert await shipping.execute(confirm("t1")) == hold_results
    assert await shipping.status("t1") == "dispatched"


async def test_batch_confirms_and_cancels_holds_independently(shipping: ShippingHarness) -> None:
    await shipping.execute(*(hold(f"t{number}") for number in range(3)), book("t3"))
    results = await shipping.execute_for_codes(confirm("t0"), cancel("t1"), hold("t9"), confirm("t8"), cancel("t3"))
    assert results == ["done", "done", "done", "hold-not-found", "done"]
    statuses = [await shipping.status(f"t{number}") for number in range(4)]
    assert statuses == ["released", "cancelled", "held", "cancelled"]
    assert await shipping.booked_parcels() == 3


async def test_concurrent_confirms_and_order_events_do_not_deadlock(shipping: ShippingHarness) -> None:
    await shipping.application.create_carrier("k", "tern", "Tern", [CarrierZoneCapacity("tern", "DE", 40)])
    names = [f"t{number:02}" for number in range(40)]
    await shipping.execute(*(hold(name) for name in names))
    results, _ = await asyncio.gather(
        shipping.execute_for_codes(*(confirm(name) for name in reversed(names))), shipping.confirm_orders(*names)
    )
    assert results == ["done"] * 40
    assert {await shipping.status(name) for name in names} == {"released"}
