"""A test that the unsafe mode needs a setting."""

from tests.shop.support.clients import Customer, order_body


def test_naive_mode_is_turned_off(customer: Customer, sku: str) -> None:
    body = order_body(sku, mode="naive")

    response = customer.http("order").post("/v1/orders", json=body)

    assert response.status_code == 422
    assert "orchestrated" in response.json()["detail"]
