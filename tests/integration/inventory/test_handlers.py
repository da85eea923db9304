"""Tests of the inventory service's handlers, on a real database.

Commands are idempotent, a deduction applies all of its lines or none, and a rejection does not affect the rest of its
batch.
"""

import asyncio

import pytest

from dockyard.errors import IdempotencyKeyReusedError, LockTimeoutError, RejectedError, UnavailableError
from dockyard.participant.barrier import BarrierKey, Operation
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.commands import ParticipantCommand, batch_key
from dockyard.resilience.deadline import Deadline
from dockyard.runtime.batching import Batcher
from inventory.domain import DeductionLine, Product, new_product
from inventory.handlers import InventoryAction, InventoryCommandResult, ReceiveStock, build_command
from shop.money import Money
from tests.integration.inventory.harness import (
    InventoryHarness,
    confirm,
    create_products,
    deduct,
    hold,
    restock,
    result_with,
)
from tests.integration.participant.harness import codes


async def test_deduction_is_idempotent(inventory: InventoryHarness) -> None:
    first = await inventory.execute(deduct("t1", lamp=2))
    replayed = await inventory.execute(deduct("t1", lamp=2))
    assert first == replayed == [InventoryCommandResult(lines=(DeductionLine("lamp", 2),))]
    assert await inventory.stock("lamp") == (8, 2)


async def test_rejection_is_isolated_in_its_batch_and_replayed(inventory: InventoryHarness) -> None:
    outcomes = await inventory.execute(deduct("t1", lamp=2), deduct("t2", lamp=1, rope=2), deduct("t3", rope=1))
    assert codes(outcomes) == ["done", "out-of-stock", "done"]
    assert (await inventory.stock("lamp"), await inventory.stock("rope")) == ((8, 2), (0, 1))
    await inventory.execute(restock("t3"))
    assert codes(await inventory.execute(deduct("t2", lamp=1, rope=2))) == ["out-of-stock"]


async def test_first_command_in_a_batch_gets_the_last_unit(inventory: InventoryHarness) -> None:
    assert codes(await inventory.execute(deduct("t1", rope=1), deduct("t2", rope=1))) == ["done", "out-of-stock"]


async def test_restock_is_idempotent(inventory: InventoryHarness) -> None:
    await inventory.execute(deduct("t1", lamp=2))
    assert (
        await inventory.execute(restock("t1"))
        == await inventory.execute(restock("t1"))
        == [InventoryCommandResult(lines=(DeductionLine("lamp", 2),))]
    )
    assert await inventory.stock("lamp") == (10, 0)


async def test_early_undo_blocks_a_later_deduction(inventory: InventoryHarness) -> None:
    assert await inventory.execute(restock("t1")) == [InventoryCommandResult()]
    assert codes(await inventory.execute(deduct("t1", lamp=2))) == ["already-compensated"]
    assert await inventory.stock("lamp") == (10, 0)


async def test_undo_of_a_rejected_deduction_is_a_no_op(inventory: InventoryHarness) -> None:
    await inventory.execute(deduct("t1", rope=2))
    assert await inventory.execute(restock("t1")) == [InventoryCommandResult()]
    assert await inventory.stock("rope") == (1, 0)


async def test_key_reuse_for_a_different_deduction_is_rejected(inventory: InventoryHarness) -> None:
    await inventory.execute(deduct("t1", lamp=2))
    (outcome,) = await inventory.execute(deduct("t1", lamp=3))
    assert isinstance(outcome, IdempotencyKeyReusedError)


async def test_concurrent_deductions_never_oversell(inventory: InventoryHarness) -> None:
    batcher: Batcher[ParticipantCommand[InventoryAction], InventoryCommandResult] = Batcher(
        "test", inventory.handler.execute, batch_size_max=7, in_flight_max=4, key=batch_key
    )

    async def buy(number: int) -> bool:
        try:
            await batcher.submit(deduct(f"t{number}", lamp=1))
        except RejectedError:
            return False
        return True

    sold = sum(await asyncio.gather(*(buy(number) for number in range(200))))
    assert sold == 10
    assert await inventory.stock("lamp") == (0, 10)


async def test_overlapping_deductions_are_serialised(inventory: InventoryHarness) -> None:
    assert await inventory.execute_overlapping(deduct("t1", rope=1), deduct("t2", rope=1)) == ["done", "out-of-stock"]
    assert await inventory.execute_overlapping(deduct("t3", lamp=4), deduct("t4", lamp=5)) == ["done", "done"]
    assert await inventory.stock("lamp") == (1, 9)


async def test_overlapping_confirm_and_undo_are_serialised(inventory: InventoryHarness) -> None:
    await inventory.execute(hold("t1", lamp=2), hold("t2", lamp=3))
    assert await inventory.execute_overlapping(restock("t1"), confirm("t1")) == ["done", "done"]
    assert await inventory.execute_overlapping(confirm("t2"), restock("t2")) == ["done", "done"]
    assert await inventory.stock_levels("lamp") == (10, 0, 0)


async def test_locked_product_blocks_only_commands_that_need_it(inventory: InventoryHarness) -> None:
    async with asyncio.TaskGroup() as group, inventory.handler.units.open() as unit:
        assert codes(await inventory.handler.execute_in_unit(unit, [deduct("t1", lamp=1)])) == ["done"]
        commands = (deduct("t2", lamp=1), deduct("t3", rope=1), deduct("t4", lamp=1, rope=1))
        lamp, rope, both = (group.create_task(inventory.dispatcher.execute(command)) for command in commands)
        assert await rope == result_with(rope=1)
        await inventory.wait_for_lock_waiter()
        assert await inventory.dispatcher.execute(restock("t3")) == result_with(rope=1)
        assert not lamp.done() and not both.done()
    assert (lamp.result(), both.result()) == (result_with(lamp=1), result_with(lamp=1, rope=1))


async def test_no_wait_command_reports_the_locked_row_and_has_no_effect(inventory: InventoryHarness) -> None:
    await inventory.execute(hold("t2", lamp=1))
    async with inventory.handler.units.open() as unit:
        await inventory.handler.execute_in_unit(unit, [deduct("t1", lamp=1)])
        for command in (deduct("t3", lamp=1), confirm("t2")):
            with pytest.raises(LockTimeoutError) as exc_info:
                await inventory.dispatcher.execute(command, CommandOptions(wait_for_locks=False))
            assert exc_info.value.row == "lamp"
    # Neither command claimed its key, so this undo is an empty compensation and blocks the late deduction.
    assert await inventory.execute(restock("t3")) == [InventoryCommandResult()]
    assert await inventory.execute_for_codes(deduct("t3", lamp=1), confirm("t2")) == ["already-compensated", "done"]


async def test_command_past_its_deadline_is_not_executed(inventory: InventoryHarness) -> None:
    with pytest.raises(UnavailableError) as exc_info:
        await inventory.application.deduct("t1", [DeductionLine("lamp", 1)], CommandOptions(deadline=Deadline(0.0)))
    assert exc_info.value.code == "deadline-exceeded"
    assert (await inventory.status("t1"), await inventory.stock("lamp")) == ("none", (10, 0))


async def test_listing_is_published_on_creation_and_price_change(inventory: InventoryHarness) -> None:
    assert await inventory.published_listings() == [("lamp", 100, 1), ("rope", 100, 1)]
    await inventory.execute(create_products("same", lamp=99))
    await inventory.execute(deduct("t1", lamp=1))
    await inventory.execute(create_products("raise-1", 120, lamp=99), create_products("raise-2", 130, lamp=99, bolt=1))
    assert (await inventory.published_listings())[2:] == [("lamp", 130, 3), ("bolt", 130, 1)]
    assert await inventory.stock("lamp") == (9, 1)


async def test_new_product_can_be_deducted_in_the_batch_that_creates_it(inventory: InventoryHarness) -> None:
    assert codes(await inventory.execute(create_products("k", bolt=2), deduct("t1", bolt=1), deduct("t2", bolt=2))) == [
        "done",
        "done",
        "out-of-stock",
    ]
    assert await inventory.stock("bolt") == (1, 1)


async def test_losing_a_product_creation_race_is_retriable(inventory: InventoryHarness) -> None:
    lamp = new_product("lamp", "Another lamp", Money(1, "EUR"), 1)
    with pytest.raises(UnavailableError):
        await insert_product(inventory, lamp)
    assert await inventory.stock("lamp") == (10, 0)


async def insert_product(inventory: InventoryHarness, product: Product) -> None:
    async with inventory.handler.units.open() as unit:
        await unit.products.add([product])


async def test_failed_command_leaves_no_barrier_claim(inventory: InventoryHarness) -> None:
    """Check that a failed inventory command leaves no idempotency record, so that a retry runs it exactly once.

    With a leftover record, two concurrent retries would both find it unfinished and both run the command.
    """
    receipt = build_command(
        BarrierKey("key:k", "receive-stock", Operation.DO), ["unicorn", 1], ReceiveStock("unicorn", 1)
    )
    assert codes(await inventory.execute(receipt)) == ["not-found"]
    assert await inventory.rows("SELECT FROM barrier WHERE transaction_id = 'key:k'") == []
    await inventory.execute(create_products("unicorns", unicorn=1))
    assert codes(
        await inventory.execute(
            receipt,
        )
    ) == ["done"]
    assert codes(await inventory.execute(receipt)) == ["done"]
    assert await inventory.stock("unicorn") == (2, 0)
