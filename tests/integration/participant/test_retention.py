"""Tests that purging a saga participant's old idempotency records does not let a duplicate take effect again."""

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence

import pytest
import pytest_asyncio
from sqlalchemy import text

from dockyard.db.purge import BATCH_SIZE_MAX, PurgeSteps, PurgeTask
from dockyard.participant.barrier import ExecutionMode
from dockyard.participant.retention import barrier_purge, idempotency_key_purge
from dockyard.runtime.clock import SystemClock
from dockyard.runtime.ids import min_id_at
from tests.conftest import DatabaseFactory
from tests.integration.participant.harness import ParticipantHarness
from tests.integration.participant.participant_adapters import (
    IMMEDIATE,
    PARTICIPANT_ADAPTERS,
    RESERVE,
    ActionEffectState,
    ParticipantTestAdapter,
)

RETENTION_DAYS = 90
CLOCK = SystemClock()

every_mode = pytest.mark.parametrize("mode", ExecutionMode)


class StubFinishedOrderLookup:
    """Stub saga coordinator that reports every transaction as finished except those in `open_ids`."""

    def __init__(self, *open_ids: str) -> None:
        self.open = open_ids

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        return [transaction_id for transaction_id in transaction_ids if transaction_id not in self.open]


@pytest_asyncio.fixture(params=PARTICIPANT_ADAPTERS, ids=lambda opened: opened.__name__.removeprefix("open_"))
async def participant(
    request: pytest.FixtureRequest, make_database: DatabaseFactory
) -> AsyncIterator[ParticipantTestAdapter]:
    """Provide inventory, payment and shipping in turn, and check their stock, ledger or capacity afterwards."""
    async with request.param(make_database) as opened:
        yield opened


def order_id(name: str, days_ago: float = RETENTION_DAYS + 1) -> str:
    """Return an order id whose timestamp is `days_ago` days in the past."""
    return min_id_at("ord", CLOCK.unix_ms() - round(days_ago * 86_400_000)) + name


async def age_barrier_rows(participant: ParticipantTestAdapter, days: float = RETENTION_DAYS + 1) -> None:
    """Make all of a service's idempotency records (the `barrier` table) `days` days older."""
    await participant.harness.rows("UPDATE barrier SET created_at = created_at - $1 * interval '1 day'", days)


def purge_steps(harness: ParticipantHarness, orders: StubFinishedOrderLookup) -> PurgeSteps:
    return barrier_purge(harness.database, orders, RETENTION_DAYS, CLOCK)


async def purge(participant: ParticipantTestAdapter, *open_ids: str) -> int:
    return await PurgeTask(
        "barrier records", purge_steps(participant.harness, StubFinishedOrderLookup(*open_ids)), CLOCK, 60
    ).run_once()


async def stored_ids(participant: ParticipantTestAdapter) -> set[str]:
    rows = await participant.harness.rows("SELECT transaction_id FROM barrier WHERE transaction_id NOT LIKE 'key:%'")
    return {transaction_id for (transaction_id,) in rows}


async def test_only_old_finished_transactions_are_purged(participant: ParticipantTestAdapter) -> None:
    finished, unfinished, recently_finished, non_order = (
        order_id("finished"),
        order_id("open"),
        order_id("finished-recently"),
        "t1",
    )
    for transaction_id in (finished, unfinished, recently_finished, non_order):
        await participant.do(transaction_id=transaction_id)
    await age_barrier_rows(participant)
    recent = order_id("recent", 1)
    await participant.do(transaction_id=recent)
    await participant.undo(transaction_id=recently_finished)
    assert await purge(participant, unfinished) == 1
    assert await stored_ids(participant) == {unfinished, recently_finished, non_order, recent}
    assert await participant.do(transaction_id=recently_finished) == "done"  # the stored result
    assert (await participant.state(finished), await participant.state(recently_finished)) == (
        ActionEffectState.APPLIED,
        ActionEffectState.UNDONE,
    )


@every_mode
async def test_duplicate_within_the_retention_period_gets_the_stored_result(
    participant: ParticipantTestAdapter, mode: ExecutionMode
) -> None:
    done, undone, never = (order_id(name, 1) for name in ("done", "undone", "never"))
    before = [await participant.do(mode, done), await participant.do(mode, undone)]
    before += [await participant.undo(mode, undone), await participant.undo(mode, never)]
    await age_barrier_rows(participant, RETENTION_DAYS - 1)
    assert await purge(participant) == 0
    after = [await participant.do(mode, done), await participant.do(mode, undone)]
    after[1] = before[1] if mode is ExecutionMode.PREPARE else after[1]  # a rollback leaves no stored result
    after += [await participant.undo(mode, undone), await participant.undo(mode, never)]
    assert after == before
    assert await participant.do(mode, never) == "already-compensated"
    assert await participant.state(never) == ActionEffectState.NONE
    await participant.undo(mode, done)
    assert await participant.state(done) == (
        participant.rolled_back if mode is ExecutionMode.PREPARE else ActionEffectState.UNDONE
    )


async def test_unfinished_transaction_keeps_its_results_beyond_retention(participant: ParticipantTestAdapter) -> None:
    done, never = order_id("done"), order_id("never")
    await participant.do(transaction_id=done)
    await participant.undo(transaction_id=never)
    await age_barrier_rows(participant)
    await purge(participant, done, never)
    assert await participant.do(transaction_id=done) == "done"
    assert await participant.do(transaction_id=never) == "already-compensated"
    assert (await participant.undo(transaction_id=done), await participant.state(done)) == (
        "done",
        ActionEffectState.UNDONE,
    )


@every_mode
async def test_action_after_the_purge_is_rejected_as_expired(
    participant: ParticipantTestAdapter, mode: ExecutionMode
) -> None:
    """Check that a saga step older than the purged idempotency records is rejected, whether repeated, undone or new."""
    never, done, undone = (order_id(name) for name in ("a-never", "b-done", "c-undone"))
    await participant.do(transaction_id=done)
    await participant.undo(transaction_id=undone)
    await age_barrier_rows(participant)
    assert await purge(participant) == 2
    for _ in range(2):
        assert [await participant.do(mode, transaction_id) for transaction_id in (done, undone, never)] == [
            "transaction-expired"
        ] * 3
    assert [await participant.state(transaction_id) for transaction_id in (done, undone, never)] == [
        ActionEffectState.APPLIED,
        ActionEffectState.NONE,
        ActionEffectState.NONE,
    ]
    assert (await participant.undo(mode, done), await participant.state(done)) == ("done", ActionEffectState.UNDONE)


async def test_effect_can_be_compensated_once_after_the_purge(participant: ParticipantTestAdapter) -> None:
    """Check that a saga step can be compensated exactly once after its idempotency records are purged.

    An order can be cancelled until it is dispatched, which may be after the retention period.
    """
    never, done, confirmed, undone = (order_id(name) for name in ("a-never", "b-done", "c-confirmed", "d-undone"))
    for transaction_id in (done, undone):
        await participant.do(transaction_id=transaction_id)
    await participant.do(RESERVE, confirmed)
    await participant.confirm(RESERVE, confirmed)
    await participant.undo(transaction_id=undone)
    await age_barrier_rows(participant)
    assert await purge(participant) == 3
    for _ in range(2):
        assert [await participant.undo(IMMEDIATE, transaction_id) for transaction_id in (done, confirmed)] == [
            "done"
        ] * 2
        assert await participant.undo(IMMEDIATE, never) == "nothing"
        await participant.undo(IMMEDIATE, undone)
    assert [await participant.state(transaction_id) for transaction_id in (done, confirmed, undone, never)] == [
        ActionEffectState.UNDONE
    ] * 3 + [ActionEffectState.NONE]


async def test_duplicate_event_after_the_purge_publishes_nothing(participant: ParticipantTestAdapter) -> None:
    """Check that a service publishes nothing for a duplicate event after the order's idempotency records are purged.

    A rejection event would make the upstream service compensate a confirmed order.
    """
    confirmed = order_id("confirmed")
    await participant.consume(participant.action_event(confirmed))
    published = await participant.published_events()
    await age_barrier_rows(participant)
    assert await purge(participant) == 1
    for _ in range(2):  # The second duplicate finds the barrier row that the first one inserted.
        await participant.consume(participant.action_event(confirmed))
        assert (await participant.published_events(), await participant.state(confirmed)) == (
            published,
            ActionEffectState.APPLIED,
        )


async def test_duplicate_event_after_a_late_compensation_publishes_nothing(participant: ParticipantTestAdapter) -> None:
    """Check that a duplicate event publishes nothing after its order's records were purged and its step compensated.

    The compensation may have been rejected, as it is for a dispatched parcel, so the order may still be valid.
    """
    confirmed = order_id("confirmed")
    await participant.consume(participant.action_event(confirmed))
    published = await participant.published_events()
    await age_barrier_rows(participant)
    await purge(participant)
    await participant.undo(transaction_id=confirmed)
    await participant.consume(participant.action_event(confirmed))
    assert await participant.published_events() == published


async def test_duplicate_compensation_event_after_the_purge_compensates_once(
    participant: ParticipantTestAdapter,
) -> None:
    """Check that a duplicate compensation event has no second effect after its idempotency records are purged.

    The `participant` fixture checks the stock, ledger and capacity totals afterwards.
    """
    rejected = order_id("rejected")
    await participant.consume(participant.action_event(rejected))
    await participant.consume(participant.compensation_event(rejected))
    published = await participant.published_events()
    await age_barrier_rows(participant)
    await purge(participant)
    await participant.consume(participant.action_event(rejected), participant.compensation_event(rejected))
    assert (await participant.published_events(), await participant.state(rejected)) == (
        [*published, published[-1]],
        ActionEffectState.UNDONE,
    )


async def test_late_first_delivery_is_dropped_and_can_be_compensated(participant: ParticipantTestAdapter) -> None:
    """Check that an event first delivered after the retention period is dropped, but its compensation is not.

    The order's deadline starts the compensation, which must reach every service.
    """
    pending, confirmed = order_id("a-pending"), order_id("b-confirmed")
    await participant.do(transaction_id=confirmed)
    await age_barrier_rows(participant)
    await purge(participant, pending)
    await participant.consume(participant.action_event(pending))
    assert (await participant.published_events(), await participant.state(pending)) == ([], ActionEffectState.NONE)
    compensation = participant.compensation_event(pending)
    await participant.consume(compensation)
    next_event = participant.service_rules.rule_for(compensation.DESCRIPTOR.name).then
    assert (await participant.published_events(), await participant.state(pending)) == (
        [f"{next_event} cause"],
        ActionEffectState.NONE,
    )


@pytest.mark.parametrize("mode", [RESERVE, ExecutionMode.PREPARE])
async def test_duplicate_tcc_and_two_phase_commands_after_the_purge_change_nothing(
    participant: ParticipantTestAdapter, mode: ExecutionMode
) -> None:
    confirmed, cancelled = order_id("confirmed"), order_id("cancelled")
    for transaction_id, end in ((confirmed, participant.confirm), (cancelled, participant.undo)):
        await participant.do(mode, transaction_id)
        await end(mode, transaction_id)
    states = [await participant.state(confirmed), await participant.state(cancelled)]
    await age_barrier_rows(participant)
    assert await purge(participant) == 2
    for transaction_id, end in ((confirmed, participant.confirm), (cancelled, participant.undo)):
        assert await participant.do(mode, transaction_id) == "transaction-expired"
        await end(mode, transaction_id)
    assert [await participant.state(confirmed), await participant.state(cancelled)] == states
    assert await participant.harness.prepared.list_overdue(0.0, 10) == []


async def test_audit_trail_reports_a_purged_transaction(participant: ParticipantTestAdapter) -> None:
    done = order_id("done")
    await participant.do(transaction_id=done)
    assert not (await participant.harness.get_trail(done)).purged
    await age_barrier_rows(participant)
    await purge(participant)
    assert (await participant.harness.get_trail(done)).purged
    await participant.undo(transaction_id=done)
    trail = await participant.harness.get_trail(done)
    assert (trail.purged, len(trail.events), trail.active_effects) == (True, 1, [])
    assert not (await participant.harness.get_trail(order_id("recent", 1))).purged


# The purge mechanism is shared, so most of these tests use only one participant.


@pytest_asyncio.fixture
async def large_backlog(make_database: DatabaseFactory) -> AsyncIterator[ParticipantTestAdapter]:
    """Provide the inventory service with enough expired idempotency records for two and a half purge batches."""
    async with PARTICIPANT_ADAPTERS[-1](make_database) as opened:
        await opened.harness.rows(
            "INSERT INTO barrier (transaction_id, step, operation, fingerprint, inserted_by)"
            " SELECT $1 || lpad(number::text, 8, '0'), 'deduct-stock', operation, '', 'undo'"
            "   FROM generate_series(1, $2::int) AS number CROSS JOIN unnest(ARRAY['do', 'undo']) AS operation",
            order_id(""),
            5 * BATCH_SIZE_MAX // 2,
        )
        await age_barrier_rows(opened)
        yield opened


async def test_interrupted_purge_is_completed_by_the_next_run(large_backlog: ParticipantTestAdapter) -> None:
    steps = purge_steps(large_backlog.harness, StubFinishedOrderLookup())()
    assert await anext(steps) == BATCH_SIZE_MAX
    await steps.aclose()
    assert len(await stored_ids(large_backlog)) == 3 * BATCH_SIZE_MAX // 2
    assert await purge(large_backlog) == 3 * BATCH_SIZE_MAX // 2
    assert await stored_ids(large_backlog) == set()


async def test_unfinished_transactions_do_not_block_the_purge(large_backlog: ParticipantTestAdapter) -> None:
    unfinished = sorted(await stored_ids(large_backlog))[: 2 * BATCH_SIZE_MAX]
    assert await purge(large_backlog, *unfinished) == BATCH_SIZE_MAX // 2
    assert await stored_ids(large_backlog) == set(unfinished)


async def test_concurrent_purges_skip_locked_rows(large_backlog: ParticipantTestAdapter) -> None:
    (locked_id, *_) = sorted(await stored_ids(large_backlog))
    async with large_backlog.harness.database.transaction() as connection:
        rows = text("SELECT FROM barrier WHERE transaction_id = :locked FOR UPDATE")
        await connection.execute(rows, {"locked": locked_id})
        await asyncio.gather(purge(large_backlog), purge(large_backlog))
        assert await stored_ids(large_backlog) == {locked_id}
    await purge(large_backlog)
    assert await stored_ids(large_backlog) == set()


async def test_idempotency_keys_have_their_own_retention_period(large_backlog: ParticipantTestAdapter) -> None:
    keys = idempotency_key_purge(large_backlog.harness.database, 7, large_backlog.harness.no_effect_condition)
    assert await PurgeTask("keys", keys, CLOCK, 60).run_once() == 1  # the key of the request that created the products
    assert await PurgeTask("keys", keys, CLOCK, 60).run_once() == 0
    assert len(await stored_ids(large_backlog)) == 5 * BATCH_SIZE_MAX // 2


async def test_old_idempotency_key_with_an_effect_can_still_be_compensated(participant: ParticipantTestAdapter) -> None:
    """Check that a deduction, charge or booking can still be compensated after old idempotency keys are purged.

    A request without a transaction id uses its idempotency key as the transaction id.
    """
    done, never = "key:done", "key:never"
    await participant.do(transaction_id=done)
    await participant.undo(transaction_id=never)
    await age_barrier_rows(participant, 8)
    assert await PurgeTask(
        "keys",
        idempotency_key_purge(participant.harness.database, 7, participant.harness.no_effect_condition),
        CLOCK,
        60,
    ).run_once()
    rows = await participant.harness.rows("SELECT DISTINCT transaction_id FROM barrier")
    assert rows == [(done,)]
    assert (await participant.undo(transaction_id=done), await participant.state(done)) == (
        "done",
        ActionEffectState.UNDONE,
    )


async def test_retained_keys_are_scanned_once_and_do_not_block_the_purge(participant: ParticipantTestAdapter) -> None:
    await participant.do(transaction_id="key:done")
    for _ in range(3):  # The rows of each insert share one timestamp.
        await participant.harness.rows(
            "INSERT INTO barrier (transaction_id, step, operation, fingerprint, inserted_by)"
            " SELECT 'key:done', gen_random_uuid()::text, 'do', '', 'do' FROM generate_series(1, $1::int)",
            BATCH_SIZE_MAX,
        )
    await participant.undo(transaction_id="key:never")
    await age_barrier_rows(participant, 8)
    keys = idempotency_key_purge(
        participant.harness.database, 7, participant.harness.no_effect_condition, scan_once=True
    )
    assert len([count async for count in keys()]) > 1
    assert await participant.harness.rows("SELECT DISTINCT transaction_id FROM barrier") == [("key:done",)]
    assert [count async for count in keys()] == [0]
