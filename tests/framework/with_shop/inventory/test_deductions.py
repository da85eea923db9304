"""Tests of how commands move stock in each mode, within one batch, and while other transactions hold row locks."""

import asyncio

import pytest

from dockyard.clock import IdGenerator, SystemClock
from shop.actions import DEDUCT_STOCK
from tests.framework.with_shop.inventory.harness import (
    InventoryHarness,
    Mode,
    confirm,
    deduct,
    undo,
)
from tests.support.participant_commands import IMMEDIATE, PREPARE, RESERVE, fetch_trail, send_batch


@pytest.mark.parametrize(
    ("mode", "before_confirm", "trail"),
    [
        (IMMEDIATE, (8, 0, 2), ["stock deducted", "stock returned"]),
        (RESERVE, (8, 2, 0), ["stock held", "deduction confirmed", "stock returned"]),
        (PREPARE, (10, 0, 0), ["deduction prepared", "deduction confirmed", "stock returned"]),
    ],
)
async def test_stock_is_sold_and_returned_in_every_mode(
    inventory: InventoryHarness, mode: Mode, before_confirm: tuple[int, ...], trail: list[str]
) -> None:
    (result,) = await send_batch(inventory.channel, deduct("t1", mode, lamp=2))
    assert [
        (line.sku, line.quantity) for line in DEDUCT_STOCK.result_codec.decode(result.result).lines
    ] == [("lamp", 2)]
    assert await inventory.stock("lamp") == before_confirm
    if mode != IMMEDIATE:
        assert await inventory.execute(confirm("t1", mode)) == ["ok"]
    assert await inventory.stock("lamp") == (8, 0, 2)

    assert await inventory.execute(undo("t1")) == ["ok"]
    assert await inventory.stock("lamp") == (10, 0, 0)
    assert [
        event.description for event in (await fetch_trail(inventory.channel, "t1")).events
    ] == trail
    rest_trail = (await inventory.http.get("/v1/transactions/t1/trail")).json()
    assert [event["description"] for event in rest_trail["events"]] == trail


@pytest.mark.parametrize("mode", [RESERVE, PREPARE])
async def test_stock_that_is_not_confirmed_is_released(
    inventory: InventoryHarness, mode: Mode
) -> None:
    await inventory.execute(deduct("t1", mode, lamp=2))
    assert await inventory.execute(undo("t1", mode)) == ["ok"]
    await inventory.execute(confirm("t1", mode))
    assert await inventory.stock("lamp") == (10, 0, 0)


async def test_each_command_of_a_batch_takes_all_of_its_lines_or_none(
    inventory: InventoryHarness,
) -> None:
    other_step = deduct("t6", lamp=1)
    other_step.step = "deduct-more"
    results = await inventory.execute(
        deduct("t1", RESERVE, lamp=2, rope=1),
        deduct("t2", lamp=1, rope=1),
        deduct("t3", lamp=1, unicorn=1),
        deduct("t4", lamp=0),
        deduct("t5", lamp=8),
        other_step,
    )
    assert results == [
        "ok",
        "out-of-stock",
        "unknown-product",
        "invalid-request",
        "ok",
        "invalid-request",
    ]
    assert (await inventory.stock("lamp"), await inventory.stock("rope")) == ((0, 2, 8), (0, 1, 0))


async def test_a_batch_can_mix_all_phases(inventory: InventoryHarness) -> None:
    await inventory.execute(
        deduct("t1", RESERVE, lamp=1), deduct("t2", RESERVE, lamp=5, rope=1), deduct("t3", lamp=4)
    )
    results = await inventory.execute(
        confirm("t1"),
        undo("t2", RESERVE),
        undo("t3"),
        deduct("t4", RESERVE, rope=1),
        deduct("t5", lamp=9),
    )
    assert results == ["ok"] * 5
    statuses = await inventory.rows("SELECT status FROM deductions ORDER BY transaction_id")
    assert [status for (status,) in statuses] == [
        "deducted",
        "restocked",
        "restocked",
        "held",
        "deducted",
    ]
    assert (await inventory.stock("lamp"), await inventory.stock("rope")) == ((0, 0, 10), (0, 1, 0))


async def test_concurrent_deductions_never_oversell(inventory: InventoryHarness) -> None:
    other_replica = inventory.running.locking(
        "UPDATE products SET on_hand = 3, sold = 7 WHERE sku = 'lamp'"
    )
    async with asyncio.TaskGroup() as group, other_replica:
        batch = group.create_task(
            inventory.execute(*(deduct(f"t{number}", lamp=1) for number in range(10)))
        )
        await inventory.running.wait_for_lock_waiter()
    assert sorted(batch.result()) == ["ok"] * 3 + ["out-of-stock"] * 7
    assert await inventory.rows("SELECT on_hand, sold FROM products WHERE sku = 'lamp'") == [
        (0, 10)
    ]


async def test_locked_product_blocks_only_commands_that_need_it(
    inventory: InventoryHarness,
) -> None:
    await inventory.execute(deduct("t0", RESERVE, lamp=1))
    await inventory.execute(deduct("t1", PREPARE, lamp=1))
    async with asyncio.TaskGroup() as group:
        waiting = group.create_task(inventory.execute(deduct("t2", lamp=1), confirm("t0")))
        await inventory.running.wait_for_lock_waiter()
        assert await inventory.execute(deduct("t3", rope=1)) == ["ok"]
        assert not waiting.done()
        assert await inventory.execute(confirm("t1", PREPARE)) == ["ok"]
    assert waiting.result() == ["ok"] * 2
    assert await inventory.stock("lamp") == (7, 0, 3)


async def test_prepares_with_opposite_product_order_do_not_deadlock(
    inventory: InventoryHarness,
) -> None:
    await inventory.create_products("k", bolt=100, anvil=100)

    async def prepare_and_commit(number: int) -> None:
        quantities = {"bolt": 1, "anvil": 1} if number % 2 else {"anvil": 1, "bolt": 1}
        assert await inventory.execute(deduct(f"t{number}", PREPARE, **quantities)) == ["ok"]
        assert await inventory.execute(confirm(f"t{number}", PREPARE)) == ["ok"]

    await asyncio.gather(*map(prepare_and_commit, range(8)))
    assert (await inventory.stock("bolt"), await inventory.stock("anvil")) == (
        (92, 0, 8),
        (92, 0, 8),
    )


async def test_stock_is_returned_once_after_the_idempotency_records_were_purged(
    inventory: InventoryHarness,
) -> None:
    order_id = IdGenerator(SystemClock()).new("ord")
    await inventory.execute(deduct(order_id, lamp=2))
    await inventory.rows(
        "INSERT INTO dockyard.barrier_purge_watermark (after, upto) VALUES ('ord_', $1)", order_id
    )
    for _ in range(2):
        await inventory.rows("DELETE FROM dockyard.barrier WHERE transaction_id = $1", order_id)
        assert await inventory.execute(undo(order_id)) == ["ok"]
        assert await inventory.stock("lamp") == (10, 0, 0)
