"""Whatever its style, a checkout takes, charges and ships what its order says."""

from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from libs.kernel.money import Money
from libs.saga.definition import Saga
from services.order.domain import Address, Line, PlaceOrder, fold, place
from services.order.saga import CHECKOUTS, BookShipment, ChargeCard, DeductStock, checkout_of

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
HARBOUR = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
PRICES = {"lamp": Money(4900, "EUR"), "rope": Money(250, "EUR")}
LINES = (Line("lamp", 2), Line("rope", 3))


@pytest.mark.parametrize("style", CHECKOUTS)
def test_a_checkout_asks_for_what_its_order_says(style: str) -> None:
    order = fold(place(PlaceOrder("ord_1", "ada", LINES, "sealed", HARBOUR, style, NOON), PRICES))
    checkout = checkout_of(replace(order, card="sealed"))
    saga: Saga = CHECKOUTS[style]
    asked = [step.do(checkout, {}) for step in saga.steps]
    assert {command.transaction_id for command in asked} == {"ord_1"}
    assert [command.body for command in asked if command.body is not None] == [
        DeductStock(LINES),
        ChargeCard("ada", Money(2 * 4900 + 3 * 250, "EUR"), "sealed"),
        BookShipment(HARBOUR),
    ]
