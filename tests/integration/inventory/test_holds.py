"""Tests of stock holds (TCC): held stock is unavailable to other orders but not yet sold."""

import asyncio

from dockyard.participant.barrier import ExecutionMode
from dockyard.participant.command_options import CommandOptions
from inventory.handlers import InventoryCommandResult
from tests.integration.inventory.harness import (
    InventoryHarness,
    build_lines,
    confirm,
    create_products,
    deduct,
    hold,
    restock,
    result_with,
)
from tests.integration.participant.harness import LEASE_MS


async def test_held_stock_is_neither_on_hand_nor_sold(inventory: InventoryHarness) -> None:
    assert await inventory.execute(hold("t1", lamp=2)) == [result_with(lamp=2)]
    assert (await inventory.status("t1"), await inventory.stock_levels("lamp")) == ("held", (8, 2, 0))


async def test_hold_lease_uses_the_database_clock(inventory: InventoryHarness) -> None:
    await inventory.execute(hold("t1", lease_ms=90_000, lamp=1), deduct("t2", lamp=1))
    for transaction_id, options in (
        ("t3", CommandOptions(ExecutionMode.RESERVE, 30_000)),
        ("t4", CommandOptions(ExecutionMode.RESERVE)),
    ):
        await inventory.application.deduct(transaction_id, build_lines(lamp=1), options)
    leases = await inventory.rows(
        "SELECT extract(epoch FROM lease_until - deducted_at)::int FROM deductions ORDER BY transaction_id"
    )
    assert [row[0] for row in leases] == [90, None, 30, LEASE_MS // 1000]


async def test_holding_the_last_unit_rejects_later_requests(inventory: InventoryHarness) -> None:
    assert await inventory.execute_for_codes(hold("t1", rope=1), hold("t2", rope=1), deduct("t3", rope=1)) == [
        "done",
        "out-of-stock",
        "out-of-stock",
    ]
    assert await inventory.execute_for_codes(restock("t1"), hold("t4", rope=1)) == ["done", "done"]
    assert await inventory.stock_levels("rope") == (0, 1, 0)


async def test_all_lines_are_held_or_none(inventory: InventoryHarness) -> None:
    assert await inventory.execute_for_codes(hold("t1", lamp=2, rope=2), hold("t2", unicorn=1)) == [
        "out-of-stock",
        "unknown-product",
    ]
    assert await inventory.stock_levels("lamp") == (10, 0, 0)
    assert await inventory.execute(restock("t1")) == [InventoryCommandResult()]


async def test_batch_confirms_and_releases_holds_independently(inventory: InventoryHarness) -> None:
    await inventory.execute(hold("t0", lamp=1), hold("t1", lamp=2, rope=1), hold("t2", lamp=3), deduct("t3", lamp=4))
    results = await inventory.execute_for_codes(
        confirm("t0"), restock("t1"), hold("t9", rope=1), confirm("t8"), restock("t3"), deduct("t7", lamp=6)
    )
    assert results == ["done", "done", "done", "hold-not-found", "done", "done"]
    statuses = [await inventory.status(transaction_id) for transaction_id in ("t0", "t1", "t2", "t3", "t9", "t7")]
    assert statuses == ["deducted", "restocked", "held", "restocked", "held", "deducted"]
    assert (await inventory.stock_levels("lamp"), await inventory.stock_levels("rope")) == ((0, 3, 7), (0, 1, 0))


async def test_restocked_units_are_available_only_later_in_the_batch(inventory: InventoryHarness) -> None:
    await inventory.execute(hold("t1", rope=1))
    assert await inventory.execute_for_codes(hold("t2", rope=1), restock("t1"), hold("t3", rope=1)) == [
        "out-of-stock",
        "done",
        "done",
    ]


async def test_a_new_product_can_be_held_in_the_batch_that_creates_it(inventory: InventoryHarness) -> None:
    assert await inventory.execute_for_codes(create_products("k", bolt=2), hold("t1", bolt=2)) == ["done", "done"]
    assert await inventory.stock_levels("bolt") == (0, 2, 0)


async def test_batches_with_opposite_product_order_do_not_deadlock(inventory: InventoryHarness) -> None:
    await inventory.execute(create_products("k", bolt=100, anvil=100))
    first, second = [f"a{number:02}" for number in range(20)], [f"b{number:02}" for number in range(20)]
    await inventory.execute(*(hold(name, bolt=1, anvil=1) for name in first + second))
    results = await asyncio.gather(
        inventory.execute_for_codes(
            *(confirm(name) for name in first), *(hold(f"c{number}", anvil=1, bolt=1) for number in range(5))
        ),
        inventory.execute_for_codes(
            *(restock(name) for name in reversed(second)), *(deduct(f"d{number}", bolt=1) for number in range(5))
        ),
    )
    assert list(results) == [["done"] * 25] * 2
    assert (await inventory.stock_levels("bolt"), await inventory.stock_levels("anvil")) == ((70, 5, 25), (75, 5, 20))


async def test_concurrent_confirm_and_undo_end_restocked(inventory: InventoryHarness) -> None:
    names = [f"t{number}" for number in range(10)]
    await inventory.execute(*(hold(name, lamp=1) for name in names))
    await asyncio.gather(
        inventory.execute_for_codes(*(confirm(name) for name in names)),
        inventory.execute_for_codes(*(restock(name) for name in reversed(names))),
    )
    assert {await inventory.status(name) for name in names} == {"restocked"}
    assert await inventory.stock_levels("lamp") == (10, 0, 0)
