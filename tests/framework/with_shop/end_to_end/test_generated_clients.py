"""Tests that Python clients generated from the OpenAPI documents can call every service."""

import json
import subprocess
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from tests.support.platform_client import PlatformClient, fresh_key, full_access_headers
from tests.support.waiting import eventually

GENERATOR = Path(sys.prefix, "generator/bin/openapi-python-client")
pytestmark = [
    pytest.mark.sweep,
    pytest.mark.xdist_group("clients"),
    pytest.mark.skipif(not GENERATOR.exists(), reason="the client generator is not installed"),
]


class GeneratedOpenApiClient:
    """A test wrapper that calls the operations and builds the models of a generated OpenAPI client by name."""

    def __init__(self, package: str, url: str, headers: dict[str, str]) -> None:
        self._package = package
        self._client = import_module(f"{package}.client").Client(
            base_url=url, headers=headers, timeout=40
        )

    def call(self, tag: str, operation: str, **arguments: Any) -> tuple[int, Any]:
        """Call an API operation through the generated client, and return the status code and parsed body."""
        response = import_module(f"{self._package}.api.{tag}.{operation}").sync_detailed(
            client=self._client, **arguments
        )
        return response.status_code, response.parsed

    def write(self, tag: str, operation: str, **arguments: Any) -> tuple[int, Any]:
        return self.call(tag, operation, idempotency_key=fresh_key(), **arguments)

    def model(self, name: str, value: dict[str, Any]) -> Any:
        return getattr(import_module(f"{self._package}.models"), name).from_dict(value)

    def close(self) -> None:
        self._client.get_httpx_client().close()


@pytest.fixture(scope="module")
def clients(
    shop: PlatformClient, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[str, GeneratedOpenApiClient]]:
    """Generate and yield an OpenAPI client for every public and admin API. A generator warning fails the test."""
    directory = tmp_path_factory.mktemp("clients")
    config = directory / "config.json"
    config.write_text(json.dumps({"post_hooks": []}))
    urls = {
        **shop.platform.urls,
        **{f"{name}_admin": url for name, url in shop.platform.admin_urls.items()},
    }
    for service, url in urls.items():
        document = directory / f"{service}.json"
        document.write_bytes(shop.client.get(f"{url}/openapi.json").content)
        paths = (
            "--path",
            document,
            "--config",
            config,
            "--output-path",
            directory / f"{service}_client",
        )
        result = subprocess.run(
            [GENERATOR, "generate", *paths, "--meta", "none", "--fail-on-warning"],
            capture_output=True,
            text=True,
            check=False,
        )
        assert result.returncode == 0, result.stdout + result.stderr
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(directory)
        staff = {service: full_access_headers(shop.platform, service) for service in urls}
        credentials = staff | {"order": shop.user("generated")}
        by_service = {
            service: GeneratedOpenApiClient(f"{service}_client", url, credentials[service])
            for service, url in urls.items()
        }
        yield by_service
        for client in by_service.values():
            client.close()


def test_an_order_is_placed_read_listed_and_cancelled(
    shop: PlatformClient, clients: dict[str, GeneratedOpenApiClient]
) -> None:
    order = clients["order"]
    body = order.model("OrderIn", shop.body())
    status, placed = order.write("orders", "place_order", body=body, prefer="wait=20")
    assert (status, placed.status.value, placed.total.minor_units) == (201, "confirmed", 9800)

    shop.wait_for_status(placed.order_id, "confirmed")
    status, read = order.call("orders", "get_order", order_id=placed.order_id)
    assert (status, read.order_id, read.placed_at) == (200, placed.order_id, placed.placed_at)

    # A single order is read from its events while the read model lags. A list is not.
    def is_listed() -> None:
        _, page = order.call("orders", "list_orders")
        assert [item.order_id for item in page.orders] == [placed.order_id]

    eventually(is_listed)

    status, cancelled = order.write(
        "orders", "cancel_order", order_id=placed.order_id, prefer="wait=20"
    )
    assert (status, cancelled.status.value) == (200, "cancelled")


def test_an_error_is_parsed_as_a_problem_with_its_code(
    clients: dict[str, GeneratedOpenApiClient],
) -> None:
    status, problem = clients["order"].call("orders", "get_order", order_id="ord_unknown")
    assert (status, problem.code) == (404, "not-found")


def test_products_are_created_and_listed(clients: dict[str, GeneratedOpenApiClient]) -> None:
    inventory = clients["inventory"]
    oar = {
        "sku": "oar",
        "name": "Oar",
        "price": {"minor_units": 3500, "currency": "EUR"},
        "on_hand": 7,
    }
    status, result = inventory.write(
        "inventory",
        "create_products",
        body=inventory.model("CreateProductsIn", {"products": [oar]}),
    )
    assert (status, [item.on_hand for item in result.products]) == (201, [7])
    status, page = inventory.call("inventory", "list_products", sku=["oar"])
    assert (status, [item.price.minor_units for item in page.products]) == (200, [3500])


def test_carriers_are_created_and_listed(clients: dict[str, GeneratedOpenApiClient]) -> None:
    shipping = clients["shipping"]
    tern = {"carrier_id": "tern", "name": "Tern", "zones": [{"zone": "IS", "parcels_per_day": 3}]}
    assert (
        shipping.write("shipping", "create_carrier", body=shipping.model("CarrierIn", tern))[0]
        == 201
    )
    status, page = shipping.call("shipping", "list_carriers")
    assert status == 200 and "tern" in {item.carrier_id for item in page.carriers}


def test_an_account_is_opened_and_read(clients: dict[str, GeneratedOpenApiClient]) -> None:
    payment = clients["payment"]
    grace = payment.model("AccountIn", {"account_id": "grace", "name": "Grace"})
    assert payment.write("payment", "open_account", body=grace)[0] == 201
    status, account = payment.call("payment", "get_account", account_id="grace")
    assert (status, account.name, account.charged.minor_units) == (200, "Grace", 0)


def test_charges_are_listed(clients: dict[str, GeneratedOpenApiClient]) -> None:
    psp = clients["psp"]
    status, page = psp.call("payment_provider", "list_charges", page_size=1)
    assert (status, len(page.charges)) == (200, 1)
