"""Payment's part of the choreographed checkout: what it hears, what it does about it, and what it says."""

import asyncio
from typing import Any

import pytest
from asyncpg import IntegrityConstraintViolationError

from dockyard_contracts.events.v1 import events_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from libs.kernel.errors import InDoubt
from libs.messaging.event import Delivery
from services.payment.background import WORKERS, Background, BegunPayment
from services.payment.domain import Payment, payment_id_of
from tests.fakes.manual_clock import ManualClock
from tests.integration.participant.subjects import heard
from tests.integration.payment.running_payment import PRICE, RunningPayment, ScriptedProcessor
from tests.integration.payment.test_holds import NEVER, books
from tests.transactions import rolled_back
from tests.waiting import HANGS_SECONDS


def deducted(order_id: str, card: str = "tok_ok", amount: int = PRICE.minor_units) -> Delivery:
    total = kernel_pb2.Money(minor_units=amount, currency=PRICE.currency)
    checkout = events_pb2.Checkout(order_id=order_id, customer_id="ada", total=total, card=card)
    return heard(events_pb2.StockDeducted(checkout=checkout))


def cancelled(order_id: str) -> Delivery:
    return heard(events_pb2.ShipmentCancelled(order_id=order_id, code="customer-request", message="no"))


def refused(order_id: str) -> Delivery:
    return heard(events_pb2.ShipmentRejected(order_id=order_id, code="no-capacity", message="full"))


async def said(payments: RunningPayment) -> list[str]:
    """Each event in the outbox in a few words."""
    return [_words(*one) for one in await payments.said()]


def _words(name: str, subject: str, data: bytes) -> str:
    event: Any = getattr(events_pb2, name).FromString(data)
    assert event.HasField("at")
    if name == "PaymentCharged":
        assert (event.checkout.order_id, event.checkout.customer_id) == (subject, "ada")
        assert event.payment_id == payment_id_of(subject, "charge")
        return f"{name} {subject}"
    assert event.order_id == subject
    return f"{name} {subject} {event.code}"


async def owed(payments: RunningPayment) -> list[tuple[str, int]]:
    return await payments.rows("SELECT operation || ' ' || transaction_id, 1 FROM deferred_events ORDER BY 1")


async def test_the_processor_is_asked_after_the_commit_and_what_came_of_it_is_said_with_it(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.hear(deducted("o1"))
    assert (await payments.status("o1"), await owed(payments), await said(payments)) == ("charging", [("do o1", 1)], [])
    assert not processor.asked
    await payments.follow()
    assert (await payments.status("o1"), await owed(payments), await said(payments)) == (
        "charged",
        [],
        ["PaymentCharged o1"],
    )
    assert await books(payments, processor) == (4900, 1)


async def test_who_ships_is_told_of_no_card(payments: RunningPayment) -> None:
    await payments.hear(deducted("o1"))
    await payments.follow()
    data: Any = (await payments.rows("SELECT data, 1 FROM outbox"))[0][0]
    checkout = events_pb2.PaymentCharged.FromString(data).checkout
    assert (checkout.customer_id, checkout.card) == ("ada", "")


async def test_who_is_declined_hears_why_and_the_others_are_charged(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.hear(deducted("o1"), deducted("o2", card="tok_declined"), deducted("o3", amount=0))
    await payments.follow()
    assert await said(payments) == [
        "PaymentRejected o3 invalid-request",
        "PaymentCharged o1",
        "PaymentRejected o2 card-declined",
    ]
    assert await books(payments, processor) == (4900, 1)


@pytest.mark.parametrize("back", [cancelled, refused])
async def test_a_checkout_that_goes_back_gets_its_money_back(
    payments: RunningPayment, processor: ScriptedProcessor, back: Any
) -> None:
    await payments.hear(deducted("o1"))
    await payments.follow()
    await payments.hear(back("o1"))
    assert (await payments.status("o1"), await owed(payments)) == ("refunding", [("undo o1", 1)])
    await payments.follow()
    assert [one.partition(" ")[0] for one in await said(payments)] == ["PaymentCharged", "PaymentRefunded"]
    assert (await payments.status("o1"), await books(payments, processor)) == ("refunded", (0, 0))


async def test_a_checkout_that_goes_back_while_it_is_charged_ends_without_money(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.hear(deducted("o1"), cancelled("o1"))
    assert await owed(payments) == [("do o1", 1), ("undo o1", 1)]
    await payments.follow()
    assert await said(payments) == ["PaymentCharged o1", "PaymentRefunded o1 customer-request"]
    assert (await payments.status("o1"), await owed(payments), await books(payments, processor)) == (
        "refunded",
        [],
        (0, 0),
    )


async def test_a_checkout_that_goes_back_while_its_card_is_declined_goes_back_all_the_way(
    payments: RunningPayment,
) -> None:
    await payments.hear(deducted("o1", card="tok_declined"), cancelled("o1"))
    await payments.follow()
    assert await said(payments) == ["PaymentRejected o1 card-declined", "PaymentRefunded o1 customer-request"]
    assert await owed(payments) == []


async def test_who_asks_again_is_answered_again_and_nothing_happens_twice(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    for event in (deducted("o1"), deducted("o1")):
        await payments.hear(event)
    assert await owed(payments) == [("do o1", 1)]
    await payments.follow()
    assert await said(payments) == ["PaymentCharged o1"]
    for event in (deducted("o1"), cancelled("o1"), cancelled("o1")):
        await payments.hear(event)
        await payments.follow()
    assert (await said(payments))[1:] == ["PaymentCharged o1"] + ["PaymentRefunded o1 customer-request"] * 2
    assert await books(payments, processor) == (0, 0)


async def test_a_charge_that_was_begun_by_a_command_is_said_to_who_hears_of_it_meanwhile(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.failing.extend(NEVER)
    with pytest.raises(InDoubt):
        await payments.charge("o1")
    await payments.hear(deducted("o1"))
    await payments.follow()
    assert await said(payments) == ["PaymentCharged o1"]
    assert (await payments.charge("o1")).payment_id == payment_id_of("o1", "charge")
    assert await books(payments, processor) == (4900, 1)


async def test_what_was_begun_by_an_event_is_carried_on_and_said_though_its_process_died(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.hear(deducted("o1"), deducted("o2", card="tok_declined"))
    payments.followed.clear()
    await payments.resume()
    assert sorted(await said(payments)) == ["PaymentCharged o1", "PaymentRejected o2 card-declined"]
    await payments.hear(cancelled("o1"))
    payments.followed.clear()
    await payments.resume()
    assert (await said(payments))[2:] == ["PaymentRefunded o1 customer-request"]
    assert (await owed(payments), await books(payments, processor)) == ([], (0, 0))


async def test_an_answer_that_is_lost_is_said_when_it_is_found(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    processor.lost.extend(NEVER)
    await payments.hear(deducted("o1"))
    await payments.follow()
    assert (await said(payments), await owed(payments)) == ([], [("do o1", 1)])
    await payments.resume()
    assert (await said(payments), await books(payments, processor)) == (["PaymentCharged o1"], (4900, 1))


async def test_what_did_not_commit_is_never_asked_of_the_processor(payments: RunningPayment) -> None:
    async with rolled_back(payments.database) as connection:
        await payments.checkouts.apply(connection, [deducted("o1")])
    await payments.hear(deducted("o2"))
    assert [one.payment.transaction_id for one in payments.followed] == ["o2"]


async def test_the_end_of_a_payment_and_its_announcement_are_one_transaction(
    payments: RunningPayment, processor: ScriptedProcessor
) -> None:
    await payments.hear(deducted("o1"))
    await payments.rows("ALTER TABLE outbox ADD CONSTRAINT mute CHECK (topic <> 'checkouts')")
    await payments.follow()
    assert (await payments.status("o1"), await owed(payments), await payments.ledger()) == (
        "charging",
        [("do o1", 1)],
        {},
    )
    with pytest.raises(IntegrityConstraintViolationError, match="mute"):
        await payments.hear(cancelled("o2"))
    await payments.rows("ALTER TABLE outbox DROP CONSTRAINT mute")
    await payments.resume()
    assert (await said(payments), await books(payments, processor)) == (["PaymentCharged o1"], (4900, 1))


# The queue between the commit and the processor.


async def test_the_queue_has_an_end_and_what_does_not_fit_is_left_to_the_resuming_loop(
    payments: RunningPayment,
) -> None:
    carried: list[str] = []
    done = asyncio.Event()

    async def carry_on(payment: Payment) -> None:
        carried.append(payment.transaction_id)
        if len(carried) == WORKERS:
            done.set()

    clock = ManualClock()
    background = Background(carry_on, clock, 5, waiting_max=WORKERS + 1)
    names = [f"o{number}" for number in range(WORKERS + 3)]
    # The loop may have asked the processor about this one meanwhile.
    background.take_on([BegunPayment(payments.payment("old"), "")])
    clock.advance(5)
    background.take_on([BegunPayment(payments.payment(name), "") for name in names])
    async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
        running = group.create_task(background.run())
        await done.wait()
        running.cancel()
    assert sorted(carried) == sorted(names[:WORKERS])
