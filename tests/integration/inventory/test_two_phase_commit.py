"""Tests of stock deductions under two-phase commit, and of the row locks that they hold."""

import asyncio

import pytest

from dockyard.errors import InvalidRequestError, LockTimeoutError, UnavailableError
from dockyard.participant.barrier import ExecutionMode
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.commands import PREPARED_ID_LENGTH_MAX
from inventory.domain import DeductionLine
from inventory.handlers import InventoryCommandResult
from tests.integration.inventory.harness import (
    InventoryHarness,
    confirm,
    create_products,
    deduct,
    hold,
    prepare,
    restock,
    result_with,
)
from tests.integration.participant.harness import POOL_SIZE, code
from tests.waiting import WAIT_TIMEOUT_SECONDS

PREPARE = ExecutionMode.PREPARE
PREPARE_OPTIONS = CommandOptions(PREPARE)


async def test_held_stock_cannot_be_prepared(inventory: InventoryHarness) -> None:
    await inventory.execute(hold("t1", rope=1))
    assert code(await inventory.try_execute(prepare("t2", rope=1))) == "out-of-stock"


async def test_prepared_transaction_id_has_a_length_limit(inventory: InventoryHarness) -> None:
    longest_id = "x" * PREPARED_ID_LENGTH_MAX
    assert await inventory.application.deduct(longest_id, [DeductionLine("lamp", 1)], PREPARE_OPTIONS) == result_with(
        lamp=1
    )
    assert await inventory.application.confirm(longest_id, PREPARE_OPTIONS) == result_with(lamp=1)
    with pytest.raises(InvalidRequestError):
        await inventory.application.deduct(longest_id + "x", [DeductionLine("lamp", 1)], PREPARE_OPTIONS)
    assert await inventory.application.restock(longest_id + "x", PREPARE_OPTIONS) == InventoryCommandResult()


# Row locks.


async def test_a_prepared_deduction_locks_its_own_products_only(inventory: InventoryHarness) -> None:
    await inventory.try_execute(prepare("t1", lamp=2))
    assert await inventory.execute_for_codes(deduct("t2", rope=1)) == ["done"]
    assert code(await inventory.try_execute(prepare("t3", rope=1))) == "out-of-stock"
    unlocked = await inventory.rows("SELECT sku FROM products ORDER BY sku FOR UPDATE SKIP LOCKED")
    assert [row[0] for row in unlocked] == ["rope"]


async def test_confirm_does_not_wait_for_the_next_prepares_product_lock(inventory: InventoryHarness) -> None:
    await inventory.try_execute(prepare("t1", lamp=1))
    await inventory.prepared.commit("t1")
    await inventory.try_execute(prepare("t2", lamp=1))
    # t2 stays prepared, so waiting for its lock would raise LockTimeoutError.
    assert await inventory.execute(confirm("t1", PREPARE)) == [result_with(lamp=1)]


async def test_commit_and_rollback_do_not_queue_behind_a_lock_waiter(
    inventory: InventoryHarness,
) -> None:
    await inventory.try_execute(prepare("t1", rope=1))
    await inventory.try_execute(prepare("t2", lamp=1))
    async with asyncio.TaskGroup() as group:
        waiting = group.create_task(inventory.application.deduct("t3", [DeductionLine("lamp", 1)]))
        await inventory.wait_for_lock_waiter()
        # If these queued behind t3, they would run only after t3 had failed with a lock timeout.
        assert await inventory.application.confirm("t1", PREPARE_OPTIONS) == result_with(rope=1)
        assert await inventory.application.restock("t2", PREPARE_OPTIONS) == InventoryCommandResult()
    assert waiting.result() == result_with(lamp=1)


async def test_commands_wait_for_a_product_locked_by_a_prepare(inventory: InventoryHarness) -> None:
    await inventory.try_execute(prepare("t1", rope=1))
    async with asyncio.TaskGroup() as group:
        second = group.create_task(inventory.try_execute(prepare("t2", rope=1)))
        batch = group.create_task(inventory.execute_for_codes(deduct("t3", rope=1), deduct("t4", lamp=1)))
        await inventory.wait_for_lock_waiter()
        await inventory.application.confirm("t1", PREPARE_OPTIONS)
    assert (code(second.result()), batch.result()) == ("out-of-stock", ["out-of-stock", "done"])


async def test_prepare_lock_timeout_is_retriable(inventory: InventoryHarness) -> None:
    await inventory.try_execute(prepare("t1", lamp=1))
    assert isinstance(await inventory.try_execute(prepare("t2", lamp=1)), UnavailableError)
    await inventory.application.restock("t1", PREPARE_OPTIONS)
    assert await inventory.try_execute(prepare("t2", lamp=1)) == result_with(lamp=1)


async def test_batch_lock_timeout_is_retriable(inventory: InventoryHarness) -> None:
    await inventory.try_execute(prepare("t1", lamp=1))
    # The first batch waits for the product's lock. The second waits for the barrier row, because the prepared
    # transaction was not rolled back first.
    batches = ([deduct("t2", lamp=1), hold("t3", rope=1)], [restock("t1")])
    results = await asyncio.gather(*(inventory.execute(*batch) for batch in batches), return_exceptions=True)
    assert [type(item) for item in results] == [LockTimeoutError, LockTimeoutError]
    assert await inventory.application.restock("t1", PREPARE_OPTIONS) == InventoryCommandResult()
    assert await inventory.execute_for_codes(deduct("t2", lamp=1), hold("t3", rope=1)) == ["done", "done"]
    assert (await inventory.stock_levels("lamp"), await inventory.stock_levels("rope")) == ((9, 0, 1), (0, 1, 0))


async def test_deadlock_between_prepare_and_transaction_is_retriable(
    inventory: InventoryHarness,
) -> None:
    async def deduct_then_undo() -> None:
        async with inventory.handler.units.open() as unit:
            await inventory.handler.execute_in_unit(unit, [deduct("t2", lamp=1)])
            started.set()
            await inventory.wait_for_lock_waiter()
            await inventory.handler.execute_in_unit(unit, [restock("t1")])

    async def run_transaction() -> str:
        try:
            await deduct_then_undo()
        except UnavailableError as error:
            return error.code
        return "done"

    started = asyncio.Event()
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
        transaction = group.create_task(run_transaction())
        await started.wait()
        prepare_task = group.create_task(inventory.try_execute(prepare("t1", lamp=1)))
    assert "database-busy" in {transaction.result(), code(prepare_task.result())}
    await inventory.application.restock("t1", PREPARE_OPTIONS)
    assert await inventory.execute_for_codes(deduct("t2", lamp=1)) == ["done"]
    assert await inventory.stock_levels("lamp") == (9, 0, 1)


async def test_prepares_with_opposite_product_order_do_not_deadlock(
    inventory: InventoryHarness,
) -> None:
    await inventory.execute(create_products("k", bolt=100, anvil=100))

    async def prepare_and_commit(number: int) -> None:
        lines = {"bolt": 1, "anvil": 1} if number % 2 else {"anvil": 1, "bolt": 1}
        assert await inventory.try_execute(prepare(f"t{number}", **lines)) == result_with(**lines)
        await inventory.application.confirm(f"t{number}", PREPARE_OPTIONS)

    await asyncio.gather(*(prepare_and_commit(number) for number in range(20)))
    assert (await inventory.stock_levels("bolt"), await inventory.stock_levels("anvil")) == ((80, 0, 20), (80, 0, 20))


async def test_waiting_prepares_leave_connections_for_commits(inventory: InventoryHarness) -> None:
    await inventory.try_execute(prepare("t0", lamp=1))
    async with asyncio.TaskGroup() as group:
        waiting = [
            group.create_task(inventory.try_execute(prepare(f"t{number}", lamp=1)))
            for number in range(1, POOL_SIZE + 2)
        ]
        await inventory.wait_for_lock_waiter()
        await inventory.application.confirm("t0", PREPARE_OPTIONS)
        timed_out = [item for item in waiting if item.done() and isinstance(item.result(), UnavailableError)]
        assert not timed_out, "the confirmation got a connection only after a prepare had timed out"
        for item in waiting:
            item.cancel()
    assert await inventory.status("t0") == "deducted"
