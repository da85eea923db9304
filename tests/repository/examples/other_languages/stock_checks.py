"""Tests of the Node stock service as a participant, with real processes and an unreliable network.

They need npm, so the stage `other-languages` runs this file and CI does not.
"""

import secrets
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

import httpx
import pytest

from dockyard.testing.running_system import RunningSystem
from dockyard_cli.system import HOST
from tests.repository.examples.other_languages.node_service import NodeService
from tests.repository.examples.other_languages.sagas import SystemFactory, run_to_end
from tests.repository.examples.other_languages.stock_database import StockDatabase
from tests.repository.examples.other_languages.unreliable_proxy import (
    DROP_RESPONSE,
    DUPLICATE,
    FORWARD,
    LATE_COPY,
    MIXED_FAULTS,
    Delivery,
    UnreliableProxy,
    run_proxy,
)
from tests.support.temp_databases import TempDatabaseManager
from tests.support.trace_collector import LocalTraceCollector, collecting
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, eventually

SECRET = secrets.token_hex(16)
CLIENTS = 6
KILLS = ("stock", "checkout", "stock", "checkout")
ORDERS_BETWEEN_KILLS = 30
INITIAL_STOCK = 10
SHARED_STOCK = 60
RESTOCK = 100

# The action of each protocol, the operation that reverses it, and all its operations.
ACTION = {"saga": "execute", "tcc": "try"}
REVERSAL = {"saga": "compensate", "tcc": "cancel"}
OPERATIONS = {"saga": ("execute", "compensate"), "tcc": ("try", "confirm", "cancel")}

in_both_protocols = pytest.mark.parametrize("protocol", ["saga", "tcc"])


@pytest.fixture(scope="module")
def collector() -> Iterator[LocalTraceCollector]:
    with collecting() as collector:
        yield collector


@pytest.fixture(scope="module")
def database(administrator: TempDatabaseManager, installed_example: Path) -> StockDatabase:
    database = StockDatabase(administrator)
    for name in ("barrier.sql", "stock.sql"):
        database.run_script((installed_example / "stock" / name).read_text())
    return database


@pytest.fixture(scope="module")
def node(
    installed_example: Path, database: StockDatabase, collector: LocalTraceCollector
) -> Iterator[NodeService]:
    environ = {
        "DATABASE_URL": database.url,
        "PGAPPNAME": "stock",
        "STOCK_SECRET": SECRET,
        "OTEL_EXPORTER_OTLP_ENDPOINT": collector.endpoint,
        "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc",
    }
    with NodeService(installed_example / "stock", environ) as node:
        yield node


@pytest.fixture(scope="module")
def stock(node: NodeService) -> Iterator[httpx.Client]:
    """Yield a client that calls the Node service directly, with the secret."""
    with httpx.Client(
        base_url=f"http://{HOST}:{node.port}",
        headers={"Authorization": f"Bearer {SECRET}"},
        timeout=WAIT_TIMEOUT_SECONDS,
        trust_env=False,
    ) as client:
        yield client


@pytest.fixture(scope="module")
def proxy(node: NodeService) -> Iterator[UnreliableProxy]:
    with run_proxy(f"http://{HOST}:{node.port}") as proxy:
        yield proxy


@pytest.fixture(scope="module")
def system(
    start_system: SystemFactory, proxy: UnreliableProxy, collector: LocalTraceCollector
) -> Iterator[RunningSystem]:
    with start_system(
        "checkout", collector.endpoint, peers={"stock": proxy.url}, stock_secret=SECRET
    ) as system:
        yield system


@pytest.fixture
def sku(database: StockDatabase) -> str:
    sku = secrets.token_hex(8)
    database.add(sku, INITIAL_STOCK)
    return sku


def send(stock: httpx.Client, key: str, operation: str, sku: str, quantity: int = 3) -> int:
    response = stock.put(f"/sales/{key}/{operation}", json={"sku": sku, "quantity": quantity})
    return response.status_code


def new_order(
    protocol: str, sku: str, quantity: int, *, is_declined: bool = False
) -> dict[str, Any]:
    card_token = "tok_declined" if is_declined else "tok_ok"
    item = {"sku": sku, "quantity": quantity}
    return {"item": item, "card_token": card_token, "protocol": protocol}


@dataclass(frozen=True, slots=True)
class EndedOrder:
    sku: str
    quantity: int
    state: str


class OrderLoad:
    """Clients that keep placing orders, of which some are declined and some are out of stock.

    Most orders have a product of their own, so that two errors cannot cancel each other out. The others compete for
    one product until it is sold out.
    """

    def __init__(self, system: RunningSystem, database: StockDatabase, protocol: str) -> None:
        self.ended: list[EndedOrder] = []
        self.initial_stock: dict[str, int] = {}
        self._checkout = system.http("checkout")
        self._database = database
        self._protocol = protocol
        self._numbers = count()
        self._should_stop = threading.Event()
        self._shared_sku = self._add_product("shared", SHARED_STOCK)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Place orders during the block, and then wait until all of them have ended."""
        with ThreadPoolExecutor(CLIENTS) as threads:
            clients = [threads.submit(self._place_orders) for _ in range(CLIENTS)]
            try:
                yield
            finally:
                self._should_stop.set()

        for client in clients:
            client.result()

    def wait_for_progress(self) -> None:
        goal = len(self.ended) + ORDERS_BETWEEN_KILLS

        def assert_reached() -> None:
            assert len(self.ended) >= goal

        eventually(assert_reached)

    def _place_orders(self) -> None:
        while not self._should_stop.is_set():
            number = next(self._numbers)
            sku = self._shared_sku
            if number % 3:
                sku = self._add_product(str(number), INITIAL_STOCK)

            quantity = INITIAL_STOCK + 1 if number % 5 == 0 else 1 + number % 2
            order = new_order(self._protocol, sku, quantity, is_declined=number % 4 == 0)

            state = run_to_end(self._checkout, "/orders", order)
            self.ended.append(EndedOrder(sku, quantity, state))

    def _add_product(self, name: str, available: int) -> str:
        sku = f"{self._protocol}-{name}"
        self._database.add(sku, available)
        self.initial_stock[sku] = available
        return sku


def assert_exact_stock(database: StockDatabase, load: OrderLoad, restocked: int = 0) -> None:
    sold = Counter[str]()
    for order in load.ended:
        if order.state == "completed":
            sold[order.sku] += order.quantity

    expected = {
        (sku, initial + restocked - sold[sku], 0, sold[sku])
        for sku, initial in load.initial_stock.items()
    }
    query = "SELECT sku, available, held, sold FROM stock WHERE sku = ANY($1)"
    assert set(database.rows(query, list(load.initial_stock))) == expected


def assert_every_fault_happened(proxy: UnreliableProxy, protocol: str) -> None:
    deliveries = proxy.count_deliveries()

    # Some requests have failed with the Node process, and some actions were refused.
    assert any(delivery.status is None for delivery in deliveries)
    assert deliveries[Delivery(FORWARD, ACTION[protocol], 409)]
    assert deliveries[Delivery(LATE_COPY, ACTION[protocol], 409)]

    for operation in OPERATIONS[protocol]:
        for fault in (DUPLICATE, DROP_RESPONSE, LATE_COPY):
            assert deliveries[Delivery(fault, operation, 200)], (fault, operation)


@in_both_protocols
def test_stock_is_exact_after_kills_duplicates_and_late_requests(
    system: RunningSystem,
    node: NodeService,
    proxy: UnreliableProxy,
    database: StockDatabase,
    protocol: str,
) -> None:
    proxy.reset(*MIXED_FAULTS)
    load = OrderLoad(system, database, protocol)
    restarts = system.platform.process_state("checkout").restarts

    with load.running():
        for victim in KILLS:
            load.wait_for_progress()

            # Each kill interrupts a request that has passed the barrier, and has not yet committed.
            with database.blocking_writes():
                database.wait_for_blocked_requests(1)
                if victim == "stock":
                    node.kill()
                else:
                    system.platform.kill("checkout")

            if victim == "stock":
                node.start()

        load.wait_for_progress()
        eventually(lambda: assert_every_fault_happened(proxy, protocol))

    system.audit()
    assert_exact_stock(database, load)

    # Now there is enough stock for the orders that were rejected.
    restock = "UPDATE stock SET available = available + $1 WHERE sku = ANY($2)"
    database.rows(restock, RESTOCK, list(load.initial_stock))
    proxy.deliver_all_again()
    assert_exact_stock(database, load, restocked=RESTOCK)

    assert system.platform.process_state("checkout").restarts >= restarts + KILLS.count("checkout")
    assert {order.state for order in load.ended} == {"completed", "compensated"}


@in_both_protocols
def test_one_trace_spans_both_languages(
    system: RunningSystem,
    proxy: UnreliableProxy,
    collector: LocalTraceCollector,
    sku: str,
    protocol: str,
) -> None:
    proxy.reset(FORWARD)
    trace_id = secrets.token_hex(16)
    checkout = system.http("checkout")
    checkout.headers["traceparent"] = f"00-{trace_id}-{secrets.token_hex(8)}-01"

    assert run_to_end(checkout, "/orders", new_order(protocol, sku, 1)) == "completed"

    def assert_connected() -> None:
        spans = {span.span_id: span for span in collector.spans(trace_id)}
        node_spans = [span for span in spans.values() if span.service == "stock"]
        assert len(node_spans) >= {"saga": 1, "tcc": 2}[protocol]

        for span in node_spans:
            assert span.parent_id in spans
            parent = spans[span.parent_id]
            assert (parent.service, parent.kind, span.kind) == ("checkout", "client", "server")

    eventually(assert_connected)


def test_a_try_in_doubt_is_cancelled_and_refused_when_it_arrives(
    system: RunningSystem, proxy: UnreliableProxy, database: StockDatabase, sku: str
) -> None:
    proxy.reset(FORWARD, withheld_operation="try")

    state = run_to_end(system.http("checkout"), "/orders", new_order("tcc", sku, 1))
    proxy.deliver_all_again()

    deliveries = proxy.count_deliveries()
    assert state == "compensated"
    assert deliveries[Delivery(FORWARD, "cancel", 200)]
    assert {delivery.status for delivery in deliveries if delivery.operation == "try"} == {409}
    assert database.levels(sku) == (10, 0, 0)


@pytest.mark.parametrize(
    ("operations", "statuses", "levels"),
    [
        ("execute execute", [200, 200], (7, 0, 3)),
        ("execute compensate compensate execute", [200, 200, 200, 409], (10, 0, 0)),
        ("compensate execute", [200, 409], (10, 0, 0)),
        ("try try", [200, 200], (7, 3, 0)),
        ("try confirm confirm try cancel", [200, 200, 200, 200, 409], (7, 0, 3)),
        ("try cancel cancel try confirm", [200, 200, 200, 409, 409], (10, 0, 0)),
        ("try confirm compensate confirm", [200, 200, 200, 409], (10, 0, 0)),
        ("cancel try", [200, 409], (10, 0, 0)),
        ("confirm try", [409, 200], (7, 3, 0)),
    ],
)
def test_the_barrier_decides_each_order_of_requests(
    stock: httpx.Client,
    database: StockDatabase,
    sku: str,
    operations: str,
    statuses: list[int],
    levels: tuple[int, ...],
) -> None:
    key = secrets.token_hex(16)

    assert [send(stock, key, operation, sku) for operation in operations.split()] == statuses
    assert database.levels(sku) == levels


@in_both_protocols
def test_a_rejection_is_final(
    stock: httpx.Client, database: StockDatabase, sku: str, protocol: str
) -> None:
    key = secrets.token_hex(16)
    assert send(stock, key, ACTION[protocol], sku, quantity=11) == 409

    database.rows("UPDATE stock SET available = 20 WHERE sku = $1", sku)
    assert send(stock, key, ACTION[protocol], sku, quantity=11) == 409
    assert send(stock, key, REVERSAL[protocol], sku, quantity=11) == 200
    assert database.levels(sku) == (20, 0, 0)


@pytest.mark.parametrize(
    ("operations", "outcomes"),
    [
        (("confirm", "confirm"), {(200, 200): (4, 3, 3)}),
        (("confirm", "cancel"), {(200, 409): (4, 3, 3), (409, 200): (7, 3, 0)}),
    ],
)
def test_concurrent_requests_end_a_hold_once(
    stock: httpx.Client,
    database: StockDatabase,
    sku: str,
    operations: tuple[str, str],
    outcomes: dict[tuple[int, ...], tuple[int, ...]],
) -> None:
    # A second effect would take the units of the other hold.
    key, other_key = secrets.token_hex(16), secrets.token_hex(16)
    assert send(stock, key, "try", sku) == send(stock, other_key, "try", sku) == 200

    with ThreadPoolExecutor(2) as threads, database.blocking_writes():
        requests = [threads.submit(send, stock, key, operation, sku) for operation in operations]
        database.wait_for_blocked_requests(2)

    statuses = tuple(request.result() for request in requests)
    assert (statuses, database.levels(sku)) in outcomes.items()


@pytest.mark.parametrize("authorization", ["", "Bearer", f"Bearer {'0' * len(SECRET)}"])
def test_a_wrong_secret_is_refused(
    stock: httpx.Client, database: StockDatabase, sku: str, authorization: str
) -> None:
    response = stock.put(
        f"/sales/{secrets.token_hex(16)}/execute",
        json={"sku": sku, "quantity": 1},
        headers={"Authorization": authorization},
    )

    assert response.status_code == 401
    assert database.levels(sku) == (10, 0, 0)


def test_invalid_input_is_refused(stock: httpx.Client, database: StockDatabase, sku: str) -> None:
    key = secrets.token_hex(16)

    assert send(stock, key, "execute", sku, quantity=-1) == 400
    assert send(stock, key, "constructor", sku) == 400
    assert send(stock, key, "execute", "nul\0") == 400
    assert send(stock, "short", "execute", sku) == 400
    assert send(stock, key, "execute", "x" * 2000) == 413
    assert database.levels(sku) == (10, 0, 0)


def test_the_service_survives_the_loss_of_its_connections(
    stock: httpx.Client, database: StockDatabase, sku: str
) -> None:
    key = secrets.token_hex(16)

    with ThreadPoolExecutor(1) as thread, database.blocking_writes():
        request = thread.submit(send, stock, key, "execute", sku)
        database.wait_for_blocked_requests(1)
        database.end_service_connections()

    assert request.result() == 500

    def assert_succeeds() -> None:
        assert send(stock, key, "execute", sku) == 200

    eventually(assert_succeeds)
    assert database.levels(sku) == (7, 0, 3)
