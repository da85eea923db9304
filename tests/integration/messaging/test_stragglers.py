"""What cannot be applied blocks its own subject, for as long as it must, and nothing else."""

import asyncio
from functools import partial

import pytest
from sqlalchemy import text

from libs.kernel.errors import Unavailable
from libs.messaging.event import Delivery
from libs.messaging.stragglers import FAILURES_MAX
from libs.runtime.connection import Connection
from tests.integration.messaging.post import STOCK, Post, exhausted, ids, numbered
from tests.integration.messaging.test_order import writer

TOUCH = text("UPDATE subjects SET touched = 1 WHERE subject = :subject")


@pytest.mark.parametrize("poisoned", ["e1", "e2"])
async def test_a_poisoned_message_is_parked_and_blocks_only_its_own_subject(post: Post, poisoned: str) -> None:
    post.poison = {poisoned}
    await post.send(("e1", "ord_1"), ("e2", "ord_1"), ("e3", "ord_2"), ("e4", "ord_1"))
    await post.deliver(STOCK)
    await post.send(("e5", "ord_1"), ("e6", "ord_2"))
    await post.deliver(STOCK)
    assert await post.waiting(parked=True) == [poisoned]
    assert await post.effects_on("ord_2") == ["e3", "e6"]
    behind = ["e1", "e2", "e4", "e5"]
    assert await post.effects_on("ord_1") + [poisoned, *await post.waiting(parked=False)] == behind


async def test_what_waits_behind_a_message_follows_it_in_order(post: Post) -> None:
    post.poison = {"e01"}
    await post.send(*numbered(3))
    await post.deliver(STOCK)
    post.poison = set()
    await post.rows("UPDATE deferred_messages SET parked = false")
    await post.send(*numbered(2, after=3))
    await post.deliver(STOCK)
    assert await post.effects() == ids(numbered(5))
    assert await post.rows("SELECT FROM deferred_messages") == []


async def test_a_locked_subject_waits_and_its_group_goes_on(post: Post) -> None:
    await post.rows("CREATE TABLE subjects (subject text PRIMARY KEY, touched int)")
    await post.rows("INSERT INTO subjects VALUES ('ord_1'), ('ord_2')")

    async def touch(connection: Connection, delivery: Delivery) -> None:
        await connection.execute(TOUCH, {"subject": delivery.subject})

    post.before = touch
    async with writer(post) as prepared:
        await prepared.execute("BEGIN")
        await prepared.execute("UPDATE subjects SET touched = 2 WHERE subject = 'ord_1'")
        await prepared.execute("PREPARE TRANSACTION 'in-doubt'")
        await post.send(("e1", "ord_1"), ("e2", "ord_2"), ("e3", "ord_1"))
        await post.publish()
        reader = post.readers[STOCK]
        await exhausted(partial(reader.step, 0.01))
        for _ in range(FAILURES_MAX + 1):  # more often than a message may fail by its own fault
            await reader.stragglers.step()
            post.clock.advance(10)
        assert await post.effects() == ["e2"]
        assert await post.waiting(parked=False) == ["e1", "e3"]
        await prepared.execute("COMMIT PREPARED 'in-doubt'")
    await post.deliver(STOCK)
    assert await post.effects() == ["e2", "e1", "e3"]


async def test_a_group_waits_for_a_locked_row_once_however_many_processes_it_has(post: Post) -> None:
    await post.rows("CREATE TABLE subjects (subject text PRIMARY KEY, touched int)")
    await post.rows("INSERT INTO subjects VALUES ('ord_1')")
    waited = []

    async def touch(connection: Connection, delivery: Delivery) -> None:
        waited.append(delivery.id)
        await connection.execute(TOUCH, {"subject": delivery.subject})

    post.before = touch
    readers = [post.readers[STOCK], post.new_reader(STOCK)]
    for reader in readers:
        await reader.step(0.01)  # it knows where the group was
    async with writer(post) as keeper:
        await keeper.execute("BEGIN")
        await keeper.execute("UPDATE subjects SET touched = 2")
        await post.send(("e1", "ord_1"))
        await post.publish()
        async with asyncio.TaskGroup() as group:
            for reader in readers:
                group.create_task(exhausted(partial(reader.step, 0.01)))
        assert waited == ["e1"]
        assert await post.waiting(parked=False) == ["e1"]
        await keeper.execute("ROLLBACK")
    await post.deliver(STOCK)
    assert await post.effects() == ["e1"]


async def test_a_message_that_finds_a_peer_away_is_tried_for_ever(post: Post) -> None:
    times = iter(range(20))

    async def away(connection: Connection, delivery: Delivery) -> None:
        if next(times, None) is not None:
            raise Unavailable("come back later")

    post.before = away
    await post.send(("e1", "ord_1"))
    await post.deliver(STOCK)
    assert await post.waiting(parked=True) == []
    assert await post.effects() == ["e1"]


async def test_those_who_waited_for_one_row_have_it_together(post: Post) -> None:
    """It may be free for a moment only, and not once for each of them."""
    transactions: list[str] = []

    async def busy_at_first(connection: Connection, delivery: Delivery) -> None:
        transactions.append(str(await connection.scalar(text("SELECT pg_current_xact_id()::text"))))
        if len(transactions) == 1:
            raise Unavailable("somebody keeps the row")

    post.before = busy_at_first
    events = [(f"e{number}", f"ord_{number}") for number in range(5)]
    await post.send(*events)
    await post.publish()
    reader = post.readers[STOCK]
    await exhausted(partial(reader.step, 0.01))
    assert sorted(await post.waiting(parked=False)) == ids(events)
    await reader.stragglers.step()
    assert sorted(await post.effects()) == ids(events)
    assert len(set(transactions[1:])) == 1
