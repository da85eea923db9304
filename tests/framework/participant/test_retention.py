"""Tests that purging a participant's old idempotency records does not let a duplicate take effect again."""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Any

import pytest

from dockyard import ExecutionMode, Service, Transaction, UnavailableError
from dockyard.admin.audit_trail import read_trail
from dockyard.db.purge import MAX_BATCH_SIZE
from dockyard.idempotency.barrier import Operation
from dockyard.idempotency.key_purge import KeyPurge, start_action_key_purge, start_key_purge
from dockyard.participant.retention import DistributedTransactionPurge, start_transaction_purge
from dockyard.participant.termination import CoordinatorDirectory
from tests.framework.participant.hotels import BLOCK, RESERVE, Rooms, block, reserve, walk_in
from tests.framework.participant.old_keys import RETENTION_DAYS, EndedExcept, age, old_ids
from tests.support.running_service import RunningService, describe, run_service, together

DO, UNDO, CONFIRM = Operation.DO, Operation.UNDO, Operation.CONFIRM
FREE_ROOMS = "SELECT free FROM hotels WHERE name = 'alpha'"


async def send(
    hotels: RunningService, transaction_id: str, operation: Operation = DO, **fields: Any
) -> str:
    """Send a command, and return "done", "nothing" if there was nothing to undo, or the error code."""
    request = Rooms() if operation is DO else None
    fields = {"coordinator": "trips", **fields}
    (outcome,) = await together(
        hotels.execute(RESERVE, transaction_id, request, operation, **fields)
    )
    return "nothing" if outcome is None else describe(outcome)


async def purge(hotels: RunningService, *open_ids: str) -> int:
    hotels.context.get(CoordinatorDirectory).add("trips", EndedExcept(*open_ids))
    return await hotels.context.get(start_transaction_purge).run_once()


async def stored_ids(hotels: RunningService) -> set[str]:
    return {
        transaction_id
        for (transaction_id,) in await hotels.rows("SELECT transaction_id FROM dockyard.barrier")
    }


async def test_only_old_transactions_that_their_coordinator_has_ended_are_purged(
    hotels: RunningService,
) -> None:
    ended, unfinished, recently_undone, uncoordinated = old_ids(4)
    (recent,) = old_ids(1, days_ago=1)
    for transaction_id in (ended, unfinished, recently_undone, recent, "t1"):
        await send(hotels, transaction_id)
    await send(hotels, uncoordinated, coordinator="")
    await age(hotels)
    await send(hotels, recently_undone, UNDO)

    assert await purge(hotels, unfinished) == 1
    assert await stored_ids(hotels) == {unfinished, recently_undone, uncoordinated, recent, "t1"}
    assert [await send(hotels, unfinished), await send(hotels, unfinished, UNDO)] == [
        "done",
        "done",
    ]


@pytest.mark.parametrize("mode", ExecutionMode)
async def test_transaction_that_outlasts_the_retention_period_can_begin_late(
    hotels: RunningService, mode: ExecutionMode
) -> None:
    waiting, ended = old_ids(2)
    await send(hotels, ended)
    await age(hotels)
    assert [await purge(hotels, waiting) for _ in range(2)] == [1, 0]

    trail = await read_trail(hotels.context, waiting)
    assert (trail.purged, trail.events) == (False, [])
    assert [
        await send(hotels, waiting, operation, mode=mode) for operation in (DO, DO, CONFIRM)
    ] == ["done"] * 3
    assert (
        await hotels.execute(BLOCK, waiting, None, UNDO, coordinator="trips") is None
    )  # It has no `find` hook.
    assert (await send(hotels, ended), await hotels.rows(FREE_ROOMS)) == (
        "transaction-expired",
        [(8,)],
    )


async def test_exemption_ends_with_its_transaction(hotels: RunningService) -> None:
    silent, active, ended = old_ids(3)
    await send(hotels, ended)
    await age(hotels)
    await purge(hotels, silent, active)
    await send(hotels, active)
    await age(hotels)

    assert (await purge(hotels), await stored_ids(hotels)) == (2, set())
    assert {await send(hotels, silent), await send(hotels, active)} == {"transaction-expired"}


async def test_transaction_that_another_replica_purges_meanwhile_is_not_exempted(
    hotels: RunningService,
) -> None:
    first, second = old_ids(2)
    await together(send(hotels, first), send(hotels, second))
    await age(hotels)

    class SlowCoordinator(EndedExcept):
        async def list_retained(self, after: str, upto: str) -> Sequence[str]:
            retained = await super().list_retained(after, upto)
            await purge(hotels)
            return retained

    hotels.context.get(CoordinatorDirectory).add("trips", SlowCoordinator(first))
    await hotels.context.get(start_transaction_purge).run_once()
    assert await send(hotels, first) == "transaction-expired"


async def test_nothing_is_purged_until_the_coordinator_lists_what_it_needs(
    hotels: RunningService,
) -> None:
    waiting, ended = old_ids(2)
    await send(hotels, ended)
    await age(hotels)

    class EarlierRelease(EndedExcept):
        async def list_retained(self, after: str, upto: str) -> Sequence[str]:
            raise UnavailableError("unknown method")

    hotels.context.get(CoordinatorDirectory).add("trips", EarlierRelease(waiting))
    with pytest.raises(UnavailableError):
        await hotels.context.get(start_transaction_purge).run_once()
    assert (await stored_ids(hotels), await send(hotels, waiting)) == ({ended}, "done")


async def test_every_id_prefix_is_purged_and_has_its_own_watermark(hotels: RunningService) -> None:
    purged = [old_ids(1, prefix)[0] for prefix in ("a", "tour", "tour_day", "z")]
    for transaction_id in (*purged, "key:k", "tour_" + "f" * 32):
        await send(hotels, transaction_id)
    await age(hotels)

    assert await purge(hotels) == len(purged)
    assert {await send(hotels, transaction_id) for transaction_id in purged} == {
        "transaction-expired"
    }
    assert await send(hotels, old_ids(1, "other")[0]) == "done"


async def test_coordinator_that_is_down_delays_only_its_own_transactions(
    hotels: RunningService,
) -> None:
    theirs, shared, ours = old_ids(3)
    await send(hotels, theirs, coordinator="down")
    await send(hotels, shared, coordinator="down", step="other")
    await send(hotels, shared)
    await send(hotels, ours)
    await age(hotels)

    with pytest.raises(UnavailableError, match="coordinator down is unknown"):
        await purge(hotels)
    assert await stored_ids(hotels) == {theirs, shared}


@pytest.mark.parametrize("mode", ExecutionMode)
async def test_action_after_the_purge_is_rejected_as_expired(
    hotels: RunningService, mode: ExecutionMode
) -> None:
    never, done, undone = old_ids(3)
    await send(hotels, done)
    await send(hotels, undone, UNDO)
    await age(hotels)
    assert await purge(hotels) == 2

    for transaction_id in [never, done, undone] * 2:
        assert await send(hotels, transaction_id, mode=mode) == "transaction-expired"
    assert await hotels.rows(FREE_ROOMS) == [(9,)]


@pytest.mark.parametrize("mode", ExecutionMode)
async def test_effect_is_compensated_once_after_the_purge(
    hotels: RunningService, mode: ExecutionMode
) -> None:
    never, confirmed, undone = old_ids(3)
    for transaction_id, completion in ((confirmed, CONFIRM), (undone, UNDO)):
        await send(hotels, transaction_id, mode=mode)
        await send(hotels, transaction_id, completion, mode=mode)
    await age(hotels)
    assert await purge(hotels) == 2

    for _ in range(2):
        results = [
            await send(hotels, transaction_id, UNDO)
            for transaction_id in (never, confirmed, undone)
        ]
        assert results == ["nothing", "done", "nothing"]
    assert await send(hotels, confirmed) == "transaction-expired"
    assert await hotels.rows(FREE_ROOMS) == [(10,)]


async def test_purged_action_without_a_find_hook_is_not_reported_as_compensated(
    hotels: RunningService,
) -> None:
    (done,) = old_ids(1)
    await hotels.execute(BLOCK, done, Rooms(), coordinator="trips")
    await age(hotels)
    await purge(hotels)

    for _ in range(2):
        (outcome,) = await together(hotels.execute(BLOCK, done, None, UNDO))
        assert (describe(outcome), "no `find` hook" in str(outcome)) == (
            "transaction-expired",
            True,
        )


async def test_audit_trail_reports_a_purged_transaction(hotels: RunningService) -> None:
    (done,), get_trail = old_ids(1), partial(read_trail, hotels.context)
    await send(hotels, done)
    assert not (await get_trail(done)).purged
    await age(hotels)
    await purge(hotels)
    await send(hotels, done, UNDO)

    trail = await get_trail(done)
    assert (trail.purged, len(trail.events), trail.active_effects) == (True, 1, [])
    assert not (await get_trail(old_ids(1, days_ago=1)[0])).purged


@pytest.fixture
async def backlog(hotels: RunningService) -> list[str]:
    """Add old idempotency records for two and a half purge batches, and return their ids."""
    ids = old_ids(5 * MAX_BATCH_SIZE // 2)
    await hotels.rows(
        "INSERT INTO dockyard.barrier (transaction_id, step, operation, fingerprint, inserted_by, coordinator)"
        " SELECT id, 'reserve', operation, '', 'undo', 'trips'"
        "   FROM unnest($1::text[]) AS id CROSS JOIN unnest(ARRAY['do', 'undo']) AS operation",
        ids,
    )
    await age(hotels)
    return ids


async def test_interrupted_purge_is_completed_by_the_next_pass(
    hotels: RunningService, backlog: list[str]
) -> None:
    hotels.context.get(CoordinatorDirectory).add("trips", EndedExcept())
    steps = DistributedTransactionPurge(hotels.context).steps()
    assert await anext(steps) == MAX_BATCH_SIZE
    await steps.aclose()

    assert await purge(hotels) == len(backlog) - MAX_BATCH_SIZE
    assert await stored_ids(hotels) == set()


async def test_unfinished_transactions_do_not_block_the_purge(
    hotels: RunningService, backlog: list[str]
) -> None:
    unfinished = backlog[: 2 * MAX_BATCH_SIZE]
    await purge(hotels, *unfinished)

    assert await stored_ids(hotels) == set(unfinished)
    assert await send(hotels, unfinished[-1], step="later") == "done"


async def test_transaction_with_a_locked_row_is_skipped_as_a_whole(
    hotels: RunningService, backlog: list[str]
) -> None:
    lock_action = f"SELECT FROM dockyard.barrier WHERE transaction_id = '{backlog[0]}' AND operation = 'do' FOR UPDATE"
    async with hotels.locking(lock_action):
        await asyncio.gather(purge(hotels), purge(hotels))
        await purge(hotels)  # The concurrent purges may each have locked a part of one transaction.

    remaining = await hotels.rows(
        "SELECT transaction_id, operation FROM dockyard.barrier ORDER BY operation"
    )
    assert [tuple(row) for row in remaining] == [(backlog[0], "do"), (backlog[0], "undo")]


async def test_old_keys_are_purged_unless_they_are_the_transaction_id_of_an_action(
    hotels: RunningService,
) -> None:
    await together(
        reserve(Rooms(), key="done"),
        reserve(Rooms(count=99), key="rejected"),
        reserve(Rooms(), transaction_id="t1", key="bound"),
        reserve.undo("key:never"),
        walk_in(Rooms(), key="command"),
    )
    await age(hotels, 8)
    await walk_in(Rooms(), key="recent")
    await hotels.context.get(start_key_purge).run_once()

    assert await stored_ids(hotels) == {"key:done", "key:rejected", "key:recent", "t1"}
    assert await reserve.undo("key:done") is not None


async def test_actions_with_only_a_key_are_purged_once_they_are_finished_and_old(
    hotels: RunningService,
) -> None:
    await together(reserve(Rooms(count=99), key="rejected"), block(Rooms(), key="no-compensation"))
    for key in ("done", "undone", "recently-undone"):
        await reserve(Rooms(), key=key)
    await reserve.undo("key:undone")
    await send(hotels, "key:held", mode=ExecutionMode.RESERVE, coordinator="")
    await send(hotels, "key:coordinated")
    await age(hotels, 2)
    await reserve.undo("key:recently-undone")
    await reserve(Rooms(), key="recent")
    await age(hotels, RETENTION_DAYS - 1)

    assert await hotels.context.get(start_action_key_purge).run_once() == 4
    assert await stored_ids(hotels) == {
        "key:recently-undone",
        "key:held",
        "key:coordinated",
        "key:recent",
    }


async def test_action_with_only_a_key_is_compensated_once_after_the_purge(
    hotels: RunningService,
) -> None:
    await reserve(Rooms(), key="k")
    for expected in ("done", "nothing"):
        await age(hotels)
        await hotels.context.get(start_key_purge).run_once()
        await hotels.context.get(start_action_key_purge).run_once()
        assert await stored_ids(hotels) == set()
        assert [await send(hotels, "key:k", UNDO, coordinator="") for _ in range(2)] == [
            expected
        ] * 2
    assert await hotels.rows(FREE_ROOMS) == [(10,)]


async def test_key_is_kept_if_only_its_record_can_compensate_the_action(
    hotels: RunningService,
) -> None:
    service: Service[Any] = Service("hotels")
    compensated = []

    @service.action(BLOCK)
    async def block_without_find(tx: Transaction, request: Rooms) -> None:
        pass

    @block_without_find.compensate
    async def unblock(tx: Transaction, _: None) -> None:
        compensated.append(tx.id)

    async with run_service(service, hotels.url) as running:
        await block_without_find(Rooms(), key="k")
        await age(running)
        await running.context.get(start_action_key_purge).run_once()
        await block_without_find.undo("key:k")
        await block_without_find.undo("key:never")
    assert compensated == ["key:k"]


async def test_key_of_a_command_is_purged_although_an_action_has_the_same_key(
    hotels: RunningService,
) -> None:
    await reserve(Rooms(), key="k")
    await walk_in(Rooms(), key="k")
    await age(hotels, 8)

    assert await hotels.context.get(start_key_purge).run_once() == 1
    assert await hotels.rows("SELECT step FROM dockyard.barrier") == [("reserve",)]


async def test_a_key_that_cannot_be_checked_is_kept_and_the_others_are_purged(
    hotels: RunningService,
) -> None:
    service: Service[Any] = Service("hotels")

    @service.command()
    async def echo(tx: Transaction, request: Rooms) -> Rooms:
        return request

    @echo.keep_keys
    async def keep(tx: Transaction, results: Sequence[Rooms]) -> list[bool]:
        return [{1: False}[result.count] for result in results]

    async with run_service(service, hotels.url) as running:
        for key, count in {"unreadable": 1, "failing": 2, "ordinary": 1}.items():
            await echo(Rooms(count=count), key=key)
        await running.rows(
            """UPDATE dockyard.barrier SET result = '{"payload": ""}' WHERE transaction_id ~ 'unread'"""
        )
        await age(running)
        await running.context.get(start_key_purge).run_once()
    assert await stored_ids(hotels) == {"key:unreadable", "key:failing"}


async def test_records_of_an_unfinished_external_call_are_kept(hotels: RunningService) -> None:
    await reserve(Rooms(), key="do")
    await reserve.undo("key:undo")
    await hotels.rows(
        "INSERT INTO dockyard.external_calls"
        " (transaction_id, step, operation, action, mode, coordinator, hold_timeout_ms,"
        "                            fingerprint, argument, attempted)"
        " SELECT transaction_id, step, operation, action, mode, '', 0, '', '', true FROM dockyard.barrier"
        "  WHERE inserted_by = operation"
    )
    await age(hotels)
    await hotels.context.get(start_key_purge).run_once()
    await hotels.context.get(start_action_key_purge).run_once()

    assert await stored_ids(hotels) == {"key:do", "key:undo"}


async def test_retained_keys_are_scanned_once_and_do_not_block_the_purge(
    hotels: RunningService,
) -> None:
    for _ in range(3):  # The rows of each insert share one timestamp.
        await hotels.rows(
            "INSERT INTO dockyard.barrier (transaction_id, step, operation, fingerprint, inserted_by, action, result)"
            " SELECT 'key:' || gen_random_uuid(), 'reserve', 'do', '', 'do', 'reserve', '{}'"
            "   FROM generate_series(1, $1::int)",
            MAX_BATCH_SIZE,
        )
    retained = await stored_ids(hotels)
    await reserve.undo("key:never")
    await age(hotels, 8)
    steps = KeyPurge(hotels.context).steps

    assert len([count async for count in steps()]) > 1
    assert await stored_ids(hotels) == retained
    assert [count async for count in steps()] == [0]
