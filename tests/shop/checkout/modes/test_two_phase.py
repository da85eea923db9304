"""A test of the stock while an order with two-phase commit is undecided."""

from dockyard.testing import RunningSystem
from tests.shop.support.clients import STOCK, Customer, Staff, order_being_charged, order_body


def test_two_phase_commit_shows_nothing_until_it_commits(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str
) -> None:
    body = order_body(sku, mode="twophase")

    with order_being_charged(system, customer, body) as order_id:
        assert staff.get_product(sku)["on_hand"] == STOCK

    assert staff.audit_order(order_id).units_sold == 1
