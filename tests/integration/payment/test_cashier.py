"""Charging and refunding from end to end, with a processor that fails, dawdles and loses its answers."""

import asyncio
from collections.abc import Coroutine

import pytest
from msgspec.structs import replace

from libs.kernel.errors import DockyardError, InDoubt, Invalid, NotFound, Refused, Unavailable
from libs.kernel.money import Money
from libs.participant.barrier import Key, Operation
from services.payment.cashier import REFUSED_SECONDS, RESUME_ROWS_MAX
from services.payment.commands import SettleCharge, charging, taking_back
from services.payment.domain import Charged, Payment, Verdict, payment_id_of
from services.payment.handlers import Done
from tests.conftest import MakeDatabase
from tests.integration.payment.running_payment import (
    PRICE,
    QuickClock,
    RunningPayment,
    ScriptedProcessor,
    open_payment,
)

DONE = Done(payment_id_of("t1", "charge"), PRICE)
CHARGE = f"charge {DONE.payment_id}"
REFUND = f"refund {DONE.payment_id}"
PATIENCE_SECONDS = 10.0


async def books(payments: RunningPayment, processor: ScriptedProcessor) -> tuple[int, int]:
    """What ada was charged: by the ledger, which must sum to zero, and by the processor, in charges."""
    ledger = await payments.ledger()
    assert sum(ledger.values()) == 0
    return ledger.get("customer:ada", 0), sum(processor.moved.values())


async def outcome(work: asyncio.Task[Done]) -> str:
    try:
        return "done" if (await work).payment_id else "nothing"
    except DockyardError as error:
        return error.code


async def outcome_of(work: Coroutine[None, None, Done]) -> str:
    """What came of it, in words: the kind of error and its code."""
    try:
        return "done" if (await work).payment_id else "nothing"
    except DockyardError as error:
        return f"{type(error).__name__} {error.code}"


async def test_a_charge_is_asked_for_once_however_often_it_is_wanted_at_once(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.open.clear()
    async with asyncio.TaskGroup() as group:
        wanted = [group.create_task(payments.charge("t1")) for _ in range(5)]
        await processor.until_asked(CHARGE)
        processor.open.set()
    assert {one.result() for one in wanted} == {DONE}
    assert processor.asked[CHARGE] == 1
    assert await books(payments, processor) == (4900, 1)


async def test_what_was_settled_since_somebody_looked_is_not_asked_for_again(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await begin(payments, "t1")
    payments.clock.advance(PATIENCE_SECONDS + 1)
    seen = await payments.queries.unfinished(payments.clock.now(), None, 1)
    assert await payments.charge("t1") == DONE
    await payments.cashier.carry_on(seen[0], asked_before=True)
    assert processor.asked[CHARGE] == 1
    assert await payments.refund("t1") == DONE
    await payments.cashier.carry_on(replace(seen[0], refund_requested=True))
    assert (processor.asked[CHARGE], processor.asked[REFUND]) == (1, 1)


async def test_whoever_gives_up_waiting_leaves_the_charge_to_the_next_who_asks(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.open.clear()
    async with asyncio.TaskGroup() as group:
        impatient = group.create_task(payments.charge("t1"))
        await processor.until_asked(CHARGE)
        impatient.cancel()
        patient = group.create_task(payments.charge("t1"))
        processor.open.set()
    assert patient.result() == DONE
    assert (impatient.cancelled(), processor.asked[CHARGE]) == (True, 1)


async def test_a_lost_answer_is_asked_for_again_and_charges_once(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.lost.append(InDoubt("lost"))
    with pytest.raises(InDoubt):
        await payments.charge("t1")
    assert await payments.charge("t1") == DONE
    assert processor.asked[CHARGE] == 2
    assert await books(payments, processor) == (4900, 1)


async def test_a_decline_is_final_and_keeps_its_reason(payments: RunningPayment, processor: ScriptedProcessor) -> None:
    for _ in range(2):
        with pytest.raises(Refused, match="the issuer declined the card") as declined:
            await payments.charge("t1", "tok_declined")
        assert declined.value.code == "card-declined"
    assert processor.asked[CHARGE] == 1
    assert await books(payments, processor) == (0, 0)


async def test_nobody_is_told_that_nothing_happened_to_what_will_be_carried_on(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.failing.append(Unavailable("down", code="provider-unreachable", retry_after_seconds=0.1))
    with pytest.raises(InDoubt) as doubt:
        await payments.charge("t1")
    assert (doubt.value.code, doubt.value.retry_after_seconds) == ("provider-unreachable", 0.1)
    assert await payments.charge("t1") == DONE


async def test_a_charge_that_cannot_be_written_down_is_not_told_to_have_never_happened(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.cashier._settling.drain()  # it takes nothing any more, and says Unavailable
    assert (await outcome_of(payments.charge("t1"))).startswith("InDoubt")
    assert processor.moved[DONE.payment_id] == 1


async def test_what_nobody_waits_for_any_more_is_not_begun(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    with pytest.raises(Unavailable, match="deadline"):
        await payments.pay(payments.payment("t1"), payments.clock.monotonic())
    with pytest.raises(NotFound):
        await payments.status("t1")
    assert not processor.asked


async def test_the_provider_is_called_with_the_commands_deadline(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    until = payments.clock.monotonic() + 3
    await payments.pay(payments.payment("t1"), until)
    assert processor.deadline == pytest.approx(until)


async def test_a_refund_waits_for_the_charge_it_takes_back(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.open.clear()
    async with asyncio.TaskGroup() as group:
        charge = group.create_task(payments.charge("t1"))
        await processor.until_asked(CHARGE)
        refund = group.create_task(payments.refund("t1"))
        processor.open.set()
    assert (charge.result(), refund.result()) == (DONE, DONE)
    assert (processor.asked[CHARGE], processor.asked[REFUND]) == (1, 1)
    assert await books(payments, processor) == (0, 0)


async def test_a_refund_finds_out_first_whether_anything_was_taken(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.lost.append(InDoubt("lost"))
    with pytest.raises(InDoubt):
        await payments.charge("t1")
    assert await payments.refund("t1") == DONE
    assert await books(payments, processor) == (0, 0)
    assert await payments.status("t1") == "refunded"


async def test_a_refund_of_an_unknown_charge_that_was_declined_gives_back_nothing(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.lost.append(InDoubt("lost"))
    with pytest.raises(InDoubt):
        await payments.charge("t1", "tok_declined")
    assert await payments.refund("t1") == Done()
    assert processor.asked[REFUND] == 0


async def test_a_refund_whose_answer_is_lost_gives_back_once(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.charge("t1")
    processor.lost.append(InDoubt("lost"))
    with pytest.raises(InDoubt):
        await payments.refund("t1")
    assert await payments.status("t1") == "refunding"
    assert await payments.refund("t1") == await payments.refund("t1") == DONE
    assert await books(payments, processor) == (0, 0)


async def test_what_is_still_being_taken_back_stands(payments: RunningPayment, processor: ScriptedProcessor) -> None:
    """Whoever proves that nothing is owed is checked against it."""
    await payments.charge("t1")
    processor.failing.append(InDoubt("lost"))
    with pytest.raises(InDoubt):
        await payments.refund("t1")
    assert [one.description for one in (await payments.queries.trail("t1")).active_effects] == ["card charged"]
    await payments.refund("t1")
    assert (await payments.queries.trail("t1")).active_effects == []


async def test_a_refund_that_comes_first_wins(payments: RunningPayment, processor: ScriptedProcessor) -> None:
    assert await payments.refund("t1") == Done()
    with pytest.raises(Refused) as refused:
        await payments.charge("t1")
    assert refused.value.code == "already-compensated"
    assert not processor.asked


async def test_what_cannot_be_charged_is_not_begun(payments: RunningPayment, processor: ScriptedProcessor) -> None:
    payment = payments.payment("t1")
    for wrong in (
        replace(payment, amount=Money(0, "EUR")),
        replace(payment, account_id=""),
        replace(payment, card="x" * 251),
    ):
        with pytest.raises(Invalid):
            await payments.pay(wrong)
    assert not processor.asked


async def test_a_card_that_is_turned_away_is_declined_unless_an_earlier_try_may_have_charged(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    turned_away = Refused("403", code="provider-rejected")
    processor.failing.append(turned_away)
    with pytest.raises(Refused) as declined:
        await payments.charge("t1")
    assert (declined.value.code, await payments.status("t1")) == ("provider-rejected", "declined")
    processor.lost.append(InDoubt("lost"))
    assert await outcome_of(payments.charge("t2")) == "InDoubt in-doubt"
    processor.failing.append(turned_away)
    assert await outcome_of(payments.charge("t2")) == "StillOwed provider-rejected"
    assert await payments.status("t2") == "charging"
    assert await payments.charge("t2") == Done(payment_id_of("t2", "charge"), PRICE)


async def test_a_refund_that_is_refused_stays_owed(payments: RunningPayment, processor: ScriptedProcessor) -> None:
    await payments.charge("t1")
    processor.failing.append(Refused("404", code="provider-rejected"))
    assert await outcome_of(payments.refund("t1")) == "StillOwed provider-rejected"
    assert (processor.asked[REFUND], await payments.status("t1")) == (1, "refunding")
    assert await payments.refund("t1") == DONE


async def test_a_refund_that_is_refused_is_asked_for_ever_more_seldom(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.charge("t1")
    processor.failing.extend([Refused("404", code="provider-rejected")] * 3)
    assert await outcome_of(payments.refund("t1")) == "StillOwed provider-rejected"
    asked = []
    for seconds in (1, 1, REFUSED_SECONDS, REFUSED_SECONDS, REFUSED_SECONDS):
        payments.clock.advance(seconds)
        await payments.cashier.resume_once(payments.queries, 0.0)
        asked.append(processor.asked[REFUND])
    assert asked == [2, 2, 3, 3, 4]
    assert await payments.status("t1") == "refunded"


async def begin(payments: RunningPayment, transaction_id: str, card: str = "tok_ok") -> None:
    """As a process does that dies before it hears from the processor."""
    await payments.handlers.begin([charging(payments.payment(transaction_id, card))])


async def test_what_a_dead_process_began_is_carried_on_though_nobody_asks(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await begin(payments, "charging")
    await begin(payments, "declined", "tok_declined")
    await begin(payments, "lost")
    await processor.charge(payments.payment("lost"))
    await payments.charge("refunding")
    await payments.handlers.begin([taking_back("refunding", "charge")])
    payments.clock.advance(PATIENCE_SECONDS + 1)
    await payments.cashier.resume_once(payments.queries, PATIENCE_SECONDS)
    statuses = [await payments.status(one) for one in ("charging", "declined", "lost", "refunding")]
    assert statuses == ["charged", "declined", "charged", "refunded"]
    assert await books(payments, processor) == (9800, 2)
    assert set(processor.asked.values()) <= {1, 2}


async def test_what_is_under_way_is_left_to_those_who_asked(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await begin(payments, "t1")
    await payments.cashier.resume_once(payments.queries, PATIENCE_SECONDS)
    assert not processor.asked


async def test_one_payment_that_cannot_go_on_does_not_keep_the_others(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    for number in range(RESUME_ROWS_MAX + 3):
        await begin(payments, f"t{number}")
    payments.clock.advance(PATIENCE_SECONDS + 1)
    broken = payment_id_of("t0", "charge")
    payments.cashier._processor = Refusing(processor, broken)
    await payments.cashier.resume_once(payments.queries, PATIENCE_SECONDS)
    statuses = [await payments.status(f"t{number}") for number in range(RESUME_ROWS_MAX + 3)]
    assert statuses == ["charging"] + ["charged"] * (RESUME_ROWS_MAX + 2)


class Refusing:
    """A processor with which one payment runs into a mistake of ours."""

    def __init__(self, processor: ScriptedProcessor, payment_id: str) -> None:
        self._processor = processor
        self._payment_id = payment_id

    async def charge(self, payment: Payment) -> Verdict:
        if payment.payment_id == self._payment_id:
            raise ZeroDivisionError
        return await self._processor.charge(payment)

    async def authorise(self, payment: Payment) -> Verdict:
        return await self._processor.authorise(payment)

    async def capture(self, payment: Payment) -> None:
        await self._processor.capture(payment)

    async def void(self, payment: Payment) -> None:
        await self._processor.void(payment)

    async def refund(self, payment: Payment) -> None:
        await self._processor.refund(payment)


async def test_money_wanted_back_while_it_was_being_taken_is_given_back_though_nobody_asks_again(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.lost.extend([InDoubt("lost")] * 2)
    with pytest.raises(InDoubt):
        await payments.charge("t1")
    with pytest.raises(InDoubt):
        await payments.refund("t1")
    payments.clock.advance(PATIENCE_SECONDS + 1)
    await payments.cashier.resume_once(payments.queries, PATIENCE_SECONDS)
    assert await payments.status("t1") == "refunded"
    assert await books(payments, processor) == (0, 0)


async def test_the_process_after_a_crash_asks_under_the_same_key(
    payments: RunningPayment, make_database: MakeDatabase, processor: ScriptedProcessor
) -> None:
    processor.open.clear()
    async with asyncio.TaskGroup() as group:
        doomed = group.create_task(payments.charge("t1"))
        await processor.until_asked(CHARGE)
        async with open_payment(payments.url, processor, QuickClock()) as next_one:
            again = group.create_task(next_one.charge("t1"))
            await processor.until_asked(CHARGE, times=2)
            processor.open.set()
            assert await again == DONE
        assert await doomed == DONE
    assert await books(payments, processor) == (4900, 1)


async def test_a_charge_and_its_refund_in_any_order_end_without_money_moved(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    async with asyncio.TaskGroup() as group:
        work = [group.create_task(payments.charge(f"t{number}")) for number in range(40)]
        work += [group.create_task(payments.refund(f"t{number}")) for number in range(40)]
        told = {await outcome(one) for one in work}
    assert told <= {"done", "nothing", "already-compensated"}
    assert await books(payments, processor) == (0, 0)


async def test_a_verdict_settled_by_another_process_is_the_answer(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.open.clear()
    async with asyncio.TaskGroup() as group:
        wanted = group.create_task(payments.charge("t1"))
        await processor.until_asked(CHARGE)
        key = Key("t1", "charge", Operation.DO)
        await payments.handlers.settle([SettleCharge(key, payments.payment("t1"), Charged(f"ch_{DONE.payment_id}"))])
        processor.open.set()
    assert wanted.result() == DONE
    assert await books(payments, processor) == (4900, 1)
