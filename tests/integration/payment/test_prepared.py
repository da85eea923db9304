"""Charges that are prepared: authorised for all to see, captured when their transaction is committed."""

import pytest
from msgspec.structs import replace

from libs.kernel.errors import InDoubt, Refused
from libs.participant.barrier import ExecutionMode
from libs.participant.outcomes import Outcome
from services.payment.commands import charging
from services.payment.domain import Payment, Status, payment_id_of
from services.payment.handlers import Done
from tests.integration.participant.insides import Coordinator
from tests.integration.payment.running_payment import PRICE, RunningPayment, ScriptedProcessor
from tests.integration.payment.test_holds import NEVER, books, statement

PREPARE = ExecutionMode.PREPARE
DONE = Done(payment_id_of("t1", "charge"), PRICE)
CAPTURE = f"capture {DONE.payment_id}"


async def prepare(
    payments: RunningPayment, transaction_id: str = "t1", card: str = "tok_ok", lease_ms: int = 0
) -> Done:
    return await payments.authorise(transaction_id, PREPARE, card, lease_ms)


async def prepared(payments: RunningPayment) -> list[str]:
    return list(await payments.prepared.overdue(0.0, 10))


async def test_what_is_prepared_is_authorised_and_captured_once_it_is_committed(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    assert await prepare(payments) == await prepare(payments) == DONE
    assert (await payments.status("t1"), await prepared(payments), await statement(payments)) == (
        "authorised",
        ["t1"],
        [],
    )
    assert await payments.confirm("t1", mode=PREPARE) == await payments.confirm("t1", mode=PREPARE) == DONE
    assert (await payments.status("t1"), processor.asked[CAPTURE]) == ("charged", 1)
    assert (await statement(payments), await books(payments, processor)) == (["charge"], (4900, 1))
    assert await prepare(payments) == DONE
    assert await prepared(payments) == []


async def test_what_is_rolled_back_leaves_a_voided_authorisation_and_no_charge(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await prepare(payments)
    assert await payments.refund("t1", mode=PREPARE) == await payments.refund("t1", mode=PREPARE) == DONE
    assert (await payments.status("t1"), await prepared(payments)) == ("voided", [])
    assert (await statement(payments), await books(payments, processor)) == ([], (0, 0))


async def test_a_repeat_that_comes_after_the_undo_prepares_nothing(payments: RunningPayment) -> None:
    await prepare(payments)
    await payments.refund("t1", mode=PREPARE)
    with pytest.raises(Refused) as refused:
        await prepare(payments)
    assert refused.value.code == "already-compensated"
    assert await prepared(payments) == []


async def test_a_declined_card_is_final_at_once_and_prepares_nothing(payments: RunningPayment) -> None:
    for _ in range(2):
        with pytest.raises(Refused) as declined:
            await prepare(payments, card="tok_declined")
        assert declined.value.code == "card-declined"
    assert await prepared(payments) == []
    assert await payments.refund("t1", mode=PREPARE) == Done()


# What a dead process left behind, between any two of the steps.


async def test_it_died_while_it_authorised(payments: RunningPayment) -> None:
    await payments.handlers.begin([charging(_begun(payments), PREPARE, 60_000)])
    await payments.resume()
    assert (await payments.status("t1"), await prepared(payments)) == ("authorised", [])
    assert await prepare(payments) == DONE
    assert await prepared(payments) == ["t1"]


async def test_it_died_between_the_authorisation_and_the_prepare_and_the_order_was_given_up(
    payments: RunningPayment,
) -> None:
    coordinator = Coordinator(Outcome.CANCEL)
    await payments.handlers.begin([charging(_begun(payments), PREPARE, 1)])
    await payments.resume()
    await payments.until_overdue()
    assert (await payments.inquire(coordinator), coordinator.asked) == (1, ["t1"])
    assert await payments.status("t1") == "voided"


async def test_it_died_between_the_commit_and_the_capture(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await prepare(payments)
    await payments.prepared.commit("t1")
    assert await payments.status("t1") == "capturing"
    await payments.resume()
    assert await payments.status("t1") == "charged"
    assert await payments.confirm("t1", mode=PREPARE) == DONE
    assert (processor.asked[CAPTURE], await books(payments, processor)) == (1, (4900, 1))


async def test_it_died_between_the_rollback_and_the_void(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await prepare(payments, lease_ms=1)
    await payments.prepared.roll_back("t1")
    await payments.until_overdue()
    assert await payments.inquire(Coordinator(Outcome.CANCEL)) == 1
    assert (await payments.status("t1"), await books(payments, processor)) == ("voided", (0, 0))


async def test_a_capture_whose_answers_are_lost_stays_in_doubt_and_takes_the_money_once(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await prepare(payments)
    processor.lost.extend(NEVER)
    with pytest.raises(InDoubt):
        await payments.confirm("t1", mode=PREPARE)
    assert await payments.status("t1") == "capturing"
    assert await payments.confirm("t1", mode=PREPARE) == DONE
    assert await books(payments, processor) == (4900, 1)


def _begun(payments: RunningPayment) -> Payment:
    return replace(payments.payment("t1"), status=Status.AUTHORISING)
