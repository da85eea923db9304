"""Tests that an erasure leaves a customer's name and street nowhere in the shop, even after crashes (G16)."""

import asyncio
import json
import secrets
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

import asyncpg
import grpc
import pytest

import order.checkout.coordinator  # noqa: F401  (it declares the last step of ERASURE)
from dockyard.context.framework_context import commit_failpoints
from dockyard.erasure.eraser import erasure_failpoints
from dockyard.saga.declaration.builder import compile_saga
from dockyard.testing import RunningSystem
from dockyard_cli import EXIT_PENDING
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from order.domain import COORDINATIONS, ORCHESTRATED
from order.erasure_saga import ERASURE
from shop.order.v1 import erasure_pb2, erasure_pb2_grpc
from shop.service_names import PARTICIPANTS, SERVICE_NAMES
from tests.support.checkout_event_helpers import make_event
from tests.support.coordination_modes import ALL_MODES, CHOREOGRAPHED
from tests.support.event_delivery import insert_into_outbox
from tests.support.platform_client import SERVED_ADDRESS, PlatformClient, open_shop
from tests.support.platform_commands import dockyard
from tests.support.platform_factory import PlatformFactory
from tests.support.running_service import rows
from tests.support.shop_system import SHOP
from tests.support.shop_topics import get_choreography
from tests.support.stored_text import keys_with, tables_with
from tests.support.temp_databases import change_schema
from tests.support.trace_collector import LocalTraceCollector, collecting
from tests.support.waiting import eventually

pytestmark = pytest.mark.xdist_group("erasure")

# The mode that spreads the address furthest.
WIDEST_MODE = CHOREOGRAPHED
OPERATOR_REASON: dict[str, Any] = {
    "justification": "a test",
    "evidence": "the order has no shipment",
}


@dataclass
class Customer:
    """A customer whose name and street contain a text that nothing else has."""

    shop: PlatformClient
    id: str = field(default_factory=lambda: f"customer-{secrets.token_hex(4)}")
    marker: str = field(default_factory=lambda: secrets.token_hex(12))

    def place(self, coordination: str, **options: Any) -> dict[str, Any]:
        address = SERVED_ADDRESS | {
            "name": f"Name {self.marker}",
            "street": f"Street {self.marker}",
        }
        response = self.shop.place(
            customer=self.id, coordination=coordination, ship_to=address, **options
        )
        return dict(response.raise_for_status().json())

    def cancel(self, order_id: str) -> None:
        self.shop.post(
            "order", f"/v1/orders/{order_id}/cancel", **self.shop.user(self.id)
        ).raise_for_status()
        self.shop.wait_for_status(order_id, "cancelled")

    def ship(self, order_id: str) -> None:
        def dispatch() -> None:
            shipment_id = self.shop.get("shipping", f"/v1/transactions/{order_id}/shipment").json()[
                "shipment_id"
            ]
            assert self.shop.post("shipping", f"/v1/shipments/{shipment_id}/dispatch").is_success

        eventually(dispatch)
        self.shop.wait_for_status(order_id, "shipped")

    def open_account_and_cart(self) -> None:
        self.shop.post(
            "payment", "/v1/accounts", {"account_id": self.id, "name": self.marker}
        ).raise_for_status()
        edits = {"edits": [{"device": self.marker, "seen": {}, "sku": "lamp", "quantity": 1}]}
        self.shop.post(
            "cart", "/v1/carts/home/edits", edits, **self.shop.user(self.id)
        ).raise_for_status()

    def erase(self, wait: int = 0) -> dict[str, Any]:
        headers = self.shop.user(self.id) | {"Prefer": f"wait={wait}"}
        response = self.shop.client.delete(
            self.shop.url("order", "/v1/customers/me"), headers=headers
        )
        return dict(response.raise_for_status().json())

    def places(self) -> set[str]:
        """Return the tables, Redis keys and logs in which the marker is readable."""
        platform = self.shop.platform
        found = keys_with(platform.redis_url, self.marker)
        for service, url in platform.database_urls.items():
            found |= {f"{service}.{table}" for table in asyncio.run(tables_with(url, self.marker))}
        logs = [*platform.home.logs.iterdir(), *platform.home.path.parent.glob("*.log")]
        return found | {log.name for log in logs if self.marker in log.read_text(errors="replace")}


@pytest.fixture(scope="module")
def spans() -> Iterator[LocalTraceCollector]:
    with collecting() as spans:
        yield spans


@pytest.fixture(scope="module")
def platform(
    start_platform: PlatformFactory, spans: LocalTraceCollector
) -> Iterator[LocalPlatform]:
    options = PlatformOptions(otlp_endpoint=spans.endpoint, fast_restarts=True)
    for name in SERVICE_NAMES:
        settings: dict[str, Any] = {"recovery_min_age_seconds": 1, "recovery_interval_seconds": 1}
        options = options.with_settings(
            name, log_level="DEBUG", shutdown_delay_seconds=0, **settings
        )
    with start_platform(options.with_settings("order", coordination_modes=ALL_MODES)) as platform:
        yield platform


@pytest.fixture(scope="module")
def shop(platform: LocalPlatform) -> Iterator[PlatformClient]:
    with open_shop(platform) as shop:
        yield shop


@pytest.fixture
def system(platform: LocalPlatform) -> Iterator[RunningSystem]:
    with ExitStack() as stack:
        yield RunningSystem(SHOP, platform, stack)


def run_sql(platform: LocalPlatform, service: str, statement: str) -> list[tuple[Any, ...]]:
    return asyncio.run(rows(platform.database_urls[service], statement))


def list_dead_letters(system: RunningSystem) -> dict[str, str]:
    """Return the id of each of shipping's dead letters, by its order."""
    messages = (
        system.http("shipping", admin=True)
        .get("/v1/messages", params={"state": "dead-lettered"})
        .json()
    )
    return {message["subject"]: message["message_id"] for message in messages["messages"]}


def skip_dead_letter(system: RunningSystem, order_id: str) -> None:
    path = f"/v1/messages/{list_dead_letters(system)[order_id]}/skip"
    system.http("shipping", admin=True).post(path, json=OPERATOR_REASON).raise_for_status()


async def publish_abort(platform: LocalPlatform, order_id: str) -> None:
    connection = await asyncpg.connect(platform.database_urls["order"])
    try:
        aborted = get_choreography().aborted(code="aborted-by-operator", message="")
        await insert_into_outbox(connection, make_event(order_id, aborted))
    finally:
        await connection.close()


def place_failing_orders(customer: Customer, system: RunningSystem) -> str:
    """Leave the address in a dead letter, whose order is returned, and skip another one.

    The bookings violate a constraint, so PostgreSQL's errors quote the address too.
    """
    system.wait_until_settled()
    asyncio.run(
        change_schema(
            system.platform,
            "shipping",
            "ALTER TABLE shipments ADD CONSTRAINT no CHECK (false) NOT VALID",
        )
    )
    modes = (ORCHESTRATED, CHOREOGRAPHED, CHOREOGRAPHED)
    retried, skipped, closed = (customer.place(mode, wait=0)["order_id"] for mode in modes)

    def has_dead_letters() -> None:
        assert list_dead_letters(system).keys() == {skipped, closed}

    eventually(has_dead_letters)
    skip_dead_letter(system, skipped)
    for order_id in (retried, skipped):
        customer.cancel(order_id)

    # An abort would replace the dead letter, so park the flow now, and leave its abort to `publish_abort`.
    park = "UPDATE dockyard.tracked_choreographies SET status = 'parked', failure_code = 'aborted-by-operator'"
    run_sql(system.platform, "order", f"{park} WHERE transaction_id = '{closed}'")
    admin = system.http("order", admin=True)
    admin.post(
        f"/v1/transactions/{closed}/close", json=OPERATOR_REASON | {"force": True}
    ).raise_for_status()
    asyncio.run(
        change_schema(system.platform, "shipping", "ALTER TABLE shipments DROP CONSTRAINT no")
    )
    return str(closed)


def test_an_erased_customer_is_nowhere_and_others_are_untouched(
    shop: PlatformClient, system: RunningSystem, spans: LocalTraceCollector
) -> None:
    ada, grace = Customer(shop), Customer(shop)
    kept = grace.place(CHOREOGRAPHED)
    for customer in (ada, grace):
        customer.open_account_and_cart()
    cancelled, *shipped = [ada.place(mode, key=mode)["order_id"] for mode in COORDINATIONS]
    assert ada.place(ORCHESTRATED, card="tok_declined")["status"] == "rejected"
    assert ada.place(CHOREOGRAPHED, lines={"unknown": 1})["status"] == "rejected"
    dead_lettered = place_failing_orders(ada, system)
    for order_id in shipped:
        ada.ship(order_id)
    tables = {
        "order.dockyard.personal_data",
        "order.order_view",
        "shipping.shipments",
        "payment.accounts",
        "cart.carts",
    }
    assert ada.places() >= tables | {"shipping.dockyard.jobs"}

    erasure = ada.erase()
    assert erasure["status"] == "in-progress"
    assert erasure["open_order_ids"] == [cancelled]
    assert shop.place(customer=ada.id).json()["code"] == "erasure-in-progress"
    assert ada.marker in shop.get("order", f"/v1/orders/{cancelled}").text
    ada.cancel(cancelled)
    assert ada.erase(wait=30) | {"completed_at": None} == erasure | {
        "status": "completed",
        "open_order_ids": [],
    }
    assert ada.places() == set()

    assert ada.place(ORCHESTRATED, key=ORCHESTRATED)["ship_to"] is None  # A replay.
    assert dockyard(shop.platform, "rebuild-projection", "order_view").returncode == 0
    orders = shop.get("order", "/v1/orders", **shop.user(ada.id)).json()["orders"]
    assert [order["ship_to"] for order in orders] == [None] * (len(COORDINATIONS) + 5)
    for path in ("orders/{}?as_of=1", "orders/{}/history", "orders/{}/timeline"):
        assert (
            ada.marker
            not in shop.get("order", f"/v1/{path.format(cancelled)}").raise_for_status().text
        )
    assert (
        shop.get("order", f"/v1/orders/{kept['order_id']}").json() == kept
        and grace.places() >= tables
    )

    skip_dead_letter(system, dead_lettered)
    asyncio.run(publish_abort(system.platform, dead_lettered))
    assert {warning.ids for warning in system.audit(allow_warnings=True).warnings} == {
        (dead_lettered,)
    }  # Its close.
    assert shop.place(customer=ada.id).json()["status"] == "confirmed"
    for name in SERVICE_NAMES:
        system.restart(name)  # A service exports its remaining spans at shutdown.
    exported = str([*spans.requests.search(b"")])
    assert (
        ada.places() == set() and "CheckViolationError" in exported and ada.marker not in exported
    )


@pytest.mark.sweep
def test_staff_and_grpc_clients_can_erase_and_repeat_it(shop: PlatformClient) -> None:
    ada = Customer(shop)
    order_id = ada.place(ORCHESTRATED)["order_id"]
    waiting = dockyard(shop.platform, "customer", "erase", ada.id)
    erasure_id = json.loads(waiting.stdout)["erasure_id"]
    assert (waiting.returncode, json.loads(waiting.stdout)["open_order_ids"]) == (
        EXIT_PENDING,
        [order_id],
    )
    ada.ship(order_id)
    with grpc.insecure_channel(shop.platform.services["order"].grpc_address) as channel:
        stub, token = erasure_pb2_grpc.ErasureServiceStub(channel), tuple(shop.user(ada.id).items())
        assert (
            stub.EraseMe(erasure_pb2.EraseMeRequest(wait_seconds=60), metadata=token).erasure.status
            == "completed"
        )
    assert dockyard(shop.platform, "customer", "erasure", erasure_id).returncode == 0
    assert ada.places() == set()

    ada.ship(ada.place(WIDEST_MODE)["order_id"])
    repeated = dockyard(shop.platform, "customer", "erase", ada.id)
    assert (repeated.returncode, erasure_id in repeated.stdout, ada.places()) == (0, False, set())


@pytest.mark.sweep
def test_a_customer_with_many_orders_takes_several_sagas(
    shop: PlatformClient, system: RunningSystem
) -> None:
    ada = Customer(shop)
    copy = f"""
        INSERT INTO order_view SELECT (jsonb_populate_record(order_view, jsonb_build_object('order_id', 'a' || n))).*
          FROM order_view, generate_series(1, 2000) AS n WHERE customer_id = '{ada.id}'
    """  # noqa: S608  (the test's own id)
    ada.ship(ada.place(ORCHESTRATED)["order_id"])
    system.wait_until_settled()
    run_sql(shop.platform, "order", copy)
    assert (ada.erase(wait=35)["status"], ada.places()) == ("completed", set())
    run_sql(shop.platform, "order", "DELETE FROM order_view WHERE order_id LIKE 'a%'")


SAGA_EVENTS = [
    *(f"call:{step.name}.do" for step in compile_saga(ERASURE).plan.steps[1:]),
    "write:PivotDecided",
    "write:Ended",
]
CRASHES = [
    *((name, point) for name in ("order", *PARTICIPANTS) for point in commit_failpoints(name)),
    *(("order", f"saga.{when}-{event}") for event in SAGA_EVENTS for when in ("before", "after")),
    *((name, point) for name in ("order", *PARTICIPANTS) for point in erasure_failpoints(name)),
    *(("cart", f"consumer.{when}-commit:cart-erasures") for when in ("before", "after")),
    *(("order", f"consumer.{when}-commit:order-erasures") for when in ("before", "after")),
]


@pytest.mark.sweep
@pytest.mark.parametrize(("service", "point"), CRASHES)
def test_an_erasure_completes_after_a_crash(
    shop: PlatformClient, system: RunningSystem, service: str, point: str
) -> None:
    ada, grace = Customer(shop), Customer(shop)
    ada.open_account_and_cart()
    ada.ship(ada.place(WIDEST_MODE)["order_id"])
    order_id = ada.place(ORCHESTRATED)["order_id"]
    ada.cancel(order_id)
    kept = grace.place(ORCHESTRATED)
    system.wait_until_settled()
    client = system.http("order", user=ada.id)
    with system.crash_at(service, point, audit=False):
        path = client.delete("/v1/customers/me").raise_for_status().headers["Location"]

        def has_completed() -> None:
            assert client.get(path, headers={"Prefer": "wait=10"}).json()["status"] == "completed"

        eventually(has_completed)
    assert (ada.places(), shop.get("order", f"/v1/orders/{kept['order_id']}").json()) == (
        set(),
        kept,
    )
    system.audit(allow_warnings=True)  # The first test leaves one.
