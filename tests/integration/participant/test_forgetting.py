"""What participants forget of orders that ended long ago, and what nobody notices of it."""

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence

import pytest
import pytest_asyncio
from sqlalchemy import text

from libs.kernel.ids import first_id
from libs.participant.barrier import ExecutionMode
from libs.participant.forgetting import old_effects, old_keys
from libs.runtime.clock import SystemClock
from libs.runtime.purge import ROWS_MAX, Purge, Steps
from tests.conftest import MakeDatabase
from tests.integration.participant.insides import Insides
from tests.integration.participant.subjects import AT_ONCE, HOLD, SUBJECTS, State, Subject

DAYS = 90
CLOCK = SystemClock()

every_manner = pytest.mark.parametrize("mode", ExecutionMode)


class Orders:
    """A coordinator with whom these transactions are `open`, and all others over."""

    def __init__(self, *open_ones: str) -> None:
        self.open = open_ones

    async def ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        return [one for one in transaction_ids if one not in self.open]


@pytest_asyncio.fixture(params=SUBJECTS, ids=lambda opened: opened.__name__.removeprefix("open_"))
async def subject(request: pytest.FixtureRequest, make_database: MakeDatabase) -> AsyncIterator[Subject]:
    """Its books are balanced when the test is over."""
    async with request.param(make_database) as opened:
        yield opened


def order(name: str, days_ago: float = DAYS + 1) -> str:
    """The id of an order that was placed so long ago."""
    return first_id("ord", CLOCK.unix_ms() - round(days_ago * 86_400_000)) + name


async def let_pass(subject: Subject, days: float = DAYS + 1) -> None:
    """So long ago was all that was asked for until now."""
    await subject.insides.rows("UPDATE barrier SET created_at = created_at - $1 * interval '1 day'", days)


def effects(insides: Insides, orders: Orders) -> Steps:
    return old_effects(insides.database, orders, DAYS, CLOCK)


async def purge(subject: Subject, *open_ones: str) -> int:
    return await Purge("barrier records", effects(subject.insides, Orders(*open_ones)), CLOCK, 60).step()


async def remembered(subject: Subject) -> set[str]:
    rows = await subject.insides.rows("SELECT transaction_id FROM barrier WHERE transaction_id NOT LIKE 'key:%'")
    return {transaction_id for (transaction_id,) in rows}


async def test_what_is_old_and_over_is_forgotten_and_nothing_else(subject: Subject) -> None:
    over, going_on, ended_lately, somebodys = order("over"), order("going-on"), order("ended-lately"), "t1"
    for one in (over, going_on, ended_lately, somebodys):
        await subject.do(transaction_id=one)
    await let_pass(subject)
    young = order("young", 1)
    await subject.do(transaction_id=young)
    await subject.undo(transaction_id=ended_lately)
    assert await purge(subject, going_on) == 1
    assert await remembered(subject) == {going_on, ended_lately, somebodys, young}
    assert await subject.do(transaction_id=ended_lately) == "done"  # answered as it was
    assert (await subject.state(over), await subject.state(ended_lately)) == (State.STANDS, State.GONE)


@every_manner
async def test_who_asks_in_time_is_answered_as_before(subject: Subject, mode: ExecutionMode) -> None:
    done, undone, never = (order(name, 1) for name in ("done", "undone", "never"))
    before = [await subject.do(mode, done), await subject.do(mode, undone)]
    before += [await subject.undo(mode, undone), await subject.undo(mode, never)]
    await let_pass(subject, DAYS - 1)
    assert await purge(subject) == 0
    after = [await subject.do(mode, done), await subject.do(mode, undone)]
    after[1] = before[1] if mode is ExecutionMode.PREPARE else after[1]  # it was rolled back, and left no answer
    after += [await subject.undo(mode, undone), await subject.undo(mode, never)]
    assert after == before
    assert await subject.do(mode, never) == "already-compensated"
    assert await subject.state(never) == State.NONE
    await subject.undo(mode, done)
    assert await subject.state(done) == (subject.rolled_back if mode is ExecutionMode.PREPARE else State.GONE)


async def test_who_is_still_going_on_is_answered_as_before_however_late(subject: Subject) -> None:
    done, never = order("done"), order("never")
    await subject.do(transaction_id=done)
    await subject.undo(transaction_id=never)
    await let_pass(subject)
    await purge(subject, done, never)
    assert await subject.do(transaction_id=done) == "done"
    assert await subject.do(transaction_id=never) == "already-compensated"
    assert (await subject.undo(transaction_id=done), await subject.state(done)) == ("done", State.GONE)


@every_manner
async def test_nothing_is_done_for_who_comes_after_all_is_forgotten(subject: Subject, mode: ExecutionMode) -> None:
    """Not again, not after its undo, and not for the first time."""
    never, done, undone = (order(name) for name in ("a-never", "b-done", "c-undone"))
    await subject.do(transaction_id=done)
    await subject.undo(transaction_id=undone)
    await let_pass(subject)
    assert await purge(subject) == 2
    for _ in range(2):
        assert [await subject.do(mode, one) for one in (done, undone, never)] == ["transaction-expired"] * 3
    assert [await subject.state(one) for one in (done, undone, never)] == [State.STANDS, State.NONE, State.NONE]
    assert (await subject.undo(mode, done), await subject.state(done)) == ("done", State.GONE)


async def test_what_stands_can_be_taken_back_once_when_all_is_forgotten(subject: Subject) -> None:
    """An order may be cancelled until its parcel has left, however long that takes."""
    never, done, confirmed, undone = (order(name) for name in ("a-never", "b-done", "c-confirmed", "d-undone"))
    for one in (done, undone):
        await subject.do(transaction_id=one)
    await subject.do(HOLD, confirmed)
    await subject.confirm(HOLD, confirmed)
    await subject.undo(transaction_id=undone)
    await let_pass(subject)
    assert await purge(subject) == 3
    for _ in range(2):
        assert [await subject.undo(AT_ONCE, one) for one in (done, confirmed)] == ["done"] * 2
        assert await subject.undo(AT_ONCE, never) == "nothing"
        await subject.undo(AT_ONCE, undone)
    assert [await subject.state(one) for one in (done, confirmed, undone, never)] == [State.GONE] * 3 + [State.NONE]


async def test_duplicate_event_after_the_purge_publishes_nothing(subject: Subject) -> None:
    """A rejection event would make the upstream service compensate a confirmed order."""
    confirmed = order("confirmed")
    await subject.hear(subject.forward(confirmed))
    published = await subject.said()
    await let_pass(subject)
    assert await purge(subject) == 1
    for _ in range(2):  # The second duplicate finds the barrier row that the first one inserted.
        await subject.hear(subject.forward(confirmed))
        assert (await subject.said(), await subject.state(confirmed)) == (published, State.STANDS)


async def test_duplicate_event_after_a_late_compensation_publishes_nothing(subject: Subject) -> None:
    """The compensation may have been rejected, as it is for a dispatched parcel, and the order may still stand."""
    confirmed = order("confirmed")
    await subject.hear(subject.forward(confirmed))
    published = await subject.said()
    await let_pass(subject)
    await purge(subject)
    await subject.undo(transaction_id=confirmed)
    await subject.hear(subject.forward(confirmed))
    assert await subject.said() == published


async def test_duplicate_compensation_event_after_the_purge_compensates_once(subject: Subject) -> None:
    """The `subject` fixture checks the stock, ledger and capacity totals afterwards."""
    rejected = order("rejected")
    await subject.hear(subject.forward(rejected))
    await subject.hear(subject.back(rejected))
    published = await subject.said()
    await let_pass(subject)
    await purge(subject)
    await subject.hear(subject.forward(rejected), subject.back(rejected))
    assert (await subject.said(), await subject.state(rejected)) == ([*published, published[-1]], State.GONE)


async def test_first_delivery_behind_the_purge_horizon_is_dropped_and_can_be_compensated(subject: Subject) -> None:
    """The order's deadline starts the compensation, which must reach every service."""
    pending, confirmed = order("a-pending"), order("b-confirmed")
    await subject.do(transaction_id=confirmed)
    await let_pass(subject)
    await purge(subject, pending)
    await subject.hear(subject.forward(pending))
    assert (await subject.said(), await subject.state(pending)) == ([], State.NONE)
    compensation = subject.back(pending)
    await subject.hear(compensation)
    next_event = subject.part.on(compensation.DESCRIPTOR.name).then
    assert (await subject.said(), await subject.state(pending)) == ([f"{next_event} why"], State.NONE)


@pytest.mark.parametrize("mode", [HOLD, ExecutionMode.PREPARE])
async def test_duplicate_tcc_and_two_phase_commands_after_the_purge_change_nothing(
    subject: Subject, mode: ExecutionMode
) -> None:
    confirmed, cancelled = order("confirmed"), order("cancelled")
    for transaction_id, end in ((confirmed, subject.confirm), (cancelled, subject.undo)):
        await subject.do(mode, transaction_id)
        await end(mode, transaction_id)
    states = [await subject.state(confirmed), await subject.state(cancelled)]
    await let_pass(subject)
    assert await purge(subject) == 2
    for transaction_id, end in ((confirmed, subject.confirm), (cancelled, subject.undo)):
        assert await subject.do(mode, transaction_id) == "transaction-expired"
        await end(mode, transaction_id)
    assert [await subject.state(confirmed), await subject.state(cancelled)] == states
    assert await subject.insides.prepared.overdue(0.0, 10) == []


async def test_who_asks_what_was_done_is_told_that_it_is_not_kept(subject: Subject) -> None:
    done = order("done")
    await subject.do(transaction_id=done)
    assert not (await subject.insides.trail(done)).purged
    await let_pass(subject)
    await purge(subject)
    assert (await subject.insides.trail(done)).purged
    await subject.undo(transaction_id=done)
    trail = await subject.insides.trail(done)
    assert (trail.purged, len(trail.events), trail.active_effects) == (True, 1, [])
    assert not (await subject.insides.trail(order("young", 1))).purged


# The mechanism, on one of them: it is the same everywhere.


@pytest_asyncio.fixture
async def crowded(make_database: MakeDatabase) -> AsyncIterator[Subject]:
    """It remembers two steps and a half of old orders."""
    async with SUBJECTS[0](make_database) as opened:
        await opened.insides.rows(
            "INSERT INTO barrier (transaction_id, step, operation, fingerprint, inserted_by)"
            " SELECT $1 || lpad(number::text, 8, '0'), 'deduct-stock', operation, '', 'undo'"
            "   FROM generate_series(1, $2::int) AS number CROSS JOIN unnest(ARRAY['do', 'undo']) AS operation",
            order(""),
            5 * ROWS_MAX // 2,
        )
        await let_pass(opened)
        yield opened


async def test_who_dies_between_two_steps_leaves_the_rest_to_the_next(crowded: Subject) -> None:
    steps = effects(crowded.insides, Orders())()
    assert await anext(steps) == ROWS_MAX
    await steps.aclose()
    assert len(await remembered(crowded)) == 3 * ROWS_MAX // 2
    assert await purge(crowded) == 3 * ROWS_MAX // 2
    assert await remembered(crowded) == set()


async def test_many_that_are_going_on_keep_nobody_behind_them(crowded: Subject) -> None:
    going_on = sorted(await remembered(crowded))[: 2 * ROWS_MAX]
    assert await purge(crowded, *going_on) == ROWS_MAX // 2
    assert await remembered(crowded) == set(going_on)


async def test_two_at_once_do_not_wait_for_each_other_nor_for_anybody_else(crowded: Subject) -> None:
    (kept, *_) = sorted(await remembered(crowded))
    async with crowded.insides.database.transaction() as connection:
        rows = text("SELECT FROM barrier WHERE transaction_id = :kept FOR UPDATE")
        await connection.execute(rows, {"kept": kept})
        await asyncio.gather(purge(crowded), purge(crowded))
        assert await remembered(crowded) == {kept}
    await purge(crowded)
    assert await remembered(crowded) == set()


async def test_a_callers_key_is_forgotten_after_its_own_time(crowded: Subject) -> None:
    keys = old_keys(crowded.insides.database, 7, crowded.insides.nothing_came)
    assert await Purge("keys", keys, CLOCK, 60).step() == 1  # of whoever listed the products
    assert await Purge("keys", keys, CLOCK, 60).step() == 0
    assert len(await remembered(crowded)) == 5 * ROWS_MAX // 2


async def test_what_was_done_under_a_callers_key_can_be_taken_back_when_the_key_is_old(subject: Subject) -> None:
    """His request named no transaction, so the key is its name."""
    done, never = "key:done", "key:never"
    await subject.do(transaction_id=done)
    await subject.undo(transaction_id=never)
    await let_pass(subject, 8)
    assert await Purge("keys", old_keys(subject.insides.database, 7, subject.insides.nothing_came), CLOCK, 60).step()
    rows = await subject.insides.rows("SELECT DISTINCT transaction_id FROM barrier")
    assert rows == [(done,)]
    assert (await subject.undo(transaction_id=done), await subject.state(done)) == ("done", State.GONE)


async def test_many_keys_that_are_kept_keep_nobody_behind_them_and_are_looked_at_once(subject: Subject) -> None:
    await subject.do(transaction_id="key:done")
    for _ in range(3):  # each written at one moment
        await subject.insides.rows(
            "INSERT INTO barrier (transaction_id, step, operation, fingerprint, inserted_by)"
            " SELECT 'key:done', gen_random_uuid()::text, 'do', '', 'do' FROM generate_series(1, $1::int)",
            ROWS_MAX,
        )
    await subject.undo(transaction_id="key:never")
    await let_pass(subject, 8)
    keys = old_keys(subject.insides.database, 7, subject.insides.nothing_came, kept_for_good=True)
    assert len([count async for count in keys()]) > 1
    assert await subject.insides.rows("SELECT DISTINCT transaction_id FROM barrier") == [("key:done",)]
    assert [count async for count in keys()] == [0]
