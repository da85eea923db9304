"""What every barrier promises: an effect happens at most once, and an undo that comes first wins."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Protocol

import asyncpg
import pytest
import pytest_asyncio
from sqlalchemy import text

from libs.participant.barrier import Claim, Empty, Entry, First, Key, Mismatch, Operation, Replay, Suspended, Unfinished
from libs.participant.postgres_barrier import BARRIER_DDL, PostgresBarrier
from libs.runtime.database import Database
from tests.conftest import MakeDatabase
from tests.fakes.barrier import MemoryBarrier
from tests.waiting import until

DO = Key("ord_1", "charge", Operation.DO)
UNDO = Key("ord_1", "charge", Operation.UNDO)
CONFIRM = Key("ord_1", "charge", Operation.CONFIRM)


class Barriers(Protocol):
    """A barrier each of whose calls is a transaction that commits."""

    async def claim(self, entries: Sequence[Entry]) -> Sequence[Claim]: ...

    async def answer(self, answers: Sequence[tuple[Key, bytes]]) -> None: ...

    async def forget(self, keys: Sequence[Key]) -> None: ...


class CommittingPostgres:
    def __init__(self, database: Database) -> None:
        self.database = database

    async def claim(self, entries: Sequence[Entry]) -> Sequence[Claim]:
        async with self.database.transaction() as connection:
            return await PostgresBarrier(connection).claim(entries)

    async def answer(self, answers: Sequence[tuple[Key, bytes]]) -> None:
        async with self.database.transaction() as connection:
            await PostgresBarrier(connection).answer(answers)

    async def forget(self, keys: Sequence[Key]) -> None:
        async with self.database.transaction() as connection:
            await PostgresBarrier(connection).forget(keys)

    async def somebody_waits(self) -> bool:
        """For a row, or for a key, that another transaction keeps."""
        async with self.database.read() as connection:
            return bool(await connection.scalar(text("SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted)")))


@pytest_asyncio.fixture
async def postgres(make_database: MakeDatabase) -> AsyncIterator[CommittingPostgres]:
    url = await make_database("barrier")
    connection = await asyncpg.connect(url)
    for statement in BARRIER_DDL:
        await connection.execute(statement)
    await connection.close()
    database = Database.open(url, 4, "test")
    yield CommittingPostgres(database)
    await database.close()


@pytest.fixture
def memory() -> MemoryBarrier:
    return MemoryBarrier()


@pytest.fixture(params=["memory", "postgres"])
def barrier(request: pytest.FixtureRequest) -> Barriers:
    found: Barriers = request.getfixturevalue(request.param)
    return found


async def one(barrier: Barriers, key: Key, fingerprint: bytes = b"asked") -> Claim:
    (claim,) = await barrier.claim([Entry(key, fingerprint)])
    return claim


async def test_the_first_has_the_effect_and_a_repeat_gets_its_answer(barrier: Barriers) -> None:
    assert await one(barrier, DO) == First()
    await barrier.answer([(DO, b"charged")])
    assert await one(barrier, DO) == Replay(b"charged")


async def test_a_claim_without_an_answer_is_carried_on(barrier: Barriers) -> None:
    await one(barrier, DO)
    assert await one(barrier, DO) == Unfinished()


async def test_an_answer_known_beforehand_is_kept_with_the_claim(barrier: Barriers) -> None:
    await barrier.claim([Entry(DO, b"asked", b"ord_1")])
    assert await one(barrier, DO) == Replay(b"ord_1")


@pytest.mark.parametrize("key", [DO, UNDO])
async def test_the_key_of_another_request_is_a_mismatch(barrier: Barriers, key: Key) -> None:
    await one(barrier, key)
    assert await one(barrier, key, b"something else") == Mismatch()
    await barrier.answer([(key, b"not for others")])
    assert await one(barrier, key, b"something else") == Mismatch()


async def test_an_undo_is_told_what_its_do_answered(barrier: Barriers) -> None:
    await one(barrier, DO)
    await barrier.answer([(DO, b"charged")])
    assert await one(barrier, UNDO) == First(b"charged")
    await barrier.answer([(UNDO, b"refunded")])
    assert await one(barrier, UNDO) == Replay(b"refunded")


async def test_an_undo_of_an_unfinished_do_is_unfinished_itself(barrier: Barriers) -> None:
    await one(barrier, DO)
    assert await one(barrier, UNDO) == Unfinished()


async def test_an_undo_that_comes_first_is_empty_and_its_do_never_runs(barrier: Barriers) -> None:
    assert await one(barrier, UNDO) == Empty()
    assert await one(barrier, DO) == Suspended()
    assert await one(barrier, UNDO) == Empty()
    await barrier.answer([(UNDO, b"nothing")])
    assert await one(barrier, UNDO) == Replay(b"nothing")
    assert await one(barrier, DO) == Suspended()


async def test_each_of_a_batch_gets_its_own_claim_in_order(barrier: Barriers) -> None:
    await one(barrier, DO)
    await barrier.answer([(DO, b"charged")])
    keys = [Key("z", "charge", Operation.DO), DO, Key("a", "charge", Operation.UNDO)]
    assert await barrier.claim([Entry(key, b"asked") for key in keys]) == [First(), Replay(b"charged"), Empty()]


async def test_a_do_and_its_undo_never_share_a_batch(barrier: Barriers) -> None:
    with pytest.raises(AssertionError, match="share a batch"):
        await barrier.claim([Entry(DO, b""), Entry(UNDO, b"")])


async def test_of_two_transactions_at_once_one_has_the_effect_and_the_other_its_answer(
    postgres: CommittingPostgres,
) -> None:
    """The second has asked before the first has committed: who looks first and claims then finds nothing there."""
    async with asyncio.TaskGroup() as group, postgres.database.transaction() as connection:
        barrier = PostgresBarrier(connection)
        assert await barrier.claim([Entry(DO, b"asked")]) == [First()]
        second = group.create_task(one(postgres, DO))
        await until(postgres.somebody_waits)
        await barrier.answer([(DO, b"charged")])
    assert second.result() == Replay(b"charged")


async def test_of_an_undo_and_its_do_at_once_the_later_one_finds_the_others_work(postgres: CommittingPostgres) -> None:
    async with asyncio.TaskGroup() as group, postgres.database.transaction() as connection:
        assert await PostgresBarrier(connection).claim([Entry(UNDO, b"asked")]) == [Empty()]
        do = group.create_task(one(postgres, DO))
        await until(postgres.somebody_waits)
    assert do.result() == Suspended()


async def test_a_claim_that_was_forgotten_was_never_made(barrier: Barriers) -> None:
    await one(barrier, DO)
    await barrier.forget([DO])
    assert await one(barrier, UNDO) == Empty()
    assert await one(barrier, DO) == Suspended()


async def test_an_undo_that_was_forgotten_can_still_come(barrier: Barriers) -> None:
    await one(barrier, DO)
    await barrier.answer([(DO, b"charged")])
    assert await one(barrier, UNDO) == First(b"charged")
    await barrier.forget([UNDO])
    assert await one(barrier, UNDO) == First(b"charged")


async def test_a_claim_that_was_rolled_back_was_never_made(postgres: CommittingPostgres) -> None:
    with pytest.raises(ZeroDivisionError):
        await claimed_and_failed(postgres)
    assert await one(postgres, DO) == First()


async def claimed_and_failed(postgres: CommittingPostgres) -> None:
    async with postgres.database.transaction() as connection:
        await PostgresBarrier(connection).claim([Entry(DO, b"asked")])
        raise ZeroDivisionError


async def test_a_confirm_happens_once_and_leaves_do_and_undo_as_they_are(barrier: Barriers) -> None:
    await one(barrier, DO)
    await barrier.answer([(DO, b"held")])
    assert await one(barrier, CONFIRM) == First()
    await barrier.answer([(CONFIRM, b"sold")])
    assert await one(barrier, CONFIRM) == Replay(b"sold")
    assert await one(barrier, DO) == Replay(b"held")
    assert await one(barrier, UNDO) == First(b"held")
    assert await one(barrier, CONFIRM) == Replay(b"sold")
