"""Stock that is held: nobody else has it, it is not sold yet, and who held too long asks."""

import asyncio

from libs.participant.barrier import ExecutionMode
from libs.participant.terms import Terms
from services.inventory.handlers import Done
from tests.integration.inventory.running_inventory import (
    RunningInventory,
    confirm,
    create,
    deduct,
    done,
    hold,
    lines_of,
    restock,
)
from tests.integration.participant.insides import LEASE_MS


async def test_held_stock_is_neither_on_hand_nor_sold(inventory: RunningInventory) -> None:
    assert await inventory.execute(hold("t1", lamp=2)) == [done(lamp=2)]
    assert (await inventory.status("t1"), await inventory.counted("lamp")) == ("held", (8, 2, 0))


async def test_a_hold_lasts_as_long_as_was_asked_by_the_clock_of_the_database(inventory: RunningInventory) -> None:
    await inventory.execute(hold("t1", lease_ms=90_000, lamp=1), deduct("t2", lamp=1))
    for transaction_id, terms in (("t3", Terms(ExecutionMode.RESERVE, 30_000)), ("t4", Terms(ExecutionMode.RESERVE))):
        await inventory.application.deduct(transaction_id, lines_of(lamp=1), terms)
    leases = await inventory.rows(
        "SELECT extract(epoch FROM lease_until - deducted_at)::int FROM deductions ORDER BY transaction_id"
    )
    assert [row[0] for row in leases] == [90, None, 30, LEASE_MS // 1000]


async def test_who_holds_the_last_piece_leaves_none_to_the_next(inventory: RunningInventory) -> None:
    assert await inventory.told(hold("t1", rope=1), hold("t2", rope=1), deduct("t3", rope=1)) == [
        "done",
        "out-of-stock",
        "out-of-stock",
    ]
    assert await inventory.told(restock("t1"), hold("t4", rope=1)) == ["done", "done"]
    assert await inventory.counted("rope") == (0, 1, 0)


async def test_all_lines_are_held_or_none(inventory: RunningInventory) -> None:
    assert await inventory.told(hold("t1", lamp=2, rope=2), hold("t2", unicorn=1)) == [
        "out-of-stock",
        "unknown-product",
    ]
    assert await inventory.counted("lamp") == (10, 0, 0)
    assert await inventory.execute(restock("t1")) == [Done()]


async def test_a_batch_ends_each_hold_in_its_own_way(inventory: RunningInventory) -> None:
    await inventory.execute(hold("t0", lamp=1), hold("t1", lamp=2, rope=1), hold("t2", lamp=3), deduct("t3", lamp=4))
    told = await inventory.told(
        confirm("t0"), restock("t1"), hold("t9", rope=1), confirm("t8"), restock("t3"), deduct("t7", lamp=6)
    )
    assert told == ["done", "done", "done", "hold-not-found", "done", "done"]
    statuses = [await inventory.status(one) for one in ("t0", "t1", "t2", "t3", "t9", "t7")]
    assert statuses == ["deducted", "restocked", "held", "restocked", "held", "deducted"]
    assert (await inventory.counted("lamp"), await inventory.counted("rope")) == ((0, 3, 7), (0, 1, 0))


async def test_within_a_batch_only_what_was_put_back_before_can_be_taken(inventory: RunningInventory) -> None:
    await inventory.execute(hold("t1", rope=1))
    assert await inventory.told(hold("t2", rope=1), restock("t1"), hold("t3", rope=1)) == [
        "out-of-stock",
        "done",
        "done",
    ]


async def test_a_new_product_can_be_held_in_the_batch_that_creates_it(inventory: RunningInventory) -> None:
    assert await inventory.told(create("k", bolt=2), hold("t1", bolt=2)) == ["done", "done"]
    assert await inventory.counted("bolt") == (0, 2, 0)


async def test_batches_that_meet_in_other_orders_do_not_wait_in_a_circle(inventory: RunningInventory) -> None:
    await inventory.execute(create("k", bolt=100, anvil=100))
    first, second = [f"a{number:02}" for number in range(20)], [f"b{number:02}" for number in range(20)]
    await inventory.execute(*(hold(name, bolt=1, anvil=1) for name in first + second))
    told = await asyncio.gather(
        inventory.told(
            *(confirm(name) for name in first), *(hold(f"c{number}", anvil=1, bolt=1) for number in range(5))
        ),
        inventory.told(
            *(restock(name) for name in reversed(second)), *(deduct(f"d{number}", bolt=1) for number in range(5))
        ),
    )
    assert list(told) == [["done"] * 25] * 2
    assert (await inventory.counted("bolt"), await inventory.counted("anvil")) == ((70, 5, 25), (75, 5, 20))


async def test_of_a_confirmation_and_an_undo_at_once_one_finds_the_others_work(inventory: RunningInventory) -> None:
    names = [f"t{number}" for number in range(10)]
    await inventory.execute(*(hold(name, lamp=1) for name in names))
    await asyncio.gather(
        inventory.told(*(confirm(name) for name in names)), inventory.told(*(restock(name) for name in reversed(names)))
    )
    assert {await inventory.status(name) for name in names} == {"restocked"}
    assert await inventory.counted("lamp") == (10, 0, 0)


# Who held too long asks.
