"""The steps with which tests take an order through 3-D Secure, and the records that each path must leave."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from typing import Any, NamedTuple

import httpx
from standardwebhooks import Webhook

from dockyard.clock import SystemClock
from tests.framework.guarantees.checkout.harness import CoordinationHarness
from tests.support.platform_client import fresh_key
from tests.support.waiting import eventually

WAITING_MODES = ("orchestrated", "choreographed")


class Outcome(NamedTuple):
    """The final statuses of an order and of its records, and the money that the provider has kept."""

    order: str
    reason: str
    payment: str
    charge: str
    stock: str
    kept_minor: int = 0


PAID = Outcome("confirmed", "", "charged", "captured", "deducted", 9800)
DECLINED = Outcome("rejected", "confirmation-declined", "declined", "declined", "restocked")
ABANDONED = Outcome("rejected", "wait-timed-out", "voided", "voided", "restocked")
TOO_LATE = Outcome("rejected", "wait-timed-out", "refunded", "captured", "restocked")
CANCELLED = Outcome("cancelled", "rain", "voided", "voided", "restocked")
CANCELLED_TOO_LATE = Outcome("cancelled", "rain", "refunded", "captured", "restocked")


def wait_for_page(harness: CoordinationHarness, order_id: str) -> str:
    """Wait until an order asks its customer to confirm the payment, and return the page's URL."""

    def get_url() -> str:
        confirmation = None
        with suppress(httpx.TransportError):  # A test may have killed the order service.
            confirmation = harness.order(order_id).get("payment_confirmation")
        assert confirmation, f"{order_id} does not wait for its customer"
        return str(confirmation["url"])

    return eventually(get_url)


def press(harness: CoordinationHarness, url: str, button: str) -> None:
    assert harness.shop.client.post(f"{url}/{button}").status_code == 303


def read_outcome(harness: CoordinationHarness, order_id: str) -> Outcome:
    """Wait until an order's checkout has ended, and return its outcome."""
    harness.wait_for_status(order_id, "confirmed", "rejected", "cancelled")
    records, order = harness.settled_records(order_id), harness.order(order_id)
    assert order["payment_confirmation"] is None
    ((payment, _),), ((stock, _),), (((charge, amount, refunded),),) = (
        records[name] for name in ("payment", "stock", "charges")
    )
    kept_minor = amount - refunded if charge == "captured" else 0
    return Outcome(order["status"], order["reason"], payment, charge, stock, kept_minor)


def sign_webhook(
    harness: CoordinationHarness, order_id: str, *, secret: str = "", at: datetime | None = None
) -> dict[str, Any]:
    """Return the `content` and `headers` of a webhook that says that an order is paid. By default, it is valid."""
    ((payment_id,),) = harness.rows(
        "payment", "SELECT payment_id FROM payments WHERE transaction_id = $1", order_id
    )
    content = f'{{"type": "charge.captured", "data": {{"reference": "{payment_id}"}}}}'
    secret = secret or harness.platform.environment("psp")["DOCKYARD_PSP_WEBHOOK_SECRET"]
    webhook_id, at = fresh_key("msg"), at or SystemClock().now()
    headers = {
        "webhook-id": webhook_id,
        "webhook-timestamp": str(int(at.timestamp())),
        "webhook-signature": Webhook(secret).sign(webhook_id, at, content),
    }
    return {"content": content, "headers": headers}


def send_webhook(harness: CoordinationHarness, webhook: Mapping[str, Any]) -> httpx.Response:
    return harness.shop.client.post(harness.shop.url("payment", "/v1/webhooks/psp"), **webhook)
