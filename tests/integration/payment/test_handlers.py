"""The two transactions on a real database: claimed once, settled once, and nobody pays for a neighbour's mistake."""

import asyncio
from collections.abc import Sequence

import pytest

from libs.kernel.errors import DockyardError, Invalid, NotFound
from libs.kernel.money import Money
from libs.participant.barrier import Entry, Key, Operation
from services.payment.commands import (
    Begin,
    BeginCharge,
    BeginRefund,
    OpenAccount,
    Settle,
    SettleCharge,
    SettleRefund,
    capturing,
    taking_back,
)
from services.payment.domain import Charged, Payment, Status, payment_id_of
from services.payment.handlers import Ask, Done, begin
from services.payment.ports import Account
from tests.integration.payment.running_payment import DECLINED, PRICE, RunningPayment

CHARGED = Charged("ch_1")


def do(transaction_id: str, step: str = "charge") -> Key:
    return Key(transaction_id, step, Operation.DO)


def undo(transaction_id: str, step: str = "charge") -> Key:
    return Key(transaction_id, step, Operation.UNDO)


def begin_charge(payments: RunningPayment, transaction_id: str, fingerprint: bytes = b"") -> BeginCharge:
    return BeginCharge(Entry(do(transaction_id), fingerprint), payments.payment(transaction_id))


def begin_refund(transaction_id: str, step: str = "charge") -> BeginRefund:
    return BeginRefund(Entry(undo(transaction_id, step), b""))


def name(key: str, account_id: str, called: str, fingerprint: bytes = b"") -> OpenAccount:
    return OpenAccount(Entry(do(f"key:{key}", "open-account"), fingerprint), account_id, called)


async def begun(payments: RunningPayment, *commands: Begin) -> list[str]:
    return told(await payments.handlers.begin(commands))


async def settled(payments: RunningPayment, *commands: Settle) -> list[str]:
    return told(await payments.handlers.settle(commands))


def told(outcomes: Sequence[Done | Ask | DockyardError]) -> list[str]:
    """Each outcome in a word."""
    return [_told(outcome) for outcome in outcomes]


def _told(outcome: Done | Ask | DockyardError) -> str:
    match outcome:
        case Done(payment_id=""):
            return "nothing"
        case Done():
            return "done"
        case Ask(payment=Payment(status=Status.CHARGING, refund_requested=True)):
            return "ask charging wanted back"
        case Ask(payment=payment):
            return f"ask {payment.status}"
        case DockyardError(code=code):
            return code


async def test_a_charge_is_begun_asked_and_settled_and_then_replayed(payments: RunningPayment) -> None:
    assert await begun(payments, begin_charge(payments, "t1")) == ["ask charging"]
    assert await settled(payments, SettleCharge(do("t1"), payments.payment("t1"), CHARGED)) == ["done"]
    assert await begun(payments, begin_charge(payments, "t1")) == ["done"]
    assert await payments.ledger() == {"customer:ada": 4900, "merchant": -4900}


async def test_what_was_begun_and_not_settled_is_asked_again_under_the_same_key(payments: RunningPayment) -> None:
    first, again = (
        await payments.handlers.begin([begin_charge(payments, "t1")]),
        await payments.handlers.begin([begin_charge(payments, "t1")]),
    )
    assert isinstance(first[0], Ask) and isinstance(again[0], Ask)
    assert first[0].payment.payment_id == again[0].payment.payment_id == payment_id_of("t1", "charge")


async def test_a_decline_is_remembered_with_its_reason(payments: RunningPayment) -> None:
    await begun(payments, begin_charge(payments, "t1"))
    assert await settled(payments, SettleCharge(do("t1"), payments.payment("t1"), DECLINED)) == ["card-declined"]
    outcome = (await payments.handlers.begin([begin_charge(payments, "t1")]))[0]
    assert isinstance(outcome, DockyardError)
    assert (outcome.code, outcome.message) == ("card-declined", DECLINED.message)
    assert await payments.ledger() == {}


async def test_a_verdict_that_arrives_twice_moves_the_money_once(payments: RunningPayment) -> None:
    await begun(payments, begin_charge(payments, "t1"), begin_charge(payments, "t2"))
    verdicts = [
        SettleCharge(do("t1"), payments.payment("t1"), CHARGED),
        SettleCharge(do("t2"), payments.payment("t2"), DECLINED),
    ]
    assert await settled(payments, *verdicts) == await settled(payments, *verdicts) == ["done", "card-declined"]
    assert await payments.ledger() == {"customer:ada": 4900, "merchant": -4900}


async def test_a_refund_gives_the_money_back_once(payments: RunningPayment) -> None:
    await begun(payments, begin_charge(payments, "t1"))
    await settled(payments, SettleCharge(do("t1"), payments.payment("t1"), CHARGED))
    assert await begun(payments, begin_refund("t1")) == ["ask refunding"]
    assert (
        await settled(payments, SettleRefund(undo("t1"), payments.payment("t1")))
        == await settled(payments, SettleRefund(undo("t1"), payments.payment("t1")))
        == ["done"]
    )
    assert await begun(payments, begin_refund("t1")) == ["done"]
    assert await payments.ledger() == {"customer:ada": 0, "merchant": 0}
    assert await payments.status("t1") == "refunded"


async def test_a_refund_asked_for_too_early_outlives_the_process_that_was_asked(payments: RunningPayment) -> None:
    await begun(payments, begin_charge(payments, "t1"))
    assert await begun(payments, begin_refund("t1")) == ["ask charging wanted back"]
    assert await settled(payments, SettleCharge(do("t1"), payments.payment("t1"), CHARGED)) == ["done"]
    assert await payments.status("t1") == "refunding"
    assert await begun(payments, begin_refund("t1")) == ["ask refunding"]
    assert await settled(payments, SettleRefund(undo("t1"), payments.payment("t1"))) == ["done"]
    assert await payments.ledger() == {"customer:ada": 0, "merchant": 0}


async def test_money_that_is_wanted_back_while_the_processor_is_asked_is_given_back(payments: RunningPayment) -> None:
    await begun(payments, begin_charge(payments, "t1"))
    await begun(payments, begin_refund("t1"))
    late = SettleCharge(do("t1"), payments.payment("t1"), CHARGED)
    assert told(await payments.handlers.settle_promptly([late])) == ["done"]
    assert await payments.status("t1") == "refunding"


async def test_a_late_verdict_does_not_take_back_a_refund(payments: RunningPayment) -> None:
    await begun(payments, begin_charge(payments, "t1"))
    await settled(payments, SettleCharge(do("t1"), payments.payment("t1"), CHARGED))
    await begun(payments, begin_refund("t1"))
    await settled(payments, SettleRefund(undo("t1"), payments.payment("t1")))
    assert await settled(payments, SettleCharge(do("t1"), payments.payment("t1"), CHARGED)) == ["done"]
    assert await payments.status("t1") == "refunded"
    assert await payments.ledger() == {"customer:ada": 0, "merchant": 0}


async def test_of_a_declined_charge_there_is_nothing_to_refund(payments: RunningPayment) -> None:
    await begun(payments, begin_charge(payments, "t1"))
    await settled(payments, SettleCharge(do("t1"), payments.payment("t1"), DECLINED))
    assert await begun(payments, begin_refund("t1")) == await begun(payments, begin_refund("t1")) == ["nothing"]


async def test_a_refund_that_comes_first_keeps_the_charge_from_ever_happening(payments: RunningPayment) -> None:
    assert await begun(payments, begin_refund("t1")) == ["nothing"]
    assert await begun(payments, begin_charge(payments, "t1")) == ["already-compensated"]
    assert await payments.rows("SELECT payment_id, 0 FROM payments") == []


async def test_a_key_does_not_stand_for_two_charges(payments: RunningPayment) -> None:
    await begun(payments, begin_charge(payments, "t1", b"4900"))
    assert await begun(payments, begin_charge(payments, "t1", b"5000")) == ["idempotency-key-reused"]


async def test_what_was_no_charge_cannot_be_refunded(payments: RunningPayment) -> None:
    await begun(payments, name("k", "ada", "Ada"))
    refund = begin_refund("key:k", "open-account")
    assert await begun(payments, refund) == await begun(payments, refund) == ["not-a-charge"]


async def test_in_a_batch_everybody_gets_their_own_answer(payments: RunningPayment) -> None:
    await begun(payments, *(begin_charge(payments, one) for one in ("charged", "declined", "unsettled")))
    await settled(
        payments,
        SettleCharge(do("charged"), payments.payment("charged"), CHARGED),
        SettleCharge(do("declined"), payments.payment("declined"), DECLINED),
    )
    assert await begun(
        payments,
        begin_charge(payments, "charged"),
        begin_refund("declined"),
        begin_charge(payments, "unsettled"),
        begin_charge(payments, "unsettled-too", b""),
        begin_refund("never"),
        name("k", "grace", "Grace"),
    ) == ["done", "nothing", "ask charging", "ask charging", "nothing", "nothing"]


async def test_a_name_is_given_when_it_is_given_and_not_by_a_repeat(payments: RunningPayment) -> None:
    await begun(payments, name("first", "ada", "Ada"))
    await begun(payments, name("second", "ada", "Ada Lovelace"))
    await begun(payments, name("first", "ada", "Ada"))
    assert await begun(payments, name("second", "ada", "Mallory", b"other")) == ["idempotency-key-reused"]
    assert (await payments.queries.account("ada")).name == "Ada Lovelace"


async def test_two_names_in_one_batch_are_given_one_after_the_other(payments: RunningPayment) -> None:
    await begun(payments, name("first", "ada", "Ada"), name("second", "ada", "Countess"), name("third", "bob", "Bob"))
    assert (await payments.queries.account("ada")).name == "Countess"


async def test_the_first_charge_opens_the_account(payments: RunningPayment) -> None:
    await begun(payments, begin_charge(payments, "t1"), begin_charge(payments, "t2"))
    assert await payments.queries.account("ada") == Account("ada", "ada", Money(0, "EUR"))


async def test_a_balance_adds_up_one_currency(payments: RunningPayment) -> None:
    await payments.charge("t1")
    await payments.charge("t2", amount=Money(700, "USD"))
    await payments.charge("t3")
    assert (await payments.queries.account("ada")).charged == PRICE * 2
    found, _ = await payments.queries.postings("ada", "", 10)
    assert [str(one.amount) for one in found] == ["49.00 EUR", "7.00 USD", "49.00 EUR"]


async def test_a_statement_is_paged_without_gaps_newest_first(payments: RunningPayment) -> None:
    for number in range(5):
        await payments.charge(f"t{number}", amount=Money(100 + number, "EUR"))
    seen, page = [], ""
    while True:
        found, page = await payments.queries.postings("ada", page, 2)
        seen += [one.amount.minor_units for one in found]
        if not page:
            break
    assert seen == [104, 103, 102, 101, 100]


@pytest.mark.parametrize("token", ["x", "-1", "1" * 30, "\0"])
async def test_a_page_token_of_somebody_elses_is_refused(payments: RunningPayment, token: str) -> None:
    await payments.charge("t1")
    with pytest.raises(Invalid, match="page_token"):
        await payments.queries.postings("ada", token, 2)


async def test_nobody_has_no_account_no_statement_and_no_payment(payments: RunningPayment) -> None:
    for reading in (
        payments.queries.account("nobody"),
        payments.queries.postings("nobody", "", 2),
        payments.queries.payment("pay_none"),
    ):
        with pytest.raises(NotFound):
            await reading


async def test_what_has_not_ended_is_found_page_by_page_oldest_first(payments: RunningPayment) -> None:
    for transaction_id in ("t1", "t2", "t3", "t4"):
        await begun(payments, begin_charge(payments, transaction_id))
        payments.clock.advance(1)
    await settled(payments, SettleCharge(do("t2"), payments.payment("t2"), CHARGED))
    now = payments.clock.now()
    first = await payments.queries.unfinished(now, None, 2)
    rest = await payments.queries.unfinished(now, first[-1], 2)
    assert [one.transaction_id for one in (*first, *rest)] == ["t1", "t3", "t4"]
    assert await payments.queries.unfinished(now, rest[-1], 2) == []
    assert [one.status for one in first] == [Status.CHARGING] * 2
    young = await payments.queries.unfinished(first[-1].created_at, None, 2)
    assert [one.transaction_id for one in young] == ["t1"]


async def test_who_captures_while_another_gives_up_finds_nothing_left(payments: RunningPayment) -> None:
    await payments.authorise("t1")
    async with asyncio.TaskGroup() as group, payments.units.open() as unit:
        assert told(await begin(unit, [taking_back("t1", "charge")])) == ["ask voiding"]
        captured = group.create_task(begun(payments, capturing("t1", "charge")))
        await payments.until_somebody_waits(captured)
    assert captured.result() == ["nothing"]
    assert await payments.rows("SELECT status, count(*) FROM payments GROUP BY 1") == [("voiding", 1)]
