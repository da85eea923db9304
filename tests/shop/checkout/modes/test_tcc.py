"""A test of the stock while an order with try-confirm-cancel is undecided."""

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    STOCK,
    Customer,
    Staff,
    order_being_charged,
    order_body,
    wait_until,
)


def test_tcc_only_reserves_stock(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str
) -> None:
    with order_being_charged(system, customer, order_body(sku, mode="tcc")):
        wait_until(lambda: staff.get_product(sku)["on_hand"] < STOCK)
        assert staff.get_product(sku)["reserved"] == 1
