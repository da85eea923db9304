"""Tests of the order service's part in a choreographed checkout: start, progress, completion and events."""

import asyncio

import pytest
from asyncpg import IntegrityConstraintViolationError

from dockyard.errors import NotFoundError
from dockyard.messaging.event_envelopes import DeliveredEvent
from order.adapters.event_codec import ORDERS_TOPIC
from order.choreography import DEADLINE_SECONDS
from order.domain import CHOREOGRAPHED, COORDINATIONS, ORCHESTRATED, TCC
from order.handlers import RequestOrderCancellation, execute_commands
from order.saga import CHECKOUT_SAGAS
from shop.events.v1 import events_pb2
from tests.integration.order.harness import (
    NOON,
    OrderHarness,
    committed_statuses,
    make_delivery,
    shipment_booked,
    stock_deducted,
    stock_rejected,
    stock_returned,
)


async def count_checkouts(orders: OrderHarness, order_id: str) -> tuple[int, int]:
    """Return the number of sagas and the number of choreographies started for an order."""
    ((sagas, choreographies),) = await orders.rows(
        "SELECT (SELECT count(*) FROM sagas WHERE saga_id = $1),"
        " (SELECT count(*) FROM choreographies WHERE order_id = $1)",
        order_id,
    )
    return sagas, choreographies


@pytest.mark.parametrize("coordination", COORDINATIONS)
async def test_order_starts_only_the_checkout_of_its_coordination_mode(coordination: str, orders: OrderHarness) -> None:
    await orders.place("o1", coordination)
    assert await count_checkouts(orders, "o1") == (
        int(coordination in CHECKOUT_SAGAS),
        int(coordination == CHOREOGRAPHED),
    )


@pytest.mark.parametrize("coordination", COORDINATIONS)
async def test_only_choreographed_orders_publish_card_address_and_deadline(
    coordination: str, orders: OrderHarness
) -> None:
    await orders.place("o1", coordination)
    (placed,) = await orders.outbox_events(ORDERS_TOPIC)
    assert isinstance(placed, events_pb2.OrderPlaced)
    expected = ("tok_ok", "Quay 1", int(DEADLINE_SECONDS * 1000)) if coordination == CHOREOGRAPHED else ("", "", 0)
    assert (placed.coordination, placed.card, placed.ship_to.street, placed.time_left_ms) == (coordination, *expected)


async def test_immediately_rejected_order_starts_no_checkout(orders: OrderHarness) -> None:
    await orders.place("o1", CHOREOGRAPHED, "lamp", "rum")
    assert await count_checkouts(orders, "o1") == (0, 0)
    assert [type(event).__name__ for event in await orders.outbox_events(ORDERS_TOPIC)] == ["OrderRejected"]


async def test_a_booked_shipment_confirms_the_order(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.consume(shipment_booked("o1"))
    assert (await orders.status("o1"), await orders.choreography_state("o1")) == ("confirmed", "ended ShipmentBooked")


@pytest.mark.parametrize(
    ("event", "reason"), [(stock_rejected("o1"), "out-of-stock"), (stock_returned("o1", "no"), "no")]
)
async def test_rejected_or_returned_stock_rejects_the_order(
    event: DeliveredEvent, reason: str, orders: OrderHarness
) -> None:
    await orders.place("o1")
    await orders.consume(event)
    assert await orders.status("o1") == f"rejected {reason}"
    assert (await orders.choreography_state("o1")).startswith("ended")


async def test_listeners_are_notified_after_the_commit(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.place("o2")
    orders.commits.clear()
    await orders.consume(shipment_booked("o1"), stock_rejected("o2"))
    assert committed_statuses(orders.commits) == ["o1 confirmed", "o2 rejected"]


async def test_listeners_are_not_notified_after_a_rollback(orders: OrderHarness) -> None:
    await orders.place("o1")
    orders.commits.clear()
    await orders.rows("ALTER TABLE outbox ADD CONSTRAINT fail_publish CHECK (type NOT LIKE '%OrderConfirmed')")
    with pytest.raises(IntegrityConstraintViolationError, match="fail_publish"):
        await orders.consume(shipment_booked("o1"))
    assert orders.commits == []
    assert (await orders.status("o1"), await orders.choreography_state("o1")) == ("pending", "running")
    await orders.rows("ALTER TABLE outbox DROP CONSTRAINT fail_publish")
    await orders.consume(shipment_booked("o1"))
    assert committed_statuses(orders.commits) == ["o1 confirmed"]


async def test_participant_events_are_logged_and_extend_the_deadline(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.expire_deadlines("o1")
    await orders.consume(stock_deducted("o1"))
    assert await orders.choreography_state("o1") == "running StockDeducted"
    await orders.consume(
        make_delivery(events_pb2.PaymentCharged(checkout=events_pb2.Checkout(order_id="o1"), payment_id="pay_1"))
    )
    await orders.consume(make_delivery(events_pb2.ShipmentRejected(order_id="o1", code="zone-not-served")))
    assert await orders.choreography_log("o1") == [
        "StockDeducted",
        "PaymentCharged pay_1",
        "ShipmentRejected zone-not-served",
    ]
    assert await orders.timeout_monitor.handle_stalled() == 0


async def test_events_of_one_order_are_applied_in_order_within_a_batch(orders: OrderHarness) -> None:
    for order_id in ("o1", "o2"):
        await orders.place(order_id)
    await orders.consume(
        stock_deducted("o1"), stock_deducted("o2"), shipment_booked("o1"), stock_rejected("o2"), shipment_booked("o2")
    )
    assert await orders.choreography_log("o1") == ["StockDeducted", "ShipmentBooked shp_1"]
    assert (await orders.status("o1"), await orders.status("o2")) == ("confirmed", "rejected out-of-stock")


async def test_duplicate_events_change_nothing(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.consume(shipment_booked("o1"))
    await orders.consume(shipment_booked("o1"))
    assert await orders.event_types("o1") == ["OrderPlaced", "OrderConfirmed"]
    await orders.place("o2")
    await orders.consume(stock_rejected("o2"), stock_returned("o2", "later"))
    assert await orders.event_types("o2") == ["OrderPlaced", "OrderRejected"]


async def test_event_for_an_unknown_order_raises(orders: OrderHarness) -> None:
    with pytest.raises(NotFoundError):
        await orders.consume(shipment_booked("o1"))


async def test_stock_returned_for_a_confirmed_order_raises(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.consume(shipment_booked("o1"))
    with pytest.raises(AssertionError, match="must not be compensated"):
        await orders.consume(stock_returned("o1", "no"))


async def test_cancel_publishes_an_abort_and_completes_when_stock_is_returned(orders: OrderHarness) -> None:
    await orders.place("o1")
    assert await orders.cancel("o1") == "pending"
    assert await orders.published_aborts() == ["o1 cancel-requested"]
    assert await orders.choreography_state("o1") == "aborted CheckoutAborted"
    await orders.consume(stock_returned("o1", "cancel-requested"))
    assert (await orders.status("o1"), await orders.choreography_state("o1")) == (
        "cancelled rain",
        "ended StockReturned",
    )


async def test_confirmation_after_a_cancel_request_is_ignored(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.cancel("o1")
    await orders.consume(shipment_booked("o1"))
    assert (await orders.status("o1"), await orders.choreography_state("o1")) == ("pending", "aborted ShipmentBooked")
    await orders.consume(stock_returned("o1", "cancel-requested"))
    assert await orders.status("o1") == "cancelled rain"


async def test_cancel_after_confirmation_starts_a_cancellation_saga(orders: OrderHarness) -> None:
    await orders.place("o1")
    await orders.consume(shipment_booked("o1"))
    assert await orders.cancel("o1") == "confirmed"
    assert await orders.published_aborts() == []
    assert [row[0] for row in await orders.rows("SELECT saga FROM sagas")] == ["cancellation"]
    assert await orders.choreography_state("o1") == "ended ShipmentBooked"


async def test_cancel_waits_for_a_concurrent_confirmation(orders: OrderHarness) -> None:
    await orders.place("o1")
    async with asyncio.TaskGroup() as group, orders.database.transaction() as connection:
        await orders.checkout_handler.apply(connection, [shipment_booked("o1")])
        cancel_task = group.create_task(orders.cancel("o1"))
        await orders.wait_for_lock_waiter()
    assert cancel_task.result() == "confirmed"
    assert await orders.event_types("o1") == ["OrderPlaced", "OrderConfirmed", "CancelRequested"]
    assert (await orders.published_aborts(), (await count_checkouts(orders, "o1"))[0]) == ([], 0)
    assert [row[0] for row in await orders.rows("SELECT saga FROM sagas")] == ["cancellation"]


async def test_confirmation_waits_for_a_concurrent_cancel_and_is_rejected(orders: OrderHarness) -> None:
    await orders.place("o1")
    cancel = RequestOrderCancellation("o1", "rain", "cancel-o1", b"", NOON)
    async with asyncio.TaskGroup() as group, orders.database.transaction() as connection:
        await execute_commands(orders.uow_factory.join(connection), [cancel])
        confirm_task = group.create_task(orders.consume(shipment_booked("o1")))
        await orders.wait_for_lock_waiter()
    assert confirm_task.done()
    assert await orders.event_types("o1") == ["OrderPlaced", "CancelRequested"]
    assert await orders.published_aborts() == ["o1 cancel-requested"]


@pytest.mark.parametrize("coordination", [ORCHESTRATED, TCC])
async def test_coordinated_checkout_publishes_no_abort_event(coordination: str, orders: OrderHarness) -> None:
    await orders.place("o1", coordination)
    await orders.cancel("o1")
    assert await orders.outbox_events() == []
