"""Tests of operator queries and actions on unfinished checkouts: outcomes, rejections, audit records and races."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from dockyard.errors import (
    ConflictError,
    IdempotencyKeyReusedError,
    InvalidRequestError,
    NotFoundError,
    UnavailableError,
)
from dockyard.saga.log_entries import AnyLogEntry, Parked, PivotDecided, Skipped, Started, StepDone, UndoDecided
from order.admin_ports import AdminActionType
from order.domain import CHOREOGRAPHED, NAIVE, ORCHESTRATED, TCC, TWO_PHASE
from tests.integration.order.admin_harness import (
    PARKED_AT_CONFIRM,
    PARKED_AT_LOCAL_STEP,
    PARKED_AT_PIVOT,
    PARKED_AT_REFUND,
    AdminActionHarness,
)
from tests.integration.order.harness import OrderHarness, shipment_booked, stock_deducted, stock_returned

EVIDENCE = "bank statement 7"
CALLS_BEFORE_PIVOT = 3


@pytest_asyncio.fixture
async def admin(orders: OrderHarness) -> AsyncIterator[AdminActionHarness]:
    yield AdminActionHarness(orders)


async def create_cancellation(admin: AdminActionHarness, *entries: AnyLogEntry, order_id: str = "o1") -> str:
    """Create a confirmed order with a cancellation saga whose log ends with `entries`, and return the saga id."""
    await admin.park(order_id, *PARKED_AT_PIVOT)
    await admin.orders.confirm(order_id)
    await admin.orders.cancel(order_id)
    await admin.append_log(f"{order_id}/cancel/3", Started(), StepDone("request-cancel"), *entries)
    return f"{order_id}/cancel/3"


async def create_parked_choreography(admin: AdminActionHarness, order_id: str = "o1") -> None:
    await admin.orders.place(order_id)
    await admin.orders.consume(stock_deducted(order_id))
    for _ in range(2):
        await admin.orders.expire_deadlines(order_id)
        await admin.orders.timeout_monitor.handle_stalled()


async def create_abandoned_naive_order(admin: AdminActionHarness, order_id: str = "o1") -> None:
    """Create an old pending order in naive (uncoordinated) mode, together with its read model row."""
    await admin.orders.place(order_id, NAIVE)
    await admin.orders.rows(
        "INSERT INTO order_view VALUES ($1, 'ada', 'pending', '', 'naive', '[]', 0, 'EUR', '{}', $2, $2, 1)",
        order_id,
        (await admin.get_transaction(order_id)).started_at,
    )


# Queries.


async def test_saga_of_an_unknown_type_is_unlisted_and_unavailable(admin: AdminActionHarness) -> None:
    for order_id in ("o1", "o2"):
        await admin.park(order_id, *PARKED_AT_PIVOT)
    await admin.orders.rows("UPDATE sagas SET saga = 'return' WHERE saga_id = 'o1'")
    assert [item.transaction_id for item in (await admin.queries.list_unfinished("", 10, "")).transactions] == ["o2"]
    with pytest.raises(UnavailableError, match="this replica cannot read"):
        await admin.execute(AdminActionType.COMPENSATE, "o1")


async def test_unfinished_transactions_are_listed_oldest_first_with_blockers(
    admin: AdminActionHarness,
) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    await admin.orders.place("o2", TCC)
    await create_parked_choreography(admin, "o3")
    await create_abandoned_naive_order(admin, "o4")
    await admin.orders.place("o5", TWO_PHASE)
    await admin.append_log("o5", Started(), StepDone("place-order"), UndoDecided("prepare-stock", "no", "no"))
    await admin.orders.place("o6", CHOREOGRAPHED)
    page = await admin.queries.list_unfinished("", 10, "")
    assert [(item.transaction_id, item.coordination, item.status) for item in page.transactions] == [
        ("o1", ORCHESTRATED, "parked"),
        ("o2", TCC, "running"),
        ("o3", CHOREOGRAPHED, "parked"),
        ("o4", NAIVE, "parked"),
        ("o5", TWO_PHASE, "compensating"),
        ("o6", CHOREOGRAPHED, "running"),
    ]
    first, second, third, fourth, *_, last = page.transactions
    assert first.reason == "compensation of charge failed 60 times"
    assert first.skippable == ("charge", "deduct-stock")
    assert first.waits_for.startswith("an operator since 2026-01-31T12:00:00")
    assert first.age_seconds > 0
    assert second.waits_for.startswith("place-order (attempt 1)")
    assert third.reason == "timed out waiting for the next event after CheckoutAborted"
    assert fourth.reason == "the naive checkout stopped without a decision and will not resume"
    assert last.waits_for.startswith("the first participant event since")


async def test_listing_is_filtered_and_paginated(admin: AdminActionHarness) -> None:
    for number in range(5):
        await admin.park(f"o{number}", *PARKED_AT_REFUND)
    await create_parked_choreography(admin, "o2x")
    await admin.orders.place("o9", TCC)
    listed_ids: list[str] = []
    after, pages = "", 0
    while after or not pages:
        page = await admin.queries.list_unfinished("parked", 2, after)
        assert len(page.transactions) <= 2
        listed_ids += [item.transaction_id for item in page.transactions]
        after, pages = page.next_after, pages + 1
    assert (listed_ids, pages) == (["o0", "o1", "o2", "o2x", "o3", "o4"], 3)
    assert [item.transaction_id for item in (await admin.queries.list_unfinished("running", 9, "")).transactions] == [
        "o9"
    ]
    with pytest.raises(InvalidRequestError, match="state must be one of"):
        await admin.queries.list_unfinished("lost", 2, "")
    with pytest.raises(InvalidRequestError, match="id"):
        await admin.queries.list_unfinished("", 2, "o\0")


async def test_get_returns_finished_and_unfinished_transactions(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    cancellation = await create_cancellation(admin, PivotDecided("cancel-booking"), Parked("stuck"), order_id="o2")
    transaction = await admin.get_transaction(cancellation)
    assert (transaction.order_id, transaction.coordination, transaction.phase, transaction.skippable) == (
        "o2",
        "cancellation",
        "parked-committing",
        (),
    )
    await admin.orders.place("o3")
    await admin.orders.consume(shipment_booked("o3"))
    assert ((await admin.get_transaction("o3")).status, (await admin.get_transaction("o3")).reason) == (
        "ended",
        "confirmed",
    )
    with pytest.raises(NotFoundError):
        await admin.get_transaction("o4")


# Actions.


async def test_retry_resumes_a_parked_checkout(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    async with admin.run_executor():
        result = await admin.execute(AdminActionType.RETRY, "o1")
        assert (
            result.action.action_type,
            result.action.operator,
            result.action.justification,
            result.action.outcome,
        ) == (
            "retry",
            "olga",
            "the bank was down",
            "resumed",
        )
        await admin.wait_until_finished("o1")
    assert admin.participant.calls == ["undo charge o1", "undo deduct-stock o1"]
    assert await admin.orders.status("o1") == "rejected no-capacity"
    assert (await admin.get_transaction("o1")).reason == "compensated"


async def test_skipped_step_is_not_sent(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    async with admin.run_executor():
        result = await admin.execute(AdminActionType.SKIP, "o1", evidence=EVIDENCE)
        assert (result.action.step, result.action.evidence) == ("charge", EVIDENCE)
        await admin.wait_until_finished("o1")
    assert admin.participant.calls == ["undo deduct-stock o1"]
    assert await admin.orders.status("o1") == "rejected no-capacity"


async def test_skipped_confirm_leaves_the_order_confirmed(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_CONFIRM, coordination=TCC)
    admin.state_reader.set_state("payment", "charge captured")
    async with admin.run_executor():
        assert await admin.try_execute(AdminActionType.COMPENSATE, "o1") == "order-confirmed"
        assert await admin.try_execute(AdminActionType.CLOSE, "o1") == "steps-outstanding"
        assert (
            await admin.try_execute(AdminActionType.SKIP, "o1", step="confirm-payment", evidence=EVIDENCE) == "skipped"
        )
        await admin.wait_until_finished("o1")
    assert admin.participant.calls == []
    assert await admin.orders.status("o1") == "confirmed"


async def test_compensate_undoes_a_running_checkout(admin: AdminActionHarness) -> None:
    admin.participant.gate.clear()
    async with admin.run_executor():
        await admin.orders.place("o1", ORCHESTRATED)
        assert await admin.try_execute(AdminActionType.COMPENSATE, "o1") == "aborted"
        admin.participant.gate.set()
        await admin.wait_until_finished("o1")
    assert await admin.orders.status("o1") == "rejected compensated-by-operator"
    actions, compensations = (
        [item for item in admin.participant.calls if item.startswith(prefix)] for prefix in ("do ", "undo ")
    )
    assert len(actions) == len(compensations)


async def test_unnotified_checkout_compensates_at_the_pivot(admin: AdminActionHarness) -> None:
    """Check that a checkout aborted by an operator is compensated, not confirmed, even if its saga is not notified.

    This happens when another replica owns the saga.
    """
    admin.participant.gate.clear()
    async with admin.run_executor():
        await admin.orders.place("o1", ORCHESTRATED)
        admin.orders.uow_factory.on_commit = lambda result: None
        assert await admin.try_execute(AdminActionType.COMPENSATE, "o1") == "aborted"
        admin.participant.gate.set()
        await admin.wait_until_finished("o1")
    assert "CancelRequested" not in await admin.log_entry_types("o1")
    assert await admin.orders.status("o1") == "rejected compensated-by-operator"
    assert admin.participant.calls[3:] == ["undo book-shipment o1", "undo charge o1", "undo deduct-stock o1"]


async def test_compensate_retries_a_stuck_pivot(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_PIVOT)
    async with admin.run_executor():
        assert await admin.try_execute(AdminActionType.COMPENSATE, "o1") == "aborted"
        await admin.wait_until_finished("o1")
    assert await admin.orders.status("o1") == "rejected compensated-by-operator"
    assert admin.participant.calls == ["undo book-shipment o1", "undo charge o1", "undo deduct-stock o1"]


async def test_compensate_is_rejected_after_the_pivot(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_PIVOT)
    await admin.orders.confirm("o1")
    admin.state_reader.set_all_applied()
    assert await admin.try_execute(AdminActionType.COMPENSATE, "o1") == "order-confirmed"
    assert await admin.log_entry_types("o1") == ["Started", *[type(entry).__name__ for entry in PARKED_AT_PIVOT]]
    assert await admin.try_execute(AdminActionType.CLOSE, "o1") == "order-confirmed"
    assert (await admin.get_transaction("o1")).reason == "forced"


async def test_close_is_rejected_with_the_outstanding_steps(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    with pytest.raises(ConflictError, match="compensation of charge, compensation of deduct-stock") as raised:
        await admin.execute(AdminActionType.CLOSE, "o1")
    assert raised.value.details == {"outstanding": "compensation of charge, compensation of deduct-stock"}
    assert (await admin.get_transaction("o1")).status == "parked"
    assert await admin.outcomes("o1") == ["close rejected: steps-outstanding"]


async def test_contradicted_evidence_is_rejected_unless_forced(
    admin: AdminActionHarness,
) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    admin.state_reader.set_state("payment", "card charged")
    with pytest.raises(ConflictError, match="payment has card charged") as raised:
        await admin.execute(AdminActionType.SKIP, "o1", evidence="trust me")
    assert (raised.value.code, raised.value.details) == (
        "evidence-contradicted",
        {"payment": "payment has card charged"},
    )
    assert await admin.log_entry_types("o1") == ["Started", *[type(entry).__name__ for entry in PARKED_AT_REFUND]]
    assert await admin.try_execute(AdminActionType.SKIP, "o1", "forced", evidence="trust me", force=True) == "skipped"
    forced, rejected = await admin.actions("o1")
    assert (forced.outcome, forced.forced) == ("skipped", True)
    assert (rejected.outcome, rejected.forced) == ("rejected: evidence-contradicted", False)
    assert forced.records == "inventory has nothing; payment has card charged; shipping has nothing"


async def test_evidence_about_an_unreachable_participant_is_rejected(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    admin.state_reader.set_state("payment", unavailable_reason="connection refused")
    assert await admin.try_execute(AdminActionType.SKIP, "o1", evidence=EVIDENCE) == "evidence-contradicted"
    # A step of a reachable participant can still be skipped.
    assert await admin.try_execute(AdminActionType.SKIP, "o1", step="deduct-stock", evidence=EVIDENCE) == "skipped"


async def test_hold_is_not_evidence_of_a_confirm(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_CONFIRM, coordination=TCC)
    admin.state_reader.set_state("payment", "card authorised", is_final=False)
    assert (
        await admin.try_execute(AdminActionType.SKIP, "o1", step="confirm-payment", evidence=EVIDENCE)
        == "evidence-contradicted"
    )


@pytest.mark.parametrize("coordination", [CHOREOGRAPHED, NAIVE])
async def test_close_requires_force_while_stock_is_deducted(admin: AdminActionHarness, coordination: str) -> None:
    await (create_parked_choreography if coordination == CHOREOGRAPHED else create_abandoned_naive_order)(admin)
    admin.state_reader.set_state("inventory", "stock deducted")
    assert await admin.try_execute(AdminActionType.CLOSE, "o1", evidence="trust me") == "evidence-contradicted"
    assert await admin.orders.status("o1") == "pending"
    assert (
        await admin.try_execute(AdminActionType.CLOSE, "o1", "forced", evidence="trust me", force=True)
        == "order-rejected"
    )


async def test_forced_close_ignores_outstanding_steps(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    assert await admin.try_execute(AdminActionType.CLOSE, "o1") == "steps-outstanding"
    assert await admin.try_execute(AdminActionType.CLOSE, "o1", "forced", force=True) == "order-rejected"
    assert [item.forced for item in await admin.actions("o1")] == [True, False]


async def test_close_without_outstanding_steps_rejects_the_order(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_LOCAL_STEP)
    assert await admin.try_execute(AdminActionType.CLOSE, "o1") == "order-rejected"
    assert await admin.orders.status("o1") == "rejected card-declined"
    assert ((await admin.get_transaction("o1")).status, (await admin.get_transaction("o1")).reason) == (
        "ended",
        "forced",
    )
    assert (await admin.queries.list_unfinished("", 10, "")).transactions == []


async def test_closing_a_completed_cancellation_cancels_the_order(admin: AdminActionHarness) -> None:
    entries: list[AnyLogEntry] = [
        PivotDecided("cancel-booking"),
        *(StepDone(step) for step in ("cancel-booking", "refund", "restock")),
    ]
    cancellation = await create_cancellation(admin, *entries, Parked("mark-cancelled failed 60 times"))
    assert await admin.try_execute(AdminActionType.SKIP, cancellation, evidence=EVIDENCE) == "local-step-not-skippable"
    assert await admin.try_execute(AdminActionType.COMPENSATE, cancellation) == "not-a-checkout"
    assert await admin.try_execute(AdminActionType.CLOSE, cancellation) == "order-cancelled"
    assert await admin.orders.status("o1") == "cancelled rain"


async def test_closing_a_rejected_cancellation_keeps_the_order_confirmed(admin: AdminActionHarness) -> None:
    entries: list[AnyLogEntry] = [
        PivotDecided("cancel-booking"),
        UndoDecided("cancel-booking", "already-dispatched", "gone"),
    ]
    cancellation = await create_cancellation(admin, *entries, Parked("compensation of request-cancel failed 60 times"))
    admin.state_reader.set_all_applied()
    assert await admin.try_execute(AdminActionType.CLOSE, cancellation) == "order-confirmed"
    assert (await admin.orders.event_types("o1"))[-1] == "CancelRejected"


async def test_compensate_publishes_an_abort_for_a_choreography(admin: AdminActionHarness) -> None:
    await admin.orders.place("o1")
    await admin.orders.consume(stock_deducted("o1"))
    assert await admin.try_execute(AdminActionType.COMPENSATE, "o1") == "aborted"
    assert await admin.orders.published_aborts() == ["o1 compensated-by-operator"]
    assert await admin.orders.choreography_state("o1") == "aborted CheckoutAborted"
    assert await admin.try_execute(AdminActionType.COMPENSATE, "o1", key="again") == "already-compensating"
    await admin.orders.consume(shipment_booked("o1"))
    await admin.orders.consume(stock_returned("o1", "compensated-by-operator"))
    assert await admin.orders.status("o1") == "rejected compensated-by-operator"
    assert (await admin.get_transaction("o1")).status == "ended"


async def test_retry_republishes_the_abort_and_resets_the_deadline(admin: AdminActionHarness) -> None:
    await create_parked_choreography(admin)
    assert await admin.try_execute(AdminActionType.RETRY, "o1") == "resumed"
    assert await admin.orders.published_aborts() == ["o1 checkout-timed-out"] * 2
    assert await admin.orders.choreography_state("o1") == "aborted CheckoutAborted"
    assert await admin.orders.timeout_monitor.handle_stalled() == 0
    assert await admin.try_execute(AdminActionType.RETRY, "o1", key="again") == "not-parked"


async def test_parked_choreography_is_closed_with_evidence(admin: AdminActionHarness) -> None:
    await create_parked_choreography(admin)
    assert await admin.try_execute(AdminActionType.SKIP, "o1", evidence=EVIDENCE) == "no-coordinator"
    assert await admin.try_execute(AdminActionType.CLOSE, "o1") == "steps-outstanding"
    assert (
        await admin.try_execute(
            AdminActionType.CLOSE, "o1", key="with-evidence", evidence="no audit trail in any service"
        )
        == "order-rejected"
    )
    assert await admin.orders.status("o1") == "rejected force-closed"
    assert await admin.orders.choreography_state("o1") == "ended CheckoutAborted"
    # Events that arrive after the close do not change the order.
    await admin.orders.consume(shipment_booked("o1"))
    await admin.orders.consume(stock_returned("o1", "checkout-timed-out"))
    assert await admin.orders.status("o1") == "rejected force-closed"


async def test_active_choreography_cannot_be_closed(admin: AdminActionHarness) -> None:
    await admin.orders.place("o1")
    assert await admin.try_execute(AdminActionType.CLOSE, "o1", evidence=EVIDENCE) == "transaction-active"
    await admin.orders.rows("UPDATE choreographies SET last_progress_at = now() - interval '1 hour'")
    assert await admin.try_execute(AdminActionType.CLOSE, "o1", evidence=EVIDENCE) == "checkout-not-aborted"


async def test_abandoned_naive_order_is_closed_with_evidence(admin: AdminActionHarness) -> None:
    await create_abandoned_naive_order(admin)
    for action_type in (AdminActionType.RETRY, AdminActionType.SKIP, AdminActionType.COMPENSATE):
        assert await admin.try_execute(action_type, "o1", evidence=EVIDENCE) == "no-coordinator"
    assert await admin.try_execute(AdminActionType.CLOSE, "o1") == "steps-outstanding"
    assert (
        await admin.try_execute(AdminActionType.CLOSE, "o1", key="with-evidence", evidence=EVIDENCE) == "order-rejected"
    )
    assert await admin.orders.status("o1") == "rejected force-closed"


# Audit records.


async def test_applied_and_rejected_actions_are_recorded(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    await admin.orders.place("o2", TCC)
    assert await admin.try_execute(AdminActionType.COMPENSATE, "o1") == "already-compensating"
    assert await admin.try_execute(AdminActionType.SKIP, "o1", step="place-order", evidence=EVIDENCE) == "not-skippable"
    assert await admin.try_execute(AdminActionType.RETRY, "o1") == "resumed"
    assert await admin.try_execute(AdminActionType.RETRY, "o2") == "not-parked"
    assert await admin.try_execute(AdminActionType.CLOSE, "o404") == "not-found"
    rows = await admin.orders.rows(
        "SELECT transaction_id, action_type, operator, justification, evidence, outcome"
        " FROM operator_actions ORDER BY action_id"
    )
    assert [tuple(row) for row in rows] == [
        ("o1", "compensate", "olga", "the bank was down", "", "rejected: already-compensating"),
        ("o1", "skip", "olga", "the bank was down", EVIDENCE, "rejected: not-skippable"),
        ("o1", "retry", "olga", "the bank was down", "", "resumed"),
        ("o2", "retry", "olga", "the bank was down", "", "rejected: not-parked"),
        ("o404", "close", "olga", "the bank was down", "", "rejected: not-found"),
    ]
    assert await admin.outcomes("o1") == [
        "retry resumed",
        "skip rejected: not-skippable",
        "compensate rejected: already-compensating",
    ]
    first = await admin.queries.list_actions("", 2, "")
    rest = await admin.queries.list_actions("", 9, first.next_before)
    assert [item.transaction_id for item in (*first.actions, *rest.actions)] == ["o404", "o2", "o1", "o1", "o1"]


async def test_saga_log_records_operator_reason_and_evidence(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    await admin.execute(AdminActionType.SKIP, "o1", evidence=EVIDENCE)
    records = (await admin.log.load(["o1"]))["o1"].records
    assert records[-1].entry == Skipped("charge", "olga", "the bank was down", EVIDENCE)


async def test_invalid_request_is_not_recorded(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    for action_type, justification, evidence in (
        (AdminActionType.RETRY, " ", ""),
        (AdminActionType.SKIP, "because", ""),
        (AdminActionType.RETRY, "w" * 1001, ""),
    ):
        with pytest.raises(InvalidRequestError):
            await admin.execute(action_type, "o1", evidence=evidence, justification=justification)
    assert await admin.actions() == []


async def test_duplicate_request_replays_the_stored_action(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    first = await admin.execute(AdminActionType.SKIP, "o1", "k1", "charge", EVIDENCE)
    replay = await admin.execute(AdminActionType.SKIP, "o1", "k1", "charge", EVIDENCE)
    assert replay.action == first.action
    assert (await admin.log_entry_types("o1")).count("Skipped") == 1
    assert await admin.outcomes() == ["skip skipped"]
    with pytest.raises(IdempotencyKeyReusedError):
        await admin.execute(AdminActionType.SKIP, "o1", "k1", "charge", "different evidence")
    assert await admin.outcomes() == ["skip rejected: idempotency-key-reused", "skip skipped"]


async def test_rejected_request_is_reevaluated_and_recorded_once(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND[:-1])
    assert [await admin.try_execute(AdminActionType.RETRY, "o1", "k1") for _ in range(3)] == ["not-parked"] * 3
    assert await admin.outcomes() == ["retry rejected: not-parked"]
    await admin.orders.rows('INSERT INTO saga_log VALUES (\'o1\', 6, now(), \'{"type": "Parked", "reason": "stuck"}\')')
    assert [await admin.try_execute(AdminActionType.RETRY, "o1", "k1") for _ in range(2)] == ["resumed"] * 2
    assert await admin.outcomes() == ["retry resumed", "retry rejected: not-parked"]


# Races.


async def test_only_one_of_concurrent_retries_succeeds(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    attempts = [admin.try_execute(AdminActionType.RETRY, "o1", f"k{number}") for number in range(8)]
    outcomes = Counter(await asyncio.gather(*attempts))
    assert outcomes["resumed"] == 1
    assert set(outcomes) <= {"resumed", "concurrent-update", "not-parked"}
    assert (await admin.log_entry_types("o1")).count("Resumed") == 1
    assert len(await admin.actions()) == 8


async def test_concurrent_duplicates_are_applied_once(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    outcomes = await asyncio.gather(*(admin.try_execute(AdminActionType.RETRY, "o1", "k1") for _ in range(5)))
    assert set(outcomes) == {"resumed"}
    assert (await admin.log_entry_types("o1")).count("Resumed") == 1


@pytest.mark.parametrize("coordination", [ORCHESTRATED, TCC, TWO_PHASE])
async def test_compensate_racing_the_coordinator_has_one_outcome(admin: AdminActionHarness, coordination: str) -> None:
    ids = [f"o{number:02}" for number in range(40)]
    async with admin.run_executor():
        outcomes = await asyncio.gather(
            *(place_and_compensate(admin, item, coordination, index % 5) for index, item in enumerate(ids))
        )
        await admin.wait_until_finished(*ids)
    for order_id, outcome in zip(ids, outcomes, strict=True):
        operations = set(admin.participant.operations_for(order_id))
        if outcome == "aborted":
            assert await admin.orders.status(order_id) == "rejected compensated-by-operator"
            assert not operations & {"confirm"}
            assert (await admin.get_transaction(order_id)).reason == "compensated"
        else:
            assert outcome in {"order-confirmed", "already-ended"}
            assert await admin.orders.status(order_id) == "confirmed"
            assert not operations & {"undo"}
            assert (await admin.get_transaction(order_id)).reason == "completed"
    assert len(await admin.actions()) == len(ids)
    assert len(set(outcomes)) > 1, "the admin action and the coordinator must each win at least once"


async def place_and_compensate(admin: AdminActionHarness, order_id: str, coordination: str, calls: int) -> str:
    """Place an order, compensate it as an operator after `calls` participant calls, and return the outcome.

    If `calls` exceeds the number of calls before the pivot, wait until the checkout has finished instead.
    """
    await admin.orders.place(order_id, coordination)
    if calls <= CALLS_BEFORE_PIVOT:
        await admin.participant.wait_for_calls(order_id, calls)
    else:
        await admin.wait_until_finished(order_id)
    while (outcome := await admin.try_execute(AdminActionType.COMPENSATE, order_id)) == "version-conflict":
        pass
    return outcome


async def test_close_racing_participant_events_has_one_outcome(admin: AdminActionHarness) -> None:
    ids = [f"o{number}" for number in range(6)]
    for order_id in ids:
        await create_parked_choreography(admin, order_id)
    outcomes = await asyncio.gather(
        *(admin.try_execute(AdminActionType.CLOSE, order_id, evidence=EVIDENCE) for order_id in ids),
        *(admin.orders.consume(stock_returned(order_id, "checkout-timed-out")) for order_id in ids),
    )
    for order_id, outcome in zip(ids, outcomes[: len(ids)], strict=True):
        status = await admin.orders.status(order_id)
        expected = "rejected force-closed" if outcome == "order-rejected" else "rejected checkout-timed-out"
        assert status == expected, outcome
        assert (await admin.orders.choreography_state(order_id)).startswith("ended")
