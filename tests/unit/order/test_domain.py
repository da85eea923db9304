from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace

from dockyard.errors import ConflictError, InvalidRequestError, RejectedError
from order.domain import (
    ABANDONED_AFTER_SECONDS,
    TRANSITIONS,
    Address,
    CancelRejected,
    CancelRequested,
    Order,
    OrderCancelled,
    OrderChangeEvent,
    OrderConfirmed,
    OrderLine,
    OrderRejected,
    OrderShipped,
    OrderStatus,
    PlaceOrder,
    cancel,
    close_unconfirmed,
    confirm,
    evolve,
    fold,
    place,
    reject_cancel,
    request_cancel,
    ship,
    validate_place_order,
)
from shop.money import MINOR_UNITS_MAX, Money

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
ADDRESS = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
PRICES = {"lamp": Money(4900, "EUR"), "rope": Money(250, "EUR")}


def place_command(*lines: OrderLine, coordination: str = "orchestrated") -> PlaceOrder:
    return PlaceOrder("ord_1", "ada", lines or (OrderLine("lamp", 2),), "tok_ok", ADDRESS, coordination, NOON)


def pending_order() -> Order:
    return fold(place(place_command(), PRICES))


def confirmed_order() -> Order:
    return evolve(pending_order(), OrderConfirmed(NOON))


def test_order_is_priced_from_the_catalogue_when_placed() -> None:
    placed, *rejected = place(place_command(OrderLine("lamp", 2), OrderLine("rope", 10)), PRICES)
    assert not rejected
    assert placed.total == Money(2 * 4900 + 10 * 250, "EUR")
    assert [line.unit_price for line in placed.lines] == [Money(4900, "EUR"), Money(250, "EUR")]


def test_order_above_the_maximum_total_is_rejected() -> None:
    prices = {"island": Money(MINOR_UNITS_MAX // 2, "EUR")}
    assert len(place(place_command(OrderLine("island", 2)), prices)) == 1
    order = fold(place(place_command(OrderLine("island", 3)), prices))
    assert (order.status, order.reason) == (OrderStatus.REJECTED, "total-too-large")


def test_order_with_an_unknown_product_is_rejected_immediately() -> None:
    order = fold(place(place_command(OrderLine("lamp", 1), OrderLine("unicorn", 1)), PRICES))
    assert (order.status, order.reason, order.version) == (OrderStatus.REJECTED, "unknown-product", 2)


def test_an_order_in_two_currencies_is_rejected() -> None:
    order = fold(place(place_command(OrderLine("lamp", 1), OrderLine("tea", 1)), PRICES | {"tea": Money(100, "GBP")}))
    assert (order.status, order.reason) == (OrderStatus.REJECTED, "mixed-currencies")


@pytest.mark.parametrize(
    ("command", "message"),
    [
        (PlaceOrder("ord_1", "ada", (), "tok_ok", ADDRESS, "orchestrated", NOON), "at least one line"),
        (place_command(*(OrderLine(f"sku-{n}", 1) for n in range(101))), "at most 100 lines"),
        (place_command(OrderLine("lamp", 0)), "quantity of lamp"),
        (place_command(OrderLine("lamp", 10_001)), "quantity of lamp"),
        (place_command(OrderLine("lamp", 1), OrderLine("lamp", 2)), "one line only"),
        (place_command(coordination="unknown"), "coordination must be one of"),
    ],
)
def test_invalid_order_fails_validation(command: PlaceOrder, message: str) -> None:
    with pytest.raises(InvalidRequestError, match=message):
        validate_place_order(command)


def test_a_confirmed_order_cannot_be_rejected() -> None:
    with pytest.raises(AssertionError, match="OrderRejected cannot follow confirmed"):
        evolve(confirmed_order(), OrderRejected("card-declined", "", NOON))


def test_transitions_missing_from_the_table_raise() -> None:
    changes: list[OrderChangeEvent] = [
        OrderConfirmed(NOON),
        OrderRejected("x", "", NOON),
        CancelRequested("x", NOON),
        CancelRejected("x", NOON),
        OrderCancelled("x", NOON),
        OrderShipped("shp_1", NOON),
    ]
    assert set(TRANSITIONS) == set(OrderStatus)
    for status in OrderStatus:
        order = replace(pending_order(), status=status)
        for change in changes:
            if type(change) in TRANSITIONS[status]:
                assert evolve(order, change).status is TRANSITIONS[status][type(change)]
            else:
                with pytest.raises(AssertionError):
                    evolve(order, change)


def test_confirm_is_idempotent() -> None:
    assert confirm(pending_order(), NOON) == OrderConfirmed(NOON)
    assert confirm(confirmed_order(), NOON) is None


def test_order_with_a_cancel_request_cannot_be_confirmed() -> None:
    order = evolve(pending_order(), CancelRequested("too late", NOON))
    with pytest.raises(RejectedError) as raised:
        confirm(order, NOON)
    assert raised.value.code == "cancel-requested"


def test_compensated_checkout_rejects_the_order_or_cancels_it_on_request() -> None:
    assert close_unconfirmed(pending_order(), "card-declined", "no", NOON) == OrderRejected("card-declined", "no", NOON)
    cancelling = evolve(pending_order(), CancelRequested("too late", NOON))
    assert close_unconfirmed(cancelling, "cancel-requested", "", NOON) == OrderCancelled("too late", NOON)


def test_closing_a_rejected_order_is_a_no_op() -> None:
    rejected = evolve(pending_order(), OrderRejected("card-declined", "", NOON))
    assert close_unconfirmed(rejected, "card-declined", "", NOON) is None


def test_a_shipped_order_cannot_be_cancelled() -> None:
    shipped = evolve(confirmed_order(), OrderShipped("shp_1", NOON))
    with pytest.raises(ConflictError, match="already been shipped"):
        request_cancel(shipped, "changed my mind", NOON)


def test_abandoned_naive_order_rejects_cancel_requests() -> None:
    abandoned = fold(place(place_command(coordination="naive"), PRICES))
    soon, late = (
        NOON + timedelta(seconds=ABANDONED_AFTER_SECONDS),
        NOON + timedelta(seconds=ABANDONED_AFTER_SECONDS + 1),
    )
    assert request_cancel(abandoned, "changed my mind", soon) is not None
    with pytest.raises(ConflictError, match="an operator must run"):
        request_cancel(abandoned, "changed my mind", late)
    with pytest.raises(ConflictError, match="an operator must run"):
        request_cancel(evolve(abandoned, CancelRequested("changed my mind", NOON)), "really", late)
    assert request_cancel(pending_order(), "changed my mind", late) is not None
    assert request_cancel(evolve(abandoned, OrderConfirmed(NOON)), "changed my mind", late) is not None


def test_confirmed_order_is_cancelled_after_compensation() -> None:
    cancelling = evolve(confirmed_order(), CancelRequested("changed my mind", NOON))
    event = cancel(cancelling, NOON)
    assert event == OrderCancelled("changed my mind", NOON)
    assert evolve(cancelling, event).reason == "changed my mind"


def test_rejected_cancellation_keeps_the_order_and_can_be_repeated() -> None:
    cancelling = evolve(confirmed_order(), CancelRequested("changed my mind", NOON))
    rejection = reject_cancel(cancelling, "already-dispatched", NOON)
    assert rejection is not None
    order = evolve(cancelling, rejection)
    assert (order.status, order.cancel_requested) == (OrderStatus.CONFIRMED, "")
    assert request_cancel(order, "really", NOON) is not None


def test_ship_is_idempotent_and_requires_a_confirmed_order() -> None:
    event = ship(confirmed_order(), "shp_1", NOON)
    assert event == OrderShipped("shp_1", NOON)
    assert ship(evolve(confirmed_order(), event), "shp_1", NOON) is None
    with pytest.raises(RejectedError):
        ship(pending_order(), "shp_1", NOON)


@pytest.mark.parametrize("identifier", ["", "tok ok", "tok_ok\n", "tok_\U0001f600", "../tok", "x" * 65])
def test_malformed_identifiers_fail_validation(identifier: str) -> None:
    for order in (
        replace(place_command(), customer_id=identifier),
        place_command(OrderLine(identifier, 1)),
    ):
        with pytest.raises(InvalidRequestError, match="1 to 64 characters"):
            validate_place_order(order)
