"""Tests that inventory, payment and shipping apply a saga step or its compensation at most once, in every mode."""

import asyncio
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from asyncpg import IntegrityConstraintViolationError

from dockyard.participant.barrier import ExecutionMode
from dockyard.participant.transaction_outcome import TransactionOutcome
from tests.conftest import DatabaseFactory
from tests.integration.participant.harness import StubCoordinator
from tests.integration.participant.participant_adapters import (
    IMMEDIATE,
    PARTICIPANT_ADAPTERS,
    PREPARE,
    RESERVE,
    TRACEPARENT,
    ActionEffectState,
    ParticipantTestAdapter,
)

every_mode = pytest.mark.parametrize("mode", ExecutionMode)
# The modes in which an action needs a confirm to become final.
two_step_modes = pytest.mark.parametrize("mode", [RESERVE, PREPARE])


@pytest_asyncio.fixture(params=PARTICIPANT_ADAPTERS, ids=lambda opened: opened.__name__.removeprefix("open_"))
async def participant(
    request: pytest.FixtureRequest, make_database: DatabaseFactory
) -> AsyncIterator[ParticipantTestAdapter]:
    """Provide inventory, payment and shipping in turn, and check their stock, ledger or capacity afterwards."""
    async with request.param(make_database) as opened:
        yield opened


async def has_nothing_prepared(participant: ParticipantTestAdapter) -> bool:
    return not await participant.harness.prepared.list_overdue(0.0, 10)


@every_mode
async def test_repeated_action_takes_effect_once(participant: ParticipantTestAdapter, mode: ExecutionMode) -> None:
    assert [await participant.do(mode) for _ in range(3)] == ["done"] * 3
    expected_states = {
        IMMEDIATE: ActionEffectState.APPLIED,
        RESERVE: ActionEffectState.HELD,
        PREPARE: participant.prepared,
    }
    assert await participant.state() == expected_states[mode]


async def test_concurrent_duplicates_get_the_same_result(participant: ParticipantTestAdapter) -> None:
    assert await asyncio.gather(*(participant.do() for _ in range(5))) == ["done"] * 5
    assert (await participant.undo(), await participant.state()) == ("done", ActionEffectState.UNDONE)


@two_step_modes
async def test_confirmed_action_is_applied_and_can_be_compensated(
    participant: ParticipantTestAdapter, mode: ExecutionMode
) -> None:
    await participant.do(mode)
    assert [await participant.confirm(mode) for _ in range(2)] == ["done"] * 2
    assert (await participant.state(), await has_nothing_prepared(participant)) == (ActionEffectState.APPLIED, True)
    assert await participant.do(mode) == "done"
    assert (await participant.undo(), await participant.state()) == ("done", ActionEffectState.UNDONE)
    # The duplicate confirm gets its stored result.
    assert (await participant.confirm(mode), await participant.state()) == ("done", ActionEffectState.UNDONE)


@every_mode
async def test_duplicate_action_does_not_restore_a_compensated_effect(
    participant: ParticipantTestAdapter, mode: ExecutionMode
) -> None:
    await participant.do(mode)
    expected_state = participant.rolled_back if mode is PREPARE else ActionEffectState.UNDONE
    assert (
        await participant.undo(mode)
        == await participant.undo(mode)
        == ("nothing" if expected_state is ActionEffectState.NONE else "done")
    )
    # The duplicate gets its stored result, unless that was rolled back with the prepared transaction.
    assert await participant.do(mode) == ("already-compensated" if mode is PREPARE else "done")
    assert (await participant.state(), await has_nothing_prepared(participant)) == (expected_state, True)


@every_mode
async def test_compensation_before_its_action_blocks_the_action(
    participant: ParticipantTestAdapter, mode: ExecutionMode
) -> None:
    assert await participant.undo(mode) == "nothing"
    assert [await participant.do(mode) for _ in range(2)] == ["already-compensated"] * 2
    assert (await participant.state(), await has_nothing_prepared(participant)) == (ActionEffectState.NONE, True)


async def test_concurrent_action_and_compensation_leave_no_effect(participant: ParticipantTestAdapter) -> None:
    names = [f"t{number}" for number in range(4)]
    undone = [participant.undo(transaction_id=name) for name in reversed(names)]
    results = await asyncio.gather(*(participant.do(transaction_id=name) for name in names), *undone)
    assert set(results) <= {"done", "nothing", "already-compensated"}
    assert {await participant.state(name) for name in names} <= {ActionEffectState.NONE, ActionEffectState.UNDONE}


@every_mode
async def test_rejection_is_final_and_leaves_no_effect(
    participant: ParticipantTestAdapter, mode: ExecutionMode
) -> None:
    results = [await participant.execute(participant.rejected_command("t1", mode)) for _ in range(2)]
    assert results[0] == results[1] and results[0] in {"unknown-product", "card-declined", "zone-not-served"}
    assert (await participant.state(), await has_nothing_prepared(participant)) == (ActionEffectState.NONE, True)
    assert [await participant.confirm(), await participant.undo(mode)] == ["hold-not-found", "nothing"]


@two_step_modes
async def test_confirm_without_a_hold_is_permanently_rejected(
    participant: ParticipantTestAdapter, mode: ExecutionMode
) -> None:
    assert await participant.confirm(mode) == "hold-not-found"
    assert [await participant.do(), await participant.confirm(mode)] == ["done", "hold-not-found"]


async def test_confirm_of_an_immediate_action_changes_nothing(participant: ParticipantTestAdapter) -> None:
    assert [await participant.do(), await participant.confirm()] == ["done", "done"]
    assert await participant.state() == ActionEffectState.APPLIED


async def test_confirm_after_compensation_changes_nothing(participant: ParticipantTestAdapter) -> None:
    assert [await participant.do(RESERVE), await participant.undo(RESERVE)] == ["done", "done"]
    assert [await participant.confirm(RESERVE) for _ in range(2)] == ["nothing"] * 2
    assert await participant.state() == ActionEffectState.UNDONE


async def test_an_undo_between_commit_and_confirmation_leaves_nothing_to_confirm(
    participant: ParticipantTestAdapter,
) -> None:
    await participant.do(PREPARE)
    await participant.harness.prepared.commit("t1")
    assert [await participant.undo(), await participant.confirm(PREPARE)] == ["done", "nothing"]
    assert await participant.state() == ActionEffectState.UNDONE


async def test_key_reused_with_another_request_is_rejected(participant: ParticipantTestAdapter) -> None:
    await participant.do()
    assert await participant.execute(participant.rejected_command("t1", IMMEDIATE)) == "idempotency-key-reused"


# Resolving expired holds.


@two_step_modes
@pytest.mark.parametrize("outcome", [TransactionOutcome.CONFIRM, TransactionOutcome.CANCEL])
async def test_expired_hold_is_resolved_once_through_the_coordinator(
    participant: ParticipantTestAdapter, mode: ExecutionMode, outcome: TransactionOutcome
) -> None:
    coordinator = StubCoordinator(outcome)
    await participant.do(IMMEDIATE, "t0")
    await participant.do(mode, lease_ms=1)
    if mode is RESERVE:
        await participant.harness.wait_for_expired_hold()
    assert (await participant.harness.resolve_holds(coordinator), coordinator.requested_ids) == (1, ["t1"])
    expected_state = (
        ActionEffectState.APPLIED
        if outcome is TransactionOutcome.CONFIRM
        else participant.rolled_back
        if mode is PREPARE
        else ActionEffectState.UNDONE
    )
    assert await participant.state() == expected_state
    # The coordinator's own command arrives late.
    late_command = participant.confirm if outcome is TransactionOutcome.CONFIRM else participant.undo
    assert await late_command(mode) == ("nothing" if expected_state is ActionEffectState.NONE else "done")
    assert (await participant.harness.resolve_holds(coordinator), coordinator.requested_ids) == (0, ["t1"])
    assert await participant.state() == expected_state


async def test_coordinator_is_not_queried_before_a_hold_expires(participant: ParticipantTestAdapter) -> None:
    coordinator = StubCoordinator(TransactionOutcome.CANCEL)
    await participant.do(RESERVE)
    await participant.do(PREPARE, "t2")
    assert (await participant.harness.resolve_holds(coordinator, min_age_seconds=60.0), coordinator.requested_ids) == (
        0,
        [],
    )


async def test_expired_hold_remains_while_the_outcome_is_undecided(participant: ParticipantTestAdapter) -> None:
    await participant.do(RESERVE, lease_ms=1)
    await participant.harness.wait_for_expired_hold()
    assert (
        await participant.harness.resolve_holds(StubCoordinator(TransactionOutcome.UNDECIDED)),
        await participant.state(),
    ) == (
        0,
        ActionEffectState.HELD,
    )


# Choreography events.


async def test_duplicate_events_republish_the_result_without_a_second_effect(
    participant: ParticipantTestAdapter,
) -> None:
    action_event, compensation_event = participant.action_event("t1"), participant.compensation_event("t1")
    step, undo = (
        participant.service_rules.rule_for(event.DESCRIPTOR.name) for event in (action_event, compensation_event)
    )
    for _ in range(2):
        await participant.consume(action_event)
        assert await participant.state() == ActionEffectState.APPLIED
    for _ in range(2):
        await participant.consume(compensation_event)
        assert await participant.state() == ActionEffectState.UNDONE
    assert await participant.published_events() == [step.then] * 2 + [f"{undo.then} cause"] * 2
    rows = await participant.harness.rows("SELECT DISTINCT topic, traceparent, source FROM outbox WHERE subject = 't1'")
    assert rows == [("checkouts", TRACEPARENT, f"/services/{participant.service_rules.service}")]


async def test_empty_compensation_still_publishes_its_event(participant: ParticipantTestAdapter) -> None:
    action_event, compensation_event = participant.action_event("t1"), participant.compensation_event("t1")
    step, undo = (
        participant.service_rules.rule_for(event.DESCRIPTOR.name) for event in (action_event, compensation_event)
    )
    await participant.consume(compensation_event, action_event)
    assert await participant.published_events() == [f"{undo.then} cause", f"{step.on_rejection} already-compensated"]
    assert await participant.state() == ActionEffectState.NONE


async def test_command_compensates_an_action_triggered_by_an_event(participant: ParticipantTestAdapter) -> None:
    await participant.consume(participant.action_event("t1"))
    assert [await participant.undo(), await participant.state()] == ["done", ActionEffectState.UNDONE]
    await participant.consume(participant.compensation_event("t1"))
    assert (await participant.published_events())[1:] == [
        f"{participant.service_rules.rule_for(participant.compensation_event('t1').DESCRIPTOR.name).then} cause"
    ]


async def test_effect_and_outbox_event_commit_atomically(participant: ParticipantTestAdapter) -> None:
    await participant.consume(participant.action_event("t1"))
    await participant.harness.rows("ALTER TABLE outbox ADD CONSTRAINT fail_publish CHECK (subject <> 't2')")
    with pytest.raises(IntegrityConstraintViolationError, match="fail_publish"):
        await participant.consume(participant.compensation_event("t2"))
    assert (await participant.state("t2"), await participant.state("t1")) == (
        ActionEffectState.NONE,
        ActionEffectState.APPLIED,
    )
    assert await participant.harness.rows("SELECT FROM barrier WHERE transaction_id = 't2'") == []
