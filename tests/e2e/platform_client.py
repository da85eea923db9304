"""An HTTP client for the end-to-end tests that seeds a platform and places orders on it."""

import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import httpx

from dockyard.runtime.clock import SystemClock
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.polling import wait_until
from tests.waiting import WAIT_TIMEOUT_SECONDS

PRODUCTS = {"lamp": 4900, "rope": 250, "buoy": 15_000}
STOCK = 1_000_000
SERVED_ADDRESS = {"name": "Ada", "street": "Quay 1", "city": "Hamburg", "postcode": "20457", "zone": "DE"}
UNSERVED_ADDRESS = SERVED_ADDRESS | {"zone": "AQ"}
REQUEST_TIMEOUT_SECONDS = 40.0


def fresh_key(prefix: str = "test") -> str:
    return f"{prefix}-{secrets.token_hex(8)}"


@dataclass(slots=True)
class PlatformClient:
    """An HTTP client that seeds a local platform, places orders on it and calls its services."""

    platform: LocalPlatform
    client: httpx.Client

    def __init__(self, platform: LocalPlatform) -> None:
        self.platform = platform
        self.client = httpx.Client(timeout=REQUEST_TIMEOUT_SECONDS, trust_env=False)

    def open(self) -> None:
        """Create the products and a carrier, and wait until the order service has received the prices.

        The wait places probe orders, which remain on the platform as rejected orders.
        """
        products = [
            {"sku": sku, "name": sku.title(), "price": {"minor_units": price, "currency": "EUR"}, "on_hand": STOCK}
            for sku, price in PRODUCTS.items()
        ]
        self.post("inventory", "/v1/products", {"products": products}).raise_for_status()
        carrier = {"carrier_id": "gull", "name": "Gull", "zones": [{"zone": "DE", "parcels_per_day": 100_000}]}
        self.post("shipping", "/v1/carriers", carrier).raise_for_status()
        assert wait_until(self._has_prices, SystemClock(), WAIT_TIMEOUT_SECONDS), "the order service has no prices"

    def _has_prices(self) -> bool:
        order = self.place(lines=dict.fromkeys(PRODUCTS, 1), ship_to=UNSERVED_ADDRESS).json()
        return bool(order.get("reason") == "zone-not-served")

    def close(self) -> None:
        self.client.close()

    def url(self, service: str, path: str) -> str:
        """Return the URL of a path on a service, or on one named replica of it."""
        return self.platform.processes[service].url + path

    def get(self, service: str, path: str, **headers: str) -> httpx.Response:
        return self.client.get(self.url(service, path), headers=_headers(headers))

    def post(self, service: str, path: str, body: Any = None, *, key: str = "", **headers: str) -> httpx.Response:
        all_headers = {"Idempotency-Key": key or fresh_key(), **_headers(headers)}
        return self.client.post(self.url(service, path), json=body, headers=all_headers)

    def place(
        self,
        *,
        lines: Mapping[str, int] | None = None,
        card: str = "tok_ok",
        ship_to: Mapping[str, str] | None = None,
        customer: str = "ada",
        coordination: str = "orchestrated",
        key: str = "",
        wait: int = 20,
        **headers: str,
    ) -> httpx.Response:
        body = self.body(lines=lines, card=card, ship_to=ship_to, customer=customer, coordination=coordination)
        return self.post("order", "/v1/orders", body, key=key, prefer=f"wait={wait}" if wait else "", **headers)

    def body(
        self,
        *,
        lines: Mapping[str, int] | None = None,
        card: str = "tok_ok",
        ship_to: Mapping[str, str] | None = None,
        customer: str = "ada",
        coordination: str = "orchestrated",
    ) -> dict[str, Any]:
        return {
            "customer_id": customer,
            "coordination": coordination,
            "lines": [{"sku": sku, "quantity": quantity} for sku, quantity in (lines or {"lamp": 2}).items()],
            "card_token": card,
            "ship_to": dict(ship_to or SERVED_ADDRESS),
        }

    def wait_for_status(self, order_id: str, status: str) -> dict[str, Any]:
        """Poll an order over HTTP until it has `status`, and return the order. Fail the test on a timeout."""
        order: dict[str, Any] = {}

        def has_status() -> bool:
            order.update(self.get("order", f"/v1/orders/{order_id}").json())
            return bool(order["status"] == status)

        assert wait_until(has_status, SystemClock(), WAIT_TIMEOUT_SECONDS), (
            f"{order_id} is {order['status']}, not {status}"
        )
        return order


def _headers(headers: Mapping[str, str]) -> dict[str, str]:
    return {name.replace("_", "-"): value for name, value in headers.items() if value}
