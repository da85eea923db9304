"""Deductions that are prepared: nobody sees them before their commit, and an outcome comes once."""

import asyncio

import pytest

from libs.kernel.errors import Invalid, Locked, Unavailable
from libs.participant.barrier import ExecutionMode
from libs.participant.commands import PREPARED_LETTERS_MAX
from libs.participant.terms import Terms
from services.inventory.domain import Line
from services.inventory.handlers import Done
from tests.integration.inventory.running_inventory import (
    RunningInventory,
    confirm,
    create,
    deduct,
    done,
    hold,
    prepare,
    restock,
)
from tests.integration.participant.insides import CONNECTIONS, code
from tests.waiting import HANGS_SECONDS

PREPARE = ExecutionMode.PREPARE
PREPARED = Terms(PREPARE)


async def test_what_is_held_cannot_be_prepared(inventory: RunningInventory) -> None:
    await inventory.execute(hold("t1", rope=1))
    assert code(await inventory.have(prepare("t2", rope=1))) == "out-of-stock"


async def test_the_name_of_what_is_prepared_must_fit(inventory: RunningInventory) -> None:
    fits = "x" * PREPARED_LETTERS_MAX
    assert await inventory.application.deduct(fits, [Line("lamp", 1)], PREPARED) == done(lamp=1)
    assert await inventory.application.confirm(fits, PREPARED) == done(lamp=1)
    with pytest.raises(Invalid):
        await inventory.application.deduct(fits + "x", [Line("lamp", 1)], PREPARED)
    assert await inventory.application.restock(fits + "x", PREPARED) == Done()


# What is locked, and who waits for it.


async def test_a_prepared_deduction_locks_its_own_products_only(inventory: RunningInventory) -> None:
    await inventory.have(prepare("t1", lamp=2))
    assert await inventory.told(deduct("t2", rope=1)) == ["done"]
    assert code(await inventory.have(prepare("t3", rope=1))) == "out-of-stock"
    free = await inventory.rows("SELECT sku FROM products ORDER BY sku FOR UPDATE SKIP LOCKED")
    assert [row[0] for row in free] == ["rope"]


async def test_a_confirmation_does_not_wait_for_the_next_one_to_lock_the_product(inventory: RunningInventory) -> None:
    await inventory.have(prepare("t1", lamp=1))
    await inventory.prepared.commit("t1")
    await inventory.have(prepare("t2", lamp=1))
    # Nothing ends t2, so waiting for its lock would raise Locked.
    assert await inventory.execute(confirm("t1", PREPARE)) == [done(lamp=1)]


async def test_the_end_of_a_prepared_deduction_does_not_wait_behind_who_waits_for_the_next_one(
    inventory: RunningInventory,
) -> None:
    await inventory.have(prepare("t1", rope=1))
    await inventory.have(prepare("t2", lamp=1))
    async with asyncio.TaskGroup() as group:
        waiting = group.create_task(inventory.application.deduct("t3", [Line("lamp", 1)]))
        await inventory.until_somebody_waits()
        # If these queued behind t3, they would run only after t3 had failed with a lock timeout.
        assert await inventory.application.confirm("t1", PREPARED) == done(rope=1)
        assert await inventory.application.restock("t2", PREPARED) == Done()
    assert waiting.result() == done(lamp=1)


async def test_who_needs_the_product_of_a_prepared_deduction_waits_for_its_outcome(inventory: RunningInventory) -> None:
    await inventory.have(prepare("t1", rope=1))
    async with asyncio.TaskGroup() as group:
        second = group.create_task(inventory.have(prepare("t2", rope=1)))
        batch = group.create_task(inventory.told(deduct("t3", rope=1), deduct("t4", lamp=1)))
        await inventory.until_somebody_waits()
        await inventory.application.confirm("t1", PREPARED)
    assert (code(second.result()), batch.result()) == ("out-of-stock", ["out-of-stock", "done"])


async def test_a_prepare_that_waits_too_long_is_told_that_nothing_happened(inventory: RunningInventory) -> None:
    await inventory.have(prepare("t1", lamp=1))
    assert isinstance(await inventory.have(prepare("t2", lamp=1)), Unavailable)
    await inventory.application.restock("t1", PREPARED)
    assert await inventory.have(prepare("t2", lamp=1)) == done(lamp=1)


async def test_a_batch_that_waits_too_long_is_told_that_nothing_happened(inventory: RunningInventory) -> None:
    await inventory.have(prepare("t1", lamp=1))
    # One waits for the product, the other one for the barrier: its transaction was not rolled back first.
    batches = ([deduct("t2", lamp=1), hold("t3", rope=1)], [restock("t1")])
    told = await asyncio.gather(*(inventory.execute(*batch) for batch in batches), return_exceptions=True)
    assert [type(one) for one in told] == [Locked, Locked]
    assert await inventory.application.restock("t1", PREPARED) == Done()
    assert await inventory.told(deduct("t2", lamp=1), hold("t3", rope=1)) == ["done", "done"]
    assert (await inventory.counted("lamp"), await inventory.counted("rope")) == ((9, 0, 1), (0, 1, 0))


async def test_a_prepare_and_a_transaction_that_wait_for_each_other_end_and_one_is_to_try_again(
    inventory: RunningInventory,
) -> None:
    async def take_and_then_undo() -> None:
        async with inventory.handlers.units.open() as unit:
            await inventory.handlers.execute_in(unit, [deduct("t2", lamp=1)])
            begun.set()
            await inventory.until_somebody_waits()
            await inventory.handlers.execute_in(unit, [restock("t1")])

    async def told() -> str:
        try:
            await take_and_then_undo()
        except Unavailable as error:
            return error.code
        return "done"

    begun = asyncio.Event()
    async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
        transaction = group.create_task(told())
        await begun.wait()
        prepared = group.create_task(inventory.have(prepare("t1", lamp=1)))
    assert "database-busy" in {transaction.result(), code(prepared.result())}
    await inventory.application.restock("t1", PREPARED)
    assert await inventory.told(deduct("t2", lamp=1)) == ["done"]
    assert await inventory.counted("lamp") == (9, 0, 1)


async def test_prepares_that_name_their_products_in_other_orders_do_not_wait_in_a_circle(
    inventory: RunningInventory,
) -> None:
    await inventory.execute(create("k", bolt=100, anvil=100))

    async def prepare_and_commit(number: int) -> None:
        lines = {"bolt": 1, "anvil": 1} if number % 2 else {"anvil": 1, "bolt": 1}
        assert await inventory.have(prepare(f"t{number}", **lines)) == done(**lines)
        await inventory.application.confirm(f"t{number}", PREPARED)

    await asyncio.gather(*(prepare_and_commit(number) for number in range(20)))
    assert (await inventory.counted("bolt"), await inventory.counted("anvil")) == ((80, 0, 20), (80, 0, 20))


async def test_prepares_that_wait_leave_connections_to_who_could_end_them(inventory: RunningInventory) -> None:
    await inventory.have(prepare("t0", lamp=1))
    async with asyncio.TaskGroup() as group:
        waiting = [
            group.create_task(inventory.have(prepare(f"t{number}", lamp=1))) for number in range(1, CONNECTIONS + 2)
        ]
        await inventory.until_somebody_waits()
        await inventory.application.confirm("t0", PREPARED)
        timed_out = [one for one in waiting if one.done() and isinstance(one.result(), Unavailable)]
        assert not timed_out, "the confirmation got a connection only after a prepare had timed out"
        for one in waiting:
            one.cancel()
    assert await inventory.status("t0") == "deducted"


# Who kept something for too long asks.
