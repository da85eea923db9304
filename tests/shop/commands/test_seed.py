"""Tests of the sample data that `dockyard seed` loads."""

import asyncio

from dockyard.testing import RunningSystem
from shop_cli.sample_data import PRODUCTS
from shop_cli.seed import load_sample_data
from tests.shop.support.clients import Customer, Staff, order_body


def test_sample_product_can_be_ordered_and_keeps_its_stock_at_the_next_seed(
    system: RunningSystem, customer: Customer, staff: Staff
) -> None:
    sku = PRODUCTS[0]["sku"]
    asyncio.run(load_sample_data(system.platform))

    assert customer.order(order_body(sku))["status"] == "confirmed"
    product = staff.get_product(sku)

    asyncio.run(load_sample_data(system.platform))
    assert staff.get_product(sku) == product
