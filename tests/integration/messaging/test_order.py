"""Events of one subject come in the order of their transactions, and no transaction holds up another's events."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import asyncpg

from tests.integration.messaging.post import Post, ids, numbered, said
from tests.neighbours import write_down
from tests.waiting import until


@asynccontextmanager
async def writer(post: Post) -> AsyncIterator[asyncpg.Connection]:
    """Somebody with a transaction of their own, open until the block ends."""
    connection = await asyncpg.connect(post.url)
    try:
        yield connection
    finally:
        await connection.close()


async def write(connection: Any, id_: str, subject: str) -> None:
    """Waits for whoever writes about the same subject, then adds, as every writer must."""
    await connection.execute("SELECT FROM subjects WHERE subject = $1 FOR UPDATE", subject)
    await write_down(connection, said(id_, subject))


async def subjects(post: Post, *names: str) -> None:
    await post.rows("CREATE TABLE subjects (subject text PRIMARY KEY, touched int)")
    await post.rows("INSERT INTO subjects SELECT unnest($1::text[])", list(names))


async def test_who_began_early_and_got_the_subject_late_comes_late(post: Post) -> None:
    await subjects(post, "ord_1", "other")
    async with writer(post) as early, writer(post) as late:
        await early.execute("BEGIN")
        await early.execute("UPDATE subjects SET touched = 1 WHERE subject = 'other'")  # has its transaction id
        await late.execute("BEGIN")
        await write(late, "first", "ord_1")
        async with asyncio.TaskGroup() as group:
            group.create_task(write(early, "second", "ord_1"))
            await until(lambda: post.rows("SELECT FROM pg_locks WHERE NOT granted"))
            await late.execute("COMMIT")
        await early.execute("COMMIT")
    await post.deliver()
    assert await post.effects() == ["first", "second"]


async def test_who_commits_late_comes_late_and_is_never_skipped(post: Post) -> None:
    await subjects(post, "ord_1", "ord_2")
    async with writer(post) as slow:
        await slow.execute("BEGIN")
        await write(slow, "slow", "ord_2")
        await post.send(*numbered(3))
        await post.deliver()
        assert await post.effects() == ids(numbered(3))
        await slow.execute("COMMIT")
    await post.deliver()
    assert await post.effects() == [*ids(numbered(3)), "slow"]


async def test_a_prepared_transaction_holds_up_nothing_but_its_own_events(post: Post) -> None:
    await subjects(post, "ord_1", "ord_2")
    async with writer(post) as prepared:
        await prepared.execute("BEGIN")
        await write(prepared, "prepared", "ord_2")
        await prepared.execute("PREPARE TRANSACTION 'in-doubt'")
        await post.send(*numbered(3))
        await post.deliver()
        assert await post.effects() == ids(numbered(3))
        await prepared.execute("COMMIT PREPARED 'in-doubt'")
    await post.deliver()
    assert await post.effects() == [*ids(numbered(3)), "prepared"]


async def test_relays_that_number_at_once_leave_no_gap_and_give_no_number_twice(post: Post) -> None:
    await post.relay.step()
    await post.send(*numbered(300))

    async def number() -> None:
        async with writer(post) as connection:
            while await connection.fetchval("SELECT assign_outbox_numbers(7)"):
                pass

    async with asyncio.TaskGroup() as group:
        for _ in range(4):
            group.create_task(number())
    found = await post.rows("SELECT number, event_id FROM outbox ORDER BY number")
    assert [tuple(row) for row in found] == list(enumerate(ids(numbered(300)), start=1))
