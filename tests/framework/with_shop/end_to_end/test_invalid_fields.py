"""Tests that the shop's REST and gRPC APIs name the whole path of a field that their own code refuses."""

from importlib import import_module
from typing import Any

import grpc
import pytest
from google.protobuf import json_format, message_factory
from google.rpc import error_details_pb2, status_pb2

from dockyard.grpc.errors import STATUS_DETAILS_KEY
from tests.support.platform_client import (
    SERVED_ADDRESS,
    PlatformClient,
    fresh_key,
    full_access_headers,
)
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.xdist_group("shared-platform")

LAMP = {"sku": "lamp", "quantity": 1}
ORDER = {"lines": [LAMP], "card_token": "tok_ok", "ship_to": SERVED_ADDRESS}
PRICE = {"minor_units": 1, "currency": "EUR"}
PRODUCT = {"sku": "anvil", "name": "Anvil", "price": PRICE}
GERMANY, USA = {"zone": "DE", "parcels_per_day": 1}, {"zone": "US", "parcels_per_day": 1}
CARRIER = {"carrier_id": "auk", "name": "Auk", "zones": [GERMANY]}
NO_ZONE = {**SERVED_ADDRESS, "zone": ""}
KEY, TRANSACTION = {"idempotency_key": "invalid"}, {"transaction_id": "invalid"}


def find_method(service: str, name: str) -> Any:
    stubs = import_module(f"shop.{service}.v1.{service}_pb2")
    return stubs.DESCRIPTOR.services_by_name[f"{service.title()}Service"].methods_by_name[name]


@pytest.mark.parametrize(
    ("service", "target", "arguments", "pointer"),
    [
        ("order", "/v1/orders", {"json": ORDER | {"lines": [LAMP, LAMP]}}, "/body/lines/1/sku"),
        ("order", "/v1/orders", {"json": ORDER | {"coordination": "magic"}}, "/body/coordination"),
        ("order", "/v1/orders/ord_1?as_of=yesterday", {}, "/query/as_of"),
        ("order", "/v1/orders?page_token=AA", {}, "/query/page_token"),
        ("order", "/v1/orders", {"headers": {"Dockyard-After": "x"}}, "/header/Dockyard-After"),
        (
            "order",
            "/v1/orders",
            {"headers": {"Dockyard-After": "9" * 14}},
            "/header/Dockyard-After",
        ),
        (
            "inventory",
            "/v1/products",
            {"json": {"products": [PRODUCT, PRODUCT]}},
            "/body/products/1/sku",
        ),
        ("inventory", "/v1/deductions", {"json": {"lines": [LAMP, LAMP]}}, "/body/lines/1/sku"),
        (
            "shipping",
            "/v1/carriers",
            {"json": CARRIER | {"zones": [USA, USA, GERMANY]}},
            "/body/zones/1/zone",
        ),
        ("payment", "/v1/accounts/ada/postings?page_token=AA", {}, "/query/page_token"),
    ],
)
def test_rest_responds_with_422_and_a_pointer(
    shop: PlatformClient, service: str, target: str, arguments: dict[str, Any], pointer: str
) -> None:
    body = arguments.get("json")
    headers = full_access_headers(shop.platform, service) | {"Idempotency-Key": fresh_key()}
    headers |= arguments.get("headers", {})

    response = shop.client.request(
        "POST" if body else "GET", shop.url(service, target), json=body, headers=headers
    )

    assert response.status_code == 422, response.text
    assert [error["pointer"] for error in response.json()["errors"]] == [pointer]


@pytest.mark.parametrize(
    ("service", "method_name", "fields", "path"),
    [
        ("order", "PlaceOrder", KEY | ORDER | {"ship_to": NO_ZONE}, "ship_to.zone"),
        ("order", "PlaceOrder", KEY | ORDER | {"lines": [{"sku": "lamp"}]}, "lines.0.quantity"),
        ("order", "PlaceOrder", KEY | ORDER | {"lines": [LAMP, {"quantity": 1}]}, "lines.1.sku"),
        ("order", "GetOrder", {"order_id": "ord_1", "version": 0}, "version"),
        ("order", "ListOrders", {"page_size": -1}, "page_size"),
        ("order", "ListOrders", {"after": "9" * 14}, "after"),
        (
            "inventory",
            "CreateProducts",
            KEY | {"products": [PRODUCT | {"name": ""}]},
            "products.0.name",
        ),
        (
            "inventory",
            "CreateProducts",
            KEY | {"products": [PRODUCT | {"price": {}}]},
            "products.0.price.currency",
        ),
        (
            "inventory",
            "DeductStock",
            TRANSACTION | {"lines": [{"sku": "lamp"}]},
            "lines.0.quantity",
        ),
        ("shipping", "BookShipment", TRANSACTION | {"address": NO_ZONE}, "address.zone"),
        (
            "shipping",
            "CreateCarrier",
            KEY | {"carrier": CARRIER | {"zones": [USA, {}]}},
            "carrier.zones.1.zone",
        ),
        (
            "payment",
            "Charge",
            TRANSACTION | {"account_id": "ada", "card_token": "tok_ok"},
            "amount.currency",
        ),
        ("payment", "Charge", TRANSACTION | {"amount": {"currency": "EUR"}}, "amount.minor_units"),
        (
            "cart",
            "CheckoutCart",
            {"cart_id": "home", "card_token": "tok_ok", "ship_to": NO_ZONE},
            "ship_to.zone",
        ),
    ],
)
async def test_grpc_names_the_whole_path(
    shop: PlatformClient, service: str, method_name: str, fields: dict[str, Any], path: str
) -> None:
    method = find_method(service, method_name)
    request = json_format.ParseDict(fields, message_factory.GetMessageClass(method.input_type)())
    metadata = tuple(full_access_headers(shop.platform, service).items())

    async with grpc.aio.insecure_channel(shop.platform.services[service].grpc_address) as channel:
        call: Any = channel.unary_unary(f"/{method.containing_service.full_name}/{method_name}")
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await call(request.SerializeToString(), metadata=metadata, timeout=WAIT_TIMEOUT_SECONDS)

    trailers: Any = raised.value.trailing_metadata()
    status = status_pb2.Status.FromString(trailers[STATUS_DETAILS_KEY])
    bad_request = error_details_pb2.BadRequest()
    assert any(detail.Unpack(bad_request) for detail in status.details), status.message
    assert [violation.field for violation in bad_request.field_violations] == [path]
    assert status.message.startswith(f"{path} ")
