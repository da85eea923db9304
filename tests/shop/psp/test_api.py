"""Tests of what the simulated payment provider offers without its API key. Only the payment service has that key."""

from dockyard.testing import RunningSystem
from tests.shop.support.clients import Customer, Staff, order_body


def test_no_token_replaces_the_api_key(staff: Staff) -> None:
    provider = staff.http("psp")

    assert provider.get("/v1/charges").status_code == 401
    assert provider.get("/v1/charges", headers={"X-API-Key": "guess"}).status_code == 401


def test_page_shows_the_amount_and_only_the_first_decision_counts(
    system: RunningSystem, customer: Customer, sku: str
) -> None:
    order = customer.order(order_body(sku, card="tok_3ds"))
    url = order["payment_confirmation"]["url"]
    browser = system.http("psp", user=None)
    assert "49.00 EUR" in browser.get(url).text

    customer.answer_bank(order, "decline")
    customer.answer_bank(order, "confirm")

    assert "Payment declined" in browser.get(url).text
    assert customer.wait_for_outcome(order["order_id"])["status"] == "rejected"
