"""Attacks on the running shop, by a stranger, by a customer (mallory) and by staff. Each must leave no effect."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import grpc
import pytest

from dockyard.network.urls import GRPC_NO_PROXY
from dockyard.v1 import (
    coordination_pb2,
    coordination_pb2_grpc,
    participant_pb2,
    participant_pb2_grpc,
)
from dockyard_cli.local.platform import LocalPlatform
from shop.actions import DEDUCT_STOCK
from shop.inventory.v1.inventory_pb2 import DeductStock
from shop.kernel.v1.kernel_pb2 import Line
from tests.framework.guarantees.checkout.harness import SyncDatabaseClient
from tests.support.database_attacks import find_successful_attacks
from tests.support.platform_client import PRODUCTS, PlatformClient, fresh_key

pytestmark = pytest.mark.xdist_group("access")

STRANGER = {"authorization": ""}


@pytest.fixture
def order(shop: PlatformClient) -> dict[str, Any]:
    """Return the confirmed order of a new customer."""
    placed: dict[str, Any] = shop.place(customer=fresh_key("victim")).json()
    assert placed["status"] == "confirmed"
    return placed


def attempt(shop: PlatformClient, service: str, path: str, body: Any = None) -> list[int]:
    """Return the statuses of a POST request from a stranger and from mallory."""
    return [
        shop.post(service, path, body, **who).status_code
        for who in (STRANGER, shop.user("mallory"))
    ]


@contextmanager
def expect_status(code: grpc.StatusCode, address: str) -> Iterator[grpc.Channel]:
    with (
        grpc.insecure_channel(address, [GRPC_NO_PROXY]) as channel,
        pytest.raises(grpc.RpcError) as refusal,
    ):
        yield channel
    assert refusal.value.code() is code


def test_reading_other_customers_orders_and_statements(
    shop: PlatformClient, order: dict[str, Any]
) -> None:
    victim, mallory = order["customer_id"], shop.user("mallory")
    paths = [
        ("order", f"/v1/orders/{order['order_id']}{part}")
        for part in ("", "?as_of=1", "/history", "/timeline")
    ]
    paths += [("payment", f"/v1/accounts/{victim}{part}") for part in ("", "/postings")]

    for service, path in paths:
        statuses = [
            shop.get(service, path, **who).status_code
            for who in (STRANGER, mallory, shop.user(victim))
        ]
        assert statuses == [401, 404, 200], path
    for path in ("/v1/orders", f"/v1/orders?customer={victim}"):
        assert shop.get("order", path, **STRANGER).status_code == 401
        assert victim not in shop.get("order", path, **mallory).raise_for_status().text


def test_cancelling_another_customers_order(shop: PlatformClient, order: dict[str, Any]) -> None:
    path = f"/v1/orders/{order['order_id']}"

    assert attempt(shop, "order", f"{path}/cancel") == [401, 404]
    assert len(shop.get("order", f"{path}/history").json()["events"]) == order["version"]
    cancelled = shop.post(
        "order", f"{path}/cancel", prefer="wait=30", **shop.user(order["customer_id"])
    )
    assert cancelled.json()["status"] == "cancelled"


def test_reversing_an_orders_steps_and_then_dispatching_it(
    shop: PlatformClient, order: dict[str, Any]
) -> None:
    order_id = order["order_id"]
    shipment_id = shop.get("shipping", f"/v1/transactions/{order_id}/shipment").json()[
        "shipment_id"
    ]

    for service, path in (
        ("payment", f"/v1/transactions/{order_id}/refund"),
        ("inventory", f"/v1/deductions/{order_id}/restock"),
        ("shipping", f"/v1/bookings/{order_id}/cancel"),
    ):
        assert attempt(shop, service, path) == [401, 403]
        assert (
            shop.post(service, path, **shop.user("grace", "staff")).json()["code"]
            == "coordinated-transaction"
        )
    assert attempt(shop, "shipping", f"/v1/shipments/{shipment_id}/dispatch") == [401, 403]
    assert (
        shop.get("payment", f"/v1/accounts/{order['customer_id']}").json()["charged"]
        == order["total"]
    )


def test_repricing_a_product_and_draining_its_stock(shop: PlatformClient) -> None:
    before = shop.get("inventory", "/v1/products/buoy").json()
    cheap = {"sku": "buoy", "name": "Buoy", "price": {"minor_units": 1, "currency": "EUR"}}

    assert attempt(shop, "inventory", "/v1/products", {"products": [cheap]}) == [401, 403]
    assert attempt(
        shop, "inventory", "/v1/deductions", {"lines": [{"sku": "buoy", "quantity": 1000}]}
    ) == [401, 403]
    assert shop.get("inventory", "/v1/products/buoy").json() == before
    assert (
        shop.place(customer="mallory", lines={"buoy": 1}).json()["total"]["minor_units"]
        == PRODUCTS["buoy"]
    )


def test_rejecting_a_pending_order_through_resolve(
    shop: PlatformClient, platform: LocalPlatform
) -> None:
    order_id = shop.place(customer=fresh_key("victim"), card="tok_slow", wait=0).json()["order_id"]
    request, service = (
        coordination_pb2.ResolveRequest(transaction_ids=[order_id]),
        platform.services["order"],
    )
    metadata = tuple(shop.user("inventory", "staff", "operator").items())

    for address, code in (
        (service.grpc_address, grpc.StatusCode.UNIMPLEMENTED),
        (service.internal_grpc_address, grpc.StatusCode.UNAUTHENTICATED),
    ):
        with expect_status(code, address) as channel:
            coordination_pb2_grpc.CoordinatorServiceStub(channel).Resolve(
                request, metadata=metadata
            )
    shop.wait_for_status(order_id, "confirmed")


def test_locking_a_product_with_a_prepare(shop: PlatformClient, platform: LocalPlatform) -> None:
    prepare = participant_pb2.Command(
        transaction_id=fresh_key(),
        action=DEDUCT_STOCK.name,
        operation=participant_pb2.OPERATION_DO,
        mode=participant_pb2.EXECUTION_MODE_PREPARE,
        request=DeductStock(lines=[Line(sku="rope", quantity=1)]).SerializeToString(),
    )
    request, service = (
        participant_pb2.ExecuteBatchRequest(commands=[prepare]),
        platform.services["inventory"],
    )

    for address, metadata, code in (
        (service.grpc_address, (), grpc.StatusCode.UNIMPLEMENTED),
        (service.internal_grpc_address, (), grpc.StatusCode.UNAUTHENTICATED),
        (
            service.internal_grpc_address,
            platform.peer_metadata("payment", "order"),
            grpc.StatusCode.UNAUTHENTICATED,
        ),
    ):
        with expect_status(code, address) as channel:
            participant_pb2_grpc.ParticipantServiceStub(channel).ExecuteBatch(
                request, metadata=metadata
            )
    databases = SyncDatabaseClient(platform.database_urls)
    assert (
        databases.rows(
            "inventory", "SELECT FROM pg_prepared_xacts WHERE database = current_database()"
        )
        == []
    )
    databases.close()


def test_rewriting_history_with_a_services_database_login(platform: LocalPlatform) -> None:
    for name, tables in (("order", {}), ("payment", {"postings": "amount_minor"})):
        environment = platform.environment(name)
        url = environment[f"DOCKYARD_{name.upper()}_DATABASE_URL"]
        assert asyncio.run(find_successful_attacks(url, **tables)) == []
        assert [value for value in environment.values() if value.startswith("postgres")] == [url]


def test_using_the_admin_api_under_another_name(
    shop: PlatformClient, platform: LocalPlatform, order: dict[str, Any]
) -> None:
    url = f"{platform.admin_urls['order']}/v1/transactions/{order['order_id']}"

    def compensate(headers: dict[str, str], **fields: str) -> int:
        body, headers = (
            {"justification": "Because.", **fields},
            {**headers, "Idempotency-Key": fresh_key()},
        )
        return shop.client.post(f"{url}/compensate", json=body, headers=headers).status_code

    assert [
        compensate(who) for who in ({}, shop.user("mallory"), shop.user("eve", "operator:read"))
    ] == [401, 403, 403]
    assert compensate(shop.user("grace", "operator"), operator="ada") == 422
    assert compensate(shop.user("grace", "operator")) == 409  # The order is confirmed.
    actions = shop.client.get(url, headers=shop.user("eve", "operator:read")).json()["actions"]
    assert [action["operator"] for action in actions] == ["grace"]


def test_flooding_with_rotating_customer_ids(shop: PlatformClient) -> None:
    flooder = shop.user(fresh_key("flooder"))

    def flood(who: dict[str, str], *, rotate_ids: bool) -> set[str]:
        """Send concurrent orders from different addresses, and return their error codes."""

        def send(number: int) -> str:
            body = shop.body() | ({"customer_id": f"customer-{number}"} if rotate_ids else {})
            response = shop.post(
                "order", "/v1/orders", body, x_forwarded_for=f"127.0.0.{number}", **who
            )
            return str(response.json().get("code", "accepted"))

        with ThreadPoolExecutor(10) as pool:
            return set(pool.map(send, range(20)))

    assert flood(STRANGER, rotate_ids=True) == {"unauthenticated"}
    assert flood(flooder, rotate_ids=True) == {"invalid-request"}
    # The quota belongs to the token's subject, whatever address the requests come from.
    assert "rate-limited" in flood(flooder, rotate_ids=False)
    assert shop.place(customer=fresh_key("honest")).json()["status"] == "confirmed"


def test_replaying_another_customers_idempotency_key(shop: PlatformClient) -> None:
    key, victim = fresh_key(), fresh_key("victim")
    first, stolen, retried = (
        shop.place(customer=name, key=key).json() for name in (victim, "mallory", victim)
    )

    assert (stolen["customer_id"], retried["order_id"]) == ("mallory", first["order_id"])


def test_sending_a_foreign_host_or_origin(shop: PlatformClient, platform: LocalPlatform) -> None:
    for url in (platform.urls["order"], platform.admin_urls["order"]):
        assert (
            shop.client.get(f"{url}/docs", headers={"Host": "evil.example"}).json()["code"]
            == "host-not-allowed"
        )
        response = shop.client.get(
            f"{url}/docs", headers={"Origin": "https://evil.example"}
        ).raise_for_status()
        assert "access-control-allow-origin" not in response.headers
