"""What every participant promises, in whatever mode it is asked: an effect is had once, ended once, or never was."""

import asyncio
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from asyncpg import IntegrityConstraintViolationError

from libs.participant.barrier import ExecutionMode
from libs.participant.outcomes import Outcome
from tests.conftest import MakeDatabase
from tests.integration.participant.insides import Coordinator
from tests.integration.participant.subjects import AT_ONCE, HOLD, PREPARE, SUBJECTS, TRACE, State, Subject

every_manner = pytest.mark.parametrize("mode", ExecutionMode)
# Where a second word makes it final.
in_two_steps = pytest.mark.parametrize("mode", [HOLD, PREPARE])


@pytest_asyncio.fixture(params=SUBJECTS, ids=lambda opened: opened.__name__.removeprefix("open_"))
async def subject(request: pytest.FixtureRequest, make_database: MakeDatabase) -> AsyncIterator[Subject]:
    """Its books are balanced when the test is over."""
    async with request.param(make_database) as opened:
        yield opened


async def nothing_prepared(subject: Subject) -> bool:
    return not await subject.insides.prepared.overdue(0.0, 10)


@every_manner
async def test_an_effect_is_had_once_however_often_it_is_asked_for(subject: Subject, mode: ExecutionMode) -> None:
    assert [await subject.do(mode) for _ in range(3)] == ["done"] * 3
    seen = {AT_ONCE: State.STANDS, HOLD: State.HELD, PREPARE: subject.prepared}
    assert await subject.state() == seen[mode]


async def test_who_asks_at_once_is_answered_alike(subject: Subject) -> None:
    assert await asyncio.gather(*(subject.do() for _ in range(5))) == ["done"] * 5
    assert (await subject.undo(), await subject.state()) == ("done", State.GONE)


@in_two_steps
async def test_what_is_confirmed_stands_and_can_be_taken_back_with_its_order(
    subject: Subject, mode: ExecutionMode
) -> None:
    await subject.do(mode)
    assert [await subject.confirm(mode) for _ in range(2)] == ["done"] * 2
    assert (await subject.state(), await nothing_prepared(subject)) == (State.STANDS, True)
    assert await subject.do(mode) == "done"
    assert (await subject.undo(), await subject.state()) == ("done", State.GONE)
    assert (await subject.confirm(mode), await subject.state()) == ("done", State.GONE)  # answered as it was


@every_manner
async def test_what_is_undone_is_gone_and_does_not_come_back(subject: Subject, mode: ExecutionMode) -> None:
    await subject.do(mode)
    left = subject.rolled_back if mode is PREPARE else State.GONE
    assert await subject.undo(mode) == await subject.undo(mode) == ("nothing" if left is State.NONE else "done")
    assert await subject.do(mode) == ("already-compensated" if mode is PREPARE else "done")  # answered as it was
    assert (await subject.state(), await nothing_prepared(subject)) == (left, True)


@every_manner
async def test_an_undo_that_comes_first_wins(subject: Subject, mode: ExecutionMode) -> None:
    assert await subject.undo(mode) == "nothing"
    assert [await subject.do(mode) for _ in range(2)] == ["already-compensated"] * 2
    assert (await subject.state(), await nothing_prepared(subject)) == (State.NONE, True)


async def test_of_an_effect_and_its_undo_at_once_nothing_is_left(subject: Subject) -> None:
    names = [f"t{number}" for number in range(4)]
    undone = [subject.undo(transaction_id=name) for name in reversed(names)]
    told = await asyncio.gather(*(subject.do(transaction_id=name) for name in names), *undone)
    assert set(told) <= {"done", "nothing", "already-compensated"}
    assert {await subject.state(name) for name in names} <= {State.NONE, State.GONE}


@every_manner
async def test_a_refusal_is_final_and_leaves_nothing(subject: Subject, mode: ExecutionMode) -> None:
    told = [await subject.told(subject.refused("t1", mode)) for _ in range(2)]
    assert told[0] == told[1] and told[0] in {"unknown-product", "card-declined", "zone-not-served"}
    assert (await subject.state(), await nothing_prepared(subject)) == (State.NONE, True)
    assert [await subject.confirm(), await subject.undo(mode)] == ["hold-not-found", "nothing"]


@in_two_steps
async def test_what_was_never_had_cannot_be_confirmed_and_that_stays_so(subject: Subject, mode: ExecutionMode) -> None:
    assert await subject.confirm(mode) == "hold-not-found"
    assert [await subject.do(), await subject.confirm(mode)] == ["done", "hold-not-found"]


async def test_what_was_had_at_once_needs_no_confirmation(subject: Subject) -> None:
    assert [await subject.do(), await subject.confirm()] == ["done", "done"]
    assert await subject.state() == State.STANDS


async def test_a_confirmation_that_comes_after_the_undo_confirms_nothing(subject: Subject) -> None:
    assert [await subject.do(HOLD), await subject.undo(HOLD)] == ["done", "done"]
    assert [await subject.confirm(HOLD) for _ in range(2)] == ["nothing"] * 2
    assert await subject.state() == State.GONE


async def test_an_undo_between_commit_and_confirmation_leaves_nothing_to_confirm(subject: Subject) -> None:
    await subject.do(PREPARE)
    await subject.insides.prepared.commit("t1")
    assert [await subject.undo(), await subject.confirm(PREPARE)] == ["done", "nothing"]
    assert await subject.state() == State.GONE


async def test_a_key_does_not_stand_for_two_requests(subject: Subject) -> None:
    await subject.do()
    assert await subject.told(subject.refused("t1", AT_ONCE)) == "idempotency-key-reused"


# Who kept something for too long asks.


@in_two_steps
@pytest.mark.parametrize("outcome", [Outcome.CONFIRM, Outcome.CANCEL])
async def test_what_is_kept_for_too_long_asks_and_is_settled_once(
    subject: Subject, mode: ExecutionMode, outcome: Outcome
) -> None:
    coordinator = Coordinator(outcome)
    await subject.do(AT_ONCE, "t0")
    await subject.do(mode, lease_ms=1)
    if mode is HOLD:
        await subject.insides.until_overdue()
    assert (await subject.insides.inquire(coordinator), coordinator.asked) == (1, ["t1"])
    settled = State.STANDS if outcome is Outcome.CONFIRM else subject.rolled_back if mode is PREPARE else State.GONE
    assert await subject.state() == settled
    # The coordinator's own command comes after all.
    late = subject.confirm if outcome is Outcome.CONFIRM else subject.undo
    assert await late(mode) == ("nothing" if settled is State.NONE else "done")
    assert (await subject.insides.inquire(coordinator), coordinator.asked) == (0, ["t1"])
    assert await subject.state() == settled


async def test_nobody_is_asked_about_what_was_agreed(subject: Subject) -> None:
    coordinator = Coordinator(Outcome.CANCEL)
    await subject.do(HOLD)
    await subject.do(PREPARE, "t2")
    assert (await subject.insides.inquire(coordinator, patience_seconds=60.0), coordinator.asked) == (0, [])


async def test_what_is_kept_stays_until_somebody_decides(subject: Subject) -> None:
    await subject.do(HOLD, lease_ms=1)
    await subject.insides.until_overdue()
    assert (await subject.insides.inquire(Coordinator(Outcome.UNDECIDED)), await subject.state()) == (0, State.HELD)


# What it hears of checkouts that nobody coordinates.


async def test_a_checkout_goes_forward_and_back_and_each_is_said_once_more_to_who_asks_again(subject: Subject) -> None:
    forward, back = subject.forward("t1"), subject.back("t1")
    step, undo = (subject.part.on(event.DESCRIPTOR.name) for event in (forward, back))
    for _ in range(2):
        await subject.hear(forward)
        assert await subject.state() == State.STANDS
    for _ in range(2):
        await subject.hear(back)
        assert await subject.state() == State.GONE
    assert await subject.said() == [step.then] * 2 + [f"{undo.then} why"] * 2
    found = await subject.insides.rows("SELECT DISTINCT topic, traceparent, source FROM outbox WHERE subject = 't1'")
    assert found == [("checkouts", TRACE, f"/services/{subject.part.service}")]


async def test_a_checkout_goes_back_the_whole_way_also_where_nothing_was_had(subject: Subject) -> None:
    forward, back = subject.forward("t1"), subject.back("t1")
    step, undo = (subject.part.on(event.DESCRIPTOR.name) for event in (forward, back))
    await subject.hear(back, forward)
    assert await subject.said() == [f"{undo.then} why", f"{step.refused} already-compensated"]
    assert await subject.state() == State.NONE


async def test_a_command_meets_what_an_event_did(subject: Subject) -> None:
    await subject.hear(subject.forward("t1"))
    assert [await subject.undo(), await subject.state()] == ["done", State.GONE]
    await subject.hear(subject.back("t1"))
    assert (await subject.said())[1:] == [f"{subject.part.on(subject.back('t1').DESCRIPTOR.name).then} why"]


async def test_what_happened_and_what_is_said_of_it_are_one_transaction(subject: Subject) -> None:
    await subject.hear(subject.forward("t1"))
    await subject.insides.rows("ALTER TABLE outbox ADD CONSTRAINT mute CHECK (subject <> 't2')")
    with pytest.raises(IntegrityConstraintViolationError, match="mute"):
        await subject.hear(subject.back("t2"))
    assert (await subject.state("t2"), await subject.state("t1")) == (State.NONE, State.STANDS)
    assert await subject.insides.rows("SELECT FROM barrier WHERE transaction_id = 't2'") == []
