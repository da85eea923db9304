"""An HTTP client for the end-to-end tests that seeds a platform and places orders on it."""

import secrets
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import httpx

from dockyard.auth.identity import OPERATOR
from dockyard.clock import SystemClock
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.polling import wait_until
from shop.scopes import STAFF
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

PRODUCTS = {"lamp": 4900, "rope": 250, "buoy": 15_000}
STOCK = 1_000_000
SERVED_ADDRESS = {
    "name": "Ada",
    "street": "Quay 1",
    "city": "Hamburg",
    "postcode": "20457",
    "zone": "DE",
}
UNSERVED_ADDRESS = SERVED_ADDRESS | {"zone": "AQ"}
REQUEST_TIMEOUT_SECONDS = 40.0


def fresh_key(prefix: str = "test") -> str:
    return f"{prefix}-{secrets.token_hex(8)}"


def psp_headers(platform: LocalPlatform) -> dict[str, str]:
    """Return the header with which the payment service calls the payment provider."""
    return {"X-API-Key": platform.environment("psp")["DOCKYARD_PSP_API_KEY"]}


def full_access_headers(platform: LocalPlatform, service: str) -> dict[str, str]:
    """Return the headers that allow every request to a service's public and admin API, as the user ada."""
    return platform.auth_headers("ada", STAFF, OPERATOR) | (
        psp_headers(platform) if service == "psp" else {}
    )


@dataclass(slots=True)
class PlatformClient:
    """An HTTP client that seeds a local platform, places orders on it and calls its services.

    `place` signs in as a customer without scopes. `get` and `post` sign in as ada with every scope, unless they are
    given other credentials: `shop.get("order", path, **shop.user("grace"))`, or `authorization=""` for none.
    `client` sends no credentials.
    """

    platform: LocalPlatform
    client: httpx.Client
    _users: dict[tuple[str, ...], dict[str, str]]

    def __init__(self, platform: LocalPlatform) -> None:
        self.platform = platform
        self.client = httpx.Client(timeout=REQUEST_TIMEOUT_SECONDS, trust_env=False)
        self._users = {}

    def user(self, subject: str, *scopes: str) -> dict[str, str]:
        """Return the `authorization` header of a user."""
        if (subject, *scopes) not in self._users:
            self._users[subject, *scopes] = self.platform.auth_headers(subject, *scopes)
        return self._users[subject, *scopes]

    def open(self) -> None:
        """Create the products and a carrier, and wait until the order service has received the prices.

        The wait places probe orders, which remain on the platform as rejected orders.
        """
        products = [
            {
                "sku": sku,
                "name": sku.title(),
                "price": {"minor_units": price, "currency": "EUR"},
                "on_hand": STOCK,
            }
            for sku, price in PRODUCTS.items()
        ]
        self.post("inventory", "/v1/products", {"products": products}).raise_for_status()
        carrier = {
            "carrier_id": "gull",
            "name": "Gull",
            "zones": [{"zone": "DE", "parcels_per_day": 100_000}],
        }
        self.post("shipping", "/v1/carriers", carrier).raise_for_status()
        assert wait_until(self._has_prices, SystemClock(), WAIT_TIMEOUT_SECONDS), (
            "the order service has no prices"
        )

    def _has_prices(self) -> bool:
        order = self.place(lines=dict.fromkeys(PRODUCTS, 1), ship_to=UNSERVED_ADDRESS).json()
        return bool(order.get("reason") == "zone-not-served")

    def close(self) -> None:
        self.client.close()

    def url(self, service: str, path: str) -> str:
        """Return the URL of a path on a service, or on one named replica of it."""
        return self.platform.processes[service].url + path

    def get(self, service: str, path: str, **headers: str) -> httpx.Response:
        return self.client.get(self.url(service, path), headers=self._headers(service, headers))

    def post(
        self, service: str, path: str, body: Any = None, *, key: str = "", **headers: str
    ) -> httpx.Response:
        all_headers = {"Idempotency-Key": key or fresh_key(), **self._headers(service, headers)}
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
        body = self.body(lines=lines, card=card, ship_to=ship_to, coordination=coordination)
        headers = self.user(customer) | headers
        return self.post(
            "order", "/v1/orders", body, key=key, prefer=f"wait={wait}" if wait else "", **headers
        )

    def body(
        self,
        *,
        lines: Mapping[str, int] | None = None,
        card: str = "tok_ok",
        ship_to: Mapping[str, str] | None = None,
        coordination: str = "orchestrated",
    ) -> dict[str, Any]:
        return {
            "coordination": coordination,
            "lines": [
                {"sku": sku, "quantity": quantity}
                for sku, quantity in (lines or {"lamp": 2}).items()
            ],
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

    def _headers(self, service: str, headers: Mapping[str, str]) -> dict[str, str]:
        credentials = (
            psp_headers(self.platform) if service == "psp" else self.user("ada", STAFF, OPERATOR)
        )
        named = {
            name.replace("_", "-").lower(): value
            for name, value in {**credentials, **headers}.items()
        }
        return {name: value for name, value in named.items() if value}


@contextmanager
def open_shop(platform: LocalPlatform) -> Iterator[PlatformClient]:
    shop = PlatformClient(platform)
    try:
        shop.open()
        yield shop
    finally:
        shop.close()
