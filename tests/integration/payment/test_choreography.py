"""Tests of the events that the payment service consumes and publishes in a choreographed checkout."""

import asyncio
from typing import Any

import pytest
from asyncpg import IntegrityConstraintViolationError

from dockyard.errors import InDoubtError
from dockyard.messaging.event_envelopes import DeliveredEvent
from payment.domain import Payment, derive_payment_id
from payment.payment_worker import WORKER_COUNT, PaymentWorkerPool, QueuedPayment
from shop.events.v1 import events_pb2
from shop.kernel.v1 import kernel_pb2
from tests.fakes.manual_clock import ManualClock
from tests.integration.participant.participant_adapters import to_delivery
from tests.integration.payment.harness import PRICE, FakePaymentProvider, PaymentHarness
from tests.integration.payment.test_holds import LOST_RESPONSE, charged_totals
from tests.transaction_rollback import rolled_back
from tests.waiting import WAIT_TIMEOUT_SECONDS


def stock_deducted(order_id: str, card: str = "tok_ok", amount: int = PRICE.minor_units) -> DeliveredEvent:
    total = kernel_pb2.Money(minor_units=amount, currency=PRICE.currency)
    checkout = events_pb2.Checkout(order_id=order_id, customer_id="ada", total=total, card=card)
    return to_delivery(events_pb2.StockDeducted(checkout=checkout))


def shipment_cancelled(order_id: str) -> DeliveredEvent:
    return to_delivery(events_pb2.ShipmentCancelled(order_id=order_id, code="customer-request", message="no"))


def shipment_rejected(order_id: str) -> DeliveredEvent:
    return to_delivery(events_pb2.ShipmentRejected(order_id=order_id, code="no-capacity", message="full"))


async def outbox_summaries(payments: PaymentHarness) -> list[str]:
    """Return a short summary of each event in the outbox, such as "PaymentCharged o1"."""
    return [_summarise_event(*item) for item in await payments.published_events()]


def _summarise_event(name: str, subject: str, data: bytes) -> str:
    event: Any = getattr(events_pb2, name).FromString(data)
    assert event.HasField("at")
    if name == "PaymentCharged":
        assert (event.checkout.order_id, event.checkout.customer_id) == (subject, "ada")
        assert event.payment_id == derive_payment_id(subject, "charge")
        return f"{name} {subject}"
    assert event.order_id == subject
    return f"{name} {subject} {event.code}"


async def deferred_events(payments: PaymentHarness) -> list[tuple[str, int]]:
    return await payments.rows("SELECT operation || ' ' || transaction_id, 1 FROM deferred_events ORDER BY 1")


async def test_provider_is_called_after_commit_and_result_is_published(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await payments.consume(stock_deducted("o1"))
    assert (await payments.status("o1"), await deferred_events(payments), await outbox_summaries(payments)) == (
        "charging",
        [("do o1", 1)],
        [],
    )
    assert not provider.calls
    await payments.process_pending()
    assert (await payments.status("o1"), await deferred_events(payments), await outbox_summaries(payments)) == (
        "charged",
        [],
        ["PaymentCharged o1"],
    )
    assert await charged_totals(payments, provider) == (4900, 1)


async def test_payment_charged_event_omits_the_card(payments: PaymentHarness) -> None:
    await payments.consume(stock_deducted("o1"))
    await payments.process_pending()
    data: Any = (await payments.rows("SELECT data, 1 FROM outbox"))[0][0]
    checkout = events_pb2.PaymentCharged.FromString(data).checkout
    assert (checkout.customer_id, checkout.card) == ("ada", "")


async def test_decline_publishes_its_reason_without_affecting_the_batch(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await payments.consume(
        stock_deducted("o1"), stock_deducted("o2", card="tok_declined"), stock_deducted("o3", amount=0)
    )
    await payments.process_pending()
    assert await outbox_summaries(payments) == [
        "PaymentRejected o3 invalid-request",
        "PaymentCharged o1",
        "PaymentRejected o2 card-declined",
    ]
    assert await charged_totals(payments, provider) == (4900, 1)


@pytest.mark.parametrize("trigger", [shipment_cancelled, shipment_rejected])
async def test_compensated_checkout_is_refunded(
    payments: PaymentHarness, provider: FakePaymentProvider, trigger: Any
) -> None:
    await payments.consume(stock_deducted("o1"))
    await payments.process_pending()
    await payments.consume(trigger("o1"))
    assert (await payments.status("o1"), await deferred_events(payments)) == ("refunding", [("undo o1", 1)])
    await payments.process_pending()
    assert [item.partition(" ")[0] for item in await outbox_summaries(payments)] == [
        "PaymentCharged",
        "PaymentRefunded",
    ]
    assert (await payments.status("o1"), await charged_totals(payments, provider)) == ("refunded", (0, 0))


async def test_checkout_compensated_while_charging_is_refunded(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await payments.consume(stock_deducted("o1"), shipment_cancelled("o1"))
    assert await deferred_events(payments) == [("do o1", 1), ("undo o1", 1)]
    await payments.process_pending()
    assert await outbox_summaries(payments) == ["PaymentCharged o1", "PaymentRefunded o1 customer-request"]
    assert (await payments.status("o1"), await deferred_events(payments), await charged_totals(payments, provider)) == (
        "refunded",
        [],
        (0, 0),
    )


async def test_compensation_continues_when_the_card_is_declined(
    payments: PaymentHarness,
) -> None:
    await payments.consume(stock_deducted("o1", card="tok_declined"), shipment_cancelled("o1"))
    await payments.process_pending()
    assert await outbox_summaries(payments) == [
        "PaymentRejected o1 card-declined",
        "PaymentRefunded o1 customer-request",
    ]
    assert await deferred_events(payments) == []


async def test_duplicate_event_republishes_the_result_and_charges_once(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    for event in (stock_deducted("o1"), stock_deducted("o1")):
        await payments.consume(event)
    assert await deferred_events(payments) == [("do o1", 1)]
    await payments.process_pending()
    assert await outbox_summaries(payments) == ["PaymentCharged o1"]
    for event in (stock_deducted("o1"), shipment_cancelled("o1"), shipment_cancelled("o1")):
        await payments.consume(event)
        await payments.process_pending()
    assert (await outbox_summaries(payments))[1:] == ["PaymentCharged o1"] + ["PaymentRefunded o1 customer-request"] * 2
    assert await charged_totals(payments, provider) == (0, 0)


async def test_event_for_a_charge_started_by_command_publishes_the_result(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.errors_before.extend(LOST_RESPONSE)
    with pytest.raises(InDoubtError):
        await payments.charge("o1")
    await payments.consume(stock_deducted("o1"))
    await payments.process_pending()
    assert await outbox_summaries(payments) == ["PaymentCharged o1"]
    assert (await payments.charge("o1")).payment_id == derive_payment_id("o1", "charge")
    assert await charged_totals(payments, provider) == (4900, 1)


async def test_recovery_finishes_and_publishes_event_started_payments(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await payments.consume(stock_deducted("o1"), stock_deducted("o2", card="tok_declined"))
    payments.pending.clear()
    await payments.recover()
    assert sorted(await outbox_summaries(payments)) == ["PaymentCharged o1", "PaymentRejected o2 card-declined"]
    await payments.consume(shipment_cancelled("o1"))
    payments.pending.clear()
    await payments.recover()
    assert (await outbox_summaries(payments))[2:] == ["PaymentRefunded o1 customer-request"]
    assert (await deferred_events(payments), await charged_totals(payments, provider)) == ([], (0, 0))


async def test_result_is_published_after_a_lost_response_is_recovered(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.errors_after.extend(LOST_RESPONSE)
    await payments.consume(stock_deducted("o1"))
    await payments.process_pending()
    assert (await outbox_summaries(payments), await deferred_events(payments)) == ([], [("do o1", 1)])
    await payments.recover()
    assert (await outbox_summaries(payments), await charged_totals(payments, provider)) == (
        ["PaymentCharged o1"],
        (4900, 1),
    )


async def test_rolled_back_payment_is_not_enqueued(payments: PaymentHarness) -> None:
    async with rolled_back(payments.database) as connection:
        await payments.checkout_handler.apply(connection, [stock_deducted("o1")])
    await payments.consume(stock_deducted("o2"))
    assert [item.payment.transaction_id for item in payments.pending] == ["o2"]


async def test_settlement_and_its_event_commit_atomically(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await payments.consume(stock_deducted("o1"))
    await payments.rows("ALTER TABLE outbox ADD CONSTRAINT fail_publish CHECK (topic <> 'checkouts')")
    await payments.process_pending()
    assert (await payments.status("o1"), await deferred_events(payments), await payments.ledger()) == (
        "charging",
        [("do o1", 1)],
        {},
    )
    with pytest.raises(IntegrityConstraintViolationError, match="fail_publish"):
        await payments.consume(shipment_cancelled("o2"))
    await payments.rows("ALTER TABLE outbox DROP CONSTRAINT fail_publish")
    await payments.recover()
    assert (await outbox_summaries(payments), await charged_totals(payments, provider)) == (
        ["PaymentCharged o1"],
        (4900, 1),
    )


# The worker queue between the commit and the provider call.


async def test_worker_queue_drops_overflow_and_expired_payments(
    payments: PaymentHarness,
) -> None:
    resumed: list[str] = []
    done = asyncio.Event()

    async def resume(payment: Payment) -> None:
        resumed.append(payment.transaction_id)
        if len(resumed) == WORKER_COUNT:
            done.set()

    clock = ManualClock()
    workers = PaymentWorkerPool(resume, clock, 5, queue_size_max=WORKER_COUNT + 1)
    names = [f"o{number}" for number in range(WORKER_COUNT + 3)]
    # This payment expires in the queue. By then, the recovery task may have called the provider for it.
    workers.enqueue([QueuedPayment(payments.build_payment("old"), "")])
    clock.advance(5)
    workers.enqueue([QueuedPayment(payments.build_payment(name), "") for name in names])
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
        worker_task = group.create_task(workers.run())
        await done.wait()
        worker_task.cancel()
    assert sorted(resumed) == sorted(names[:WORKER_COUNT])
