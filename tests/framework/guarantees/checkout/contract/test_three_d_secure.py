"""Tests of orders that wait for 3-D Secure, with real services.

The harness's payment service polls once an hour, so only a webhook or a deadline ends a wait.
"""

import base64
import json
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta

import grpc
import pytest

from dockyard.clock import SystemClock
from dockyard.network.urls import GRPC_NO_PROXY
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.framework.guarantees.checkout import confirmations as paths
from tests.framework.guarantees.checkout.confirmations import (
    PAID,
    WAITING_MODES,
    Outcome,
    press,
    read_outcome,
    send_webhook,
    sign_webhook,
    wait_for_page,
)
from tests.framework.guarantees.checkout.harness import CoordinationHarness
from tests.support.platform_client import UNSERVED_ADDRESS

pytestmark = pytest.mark.xdist_group("orchestrated")

# The card, what the customer does once the order waits, and the outcome.
PATHS: dict[str, tuple[str, str, Outcome]] = {
    "abandoned": ("tok_3ds:brief", "", paths.ABANDONED),
    "confirmed too late": ("tok_3ds:brief:race", "", paths.TOO_LATE),
    "paid in time, but the webhook is lost": ("tok_3ds:brief:early:never", "", PAID),
    "confirmed": ("tok_3ds", "confirm", PAID),
    "declined": ("tok_3ds", "decline", paths.DECLINED),
    "cancelled": ("tok_3ds", "cancel", paths.CANCELLED),
    "cancelled too late": ("tok_3ds:race", "cancel", paths.CANCELLED_TOO_LATE),
    "early webhook": ("tok_3ds:early", "", PAID),
    "late webhook": ("tok_3ds:late", "confirm", PAID),
    "webhook twice": ("tok_3ds:twice", "confirm", PAID),
    "webhooks out of order": ("tok_3ds:reordered", "confirm", PAID),
}
AGE_SAGAS = "UPDATE dockyard.sagas SET started_at = started_at - interval '10 minutes' WHERE saga_id = ANY($1)"
# More than the 51 stalled sagas that close the shop.
WAITING_ORDERS = 60


@pytest.fixture(scope="module")
def orders(harness: CoordinationHarness) -> dict[tuple[str, str], str]:
    """Start every path in both modes, so that their deadlines pass together. Provide the order ids."""
    orders = {
        (mode, name): harness.place(harness.make_request(mode, card=card))
        for name, (card, _, _) in PATHS.items()
        for mode in WAITING_MODES
    }
    for (_, name), order_id in orders.items():
        if act := PATHS[name][1]:
            url = wait_for_page(harness, order_id)
            harness.cancel(order_id) if act == "cancel" else press(harness, url, act)
    return orders


def place_waiting(
    harness: CoordinationHarness, mode: str, card: str = "tok_3ds:never"
) -> tuple[str, str]:
    """Place an order, and return its id and the URL of its page."""
    order_id = harness.place(harness.make_request(mode, card=card))
    return order_id, wait_for_page(harness, order_id)


def count_refreshes(harness: CoordinationHarness) -> int:
    return len(
        harness.rows("payment", "SELECT FROM dockyard.barrier WHERE step = 'refresh-payment'")
    )


@pytest.mark.parametrize("name", PATHS)
@pytest.mark.parametrize("mode", WAITING_MODES)
def test_each_path_has_its_outcome(
    harness: CoordinationHarness, orders: dict[tuple[str, str], str], mode: str, name: str
) -> None:
    order_id = orders[mode, name]

    assert read_outcome(harness, order_id) == PATHS[name][2]
    harness.check_mode_guarantees(mode, order_id)
    harness.check_timeline(mode, order_id)


def test_a_late_success_revives_no_order(
    harness: CoordinationHarness, orders: dict[tuple[str, str], str]
) -> None:
    before = {order_id: read_outcome(harness, order_id) for order_id in orders.values()}

    for order_id in orders.values():
        for event in harness.shop.get("order", f"/v1/orders/{order_id}/history").json()["events"]:
            if event["type"] == "PaymentConfirmationRequested":
                press(harness, event["data"]["url"], "confirm")
        assert send_webhook(harness, sign_webhook(harness, order_id)).status_code == 204

    harness.check_all(before)
    assert {order_id: read_outcome(harness, order_id) for order_id in before} == before


@pytest.mark.parametrize("mode", WAITING_MODES)
def test_a_waiting_order_shows_its_page_to_its_customer_only(
    harness: CoordinationHarness, mode: str
) -> None:
    shop = harness.shop
    response = shop.place(
        card="tok_3ds", coordination=mode, wait=60
    )  # Longer than the client waits.
    order = response.json()
    path, confirmation = f"/v1/orders/{order['order_id']}", order["payment_confirmation"]
    assert (response.status_code, order["status"]) == (202, "pending")
    time_left = datetime.fromisoformat(confirmation["expires_at"]) - datetime.fromisoformat(
        order["placed_at"]
    )
    assert timedelta(minutes=14) < time_left < timedelta(minutes=16)

    after = {"dockyard_after": response.headers["Dockyard-Position"], **shop.user("ada")}
    listed = shop.get("order", f"/v1/orders?id_prefix={order['order_id']}", **after).json()[
        "orders"
    ]
    assert listed == [order] == [shop.get("order", path, **after).json()]
    address = harness.platform.addresses["order"]
    with grpc.insecure_channel(f"{address.host}:{address.grpc_port}", [GRPC_NO_PROXY]) as channel:
        stub, metadata = order_pb2_grpc.OrderServiceStub(channel), tuple(shop.user("ada").items())
        metadata = tuple((name.lower(), value) for name, value in metadata)
        read = stub.GetOrder(
            order_pb2.GetOrderRequest(order_id=order["order_id"]), metadata=metadata
        ).order
        watch = order_pb2.WatchOrderRequest(order_id=order["order_id"], after_version=1)
        event = next(stub.WatchOrder(watch, metadata=metadata)).event
    assert (
        read.payment_confirmation.url == json.loads(event.data_json)["url"] == confirmation["url"]
    )

    assert shop.get("order", path, **shop.user("mallory")).status_code == 404
    token, admin_url = confirmation["url"].rpartition("/")[2], harness.platform.admin_urls["order"]
    for part in ("", "/timeline"):
        url = f"{admin_url}/v1/transactions/{order['order_id']}{part}"
        assert (
            token
            not in shop.client.get(url, headers=shop.user("grace", "operator:read"))
            .raise_for_status()
            .text
        )
    assert harness.timeline(order["order_id"])["state"] == "waiting"
    assert [status for status, _ in harness.order_records(order["order_id"])["stock"]] == [
        "deducted"
    ]

    press(harness, confirmation["url"], "confirm")
    assert read_outcome(harness, order["order_id"]) == PAID


@pytest.mark.parametrize("mode", WAITING_MODES)
def test_a_confirmed_payment_is_refunded_if_shipping_rejects(
    harness: CoordinationHarness, mode: str
) -> None:
    order_id = harness.place(harness.make_request(mode, card="tok_3ds", ship_to=UNSERVED_ADDRESS))

    press(harness, wait_for_page(harness, order_id), "confirm")

    assert read_outcome(harness, order_id) == paths.TOO_LATE._replace(reason="zone-not-served")


@pytest.mark.parametrize("mode", WAITING_MODES)
def test_three_copies_of_a_webhook_at_once_take_effect_once(
    harness: CoordinationHarness, mode: str
) -> None:
    order_id, url = place_waiting(harness, mode)
    press(harness, url, "confirm")
    webhook, refreshes = sign_webhook(harness, order_id), count_refreshes(harness)

    with ThreadPoolExecutor() as pool:
        statuses = list(pool.map(lambda _: send_webhook(harness, webhook).status_code, range(3)))

    assert (statuses, count_refreshes(harness)) == ([204] * 3, refreshes + 1)
    assert read_outcome(harness, order_id) == PAID
    assert [memo for _, _, memo in harness.order_records(order_id)["ledger"]] == [
        "charge",
        "charge",
    ]


def test_a_forged_or_old_webhook_is_refused(harness: CoordinationHarness) -> None:
    order_id, url = place_waiting(harness, "orchestrated")
    valid, now, refreshes = (
        sign_webhook(harness, order_id),
        SystemClock().now(),
        count_refreshes(harness),
    )
    old = sign_webhook(harness, order_id, at=now - timedelta(minutes=6))
    forgeries = {
        "unsigned": valid | {"headers": {}},
        "another secret": sign_webhook(
            harness, order_id, secret=base64.b64encode(bytes(32)).decode()
        ),
        "another body": valid | {"content": valid["content"] + " "},
        "another id": valid | {"headers": valid["headers"] | {"webhook-id": "msg_other"}},
        "not a signature": valid
        | {"headers": valid["headers"] | {"webhook-signature": b"v1,\xff"}},
        "not a time": valid | {"headers": valid["headers"] | {"webhook-timestamp": "nan"}},
        "replayed": old,
        "replayed with a new time": old
        | {"headers": old["headers"] | {"webhook-timestamp": str(int(now.timestamp()))}},
        "from the future": sign_webhook(harness, order_id, at=now + timedelta(minutes=10)),
    }

    codes = {
        name: send_webhook(harness, webhook).json()["code"] for name, webhook in forgeries.items()
    }

    assert codes == dict.fromkeys(forgeries, "invalid-signature")
    assert send_webhook(harness, valid | {"content": bytes(65 * 1024)}).status_code == 413
    assert count_refreshes(harness) == refreshes
    press(harness, url, "decline")
    # Even a valid webhook that says "paid" only makes the payment service ask the provider.
    assert send_webhook(harness, valid).status_code == 204
    assert read_outcome(harness, order_id) == paths.DECLINED


def test_polling_replaces_a_lost_webhook(harness: CoordinationHarness) -> None:
    harness.restart("payment", confirmation_poll_seconds="0.2")
    try:
        waiting = [place_waiting(harness, mode) for mode in WAITING_MODES]
        for _, url in waiting:
            press(harness, url, "confirm")

        assert {read_outcome(harness, order_id) for order_id, _ in waiting} == {PAID}
    finally:
        harness.restart("payment")


def test_a_deadline_does_nothing_to_an_order_that_has_completed(
    harness: CoordinationHarness,
) -> None:
    paid = [
        harness.place(harness.make_request(mode, card="tok_3ds:brief:early"))
        for mode in WAITING_MODES
    ]
    assert {read_outcome(harness, order_id) for order_id in paid} == {PAID}

    # Their deadlines come before those of these orders.
    later = [
        harness.place(harness.make_request(mode, card="tok_3ds:brief")) for mode in WAITING_MODES
    ]
    assert {read_outcome(harness, order_id) for order_id in later} == {paths.ABANDONED}

    harness.check_all(paid)
    assert {read_outcome(harness, order_id) for order_id in paid} == {PAID}


@pytest.mark.parametrize("mode", ["tcc", "twophase"])
def test_a_mode_that_cannot_wait_rejects_the_card(harness: CoordinationHarness, mode: str) -> None:
    order = harness.place_and_wait(harness.make_request(mode, card="tok_3ds"))

    assert (order["status"], order["reason"]) == ("rejected", "confirmation-required")
    harness.settled_records(order["order_id"])
    harness.check_mode_guarantees(mode, order["order_id"])


@pytest.mark.parametrize("mode", WAITING_MODES)
def test_a_large_order_does_not_hold_its_stock_for_a_confirmation(
    harness: CoordinationHarness, mode: str
) -> None:
    order = harness.place_and_wait(harness.make_request(mode, card="tok_3ds", lines={"lamp": 11}))

    assert (order["status"], order["reason"]) == ("rejected", "confirmation-required")


def test_a_naive_order_and_a_direct_payment_reject_the_card(harness: CoordinationHarness) -> None:
    order = harness.place_and_wait(harness.make_request("naive", card="tok_3ds"))
    body = {
        "account_id": "ada",
        "amount": {"minor_units": 100, "currency": "EUR"},
        "card_token": "tok_3ds",
    }
    direct = harness.shop.post("payment", "/v1/payments", body)

    assert order["reason"] == direct.json()["code"] == "confirmation-required"


@pytest.mark.sweep_except("orchestrated")
@pytest.mark.parametrize("mode", WAITING_MODES)
def test_waiting_orders_do_not_close_the_shop(harness: CoordinationHarness, mode: str) -> None:
    # If waiting orders kept their slots until the stall limit, the ninth would be refused.
    harness.restart("order", max_orders_in_flight="8", order_latency_target_seconds="300")
    try:
        waiting = {}
        for number in range(WAITING_ORDERS):
            order = harness.shop.place(
                card="tok_3ds", coordination=mode, customer=f"patient-{number}"
            ).json()
            waiting[order["order_id"]] = order["payment_confirmation"]["url"]
        harness.rows("order", AGE_SAGAS, list(waiting))
        harness.check_all(waiting)
        assert harness.shop.place().json()["status"] == "confirmed"

        harness.restart("order")  # A new process measures its backlog at once.
        assert harness.shop.place().json()["status"] == "confirmed"
        assert harness.shop.get("order", "/readyz").json()["stalled"] == {}
        for url in waiting.values():
            press(harness, url, "confirm")
        assert {harness.wait_for_status(order_id, "confirmed") for order_id in waiting} == {
            "confirmed"
        }
    finally:
        harness.restart("order")
