"""Charges that are held: authorised, captured when they are confirmed, given up when not; who holds too long asks."""

import asyncio
from collections.abc import Awaitable

import pytest

from libs.kernel.errors import InDoubt, Refused
from libs.participant.barrier import ExecutionMode
from services.payment.commands import capturing, taking_back
from services.payment.domain import payment_id_of
from services.payment.handlers import Done
from tests.integration.payment.running_payment import PRICE, RunningPayment, ScriptedProcessor

HOLD = ExecutionMode.RESERVE
DONE = Done(payment_id_of("t1", "charge"), PRICE)
AUTHORISE, CAPTURE, VOID = (f"{what} {DONE.payment_id}" for what in ("authorise", "capture", "void"))
NEVER = [InDoubt("lost")]


async def books(payments: RunningPayment, processor: ScriptedProcessor) -> tuple[int, int]:
    """What ada was charged: by the ledger, which must sum to zero, and by the processor, in charges."""
    ledger = await payments.ledger()
    assert sum(ledger.values()) == 0
    return ledger.get("customer:ada", 0), sum(processor.moved.values())


async def statement(payments: RunningPayment) -> list[str]:
    return [one.memo for one in (await payments.queries.postings("ada", "", 10))[0]]


async def test_what_is_authorised_is_on_no_statement(payments: RunningPayment, processor: ScriptedProcessor) -> None:
    assert await payments.authorise("t1") == await payments.authorise("t1") == DONE
    assert (await payments.status("t1"), processor.asked[AUTHORISE]) == ("authorised", 1)
    assert (await statement(payments), await books(payments, processor)) == ([], (0, 0))


async def test_an_authorisation_lasts_as_long_as_was_asked_by_the_clock_of_the_database(
    payments: RunningPayment,
) -> None:
    await payments.authorise("t1", lease_ms=90_000)
    await payments.charge("t2")
    leases = await payments.rows(
        "SELECT extract(epoch FROM lease_until - (SELECT created_at FROM barrier WHERE transaction_id = 't1'))::int"
        " FROM payments ORDER BY transaction_id"
    )
    assert [row[0] for row in leases] == [90, None]


async def test_a_confirmed_authorisation_is_captured_once(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.authorise("t1")
    assert await payments.confirm("t1") == await payments.confirm("t1", mode=HOLD) == DONE
    assert (await payments.status("t1"), processor.asked[CAPTURE]) == ("charged", 1)
    assert (await statement(payments), await books(payments, processor)) == (["charge"], (4900, 1))


async def test_a_declined_card_is_refused_as_it_is_for_a_charge(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    for _ in range(2):
        with pytest.raises(Refused, match="the issuer declined the card") as declined:
            await payments.authorise("t1", card="tok_declined")
        assert declined.value.code == "card-declined"
    with pytest.raises(Refused) as nothing:
        await payments.confirm("t1")
    assert nothing.value.code == "hold-not-found"
    assert await payments.refund("t1", mode=HOLD) == Done()
    assert await payments.status("t1") == "declined"


async def test_an_authorisation_that_is_given_up_never_was_a_charge(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.authorise("t1")
    assert await payments.refund("t1", mode=HOLD) == await payments.refund("t1") == DONE
    assert (await payments.status("t1"), processor.asked[VOID]) == ("voided", 1)
    assert (await statement(payments), await books(payments, processor)) == ([], (0, 0))
    assert await payments.confirm("t1") == Done()
    assert await payments.authorise("t1") == DONE  # a repeat is answered as it was, and holds nothing
    assert processor.asked[AUTHORISE] == 1


# Answers that are lost.


async def test_a_lost_answer_is_asked_for_again_and_nothing_happens_twice(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    for work, status in (
        (payments.authorise, "authorised"),
        (payments.confirm, "charged"),
    ):
        processor.lost.append(InDoubt("lost"))
        with pytest.raises(InDoubt):
            await work("t1")
        assert await work("t1") == DONE
        assert await payments.status("t1") == status
    assert await books(payments, processor) == (4900, 1)


async def test_what_may_not_have_arrived_is_given_up_without_asking_again(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.failing.extend(NEVER)
    with pytest.raises(InDoubt):
        await payments.authorise("t1")
    assert await payments.refund("t1", mode=HOLD) == DONE
    assert (await payments.status("t1"), processor.asked[AUTHORISE]) == ("voided", 1)
    with pytest.raises(Refused) as refused:
        await payments.authorise("t1")
    assert refused.value.code == "already-compensated"


async def test_a_confirmation_finds_out_first_whether_anything_was_authorised(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.lost.extend(NEVER)
    with pytest.raises(InDoubt):
        await payments.authorise("t1")
    assert await payments.confirm("t1") == DONE
    assert (await payments.status("t1"), await books(payments, processor)) == ("charged", (4900, 1))


async def test_an_authorisation_that_arrives_after_it_was_given_up_is_none(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.open.clear()
    async with asyncio.TaskGroup() as group:
        late = group.create_task(_code(payments.authorise("t1")))
        await processor.until_asked(AUTHORISE)
        undone = group.create_task(payments.refund("t1", mode=HOLD))
        await processor.until_asked(VOID)
        processor.open.set()
    assert (late.result(), undone.result()) == ("already-compensated", DONE)
    assert (await payments.status("t1"), await books(payments, processor)) == ("voided", (0, 0))


async def test_an_undo_that_meets_the_capture_takes_the_money_back(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.authorise("t1")
    processor.open.clear()
    async with asyncio.TaskGroup() as group:
        confirmed = group.create_task(payments.confirm("t1"))
        await processor.until_asked(CAPTURE)
        undone = group.create_task(payments.refund("t1"))
        processor.open.set()
    assert (confirmed.result(), undone.result()) == (DONE, DONE)
    assert processor.asked[CAPTURE] == 1
    assert (await payments.status("t1"), await books(payments, processor)) == ("refunded", (0, 0))


async def test_what_the_processor_gave_up_by_itself_is_refused(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.voids.add(DONE.payment_id)
    for _ in range(2):
        with pytest.raises(Refused) as refused:
            await payments.authorise("t1")
        assert refused.value.code == "authorisation-voided"
    assert await payments.status("t1") == "voided"
    assert await payments.refund("t1") == Done()


async def _code(work: Awaitable[Done]) -> str:
    try:
        await work
    except Refused as error:
        return error.code
    return "done"


# What a dead process left behind.


async def test_an_authorisation_that_was_begun_is_carried_on_though_nobody_asks(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.failing.extend(NEVER)
    with pytest.raises(InDoubt):
        await payments.authorise("t1")
    assert await payments.status("t1") == "authorising"
    await payments.resume()
    assert await payments.status("t1") == "authorised"
    assert await payments.authorise("t1") == DONE
    assert await books(payments, processor) == (0, 0)


async def test_a_capture_that_was_begun_is_carried_on_though_nobody_asks(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.authorise("t1")
    await payments.handlers.begin([capturing("t1", "charge", HOLD)])
    assert await payments.status("t1") == "capturing"
    await payments.resume()
    assert await payments.status("t1") == "charged"
    assert await payments.confirm("t1") == DONE
    assert (processor.asked[CAPTURE], await books(payments, processor)) == (1, (4900, 1))


async def test_a_void_that_was_begun_is_carried_on_though_nobody_asks(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.authorise("t1")
    await payments.handlers.begin([taking_back("t1", "charge", HOLD)])
    assert await payments.status("t1") == "voiding"
    await payments.resume()
    assert await payments.status("t1") == "voided"
    assert await payments.refund("t1") == DONE
    assert processor.asked[VOID] == 1


async def test_money_wanted_back_during_the_capture_is_given_back_though_nobody_asks(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.authorise("t1")
    await payments.handlers.begin([capturing("t1", "charge", HOLD)])
    await payments.handlers.begin([taking_back("t1", "charge")])
    await payments.resume()
    assert (await payments.status("t1"), await books(payments, processor)) == ("refunded", (0, 0))
    assert await payments.refund("t1") == DONE


# Who held too long asks.
