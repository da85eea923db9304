"""Tests of the reports service's REST and gRPC APIs."""

from datetime import datetime

import pytest

from dockyard.testing import RunningSystem
from shop.positions import AFTER_HEADER, POSITION_HEADER
from shop.reports.v1 import reports_pb2
from shop.reports.v1.reports_pb2_grpc import ReportsServiceStub
from tests.shop.support.clients import (
    PRICE_MINOR,
    SERVED_ZONE,
    WAIT,
    Customer,
    Json,
    Staff,
    order_body,
    read_json,
    read_problem,
)


def add_product(system: RunningSystem, staff: Staff, currency: str) -> str:
    """Create a product in a currency that no other test uses, so that its totals are only this test's."""
    sku = system.new_id("sku")
    price = {"minor_units": PRICE_MINOR, "currency": currency}
    product = {"sku": sku, "name": "Lamp", "price": price, "on_hand": 1000}

    staff.add_carrier(SERVED_ZONE)
    read_json(staff.http("inventory").post("/v1/products", json={"products": [product]}))
    return sku


def get_day(order: Json) -> str:
    return datetime.fromisoformat(order["placed_at"]).date().isoformat()


def test_only_confirmed_orders_that_were_not_cancelled_are_sales(
    system: RunningSystem, staff: Staff, customer: Customer
) -> None:
    sku = add_product(system, staff, "NOK")
    customer.order(order_body(sku, quantity=7, card="tok_declined"))
    cancelled = customer.order(order_body(sku, quantity=5))
    system.wait_until_settled()
    read_json(customer.cancel(cancelled["order_id"]))

    placed = customer.http("order").post(
        "/v1/orders", json=order_body(sku, quantity=90), headers=WAIT
    )
    day = get_day(read_json(placed))
    period = {"first_day": day, "last_day": day}
    after = {AFTER_HEADER: placed.headers[POSITION_HEADER]}
    revenue = {"minor_units": 90 * PRICE_MINOR, "currency": "NOK"}

    reports = staff.http("reports")
    daily = read_json(reports.get("/v1/reports/daily-sales", params=period, headers=after))
    best = read_json(reports.get("/v1/reports/best-sellers", params=period | {"limit": "100"}))

    assert {"day": day, "orders": 1, "revenue": revenue} in daily["days"]
    assert {"sku": sku, "units": 90, "revenue": revenue} in best["products"]
    units = [product["units"] for product in best["products"]]
    assert units == sorted(units, reverse=True)

    with staff.channel("reports") as channel:
        stub = ReportsServiceStub(channel)
        days = reports_pb2.Period(first_day=day, last_day=day)
        sales = stub.ListDailySales(
            reports_pb2.ListDailySalesRequest(period=days), metadata=staff.metadata
        )
        sellers = stub.ListBestSellers(
            reports_pb2.ListBestSellersRequest(period=days, limit=1), metadata=staff.metadata
        )

    assert [row.orders for row in sales.days if row.revenue.currency == "NOK"] == [1]
    assert [product.sku for product in sellers.products] == [best["products"][0]["sku"]]
    assert system.audit().counts["sales_totals"] >= 2


def test_reports_need_the_scope(customer: Customer) -> None:
    response = customer.http("reports").get("/v1/reports/daily-sales")
    assert read_problem(response, 403) == "insufficient-scope"


@pytest.mark.parametrize(
    "query",
    [
        "first_day=2026-02-01&last_day=2026-01-31",
        "first_day=2025-01-01&last_day=2026-01-02",
        "last_day=yesterday",
        "last_day=0",
    ],
)
def test_an_invalid_period_is_refused(staff: Staff, query: str) -> None:
    response = staff.http("reports").get(f"/v1/reports/best-sellers?{query}")
    assert read_problem(response, 422) == "invalid-request"
