"""Operators on a real database: what they see, each verb, each refusal, what is kept of it, and races with others."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from libs.kernel.errors import Conflict, Invalid, Mismatch, NotFound, Unavailable
from libs.saga.entries import AnyEntry, Parked, PivotDecided, Skipped, Started, StepDone, UndoDecided
from services.order.domain import CHOREOGRAPHED, NAIVE, ORCHESTRATED, TCC, TWO_PHASE
from services.order.operations import ActionType
from tests.integration.order.operated import (
    AT_A_CONFIRM,
    AT_THE_ORDER,
    AT_THE_PIVOT,
    AT_THE_REFUND,
    OperatedOrders,
)
from tests.integration.order.running_orders import RunningOrders, booked, deducted, returned

PROOF = "bank statement 7"
CALLS_BEFORE_PIVOT = 3


@pytest_asyncio.fixture
async def operated(orders: RunningOrders) -> AsyncIterator[OperatedOrders]:
    yield OperatedOrders(orders)


async def cancelling(operated: OperatedOrders, *lines: AnyEntry, order_id: str = "o1") -> str:
    """A confirmed order whose cancellation has come to rest; the cancellation's id."""
    await operated.park(order_id, *AT_THE_PIVOT)
    await operated.orders.confirm(order_id)
    await operated.orders.cancel(order_id)
    await operated.log_lines(f"{order_id}/cancel/3", Started(), StepDone("request-cancel"), *lines)
    return f"{order_id}/cancel/3"


async def parked_choreography(operated: OperatedOrders, order_id: str = "o1") -> None:
    await operated.orders.place(order_id)
    await operated.orders.hear(deducted(order_id))
    for _ in range(2):
        await operated.orders.let_time_pass(order_id)
        await operated.orders.deadlines.step()


async def abandoned_naive(operated: OperatedOrders, order_id: str = "o1") -> None:
    """One whose calls were over long ago: placed at noon, and shown by the view."""
    await operated.orders.place(order_id, NAIVE)
    await operated.orders.rows(
        "INSERT INTO order_view VALUES ($1, 'ada', 'pending', '', 'naive', '[]', 0, 'EUR', '{}', $2, $2, 1)",
        order_id,
        (await operated.seen(order_id)).started_at,
    )


# What they see.


async def test_what_only_a_newer_process_can_read_is_left_to_it(operated: OperatedOrders) -> None:
    for order_id in ("o1", "o2"):
        await operated.park(order_id, *AT_THE_PIVOT)
    await operated.orders.rows("UPDATE sagas SET saga = 'return' WHERE saga_id = 'o1'")
    assert [one.transaction_id for one in (await operated.reader.page("", 10, "")).transactions] == ["o2"]
    with pytest.raises(Unavailable, match="cannot be read here"):
        await operated.intervene(ActionType.COMPENSATE, "o1")


async def test_transactions_of_every_style_are_listed_oldest_first_with_what_they_wait_for(
    operated: OperatedOrders,
) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    await operated.orders.place("o2", TCC)
    await parked_choreography(operated, "o3")
    await abandoned_naive(operated, "o4")
    await operated.orders.place("o5", TWO_PHASE)
    await operated.log_lines("o5", Started(), StepDone("place-order"), UndoDecided("prepare-stock", "no", "no"))
    await operated.orders.place("o6", CHOREOGRAPHED)
    page = await operated.reader.page("", 10, "")
    assert [(one.transaction_id, one.coordination, one.status) for one in page.transactions] == [
        ("o1", ORCHESTRATED, "parked"),
        ("o2", TCC, "running"),
        ("o3", CHOREOGRAPHED, "parked"),
        ("o4", NAIVE, "parked"),
        ("o5", TWO_PHASE, "compensating"),
        ("o6", CHOREOGRAPHED, "running"),
    ]
    first, second, third, fourth, *_, last = page.transactions
    assert first.reason == "undo of charge failed 60 times"
    assert first.skippable == ("charge", "deduct-stock")
    assert first.waits_for.startswith("an operator since 2026-01-31T12:00:00")
    assert first.age_seconds > 0
    assert second.waits_for.startswith("place-order (try 1)")
    assert third.reason == "nothing was heard in time after CheckoutAborted"
    assert fourth.reason == "its calls ended without a decision: nobody goes on with it"
    assert last.waits_for.startswith("its first reaction since")


async def test_a_listing_is_narrowed_and_goes_on_where_the_last_page_ended(operated: OperatedOrders) -> None:
    for number in range(5):
        await operated.park(f"o{number}", *AT_THE_REFUND)
    await parked_choreography(operated, "o2x")
    await operated.orders.place("o9", TCC)
    shown: list[str] = []
    after, pages = "", 0
    while after or not pages:
        page = await operated.reader.page("parked", 2, after)
        assert len(page.transactions) <= 2
        shown += [one.transaction_id for one in page.transactions]
        after, pages = page.next_after, pages + 1
    assert (shown, pages) == (["o0", "o1", "o2", "o2x", "o3", "o4"], 3)
    assert [one.transaction_id for one in (await operated.reader.page("running", 9, "")).transactions] == ["o9"]
    with pytest.raises(Invalid, match="state is one of"):
        await operated.reader.page("lost", 2, "")
    with pytest.raises(Invalid, match="id"):
        await operated.reader.page("", 2, "o\0")


async def test_one_is_shown_ended_or_not(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    cancellation = await cancelling(operated, PivotDecided("cancel-booking"), Parked("stuck"), order_id="o2")
    seen = await operated.seen(cancellation)
    assert (seen.order_id, seen.coordination, seen.phase, seen.skippable) == (
        "o2",
        "cancellation",
        "parked-committing",
        (),
    )
    await operated.orders.place("o3")
    await operated.orders.hear(booked("o3"))
    assert ((await operated.seen("o3")).status, (await operated.seen("o3")).reason) == ("ended", "confirmed")
    with pytest.raises(NotFound):
        await operated.seen("o4")


# What they do.


async def test_a_parked_checkout_is_retried_and_comes_to_its_end(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    async with operated.running():
        done = await operated.intervene(ActionType.RETRY, "o1")
        assert (done.action.action_type, done.action.operator, done.action.justification, done.action.outcome) == (
            "retry",
            "olga",
            "the bank was down",
            "resumed",
        )
        await operated.until_ended("o1")
    assert operated.peer.asked == ["undo charge o1", "undo deduct-stock o1"]
    assert await operated.orders.order("o1") == "rejected no-capacity"
    assert (await operated.seen("o1")).reason == "undone"


async def test_a_step_that_was_proven_is_not_sent_any_more(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    async with operated.running():
        done = await operated.intervene(ActionType.SKIP, "o1", evidence=PROOF)
        assert (done.action.step, done.action.evidence) == ("charge", PROOF)
        await operated.until_ended("o1")
    assert operated.peer.asked == ["undo deduct-stock o1"]
    assert await operated.orders.order("o1") == "rejected no-capacity"


async def test_a_confirm_that_was_proven_ends_the_order_as_it_was_decided(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_A_CONFIRM, coordination=TCC)
    operated.clerk.note("payment", "charge captured")
    async with operated.running():
        assert await operated.told(ActionType.COMPENSATE, "o1") == "order-confirmed"
        assert await operated.told(ActionType.CLOSE, "o1") == "steps-outstanding"
        assert await operated.told(ActionType.SKIP, "o1", step="confirm-payment", evidence=PROOF) == "skipped"
        await operated.until_ended("o1")
    assert operated.peer.asked == []
    assert await operated.orders.order("o1") == "confirmed"


async def test_a_running_checkout_is_compensated_and_takes_everything_back(operated: OperatedOrders) -> None:
    operated.peer.may_answer.clear()
    async with operated.running():
        await operated.orders.place("o1", ORCHESTRATED)
        assert await operated.told(ActionType.COMPENSATE, "o1") == "aborted"
        operated.peer.may_answer.set()
        await operated.until_ended("o1")
    assert await operated.orders.order("o1") == "rejected compensated-by-operator"
    did, undid = ([one for one in operated.peer.asked if one.startswith(word)] for word in ("do ", "undo "))
    assert len(did) == len(undid)


async def test_a_checkout_that_was_not_told_turns_back_at_the_pivot(operated: OperatedOrders) -> None:
    """As when another process runs it: the withdrawal is durable, and that is enough."""
    operated.peer.may_answer.clear()
    async with operated.running():
        await operated.orders.place("o1", ORCHESTRATED)
        operated.orders.units.on_commit = lambda done: None
        assert await operated.told(ActionType.COMPENSATE, "o1") == "aborted"
        operated.peer.may_answer.set()
        await operated.until_ended("o1")
    assert "CancelRequested" not in await operated.words("o1")
    assert await operated.orders.order("o1") == "rejected compensated-by-operator"
    assert operated.peer.asked[3:] == ["undo book-shipment o1", "undo charge o1", "undo deduct-stock o1"]


async def test_a_pivot_nobody_answered_is_compensated_by_asking_it_again(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_PIVOT)
    async with operated.running():
        assert await operated.told(ActionType.COMPENSATE, "o1") == "aborted"
        await operated.until_ended("o1")
    assert await operated.orders.order("o1") == "rejected compensated-by-operator"
    assert operated.peer.asked == ["undo book-shipment o1", "undo charge o1", "undo deduct-stock o1"]


async def test_a_pivot_that_was_passed_is_not_compensated(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_PIVOT)
    await operated.orders.confirm("o1")
    operated.clerk.has_everything()
    assert await operated.told(ActionType.COMPENSATE, "o1") == "order-confirmed"
    assert await operated.words("o1") == ["Started", *[type(line).__name__ for line in AT_THE_PIVOT]]
    assert await operated.told(ActionType.CLOSE, "o1") == "order-confirmed"
    assert (await operated.seen("o1")).reason == "forced"


async def test_an_end_is_refused_with_what_is_owed(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    with pytest.raises(Conflict, match="undo of charge, undo of deduct-stock") as refused:
        await operated.intervene(ActionType.CLOSE, "o1")
    assert refused.value.details == {"owed": "undo of charge, undo of deduct-stock"}
    assert (await operated.seen("o1")).status == "parked"
    assert await operated.outcomes("o1") == ["close rejected: steps-outstanding"]


async def test_a_proof_that_a_services_own_record_contradicts_is_refused_unless_it_is_forced(
    operated: OperatedOrders,
) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    operated.clerk.note("payment", "card charged")
    with pytest.raises(Conflict, match="payment has card charged") as refused:
        await operated.intervene(ActionType.SKIP, "o1", evidence="trust me")
    assert (refused.value.code, refused.value.details) == (
        "evidence-contradicted",
        {"payment": "payment has card charged"},
    )
    assert await operated.words("o1") == ["Started", *[type(line).__name__ for line in AT_THE_REFUND]]
    assert await operated.told(ActionType.SKIP, "o1", "forced", evidence="trust me", force=True) == "skipped"
    forced, refusal = await operated.actions("o1")
    assert (forced.outcome, forced.forced) == ("skipped", True)
    assert (refusal.outcome, refusal.forced) == ("rejected: evidence-contradicted", False)
    assert forced.records == "inventory has nothing; payment has card charged; shipping has nothing"


async def test_a_proof_about_a_service_that_cannot_be_asked_is_none(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    operated.clerk.note("payment", unknown="connection refused")
    assert await operated.told(ActionType.SKIP, "o1", evidence=PROOF) == "evidence-contradicted"
    # Its neighbour's word is enough for what the neighbour did.
    assert await operated.told(ActionType.SKIP, "o1", step="deduct-stock", evidence=PROOF) == "skipped"


async def test_what_was_only_held_is_not_proven_to_be_done(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_A_CONFIRM, coordination=TCC)
    operated.clerk.note("payment", "card authorised", final=False)
    assert await operated.told(ActionType.SKIP, "o1", step="confirm-payment", evidence=PROOF) == "evidence-contradicted"


@pytest.mark.parametrize("coordination", [CHOREOGRAPHED, NAIVE])
async def test_an_order_whose_stock_is_gone_is_not_ended_on_anybodys_word(
    operated: OperatedOrders, coordination: str
) -> None:
    await (parked_choreography if coordination == CHOREOGRAPHED else abandoned_naive)(operated)
    operated.clerk.note("inventory", "stock deducted")
    assert await operated.told(ActionType.CLOSE, "o1", evidence="trust me") == "evidence-contradicted"
    assert await operated.orders.order("o1") == "pending"
    assert await operated.told(ActionType.CLOSE, "o1", "forced", evidence="trust me", force=True) == "order-rejected"


async def test_a_forced_end_does_not_ask_what_is_owed(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    assert await operated.told(ActionType.CLOSE, "o1") == "steps-outstanding"
    assert await operated.told(ActionType.CLOSE, "o1", "forced", force=True) == "order-rejected"
    assert [one.forced for one in await operated.actions("o1")] == [True, False]


async def test_a_checkout_that_owes_nothing_is_ended_and_its_order_too(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_ORDER)
    assert await operated.told(ActionType.CLOSE, "o1") == "order-rejected"
    assert await operated.orders.order("o1") == "rejected card-declined"
    assert ((await operated.seen("o1")).status, (await operated.seen("o1")).reason) == ("ended", "forced")
    assert (await operated.reader.page("", 10, "")).transactions == []


async def test_a_cancellation_that_took_everything_back_is_ended(operated: OperatedOrders) -> None:
    lines: list[AnyEntry] = [
        PivotDecided("cancel-booking"),
        *(StepDone(step) for step in ("cancel-booking", "refund", "restock")),
    ]
    cancellation = await cancelling(operated, *lines, Parked("mark-cancelled failed 60 times"))
    assert await operated.told(ActionType.SKIP, cancellation, evidence=PROOF) == "local-step-not-skippable"
    assert await operated.told(ActionType.COMPENSATE, cancellation) == "not-a-checkout"
    assert await operated.told(ActionType.CLOSE, cancellation) == "order-cancelled"
    assert await operated.orders.order("o1") == "cancelled rain"


async def test_a_cancellation_that_was_refused_leaves_its_order_as_it_is(operated: OperatedOrders) -> None:
    lines: list[AnyEntry] = [
        PivotDecided("cancel-booking"),
        UndoDecided("cancel-booking", "already-dispatched", "gone"),
    ]
    cancellation = await cancelling(operated, *lines, Parked("undo of request-cancel failed 60 times"))
    operated.clerk.has_everything()
    assert await operated.told(ActionType.CLOSE, cancellation) == "order-confirmed"
    assert (await operated.orders.events("o1"))[-1] == "CancelRejected"


async def test_a_choreography_is_compensated_by_telling_everybody(operated: OperatedOrders) -> None:
    await operated.orders.place("o1")
    await operated.orders.hear(deducted("o1"))
    assert await operated.told(ActionType.COMPENSATE, "o1") == "aborted"
    assert await operated.orders.withdrawals() == ["o1 compensated-by-operator"]
    assert await operated.orders.choreography("o1") == "aborted CheckoutAborted"
    assert await operated.told(ActionType.COMPENSATE, "o1", key="again") == "already-compensating"
    await operated.orders.hear(booked("o1"))
    await operated.orders.hear(returned("o1", "compensated-by-operator"))
    assert await operated.orders.order("o1") == "rejected compensated-by-operator"
    assert (await operated.seen("o1")).status == "ended"


async def test_a_parked_choreography_is_told_again_and_has_its_time_again(operated: OperatedOrders) -> None:
    await parked_choreography(operated)
    assert await operated.told(ActionType.RETRY, "o1") == "resumed"
    assert await operated.orders.withdrawals() == ["o1 checkout-timed-out"] * 2
    assert await operated.orders.choreography("o1") == "aborted CheckoutAborted"
    assert await operated.orders.deadlines.step() == 0
    assert await operated.told(ActionType.RETRY, "o1", key="again") == "not-parked"


async def test_a_choreography_is_ended_on_the_proof_that_nothing_is_owed(operated: OperatedOrders) -> None:
    await parked_choreography(operated)
    assert await operated.told(ActionType.SKIP, "o1", evidence=PROOF) == "no-coordinator"
    assert await operated.told(ActionType.CLOSE, "o1") == "steps-outstanding"
    assert (
        await operated.told(ActionType.CLOSE, "o1", key="proven", evidence="no trail in any service")
        == "order-rejected"
    )
    assert await operated.orders.order("o1") == "rejected force-closed"
    assert await operated.orders.choreography("o1") == "ended CheckoutAborted"
    # Who hears of it later is told the same, and nothing more happens.
    await operated.orders.hear(booked("o1"))
    await operated.orders.hear(returned("o1", "checkout-timed-out"))
    assert await operated.orders.order("o1") == "rejected force-closed"


async def test_a_choreography_that_moves_is_not_ended(operated: OperatedOrders) -> None:
    await operated.orders.place("o1")
    assert await operated.told(ActionType.CLOSE, "o1", evidence=PROOF) == "transaction-active"
    await operated.orders.rows("UPDATE choreographies SET last_progress_at = now() - interval '1 hour'")
    assert await operated.told(ActionType.CLOSE, "o1", evidence=PROOF) == "checkout-not-aborted"


async def test_a_naive_order_that_nobody_goes_on_with_is_ended_on_a_proof(operated: OperatedOrders) -> None:
    await abandoned_naive(operated)
    for action_type in (ActionType.RETRY, ActionType.SKIP, ActionType.COMPENSATE):
        assert await operated.told(action_type, "o1", evidence=PROOF) == "no-coordinator"
    assert await operated.told(ActionType.CLOSE, "o1") == "steps-outstanding"
    assert await operated.told(ActionType.CLOSE, "o1", key="proven", evidence=PROOF) == "order-rejected"
    assert await operated.orders.order("o1") == "rejected force-closed"


# What is kept of it.


async def test_who_did_what_and_why_is_kept_and_so_is_what_was_refused(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    await operated.orders.place("o2", TCC)
    assert await operated.told(ActionType.COMPENSATE, "o1") == "already-compensating"
    assert await operated.told(ActionType.SKIP, "o1", step="place-order", evidence=PROOF) == "not-skippable"
    assert await operated.told(ActionType.RETRY, "o1") == "resumed"
    assert await operated.told(ActionType.RETRY, "o2") == "not-parked"
    assert await operated.told(ActionType.CLOSE, "o404") == "not-found"
    rows = await operated.orders.rows(
        "SELECT transaction_id, action_type, operator, justification, evidence, outcome FROM operator_actions ORDER BY action_id"
    )
    assert [tuple(row) for row in rows] == [
        ("o1", "compensate", "olga", "the bank was down", "", "rejected: already-compensating"),
        ("o1", "skip", "olga", "the bank was down", PROOF, "rejected: not-skippable"),
        ("o1", "retry", "olga", "the bank was down", "", "resumed"),
        ("o2", "retry", "olga", "the bank was down", "", "rejected: not-parked"),
        ("o404", "close", "olga", "the bank was down", "", "rejected: not-found"),
    ]
    assert await operated.outcomes("o1") == [
        "retry resumed",
        "skip rejected: not-skippable",
        "compensate rejected: already-compensating",
    ]
    first = await operated.reader.actions("", 2, "")
    rest = await operated.reader.actions("", 9, first.next_before)
    assert [one.transaction_id for one in (*first.actions, *rest.actions)] == ["o404", "o2", "o1", "o1", "o1"]


async def test_the_log_tells_who_let_it_go_on(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    await operated.intervene(ActionType.SKIP, "o1", evidence=PROOF)
    lines = (await operated.log.load(["o1"]))["o1"].lines
    assert lines[-1].entry == Skipped("charge", "olga", "the bank was down", PROOF)


async def test_who_or_why_left_out_is_no_attempt(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    for action_type, justification, evidence in (
        (ActionType.RETRY, " ", ""),
        (ActionType.SKIP, "because", ""),
        (ActionType.RETRY, "w" * 1001, ""),
    ):
        with pytest.raises(Invalid):
            await operated.intervene(action_type, "o1", evidence=evidence, justification=justification)
    assert await operated.actions() == []


async def test_a_repeat_changes_nothing_and_is_answered_the_same(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    first = await operated.intervene(ActionType.SKIP, "o1", "k1", "charge", PROOF)
    again = await operated.intervene(ActionType.SKIP, "o1", "k1", "charge", PROOF)
    assert again.action == first.action
    assert (await operated.words("o1")).count("Skipped") == 1
    assert await operated.outcomes() == ["skip skipped"]
    with pytest.raises(Mismatch):
        await operated.intervene(ActionType.SKIP, "o1", "k1", "charge", "another proof")
    assert await operated.outcomes() == ["skip rejected: idempotency-key-reused", "skip skipped"]


async def test_a_repeat_of_what_was_refused_is_decided_again_and_kept_once(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND[:-1])
    assert [await operated.told(ActionType.RETRY, "o1", "k1") for _ in range(3)] == ["not-parked"] * 3
    assert await operated.outcomes() == ["retry rejected: not-parked"]
    await operated.orders.rows(
        'INSERT INTO saga_log VALUES (\'o1\', 6, now(), \'{"type": "Parked", "reason": "stuck"}\')'
    )
    assert [await operated.told(ActionType.RETRY, "o1", "k1") for _ in range(2)] == ["resumed"] * 2
    assert await operated.outcomes() == ["retry resumed", "retry rejected: not-parked"]


# Races.


async def test_of_two_operators_one_finds_out(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    verbs = [operated.told(ActionType.RETRY, "o1", f"k{number}") for number in range(8)]
    told = Counter(await asyncio.gather(*verbs))
    assert told["resumed"] == 1
    assert set(told) <= {"resumed", "concurrent-update", "not-parked"}
    assert (await operated.words("o1")).count("Resumed") == 1
    assert len(await operated.actions()) == 8


async def test_one_request_sent_twice_at_once_is_done_once(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    done = await asyncio.gather(*(operated.told(ActionType.RETRY, "o1", "k1") for _ in range(5)))
    assert set(done) == {"resumed"}
    assert (await operated.words("o1")).count("Resumed") == 1


@pytest.mark.parametrize("coordination", [ORCHESTRATED, TCC, TWO_PHASE])
async def test_compensate_and_a_running_coordinator_agree_on_how_it_ends(
    operated: OperatedOrders, coordination: str
) -> None:
    ids = [f"o{number:02}" for number in range(40)]
    async with operated.running():
        told = await asyncio.gather(
            *(placed_and_compensated(operated, one, coordination, at % 5) for at, one in enumerate(ids))
        )
        await operated.until_ended(*ids)
    for order_id, outcome in zip(ids, told, strict=True):
        asked = set(operated.peer.of(order_id))
        if outcome == "aborted":
            assert await operated.orders.order(order_id) == "rejected compensated-by-operator"
            assert not asked & {"confirm"}
            assert (await operated.seen(order_id)).reason == "undone"
        else:
            assert outcome in {"order-confirmed", "already-ended"}
            assert await operated.orders.order(order_id) == "confirmed"
            assert not asked & {"undo"}
            assert (await operated.seen(order_id)).reason == "completed"
    assert len(await operated.actions()) == len(ids)
    assert len(set(told)) > 1, "both can be seen to win"


async def placed_and_compensated(operated: OperatedOrders, order_id: str, coordination: str, calls: int) -> str:
    """Compensated after so many calls, the last of which comes right before the pivot; or when it is over."""
    await operated.orders.place(order_id, coordination)
    if calls <= CALLS_BEFORE_PIVOT:
        await operated.peer.until_asked(order_id, calls)
    else:
        await operated.until_ended(order_id)
    while (told := await operated.told(ActionType.COMPENSATE, order_id)) == "version-conflict":
        pass
    return told


async def test_an_end_and_the_services_that_come_back_agree_on_how_it_ends(operated: OperatedOrders) -> None:
    ids = [f"o{number}" for number in range(6)]
    for order_id in ids:
        await parked_choreography(operated, order_id)
    told = await asyncio.gather(
        *(operated.told(ActionType.CLOSE, order_id, evidence=PROOF) for order_id in ids),
        *(operated.orders.hear(returned(order_id, "checkout-timed-out")) for order_id in ids),
    )
    for order_id, outcome in zip(ids, told[: len(ids)], strict=True):
        ended = await operated.orders.order(order_id)
        expected = "rejected force-closed" if outcome == "order-rejected" else "rejected checkout-timed-out"
        assert ended == expected, outcome
        assert (await operated.orders.choreography(order_id)).startswith("ended")
