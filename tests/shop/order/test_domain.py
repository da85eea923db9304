"""Tests of the order aggregate's rules."""

from datetime import UTC, datetime

import pytest

from dockyard import ConflictError, InvalidRequestError, RejectedError
from order.domain import (
    Order,
    OrderCancelled,
    OrderConfirmed,
    OrderRejected,
    OrderRequest,
    OrderShipped,
    OrderStatus,
)
from shop.money import MAX_MINOR_UNITS, Money
from shop.orders import Address, OrderLine

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
ADDRESS = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
LAMPS = OrderLine("lamp", 2)
PRICES = {
    "lamp": Money(4900, "EUR"),
    "rope": Money(250, "EUR"),
    "tea": Money(100, "GBP"),
    "island": Money(MAX_MINOR_UNITS // 2, "EUR"),
}


def place(*lines: OrderLine, coordination: str = "orchestrated") -> Order:
    return Order.place(
        "ord_1", OrderRequest("ada", lines or (LAMPS,), ADDRESS, coordination), PRICES, NOON
    )


def confirmed_order() -> Order:
    order = place()
    order.confirm(NOON)
    return order


def test_order_is_priced_from_the_catalogue_when_placed() -> None:
    order = place(LAMPS, OrderLine("rope", 10))
    assert (order.status, order.total) == (OrderStatus.PENDING, Money(2 * 4900 + 10 * 250, "EUR"))
    assert [line.unit_price for line in order.lines] == [Money(4900, "EUR"), Money(250, "EUR")]
    assert not place(OrderLine("island", 2)).is_decided


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        (OrderLine("island", 2), "total-too-large"),
        (OrderLine("unicorn", 1), "unknown-product"),
        (OrderLine("tea", 1), "mixed-currencies"),
    ],
)
def test_an_order_that_cannot_be_priced_is_rejected_at_once(line: OrderLine, reason: str) -> None:
    order = place(LAMPS, line)
    assert (order.status, order.reason, order.version) == (OrderStatus.REJECTED, reason, 2)


@pytest.mark.parametrize(
    ("lines", "coordination", "message"),
    [
        ((), "orchestrated", "lines must have 1 to 100 items, not 0"),
        (
            tuple(OrderLine(f"sku-{n}", 1) for n in range(101)),
            "orchestrated",
            "lines must have 1 to 100 items, not 101",
        ),
        ((OrderLine("lamp", 0),), "orchestrated", "lines.0.quantity"),
        ((OrderLine("lamp", 10_001),), "orchestrated", "lines.0.quantity"),
        ((LAMPS, LAMPS), "orchestrated", "lines.1.sku must not repeat lamp"),
        ((OrderLine("../lamp", 1),), "orchestrated", "lines.0.sku"),
        ((LAMPS,), "unknown", "coordination must be one of"),
    ],
)
def test_invalid_request_is_refused(
    lines: tuple[OrderLine, ...], coordination: str, message: str
) -> None:
    with pytest.raises(InvalidRequestError, match=message):
        OrderRequest("ada", lines, ADDRESS, coordination)


def test_a_confirmed_order_cannot_be_rejected() -> None:
    with pytest.raises(AssertionError, match="OrderRejected cannot follow confirmed"):
        confirmed_order().record(OrderRejected("card-declined", "", NOON))


def test_confirming_and_shipping_are_idempotent_and_ordered() -> None:
    order = place()
    with pytest.raises(RejectedError):
        order.ship("shp_1", NOON)
    for _ in range(2):
        order.confirm(NOON)
        order.ship("shp_1", NOON)
    assert order.recorded_events[1:] == [OrderConfirmed(NOON), OrderShipped("shp_1", NOON)]
    with pytest.raises(ConflictError, match="already been shipped"):
        order.request_cancel("changed my mind", NOON)


def test_an_aborted_or_cancelled_checkout_cannot_be_confirmed() -> None:
    aborted, cancelled = place(), place()
    aborted.abort_checkout("hold-expired", "", NOON)
    cancelled.request_cancel("too late", NOON)
    for order, code in ((aborted, "hold-expired"), (cancelled, "cancel-requested")):
        with pytest.raises(RejectedError) as raised:
            order.confirm(NOON)
        assert raised.value.code == code


def test_compensated_checkout_rejects_the_order_once_or_cancels_it_on_request() -> None:
    rejected, cancelled = place(), place()
    cancelled.request_cancel("too late", NOON)
    for order in (rejected, cancelled) * 2:
        order.close_unconfirmed("card-declined", "no", NOON)
    assert rejected.recorded_events[1:] == [OrderRejected("card-declined", "no", NOON)]
    assert cancelled.recorded_events[2:] == [OrderCancelled("too late", NOON)]


def test_a_rejected_cancellation_keeps_the_order_and_can_be_repeated() -> None:
    order = confirmed_order()
    assert order.request_cancel("changed my mind", NOON)
    assert not order.request_cancel("changed my mind", NOON)
    order.reject_cancel("already-dispatched", "", NOON)
    assert order.is_fulfilled
    assert order.request_cancel("really", NOON)
    order.cancel(NOON)
    assert (order.status, order.reason) == (OrderStatus.CANCELLED, "really")


def test_the_customer_is_asked_to_confirm_only_while_that_can_complete_the_order() -> None:
    waiting, cancelled, aborted = place(), place(), place()
    cancelled.request_cancel("rain", NOON)
    aborted.abort_checkout("operator", "", NOON)
    orders = [waiting, cancelled, aborted, confirmed_order()]

    for order in orders * 2:
        order.request_payment_confirmation("https://bank.example/1", NOON, NOON)

    assert [order.payment_confirmation is not None for order in orders] == [
        True,
        False,
        False,
        False,
    ]
    assert (waiting.version, waiting.is_in_progress) == (2, False)
    waiting.request_cancel("rain", NOON)
    assert waiting.payment_confirmation is None
