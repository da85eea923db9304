"""Tests of the payment service's database transactions before (begin) and after (settle) a payment provider call.

Each command is claimed once and settled once, and a failing command does not affect the rest of its batch.
"""

import asyncio
from collections.abc import Sequence

import pytest

from dockyard.errors import DockyardError, InvalidRequestError, NotFoundError
from dockyard.participant.barrier import BarrierClaimRequest, BarrierKey, Operation
from payment.commands import (
    BeginCharge,
    BeginCommand,
    BeginRefundOrVoid,
    OpenAccount,
    SettleCharge,
    SettleCommand,
    SettleRefund,
    build_capture_command,
    build_refund_command,
)
from payment.domain import ChargeApproval, Payment, PaymentStatus, derive_payment_id
from payment.handlers import NeedsProviderCallOutcome, PaymentCommandResult, begin
from payment.ports import Account
from shop.money import Money
from tests.integration.payment.harness import DECLINED, PRICE, PaymentHarness

APPROVAL = ChargeApproval("ch_1")


def do_key(transaction_id: str, step: str = "charge") -> BarrierKey:
    return BarrierKey(transaction_id, step, Operation.DO)


def undo_key(transaction_id: str, step: str = "charge") -> BarrierKey:
    return BarrierKey(transaction_id, step, Operation.UNDO)


def begin_charge(payments: PaymentHarness, transaction_id: str, fingerprint: bytes = b"") -> BeginCharge:
    return BeginCharge(BarrierClaimRequest(do_key(transaction_id), fingerprint), payments.build_payment(transaction_id))


def begin_refund(transaction_id: str, step: str = "charge") -> BeginRefundOrVoid:
    return BeginRefundOrVoid(BarrierClaimRequest(undo_key(transaction_id, step), b""))


def open_account(key: str, account_id: str, account_name: str, fingerprint: bytes = b"") -> OpenAccount:
    return OpenAccount(BarrierClaimRequest(do_key(f"key:{key}", "open-account"), fingerprint), account_id, account_name)


async def run_begin(payments: PaymentHarness, *commands: BeginCommand) -> list[str]:
    return summarise_outcomes(await payments.handlers.begin(commands))


async def run_settle(payments: PaymentHarness, *commands: SettleCommand) -> list[str]:
    return summarise_outcomes(await payments.handlers.settle(commands))


def summarise_outcomes(
    outcomes: Sequence[PaymentCommandResult | NeedsProviderCallOutcome | DockyardError],
) -> list[str]:
    """Return a short label for each payment command's outcome, such as "done", "pending charging" or an error code."""
    return [_summarise_outcome(outcome) for outcome in outcomes]


def _summarise_outcome(outcome: PaymentCommandResult | NeedsProviderCallOutcome | DockyardError) -> str:
    match outcome:
        case PaymentCommandResult(payment_id=""):
            return "nothing"
        case PaymentCommandResult():
            return "done"
        case NeedsProviderCallOutcome(payment=Payment(status=PaymentStatus.CHARGING, refund_requested=True)):
            return "pending charging, refund requested"
        case NeedsProviderCallOutcome(payment=payment):
            return f"pending {payment.status}"
        case DockyardError(code=code):
            return code


async def test_settled_charge_is_replayed(payments: PaymentHarness) -> None:
    assert await run_begin(payments, begin_charge(payments, "t1")) == ["pending charging"]
    assert await run_settle(payments, SettleCharge(do_key("t1"), payments.build_payment("t1"), APPROVAL)) == ["done"]
    assert await run_begin(payments, begin_charge(payments, "t1")) == ["done"]
    assert await payments.ledger() == {"customer:ada": 4900, "merchant": -4900}


async def test_unsettled_charge_is_retried_with_the_same_payment_id(payments: PaymentHarness) -> None:
    first, second = (
        await payments.handlers.begin([begin_charge(payments, "t1")]),
        await payments.handlers.begin([begin_charge(payments, "t1")]),
    )
    assert isinstance(first[0], NeedsProviderCallOutcome) and isinstance(second[0], NeedsProviderCallOutcome)
    assert first[0].payment.payment_id == second[0].payment.payment_id == derive_payment_id("t1", "charge")


async def test_decline_is_stored_with_its_reason(payments: PaymentHarness) -> None:
    await run_begin(payments, begin_charge(payments, "t1"))
    assert await run_settle(payments, SettleCharge(do_key("t1"), payments.build_payment("t1"), DECLINED)) == [
        "card-declined"
    ]
    outcome = (await payments.handlers.begin([begin_charge(payments, "t1")]))[0]
    assert isinstance(outcome, DockyardError)
    assert (outcome.code, outcome.message) == ("card-declined", DECLINED.message)
    assert await payments.ledger() == {}


async def test_duplicate_settlement_is_posted_once(payments: PaymentHarness) -> None:
    await run_begin(payments, begin_charge(payments, "t1"), begin_charge(payments, "t2"))
    verdicts = [
        SettleCharge(do_key("t1"), payments.build_payment("t1"), APPROVAL),
        SettleCharge(do_key("t2"), payments.build_payment("t2"), DECLINED),
    ]
    assert await run_settle(payments, *verdicts) == await run_settle(payments, *verdicts) == ["done", "card-declined"]
    assert await payments.ledger() == {"customer:ada": 4900, "merchant": -4900}


async def test_refund_is_posted_once(payments: PaymentHarness) -> None:
    await run_begin(payments, begin_charge(payments, "t1"))
    await run_settle(payments, SettleCharge(do_key("t1"), payments.build_payment("t1"), APPROVAL))
    assert await run_begin(payments, begin_refund("t1")) == ["pending refunding"]
    assert (
        await run_settle(payments, SettleRefund(undo_key("t1"), payments.build_payment("t1")))
        == await run_settle(payments, SettleRefund(undo_key("t1"), payments.build_payment("t1")))
        == ["done"]
    )
    assert await run_begin(payments, begin_refund("t1")) == ["done"]
    assert await payments.ledger() == {"customer:ada": 0, "merchant": 0}
    assert await payments.status("t1") == "refunded"


async def test_refund_requested_while_charging_is_persisted(payments: PaymentHarness) -> None:
    await run_begin(payments, begin_charge(payments, "t1"))
    assert await run_begin(payments, begin_refund("t1")) == ["pending charging, refund requested"]
    assert await run_settle(payments, SettleCharge(do_key("t1"), payments.build_payment("t1"), APPROVAL)) == ["done"]
    assert await payments.status("t1") == "refunding"
    assert await run_begin(payments, begin_refund("t1")) == ["pending refunding"]
    assert await run_settle(payments, SettleRefund(undo_key("t1"), payments.build_payment("t1"))) == ["done"]
    assert await payments.ledger() == {"customer:ada": 0, "merchant": 0}


async def test_no_wait_settlement_honours_a_pending_refund(payments: PaymentHarness) -> None:
    await run_begin(payments, begin_charge(payments, "t1"))
    await run_begin(payments, begin_refund("t1"))
    settlement = SettleCharge(do_key("t1"), payments.build_payment("t1"), APPROVAL)
    assert summarise_outcomes(await payments.handlers.settle_no_wait([settlement])) == ["done"]
    assert await payments.status("t1") == "refunding"


async def test_late_verdict_does_not_revert_a_refund(payments: PaymentHarness) -> None:
    await run_begin(payments, begin_charge(payments, "t1"))
    await run_settle(payments, SettleCharge(do_key("t1"), payments.build_payment("t1"), APPROVAL))
    await run_begin(payments, begin_refund("t1"))
    await run_settle(payments, SettleRefund(undo_key("t1"), payments.build_payment("t1")))
    assert await run_settle(payments, SettleCharge(do_key("t1"), payments.build_payment("t1"), APPROVAL)) == ["done"]
    assert await payments.status("t1") == "refunded"
    assert await payments.ledger() == {"customer:ada": 0, "merchant": 0}


async def test_refund_of_a_declined_charge_is_a_no_op(payments: PaymentHarness) -> None:
    await run_begin(payments, begin_charge(payments, "t1"))
    await run_settle(payments, SettleCharge(do_key("t1"), payments.build_payment("t1"), DECLINED))
    assert await run_begin(payments, begin_refund("t1")) == await run_begin(payments, begin_refund("t1")) == ["nothing"]


async def test_early_refund_blocks_a_later_charge(payments: PaymentHarness) -> None:
    assert await run_begin(payments, begin_refund("t1")) == ["nothing"]
    assert await run_begin(payments, begin_charge(payments, "t1")) == ["already-compensated"]
    assert await payments.rows("SELECT payment_id, 0 FROM payments") == []


async def test_key_reuse_for_a_different_charge_is_rejected(payments: PaymentHarness) -> None:
    await run_begin(payments, begin_charge(payments, "t1", b"4900"))
    assert await run_begin(payments, begin_charge(payments, "t1", b"5000")) == ["idempotency-key-reused"]


async def test_only_charges_can_be_refunded(payments: PaymentHarness) -> None:
    await run_begin(payments, open_account("k", "ada", "Ada"))
    refund = begin_refund("key:k", "open-account")
    assert await run_begin(payments, refund) == await run_begin(payments, refund) == ["not-a-charge"]


async def test_each_command_in_a_batch_gets_its_own_result(payments: PaymentHarness) -> None:
    await run_begin(payments, *(begin_charge(payments, item) for item in ("charged", "declined", "unsettled")))
    await run_settle(
        payments,
        SettleCharge(do_key("charged"), payments.build_payment("charged"), APPROVAL),
        SettleCharge(do_key("declined"), payments.build_payment("declined"), DECLINED),
    )
    assert await run_begin(
        payments,
        begin_charge(payments, "charged"),
        begin_refund("declined"),
        begin_charge(payments, "unsettled"),
        begin_charge(payments, "unsettled-too", b""),
        begin_refund("never"),
        open_account("k", "grace", "Grace"),
    ) == ["done", "nothing", "pending charging", "pending charging", "nothing", "nothing"]


async def test_replayed_open_account_does_not_rename_the_account(payments: PaymentHarness) -> None:
    await run_begin(payments, open_account("first", "ada", "Ada"))
    await run_begin(payments, open_account("second", "ada", "Ada Lovelace"))
    await run_begin(payments, open_account("first", "ada", "Ada"))
    assert await run_begin(payments, open_account("second", "ada", "Mallory", b"other")) == ["idempotency-key-reused"]
    assert (await payments.queries.get_account("ada")).name == "Ada Lovelace"


async def test_last_account_name_in_a_batch_wins(payments: PaymentHarness) -> None:
    await run_begin(
        payments,
        open_account("first", "ada", "Ada"),
        open_account("second", "ada", "Countess"),
        open_account("third", "bob", "Bob"),
    )
    assert (await payments.queries.get_account("ada")).name == "Countess"


async def test_the_first_charge_opens_the_account(payments: PaymentHarness) -> None:
    await run_begin(payments, begin_charge(payments, "t1"), begin_charge(payments, "t2"))
    assert await payments.queries.get_account("ada") == Account("ada", "ada", Money(0, "EUR"))


async def test_balance_sums_only_the_first_currency(payments: PaymentHarness) -> None:
    await payments.charge("t1")
    await payments.charge("t2", amount=Money(700, "USD"))
    await payments.charge("t3")
    assert (await payments.queries.get_account("ada")).charged == PRICE * 2
    postings, _ = await payments.queries.list_postings("ada", "", 10)
    assert [str(item.amount) for item in postings] == ["49.00 EUR", "7.00 USD", "49.00 EUR"]


async def test_a_statement_is_paged_without_gaps_newest_first(payments: PaymentHarness) -> None:
    for number in range(5):
        await payments.charge(f"t{number}", amount=Money(100 + number, "EUR"))
    amounts, cursor = [], ""
    while True:
        postings, cursor = await payments.queries.list_postings("ada", cursor, 2)
        amounts += [item.amount.minor_units for item in postings]
        if not cursor:
            break
    assert amounts == [104, 103, 102, 101, 100]


@pytest.mark.parametrize("token", ["x", "-1", "1" * 30, "\0"])
async def test_invalid_page_token_is_rejected(payments: PaymentHarness, token: str) -> None:
    await payments.charge("t1")
    with pytest.raises(InvalidRequestError, match="page_token"):
        await payments.queries.list_postings("ada", token, 2)


async def test_unknown_account_or_payment_raises_not_found(payments: PaymentHarness) -> None:
    for query in (
        payments.queries.get_account("unknown"),
        payments.queries.list_postings("unknown", "", 2),
        payments.queries.get_payment("pay_none"),
    ):
        with pytest.raises(NotFoundError):
            await query


async def test_unfinished_payments_are_paged_oldest_first(payments: PaymentHarness) -> None:
    for transaction_id in ("t1", "t2", "t3", "t4"):
        await run_begin(payments, begin_charge(payments, transaction_id))
        payments.clock.advance(1)
    await run_settle(payments, SettleCharge(do_key("t2"), payments.build_payment("t2"), APPROVAL))
    now = payments.clock.now()
    first = await payments.queries.list_unfinished(now, None, 2)
    rest = await payments.queries.list_unfinished(now, first[-1], 2)
    assert [item.transaction_id for item in (*first, *rest)] == ["t1", "t3", "t4"]
    assert await payments.queries.list_unfinished(now, rest[-1], 2) == []
    assert [item.status for item in first] == [PaymentStatus.CHARGING] * 2
    older = await payments.queries.list_unfinished(first[-1].created_at, None, 2)
    assert [item.transaction_id for item in older] == ["t1"]


async def test_capture_concurrent_with_void_is_a_no_op(payments: PaymentHarness) -> None:
    await payments.authorise("t1")
    async with asyncio.TaskGroup() as group, payments.units.open() as unit:
        assert summarise_outcomes(await begin(unit, [build_refund_command("t1", "charge")])) == ["pending voiding"]
        capture_task = group.create_task(run_begin(payments, build_capture_command("t1", "charge")))
        await payments.wait_for_lock_waiter(capture_task)
    assert capture_task.result() == ["nothing"]
    assert await payments.rows("SELECT status, count(*) FROM payments GROUP BY 1") == [("voiding", 1)]
