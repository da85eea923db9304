"""Inventory's handlers on a real database: once for each key, all lines or none, a refusal is nobody else's."""

import asyncio

import pytest

from libs.kernel.errors import Locked, Mismatch, Refused, Unavailable
from libs.kernel.money import Money
from libs.participant.barrier import Key, Operation
from libs.participant.commands import Command, batch_key
from libs.participant.terms import Terms
from libs.resilience.deadline import Deadline
from libs.runtime.batching import Batcher
from services.inventory.domain import Line, Product, new_product
from services.inventory.handlers import Done, Effect, ReceiveStock, command
from tests.integration.inventory.running_inventory import RunningInventory, confirm, create, deduct, done, hold, restock
from tests.integration.participant.insides import codes


async def test_a_repeated_deduction_takes_once_and_answers_the_same(inventory: RunningInventory) -> None:
    first = await inventory.execute(deduct("t1", lamp=2))
    again = await inventory.execute(deduct("t1", lamp=2))
    assert first == again == [Done(lines=(Line("lamp", 2),))]
    assert await inventory.stock("lamp") == (8, 2)


async def test_a_refusal_in_a_batch_is_its_own_and_stays(inventory: RunningInventory) -> None:
    outcomes = await inventory.execute(deduct("t1", lamp=2), deduct("t2", lamp=1, rope=2), deduct("t3", rope=1))
    assert codes(outcomes) == ["done", "out-of-stock", "done"]
    assert (await inventory.stock("lamp"), await inventory.stock("rope")) == ((8, 2), (0, 1))
    await inventory.execute(restock("t3"))
    assert codes(await inventory.execute(deduct("t2", lamp=1, rope=2))) == ["out-of-stock"]


async def test_within_a_batch_the_first_to_ask_gets_the_last_one(inventory: RunningInventory) -> None:
    assert codes(await inventory.execute(deduct("t1", rope=1), deduct("t2", rope=1))) == ["done", "out-of-stock"]


async def test_a_restock_gives_back_once_what_was_taken(inventory: RunningInventory) -> None:
    await inventory.execute(deduct("t1", lamp=2))
    assert (
        await inventory.execute(restock("t1"))
        == await inventory.execute(restock("t1"))
        == [Done(lines=(Line("lamp", 2),))]
    )
    assert await inventory.stock("lamp") == (10, 0)


async def test_an_undo_that_comes_first_wins(inventory: RunningInventory) -> None:
    assert await inventory.execute(restock("t1")) == [Done()]
    assert codes(await inventory.execute(deduct("t1", lamp=2))) == ["already-compensated"]
    assert await inventory.stock("lamp") == (10, 0)


async def test_the_undo_of_a_refused_do_gives_nothing_back(inventory: RunningInventory) -> None:
    await inventory.execute(deduct("t1", rope=2))
    assert await inventory.execute(restock("t1")) == [Done()]
    assert await inventory.stock("rope") == (1, 0)


async def test_a_key_with_another_request_is_a_mismatch(inventory: RunningInventory) -> None:
    await inventory.execute(deduct("t1", lamp=2))
    (outcome,) = await inventory.execute(deduct("t1", lamp=3))
    assert isinstance(outcome, Mismatch)


async def test_two_hundred_customers_at_once_never_sell_what_is_not_there(inventory: RunningInventory) -> None:
    batcher: Batcher[Command[Effect], Done] = Batcher(
        "test", inventory.handlers.execute, batch_rows_max=7, in_flight_max=4, key=batch_key
    )

    async def buy(number: int) -> bool:
        try:
            await batcher.submit(deduct(f"t{number}", lamp=1))
        except Refused:
            return False
        return True

    sold = sum(await asyncio.gather(*(buy(number) for number in range(200))))
    assert sold == 10
    assert await inventory.stock("lamp") == (0, 10)


async def test_who_deducts_while_another_does_sees_what_that_one_left(inventory: RunningInventory) -> None:
    assert await inventory.overlapping(deduct("t1", rope=1), deduct("t2", rope=1)) == ["done", "out-of-stock"]
    assert await inventory.overlapping(deduct("t3", lamp=4), deduct("t4", lamp=5)) == ["done", "done"]
    assert await inventory.stock("lamp") == (1, 9)


async def test_who_ends_a_hold_while_another_does_finds_it_ended(inventory: RunningInventory) -> None:
    await inventory.execute(hold("t1", lamp=2), hold("t2", lamp=3))
    assert await inventory.overlapping(restock("t1"), confirm("t1")) == ["done", "done"]
    assert await inventory.overlapping(confirm("t2"), restock("t2")) == ["done", "done"]
    assert await inventory.counted("lamp") == (10, 0, 0)


async def test_a_product_that_somebody_keeps_holds_up_only_those_who_want_it(inventory: RunningInventory) -> None:
    async with asyncio.TaskGroup() as group, inventory.handlers.units.open() as unit:
        assert codes(await inventory.handlers.execute_in(unit, [deduct("t1", lamp=1)])) == ["done"]
        wanted = (deduct("t2", lamp=1), deduct("t3", rope=1), deduct("t4", lamp=1, rope=1))
        lamp, rope, both = (group.create_task(inventory.role.execute(command)) for command in wanted)
        assert await rope == done(rope=1)
        await inventory.until_somebody_waits()
        assert await inventory.role.execute(restock("t3")) == done(rope=1)
        assert not lamp.done() and not both.done()
    assert (lamp.result(), both.result()) == (done(lamp=1), done(lamp=1, rope=1))


async def test_who_does_not_wait_is_told_what_is_locked_and_nothing_happened(inventory: RunningInventory) -> None:
    await inventory.execute(hold("t2", lamp=1))
    async with inventory.handlers.units.open() as unit:
        await inventory.handlers.execute_in(unit, [deduct("t1", lamp=1)])
        for command in (deduct("t3", lamp=1), confirm("t2")):
            with pytest.raises(Locked) as locked:
                await inventory.role.execute(command, Terms(waits=False))
            assert locked.value.row == "lamp"
    # Neither was claimed: an undo that comes now is the first, and the late do never runs.
    assert await inventory.execute(restock("t3")) == [Done()]
    assert await inventory.told(deduct("t3", lamp=1), confirm("t2")) == ["already-compensated", "done"]


async def test_a_command_whose_time_is_over_when_its_turn_comes_is_not_executed(inventory: RunningInventory) -> None:
    with pytest.raises(Unavailable) as late:
        await inventory.application.deduct("t1", [Line("lamp", 1)], Terms(deadline=Deadline(0.0)))
    assert late.value.code == "deadline-exceeded"
    assert (await inventory.status("t1"), await inventory.stock("lamp")) == ("none", (10, 0))


async def test_a_product_is_announced_when_it_is_new_and_when_its_price_changes(inventory: RunningInventory) -> None:
    assert await inventory.announced() == [("lamp", 100, 1), ("rope", 100, 1)]
    await inventory.execute(create("same", lamp=99))
    await inventory.execute(deduct("t1", lamp=1))
    await inventory.execute(create("dearer", 120, lamp=99), create("still-dearer", 130, lamp=99, bolt=1))
    assert (await inventory.announced())[2:] == [("lamp", 130, 3), ("bolt", 130, 1)]
    assert await inventory.stock("lamp") == (9, 1)


async def test_a_new_product_can_be_taken_in_the_batch_that_creates_it(inventory: RunningInventory) -> None:
    assert codes(await inventory.execute(create("k", bolt=2), deduct("t1", bolt=1), deduct("t2", bolt=2))) == [
        "done",
        "done",
        "out-of-stock",
    ]
    assert await inventory.stock("bolt") == (1, 1)


async def test_who_loses_the_race_to_create_a_product_is_asked_to_try_again(inventory: RunningInventory) -> None:
    lamp = new_product("lamp", "Another lamp", Money(1, "EUR"), 1)
    with pytest.raises(Unavailable):
        await add(inventory, lamp)
    assert await inventory.stock("lamp") == (10, 0)


async def add(inventory: RunningInventory, product: Product) -> None:
    async with inventory.handlers.units.open() as unit:
        await unit.products.add([product])


async def test_what_came_to_nothing_leaves_no_claim_behind(inventory: RunningInventory) -> None:
    """Two processes that are asked again at once would both find it unfinished, and both do it."""
    receipt = command(Key("key:k", "receive-stock", Operation.DO), ["unicorn", 1], ReceiveStock("unicorn", 1))
    assert codes(await inventory.execute(receipt)) == ["not-found"]
    assert await inventory.rows("SELECT FROM barrier WHERE transaction_id = 'key:k'") == []
    await inventory.execute(create("unicorns", unicorn=1))
    assert codes(
        await inventory.execute(
            receipt,
        )
    ) == ["done"]
    assert codes(await inventory.execute(receipt)) == ["done"]
    assert await inventory.stock("unicorn") == (2, 0)
