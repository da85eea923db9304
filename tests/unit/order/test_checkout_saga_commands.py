"""Tests that a checkout's stock, payment and shipping commands match its order in every saga-based mode."""

from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from dockyard.saga.definition import SagaPlan
from order.domain import Address, OrderLine, PlaceOrder, fold, place
from order.saga import CHECKOUT_SAGAS, to_checkout_input
from shop.money import Money

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
ADDRESS = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
PRICES = {"lamp": Money(4900, "EUR"), "rope": Money(250, "EUR")}
LINES = (OrderLine("lamp", 2), OrderLine("rope", 3))


@pytest.mark.parametrize("coordination", CHECKOUT_SAGAS)
def test_checkout_commands_match_the_order(coordination: str) -> None:
    order = fold(place(PlaceOrder("ord_1", "ada", LINES, "encrypted", ADDRESS, coordination, NOON), PRICES))
    checkout = to_checkout_input(replace(order, card="encrypted"))
    saga: SagaPlan = CHECKOUT_SAGAS[coordination]
    commands = [step.do("", checkout, {}) for step in saga.steps]
    assert {command.transaction_id for command in commands} == {"ord_1"}
    stock, charge, booking = (command.body for command in commands if command.body is not None)
    assert [(line.sku, line.quantity) for line in stock.lines] == [("lamp", 2), ("rope", 3)]
    assert (charge.account_id, charge.amount.minor_units, charge.card) == ("ada", 2 * 4900 + 3 * 250, "encrypted")
    assert (booking.address.street, booking.address.zone, booking.parcels) == ("Quay 1", "DE", 1)
