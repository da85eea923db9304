"""End-to-end tests of the order REST API: idempotency, history, paging, cancellation and shipping."""

import json
from collections.abc import Mapping

import pytest

from dockyard.clock import SystemClock
from dockyard_cli.local.polling import wait_until
from tests.framework.with_shop.end_to_end.problem_responses import assert_problem
from tests.support.platform_client import UNSERVED_ADDRESS, PlatformClient, fresh_key
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, eventually

pytestmark = pytest.mark.xdist_group("shared-platform")


def on_hand(shop: PlatformClient, sku: str) -> int:
    return int(shop.get("inventory", f"/v1/products/{sku}").json()["on_hand"])


def test_an_order_is_accepted_at_once_and_found_under_its_location(shop: PlatformClient) -> None:
    accepted = shop.place(wait=0)
    assert (accepted.status_code, accepted.json()["status"]) == (202, "pending")
    order = shop.wait_for_status(accepted.json()["order_id"], "confirmed")
    assert accepted.headers["location"] == f"/v1/orders/{order['order_id']}"
    assert order["total"] == {"minor_units": 9800, "currency": "EUR"}


@pytest.mark.parametrize(
    ("overrides", "reason"),
    [
        ({"card": "tok_declined"}, "card-declined"),
        ({"card": "tok_insufficient"}, "insufficient-funds"),
        ({"ship_to": UNSERVED_ADDRESS}, "zone-not-served"),
        ({"lines": {"lamp": 1, "unicorn": 1}}, "unknown-product"),
    ],
)
def test_a_rejected_order_has_a_reason_and_holds_no_stock(
    shop: PlatformClient, overrides: Mapping[str, object], reason: str
) -> None:
    before = on_hand(shop, "lamp")
    rejected = shop.place(**overrides).json()  # type: ignore[arg-type]
    assert (rejected["status"], rejected["reason"]) == ("rejected", reason)
    assert on_hand(shop, "lamp") == before


@pytest.mark.parametrize("card", ["tok_flaky", "tok_slow", "tok_rate_limited"])
def test_an_unreliable_provider_is_retried_and_charges_once(
    shop: PlatformClient, card: str
) -> None:
    customer = fresh_key("retried")
    order = shop.place(card=card, customer=customer).json()
    assert order["status"] == "confirmed"
    postings = shop.get(
        "payment", f"/v1/accounts/{customer}/postings", **shop.user(customer)
    ).json()["postings"]
    assert [posting["amount"]["minor_units"] for posting in postings] == [9800]


def test_the_same_idempotency_key_returns_the_same_order(shop: PlatformClient) -> None:
    key = fresh_key()
    first, second = shop.place(key=key), shop.place(key=key)
    assert first.json()["order_id"] == second.json()["order_id"]
    assert second.status_code == first.status_code == 201
    assert first.json()["status"] == "confirmed"
    assert_problem(shop.place(key=key, lines={"rope": 1}), 422, "idempotency-key-reused")


def test_whitespace_key_order_and_defaults_do_not_change_a_request(shop: PlatformClient) -> None:
    key, body = fresh_key(), shop.body()
    first = shop.post("order", "/v1/orders", body, key=key)
    del body["coordination"]
    headers = {**shop.user("ada"), "Idempotency-Key": key, "Content-Type": "application/json"}
    repeat = shop.client.post(
        first.url, content=json.dumps(body, indent=2, sort_keys=True), headers=headers
    )
    assert repeat.json().get("order_id") == first.json()["order_id"], repeat.text


def test_history_lists_every_event_and_as_of_returns_past_state(shop: PlatformClient) -> None:
    order = shop.place().json()
    path = f"/v1/orders/{order['order_id']}"
    events = shop.get("order", f"{path}/history").json()["events"]
    assert [event["type"] for event in events] == ["OrderPlaced", "OrderConfirmed"]
    assert shop.get("order", f"{path}?as_of=1").json()["status"] == "pending"
    assert (
        shop.get("order", f"{path}?as_of={events[1]['recorded_at']}").json()["status"]
        == "confirmed"
    )
    assert_problem(shop.get("order", f"{path}?as_of=2000-01-01T00:00:00Z"), 404, "not-found")


def test_a_customers_orders_come_in_pages_newest_first(shop: PlatformClient) -> None:
    customer = fresh_key("pager")
    responses = [shop.place(customer=customer) for _ in range(5)]
    placed = [response.json()["order_id"] for response in responses]
    position = responses[-1].headers["Dockyard-Position"]
    listed: list[str] = []
    token = ""
    for _ in range(3):
        path = f"/v1/orders?page_size=2&page_token={token}"
        page = shop.get("order", path, dockyard_after=position, **shop.user(customer)).json()
        listed += [order["order_id"] for order in page["orders"]]
        token = page["next_page_token"]
    assert listed == placed[::-1]
    assert token == ""


def test_the_timeline_shows_the_steps_of_each_service(shop: PlatformClient) -> None:
    order = shop.place(ship_to=UNSERVED_ADDRESS).json()

    def is_complete() -> None:
        timeline = shop.get("order", f"/v1/orders/{order['order_id']}/timeline").json()
        entries = [(entry["service"], entry["description"]) for entry in timeline["entries"]]
        assert ("shipping", "book-shipment rejected: zone-not-served") in entries
        assert (timeline["state"], timeline["waits_for"]) == ("compensated", "")

    eventually(is_complete)


def test_cancelling_a_confirmed_order_refunds_it(shop: PlatformClient) -> None:
    customer = fresh_key("refunded")
    order = shop.place(customer=customer).json()
    path = f"/v1/orders/{order['order_id']}/cancel"
    response = shop.post(
        "order", path, {"reason": "too late"}, prefer="wait=20", **shop.user(customer)
    )
    cancelled = response.json()
    assert (response.status_code, cancelled["status"], cancelled["reason"]) == (
        200,
        "cancelled",
        "too late",
    )
    account = shop.get("payment", f"/v1/accounts/{customer}", **shop.user(customer)).json()
    assert account["charged"]["minor_units"] == 0


def test_a_confirmed_order_ships_and_then_cannot_be_cancelled(shop: PlatformClient) -> None:
    order = shop.place().json()
    path = f"/v1/orders/{order['order_id']}"
    shipment_id = shop.get("shipping", f"/v1/transactions/{order['order_id']}/shipment").json()[
        "shipment_id"
    ]

    def released() -> bool:
        return bool(
            shop.get("shipping", f"/v1/shipments/{shipment_id}").json()["status"] == "released"
        )

    assert wait_until(released, SystemClock(), WAIT_TIMEOUT_SECONDS)
    assert (
        shop.post("shipping", f"/v1/shipments/{shipment_id}/dispatch").json()["status"]
        == "dispatched"
    )
    shop.wait_for_status(order["order_id"], "shipped")
    assert_problem(shop.post("order", f"{path}/cancel"), 409, "already-shipped")
