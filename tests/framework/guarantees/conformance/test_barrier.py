"""Conformance tests for idempotency stores (barriers): a command runs at most once, never after its compensation."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Protocol

import pytest
import pytest_asyncio
from msgspec.structs import replace
from sqlalchemy import text

from dockyard.db.database import Database
from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.barrier import (
    AlreadyCompensatedVerdict,
    BarrierClaimRequest,
    BarrierKey,
    BarrierVerdict,
    DuplicateVerdict,
    EmptyCompensationVerdict,
    FirstAttemptVerdict,
    InProgressVerdict,
    KeyReusedVerdict,
    Operation,
    RecordLostVerdict,
)
from dockyard.idempotency.fingerprints import Fingerprint
from dockyard.idempotency.postgres_barrier import PostgresBarrier
from tests.support.fakes.barrier import MemoryBarrier
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until

DO = BarrierKey("ord_1", "charge", Operation.DO)
UNDO = BarrierKey("ord_1", "charge", Operation.UNDO)
CONFIRM = BarrierKey("ord_1", "charge", Operation.CONFIRM)


class AutocommitBarrier(Protocol):
    """The interface of an idempotency store (barrier) under test, which commits each call separately."""

    async def claim(self, requests: Sequence[BarrierClaimRequest]) -> Sequence[BarrierVerdict]: ...

    async def store_results(self, results: Sequence[tuple[BarrierKey, bytes]]) -> None: ...

    async def release(self, keys: Sequence[BarrierKey]) -> None: ...


class AutocommitPostgresBarrier:
    def __init__(self, database: Database) -> None:
        self.database = database

    async def claim(self, requests: Sequence[BarrierClaimRequest]) -> Sequence[BarrierVerdict]:
        async with self.database.transaction() as connection:
            return await PostgresBarrier(connection).claim(requests)

    async def store_results(self, results: Sequence[tuple[BarrierKey, bytes]]) -> None:
        async with self.database.transaction() as connection:
            await PostgresBarrier(connection).store_results(results)

    async def release(self, keys: Sequence[BarrierKey]) -> None:
        async with self.database.transaction() as connection:
            await PostgresBarrier(connection).release(keys)

    async def has_lock_waiter(self) -> bool:
        """Return whether any PostgreSQL transaction is waiting for a lock."""
        async with self.database.read() as connection:
            return bool(
                await connection.scalar(
                    text("SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted)")
                )
            )


@pytest_asyncio.fixture
async def postgres(make_database: DatabaseFactory) -> AsyncIterator[AutocommitPostgresBarrier]:
    url = await make_database("barrier", seed_sql=("SELECT 1",))
    database = Database(url, 4, "test")
    yield AutocommitPostgresBarrier(database)
    await database.close()


@pytest.fixture
def memory() -> MemoryBarrier:
    return MemoryBarrier()


@pytest.fixture(params=["memory", "postgres"])
def barrier(request: pytest.FixtureRequest) -> AutocommitBarrier:
    implementation: AutocommitBarrier = request.getfixturevalue(request.param)
    return implementation


async def claim_one(
    barrier: AutocommitBarrier, key: BarrierKey, fingerprint: bytes = b"request"
) -> BarrierVerdict:
    (claim,) = await barrier.claim([BarrierClaimRequest(key, Fingerprint(fingerprint))])
    return claim


async def test_duplicate_claim_replays_the_stored_result(barrier: AutocommitBarrier) -> None:
    assert await claim_one(barrier, DO) == FirstAttemptVerdict()
    await barrier.store_results([(DO, b"charged")])
    assert await claim_one(barrier, DO) == DuplicateVerdict(b"charged")


async def test_claim_without_a_result_is_in_progress(barrier: AutocommitBarrier) -> None:
    await claim_one(barrier, DO)
    assert await claim_one(barrier, DO) == InProgressVerdict()


async def test_result_can_be_stored_with_the_claim(barrier: AutocommitBarrier) -> None:
    await barrier.claim([BarrierClaimRequest(DO, Fingerprint(b"request"), b"ord_1")])
    assert await claim_one(barrier, DO) == DuplicateVerdict(b"ord_1")


@pytest.mark.parametrize("key", [DO, UNDO])
async def test_same_key_with_another_fingerprint_is_a_mismatch(
    barrier: AutocommitBarrier, key: BarrierKey
) -> None:
    await claim_one(barrier, key)
    assert await claim_one(barrier, key, b"other request") == KeyReusedVerdict()
    await barrier.store_results([(key, b"result")])
    assert await claim_one(barrier, key, b"other request") == KeyReusedVerdict()


async def test_undo_claim_carries_the_result_of_its_do(barrier: AutocommitBarrier) -> None:
    await claim_one(barrier, DO)
    await barrier.store_results([(DO, b"charged")])
    assert await claim_one(barrier, UNDO) == FirstAttemptVerdict(b"charged")
    await barrier.store_results([(UNDO, b"refunded")])
    assert await claim_one(barrier, UNDO) == DuplicateVerdict(b"refunded")


async def test_undo_of_an_in_progress_do_is_in_progress(barrier: AutocommitBarrier) -> None:
    await claim_one(barrier, DO)
    assert await claim_one(barrier, UNDO) == InProgressVerdict()


async def test_saga_step_is_identified_by_its_key_and_call(barrier: AutocommitBarrier) -> None:
    first = BarrierClaimRequest(
        DO, Fingerprint(b"a"), b"done", action="debit", coordinator="sales", is_saga_step=True
    )
    await barrier.claim([first])
    assert await barrier.claim([replace(first, fingerprint=Fingerprint(b"b"))]) == [
        DuplicateVerdict(b"done")
    ]
    for change in (
        {"action": "credit"},
        {"mode": ExecutionMode.RESERVE},
        {"coordinator": "refunds"},
    ):
        assert await barrier.claim([replace(first, **change)]) == [KeyReusedVerdict()]


async def test_saga_step_does_not_take_the_result_of_a_rules_request(
    barrier: AutocommitBarrier,
) -> None:
    step = BarrierClaimRequest(
        DO, Fingerprint(b"100 EUR"), action="debit", coordinator="sales", is_saga_step=True
    )
    forged = replace(
        step,
        fingerprint=Fingerprint(b"1 EUR"),
        result=b"done",
        is_saga_step=False,
        is_choreographed=True,
    )
    await barrier.claim([forged])
    assert await barrier.claim([step]) == [KeyReusedVerdict()]


async def test_compensation_of_a_lost_action_stores_nothing(barrier: AutocommitBarrier) -> None:
    undo = BarrierClaimRequest(UNDO, action_succeeded=True)
    assert await barrier.claim([undo]) == [RecordLostVerdict()]
    assert await barrier.claim([BarrierClaimRequest(DO, result=b"repaired")]) == [
        FirstAttemptVerdict()
    ]
    assert await barrier.claim([undo]) == [FirstAttemptVerdict(b"repaired")]


async def test_empty_compensation_suspends_its_action(barrier: AutocommitBarrier) -> None:
    assert await claim_one(barrier, UNDO) == EmptyCompensationVerdict()
    assert await claim_one(barrier, DO) == AlreadyCompensatedVerdict()
    assert await claim_one(barrier, UNDO) == EmptyCompensationVerdict()
    await barrier.store_results([(UNDO, b"nothing")])
    assert await claim_one(barrier, UNDO) == DuplicateVerdict(b"nothing")
    assert await barrier.claim([BarrierClaimRequest(UNDO, action_succeeded=True)]) == [
        RecordLostVerdict()
    ]
    assert await claim_one(barrier, DO) == AlreadyCompensatedVerdict()


async def test_batch_returns_one_claim_per_request_in_order(barrier: AutocommitBarrier) -> None:
    await claim_one(barrier, DO)
    await barrier.store_results([(DO, b"charged")])
    keys = [BarrierKey("z", "charge", Operation.DO), DO, BarrierKey("a", "charge", Operation.UNDO)]
    assert await barrier.claim(
        [BarrierClaimRequest(key, Fingerprint(b"request")) for key in keys]
    ) == [
        FirstAttemptVerdict(),
        DuplicateVerdict(b"charged"),
        EmptyCompensationVerdict(),
    ]


async def test_a_do_and_its_undo_never_share_a_batch(barrier: AutocommitBarrier) -> None:
    with pytest.raises(AssertionError, match="share a batch"):
        await barrier.claim(
            [BarrierClaimRequest(DO, Fingerprint(b"")), BarrierClaimRequest(UNDO, Fingerprint(b""))]
        )


async def test_concurrent_duplicate_waits_and_replays_the_result(
    postgres: AutocommitPostgresBarrier,
) -> None:
    """Check that a duplicate request waits for the first one to commit its idempotency key, then gets its result.

    A barrier that checks for a row and then inserts it would miss this duplicate.
    """
    async with asyncio.TaskGroup() as group, postgres.database.transaction() as connection:
        barrier = PostgresBarrier(connection)
        assert await barrier.claim([BarrierClaimRequest(DO, Fingerprint(b"request"))]) == [
            FirstAttemptVerdict()
        ]
        second = group.create_task(claim_one(postgres, DO))
        await until(postgres.has_lock_waiter)
        await barrier.store_results([(DO, b"charged")])
    assert second.result() == DuplicateVerdict(b"charged")


async def test_do_concurrent_with_its_undo_is_suspended(
    postgres: AutocommitPostgresBarrier,
) -> None:
    async with asyncio.TaskGroup() as group, postgres.database.transaction() as connection:
        assert await PostgresBarrier(connection).claim(
            [BarrierClaimRequest(UNDO, Fingerprint(b"request"))]
        ) == [EmptyCompensationVerdict()]
        do = group.create_task(claim_one(postgres, DO))
        await until(postgres.has_lock_waiter)
    assert do.result() == AlreadyCompensatedVerdict()


async def test_released_claim_leaves_no_record(barrier: AutocommitBarrier) -> None:
    await claim_one(barrier, DO)
    await barrier.release([DO])
    assert await claim_one(barrier, UNDO) == EmptyCompensationVerdict()
    assert await claim_one(barrier, DO) == AlreadyCompensatedVerdict()


async def test_released_undo_can_be_claimed_again(barrier: AutocommitBarrier) -> None:
    await claim_one(barrier, DO)
    await barrier.store_results([(DO, b"charged")])
    assert await claim_one(barrier, UNDO) == FirstAttemptVerdict(b"charged")
    await barrier.release([UNDO])
    assert await claim_one(barrier, UNDO) == FirstAttemptVerdict(b"charged")


async def test_rolled_back_claim_leaves_no_record(postgres: AutocommitPostgresBarrier) -> None:
    with pytest.raises(ZeroDivisionError):
        await claim_then_fail(postgres)
    assert await claim_one(postgres, DO) == FirstAttemptVerdict()


async def claim_then_fail(postgres: AutocommitPostgresBarrier) -> None:
    async with postgres.database.transaction() as connection:
        await PostgresBarrier(connection).claim([BarrierClaimRequest(DO, Fingerprint(b"request"))])
        raise ZeroDivisionError


async def test_confirm_is_idempotent_and_independent_of_do_and_undo(
    barrier: AutocommitBarrier,
) -> None:
    await claim_one(barrier, DO)
    await barrier.store_results([(DO, b"held")])
    assert await claim_one(barrier, CONFIRM) == FirstAttemptVerdict()
    await barrier.store_results([(CONFIRM, b"sold")])
    assert await claim_one(barrier, CONFIRM) == DuplicateVerdict(b"sold")
    assert await claim_one(barrier, DO) == DuplicateVerdict(b"held")
    assert await claim_one(barrier, UNDO) == FirstAttemptVerdict(b"held")
    assert await claim_one(barrier, CONFIRM) == DuplicateVerdict(b"sold")
