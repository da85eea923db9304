"""The users of the running shop: a customer, and a member of staff. Both use only the public APIs."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import grpc
import httpx
import tenacity

from dockyard.testing import RunningSystem
from shop.scopes import STAFF

Json = dict[str, Any]

PRICE_MINOR = 4900
STOCK = 10
SERVED_ZONE = "DE"
UNSERVED_ZONE = "AQ"
ADDRESS = {
    "name": "Ada",
    "street": "Quay 1",
    "city": "Hamburg",
    "postcode": "20457",
    "zone": SERVED_ZONE,
}

# Only a failing test waits this long.
TIMEOUT_SECONDS = 60
WAIT = {"Prefer": f"wait={TIMEOUT_SECONDS}"}


@dataclass(frozen=True)
class Effects:
    """The effects of an order in inventory, payment and shipping."""

    units_taken: int
    units_sold: int
    charged_minor: int
    has_shipment: bool


NO_EFFECTS = Effects(units_taken=0, units_sold=0, charged_minor=0, has_shipment=False)
ONE_UNIT_SOLD = Effects(units_taken=1, units_sold=1, charged_minor=PRICE_MINOR, has_shipment=True)
ONE_UNIT_GIVEN = Effects(units_taken=1, units_sold=1, charged_minor=0, has_shipment=True)


def euros(minor_units: int) -> Json:
    return {"minor_units": minor_units, "currency": "EUR"}


def order_body(
    sku: str,
    *,
    quantity: int = 1,
    card: str = "tok_ok",
    zone: str = SERVED_ZONE,
    mode: str = "orchestrated",
) -> Json:
    """Return the body of a request that orders one product."""
    return {
        "lines": [{"sku": sku, "quantity": quantity}],
        "card_token": card,
        "ship_to": ADDRESS | {"zone": zone},
        "coordination": mode,
    }


def read_json(response: httpx.Response) -> Json:
    """Return the body of a response, which must be successful."""
    assert response.is_success, f"{response.status_code} from {response.url}: {response.text}"
    return dict(response.json())


def read_problem(response: httpx.Response, status: int) -> str:
    """Return the error code of a response, which must have this status."""
    assert response.status_code == status, f"{response.status_code}, not {status}: {response.text}"
    return str(response.json()["code"])


def wait_until(condition: Callable[[], object]) -> None:
    """Poll a condition until it is true. To wait for all work in flight, use `system.wait_until_settled`."""
    poll = tenacity.Retrying(
        retry=tenacity.retry_if_result(lambda result: not result),
        wait=tenacity.wait_fixed(0.1),
        stop=tenacity.stop_after_delay(TIMEOUT_SECONDS),
    )
    poll(condition)


class User:
    """A new user. Rate limits and idempotency keys are per user, so tests cannot affect each other through them."""

    def __init__(self, system: RunningSystem, *scopes: str) -> None:
        self.id = system.new_id("user")
        self._system = system
        self._scopes = scopes

    def http(self, service: str) -> httpx.Client:
        """Return a client for a service's REST API."""
        return self._system.http(service, user=self.id, scopes=self._scopes)

    def channel(self, service: str) -> grpc.Channel:
        """Return a channel to a service's gRPC API, for a `with` block. Pass `metadata` with each call."""
        address = self._system.platform.services[service].grpc_address
        return grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)])

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        """The user's token, as the metadata of a gRPC call."""
        return (("authorization", self.http("order").headers["Authorization"]),)

    def get_order(self, order_id: str) -> Json:
        return read_json(self.http("order").get(f"/v1/orders/{order_id}"))


class Customer(User):
    def start_order(self, body: Json) -> str:
        """Place an order, and return its id without waiting for the checkout."""
        order = read_json(self.http("order").post("/v1/orders", json=body))
        return str(order["order_id"])

    def order(self, body: Json) -> Json:
        """Place an order, and return it once it is decided or waits for its customer."""
        return read_json(self.http("order").post("/v1/orders", json=body, headers=WAIT))

    def wait_for_outcome(self, order_id: str) -> Json:
        """Return an order once it is no longer pending."""
        order: Json = {}

        # Keep this response, because the next one can come from a read model that lags.
        def is_decided() -> bool:
            nonlocal order
            order = self.get_order(order_id)
            return bool(order["status"] != "pending")

        wait_until(is_decided)
        return order

    def cancel(self, order_id: str, *, wait: bool = True) -> httpx.Response:
        path = f"/v1/orders/{order_id}/cancel"
        return self.http("order").post(path, json={"reason": "rain"}, headers=WAIT if wait else {})

    def answer_bank(self, order: Json, button: str) -> None:
        """Press `confirm` or `decline` on the 3-D Secure page of a waiting order."""
        browser = self._system.http("psp", user=None)
        response = browser.post(f"{order['payment_confirmation']['url']}/{button}")
        assert response.status_code == 303, response.text


class Staff(User):
    def __init__(self, system: RunningSystem) -> None:
        super().__init__(system, STAFF)

    def add_product(self, on_hand: int = STOCK, price_minor: int = PRICE_MINOR) -> str:
        """Create a product, and return its SKU."""
        sku = self._system.new_id("sku")
        product = {"sku": sku, "name": "Lamp", "price": euros(price_minor), "on_hand": on_hand}
        read_json(self.http("inventory").post("/v1/products", json={"products": [product]}))
        return sku

    def new_transaction_id(self) -> str:
        """Return an id for a direct call to a participant. An id in the form of `system.new_id` is a saga's."""
        return f"{self._system.new_id('sale')}-direct"

    def add_carrier(self, zone: str, parcels_per_day: int = 10_000) -> None:
        """Create or update the tests' carrier for a country. Use a country of your own to test its capacity."""
        zones = [{"zone": zone, "parcels_per_day": parcels_per_day}]
        carrier = {"carrier_id": f"test-{zone}", "name": "Test Parcels", "zones": zones}
        read_json(self.http("shipping").post("/v1/carriers", json=carrier))

    def get_product(self, sku: str) -> Json:
        return read_json(self.http("inventory").get(f"/v1/products/{sku}"))

    def get_charged_minor(self, customer_id: str) -> int:
        """Return a customer's charges minus refunds. A customer without payments has no account."""
        response = self.http("payment").get(f"/v1/accounts/{customer_id}")
        if response.status_code == 404:
            return 0
        return int(read_json(response)["charged"]["minor_units"])

    def find_shipment(self, order_id: str) -> Json | None:
        response = self.http("shipping").get(f"/v1/transactions/{order_id}/shipment")
        return None if response.status_code == 404 else read_json(response)

    def dispatch(self, order_id: str) -> None:
        """Wait until shipping knows that an order is confirmed, and hand its parcel to the carrier."""
        self._system.wait_until_settled()
        shipment = self.find_shipment(order_id)
        assert shipment, f"{order_id} has no shipment"
        read_json(self.http("shipping").post(f"/v1/shipments/{shipment['shipment_id']}/dispatch"))

    def audit_order(self, order_id: str) -> Effects:
        """Wait until the system has settled and passes the audit, and return an order's effects.

        The order must be the only one of its customer and of its first product.
        """
        self._system.audit()

        order = self.get_order(order_id)
        product = self.get_product(order["lines"][0]["sku"])
        shipment = self.find_shipment(order_id)

        return Effects(
            units_taken=product["received"] - product["on_hand"],
            units_sold=product["sold"],
            charged_minor=self.get_charged_minor(order["customer_id"]),
            has_shipment=shipment is not None and shipment["status"] != "cancelled",
        )


@contextmanager
def order_being_charged(system: RunningSystem, customer: Customer, body: Json) -> Iterator[str]:
    """Place an order, and yield its id while the payment provider delays the response to its charge."""
    provider = system.http("psp", admin=True)
    delay = {"seconds": TIMEOUT_SECONDS, "delay_seconds": TIMEOUT_SECONDS}
    provider.put("/v1/fault", json=delay).raise_for_status()

    try:
        order_id = customer.start_order(body)
        query = "SELECT status FROM payments WHERE transaction_id = :order_id"
        wait_until(lambda: system.query("payment", query, order_id=order_id))
        yield order_id
    finally:
        provider.delete("/v1/fault").raise_for_status()
