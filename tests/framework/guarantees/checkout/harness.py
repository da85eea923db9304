"""Harness for the tests of checkout guarantees: a full platform with killable services, and checks of its state."""

import asyncio
import signal
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

import asyncpg
import httpx
import redis

from dockyard.clock import SystemClock
from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.messaging.redis_streams import GROUP_PREFIX, OFFSET_KEY, STREAM_PREFIX
from dockyard.messaging.topics import published_streams, stream_for
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.polling import wait_until
from dockyard_cli.local.ports import free_port
from dockyard_cli.system import HOST
from shop.service_names import CHECKOUT_SERVICES, MESSAGING_SERVICES
from shop_cli.audit.report import audit_databases
from shop_cli.audit.transaction_index import GuaranteeViolation
from tests.framework.guarantees.checkout.timeline_truth import find_untruths
from tests.support.coordination_modes import (
    ALL_MODES,
    CHOREOGRAPHED,
    NAIVE,
    ORCHESTRATED,
    TCC,
    TWO_PHASE,
)
from tests.support.event_delivery import insert_into_outbox
from tests.support.forked_service import ForkedService
from tests.support.platform_client import (
    SERVED_ADDRESS,
    PlatformClient,
    fresh_key,
    full_access_headers,
)
from tests.support.platform_factory import PlatformFactory
from tests.support.shop_topics import list_topics

SAFE_COORDINATIONS = (ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE)
OUTCOME_TIMEOUT_SECONDS = 60.0
SETTLE_TIMEOUT_SECONDS = 60.0
ORDER_TOPICS = ("orders", "checkouts")
# Unpublished outbox events and deferred messages. Subjects blocked by a dead letter are excluded: they never progress.
PENDING_MESSAGES_QUERY = """
    SELECT event_id FROM dockyard.outbox WHERE number IS NULL
     UNION ALL
    SELECT attributes->>'id' FROM dockyard.jobs
     WHERE attributes ? 'stream' AND (kind, key) NOT IN (SELECT kind, key FROM dockyard.jobs WHERE parked)
"""

# Shorten payment recovery, and extend the timeouts that a busy machine or several restarts could trip. Polling
# would hide a lost webhook.
SETTINGS = {
    "order": {
        "coordination_modes": ALL_MODES,
        "choreography_deadline_seconds": "120",
        "audit_trail_timeout_seconds": "10",
    },
    "payment": {
        "recovery_min_age_seconds": "1",
        "recovery_interval_seconds": "0.5",
        "confirmation_poll_seconds": "3600",
    },
    "psp": {"late_webhook_seconds": "1"},
}

SOLD_OUT_PRODUCT = {
    "sku": "unobtainable",
    "name": "Unobtainable",
    "price": {"minor_units": 100, "currency": "EUR"},
    "on_hand": 0,
}


class ContractViolationError(AssertionError):
    """Assertion error raised when a checkout breaks a guarantee under test, such as leaving no hold behind."""


def expect(condition: bool, message: str) -> None:
    """Fail the test case with `ContractViolationError` and the message if the condition is false."""
    if not condition:
        raise ContractViolationError(message)


@dataclass(frozen=True, slots=True)
class OrderSubmission:
    """The idempotency key, body and customer of a request to place an order. Retries reuse all three."""

    key: str
    body: Mapping[str, Any]
    customer: str = "ada"

    @property
    def coordination(self) -> str:
        return str(self.body["coordination"])


class SyncDatabaseClient:
    """Blocking, thread-safe query client with one connection to each service's database."""

    def __init__(self, urls: Mapping[str, str]) -> None:
        self._urls = urls
        self._loop = asyncio.new_event_loop()
        self._lock = threading.Lock()
        self._connections: dict[str, asyncpg.Connection[asyncpg.Record]] = {}

    def rows(self, service: str, query: str, *arguments: Any) -> list[tuple[Any, ...]]:
        with self._lock:
            return self._loop.run_until_complete(self._rows(service, query, arguments))

    def close(self) -> None:
        for connection in self._connections.values():
            self._loop.run_until_complete(connection.close())
        self._loop.close()

    async def _rows(
        self, service: str, query: str, arguments: Sequence[Any]
    ) -> list[tuple[Any, ...]]:
        if service not in self._connections or self._connections[service].is_closed():
            self._connections[service] = await asyncpg.connect(self._urls[service])
        return [tuple(row) for row in await self._connections[service].fetch(query, *arguments)]


class CoordinationHarness:
    """Test harness that places orders, kills services and checks the resulting state.

    The `check*` and `wait*` methods raise `ContractViolationError` if their condition is not met.
    """

    def __init__(
        self,
        platform: LocalPlatform,
        shop: PlatformClient,
        settings: Mapping[str, Mapping[str, str]],
        outcome_timeout_seconds: float = OUTCOME_TIMEOUT_SECONDS,
    ) -> None:
        self.platform = platform
        self.shop = shop
        self._settings = settings
        self.outcome_timeout_seconds = outcome_timeout_seconds
        self.services = {
            name: ForkedService(
                name,
                platform.environment(name),
                platform.urls[name],
                platform.home.log(f"{name}-forked"),
            )
            for name in CHECKOUT_SERVICES
        }
        self.redis = redis.Redis.from_url(platform.redis_url)
        self._databases = SyncDatabaseClient(platform.database_urls)

    def open(self) -> None:
        """Start the services on the provisioned platform and create the products."""
        for name in CHECKOUT_SERVICES:
            self.start(name)
        self.shop.open()

    def close(self) -> None:
        for service in self.services.values():
            service.kill()
        self.redis.close()
        self._databases.close()

    def start(self, service: str, failpoint: str = "", **settings: str) -> None:
        self.services[service].start(failpoint, **{**self._settings.get(service, {}), **settings})

    def restart(self, service: str, failpoint: str = "", **settings: str) -> None:
        """Kill a service's process and start it again, optionally with a failpoint to crash at and other settings."""
        self.services[service].kill()
        self.start(service, failpoint, **settings)

    def start_second_replica(self, service: str) -> tuple[ForkedService, str]:
        """Start a second replica of a service, and return it with an internal gRPC address that covers both."""
        environ = self.platform.environment(service)
        names = ("http_port", "grpc_port", "internal_grpc_port", "admin_http_port")
        ports = {name: str(free_port()) for name in names}
        url = f"http://{HOST}:{ports['admin_http_port']}"
        other = ForkedService(service, environ, url, self.platform.home.log(f"{service}-other"))
        other.disabled_feature = self.services[service].disabled_feature
        other.keeps_events = self.services[service].keeps_events
        other.start(**{**self._settings.get(service, {}), **ports})
        first = environ[f"DOCKYARD_{service.upper()}_INTERNAL_GRPC_PORT"]
        return other, f"ipv4:{HOST}:{first},{HOST}:{ports['internal_grpc_port']}"

    @contextmanager
    def paused(self, service: str) -> Iterator[None]:
        """Suspend a service's process for the duration of the block."""
        self.services[service].signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.services[service].signal(signal.SIGCONT)

    def disable_safeguard(self, safeguard: str, services: Collection[str]) -> None:
        """Restart the named services with one safeguard, such as "inbox", disabled. An empty name enables it again."""
        for name in services:
            self.services[name].disabled_feature = safeguard
            self.restart(name)

    # Orders.

    def make_request(
        self,
        coordination: str,
        *,
        lines: Mapping[str, int] | None = None,
        card: str = "tok_ok",
        ship_to: Mapping[str, str] = SERVED_ADDRESS,
    ) -> OrderSubmission:
        body = self.shop.body(lines=lines, card=card, ship_to=ship_to, coordination=coordination)
        return OrderSubmission(fresh_key(coordination), body)

    def send(self, request: OrderSubmission, wait_seconds: int = 0) -> httpx.Response | None:
        """Send a request to place an order once, and return the response, or None on a connection error or timeout."""
        headers = {**self.shop.user(request.customer), "prefer": f"wait={wait_seconds}"}
        return self._post("/v1/orders", request.body, request.key, headers)

    def _post(
        self, path: str, body: Any, key: str, headers: Mapping[str, str]
    ) -> httpx.Response | None:
        try:
            response = self.shop.post("order", path, body, key=key, **headers)
        except httpx.HTTPError:
            return None
        # Not a `ContractViolationError`, which some tests expect.
        assert response.status_code not in {401, 403}, (
            f"the test's token was refused: {response.text}"
        )
        return response

    def place(self, request: OrderSubmission) -> str:
        """Send a request to place an order until it is accepted, and return the order id."""
        order = self._send_until(request, lambda order: True, 0, OUTCOME_TIMEOUT_SECONDS)
        expect(bool(order), f"the order service did not accept {request.key}")
        return str(order["order_id"])

    def place_and_wait(self, request: OrderSubmission) -> dict[str, Any]:
        """Repeat a request to place an order until the order is no longer pending, and return the order."""
        order = self._send_until(
            request, lambda order: order["status"] != "pending", 2, self.outcome_timeout_seconds
        )
        expect(
            bool(order), f"the {request.coordination} order with key {request.key} did not finish"
        )
        return order

    def _send_until(
        self,
        request: OrderSubmission,
        predicate: Callable[[dict[str, Any]], bool],
        wait_seconds: int,
        timeout_seconds: float,
    ) -> dict[str, Any]:
        result: dict[str, Any] = {}

        def try_send() -> bool:
            response = self.send(request, wait_seconds)
            if response is None or response.status_code not in {200, 201, 202}:
                return False
            order = response.json()
            if predicate(order):
                result.update(order)
            return bool(result)

        wait_until(try_send, SystemClock(), timeout_seconds)
        return result

    def send_in_background(self, request: OrderSubmission) -> threading.Thread:
        """Send a request to place an order once from a new thread, and return the thread."""
        customer = threading.Thread(target=self.send, args=(request,))
        customer.start()
        return customer

    def cancel(self, order_id: str) -> None:
        """Send a request to cancel one of ada's orders until the order service accepts it."""
        key = fresh_key("cancel")

        def try_send() -> bool:
            response = self._post(
                f"/v1/orders/{order_id}/cancel", {"reason": "rain"}, key, self.shop.user("ada")
            )
            return response is not None and response.status_code in {200, 202}

        expect(
            wait_until(try_send, SystemClock(), OUTCOME_TIMEOUT_SECONDS),
            f"the cancellation of {order_id} was not accepted",
        )

    def order(self, order_id: str) -> dict[str, Any]:
        return dict(self.shop.get("order", f"/v1/orders/{order_id}").json())

    def wait_for_status(self, order_id: str, *statuses: str) -> str:
        """Wait until an order has one of `statuses`, and return that status."""
        last_status = [""]

        def has_status() -> bool:
            last_status[0] = str(self.order(order_id)["status"])
            return last_status[0] in statuses

        is_reached = wait_until(has_status, SystemClock(), self.outcome_timeout_seconds)
        expect(is_reached, f"{order_id} is {last_status[0]}, not {' or '.join(statuses)}")
        return last_status[0]

    def timeline(self, order_id: str) -> dict[str, Any]:
        return dict(self.shop.get("order", f"/v1/orders/{order_id}/timeline").json())

    def create_product(self, sku: str, on_hand: int) -> None:
        """Create a product and wait until it is replicated to the order service."""
        price = {"minor_units": 1000, "currency": "EUR"}
        products = [{"sku": sku, "name": sku, "price": price, "on_hand": on_hand}]
        self.shop.post("inventory", "/v1/products", {"products": products}).raise_for_status()
        query = "SELECT sku FROM catalogue WHERE sku = $1"
        is_replicated = wait_until(
            lambda: bool(self.rows("order", query, sku)), SystemClock(), OUTCOME_TIMEOUT_SECONDS
        )
        assert is_replicated, f"{sku} never reached the order service"

    # Stored state.

    def rows(self, service: str, query: str, *arguments: Any) -> list[tuple[Any, ...]]:
        return self._databases.rows(service, query, *arguments)

    def wait_for_rows(self, service: str, query: str, *arguments: Any) -> None:
        """Wait until an SQL query returns at least one row in a service's database."""
        has_rows = wait_until(
            lambda: bool(self.rows(service, query, *arguments)),
            SystemClock(),
            OUTCOME_TIMEOUT_SECONDS,
        )
        expect(has_rows, f"the query returned no rows in {service}: {query} {arguments}")

    def wait_for_log(self, service: str, *fragments: str) -> None:
        """Wait until a service has logged a line that contains all of `fragments`."""
        log = self.platform.home.log(f"{service}-forked")

        def is_logged() -> bool:
            with log.open(errors="replace") as lines:
                return any(all(word in line for word in fragments) for line in lines)

        expect(
            wait_until(is_logged, SystemClock(), OUTCOME_TIMEOUT_SECONDS),
            f"{service} did not log: {' '.join(fragments)}",
        )

    def violations(self, order_ids: Collection[str]) -> list[GuaranteeViolation]:
        """Run the consistency audit once idle, and return the violations that name one of `order_ids` or no order."""
        report = asyncio.run(
            audit_databases(
                self.platform.database_urls, SystemClock(), SETTLE_TIMEOUT_SECONDS, lambda _: None
            )
        )
        return [item for item in report.violations if _concerns(item, order_ids)]

    def check(self, coordination: str, *order_ids: str) -> None:
        """Check that orders pass the consistency audit, keep their mode's guarantees, and have true timelines."""
        self.audit(order_ids)
        for order_id in order_ids:
            self.check_mode_guarantees(coordination, order_id)
            self.check_timeline(coordination, order_id)

    def check_timeline(self, coordination: str, order_id: str) -> None:
        """Check that a finished order's timeline reports exactly the effects that the participants' tables show."""
        url = f"{self.platform.admin_urls['order']}/v1/transactions/{order_id}/timeline"
        response = self.shop.client.get(url, headers=full_access_headers(self.platform, "order"))
        untruths = find_untruths(response.raise_for_status().json(), coordination, self.rows)
        expect(not untruths, "\n".join(untruths))

    def audit(self, order_ids: Collection[str]) -> None:
        """Raise `ContractViolationError` if a consistency audit violation names one of `order_ids` or no order."""
        violations = self.violations(order_ids)
        expect(
            not violations,
            "\n".join(
                f"{item.guarantee} {item.rule} {item.ids}: {item.message}" for item in violations
            ),
        )

    def check_mode_guarantees(self, coordination: str, order_id: str) -> None:
        """Check that an order's checkout has ended or is parked for an operator, and that it left no hold.

        A rejected TCC or two-phase order must also never have been charged.
        """
        self._check_no_holds(order_id)
        self._check_log_settled(coordination, order_id)
        if coordination in {"tcc", "twophase"} and self.order(order_id)["status"] == "rejected":
            self._check_no_charge(order_id)

    def check_all(self, order_ids: Collection[str]) -> None:
        """Check that orders pass the consistency audit and that no stock or shipment is still held for them."""
        self.audit(order_ids)
        condition = " WHERE transaction_id = ANY($1::text[]) AND status = 'held'"
        for service, table in (("inventory", "deductions"), ("shipping", "shipments")):
            held = self.rows(
                service,
                f"SELECT transaction_id FROM {table}{condition}",  # noqa: S608
                list(order_ids),
            )
            expect(not held, f"{service} still has holds for {held}")

    def _check_no_holds(self, order_id: str) -> None:
        """Check that the order has no remaining hold or prepared transaction."""
        held = {
            "inventory": "SELECT status FROM deductions WHERE transaction_id = $1 AND status = 'held'",
            "payment": "SELECT status FROM payments WHERE transaction_id = $1"
            " AND status NOT IN ('charged', 'declined', 'refunded', 'voided')",
            "shipping": "SELECT status FROM shipments WHERE transaction_id = $1 AND status = 'held'",
        }
        for service, query in held.items():
            records = self.rows(service, query, order_id)
            expect(not records, f"{service} still has a hold for {order_id}: {records}")
        prepared = self.rows(
            "order",
            "SELECT gid FROM pg_prepared_xacts WHERE gid ~ ('/' || $1 || '( |$)')",
            order_id,
        )
        expect(not prepared, f"still prepared: {prepared}")

    def _check_log_settled(self, coordination: str, order_id: str) -> None:
        table = (
            "tracked_choreographies WHERE transaction_id"
            if coordination == "choreographed"
            else "sagas WHERE saga_id"
        )
        if coordination != NAIVE:
            statuses = {
                row[0]
                for row in self.rows("order", f"SELECT status FROM dockyard.{table} = $1", order_id)  # noqa: S608
            }
            expect(
                statuses <= {"ended", "parked"} and bool(statuses),
                f"the checkout of {order_id} has status {statuses}",
            )

    def _check_no_charge(self, order_id: str) -> None:
        """Check that the order has no ledger posting and no captured charge at the payment provider."""
        postings = self.rows(
            "payment",
            "SELECT memo FROM postings JOIN payments USING (payment_id) WHERE transaction_id = $1",
            order_id,
        )
        expect(not postings, f"the ledger has postings for {order_id}: {postings}")
        for (payment_id,) in self.rows(
            "payment", "SELECT payment_id FROM payments WHERE transaction_id = $1", order_id
        ):
            captured = self.rows(
                "psp",
                "SELECT status FROM charges WHERE reference = $1 AND status = 'captured'",
                payment_id,
            )
            expect(not captured, f"the payment provider captured a charge for {order_id}")

    def order_records(self, order_id: str) -> dict[str, Any]:
        """Return the order's rows from the services' databases, without ids and timestamps that differ between runs."""
        queries = {
            "events": (
                "order",
                "SELECT type FROM dockyard.events WHERE stream_id = $1 ORDER BY version",
            ),
            "saga": (
                "order",
                "SELECT status, outcome, parked_reason FROM dockyard.sagas WHERE saga_id = $1",
            ),
            "choreography": (
                "order",
                "SELECT status, parked_reason FROM dockyard.tracked_choreographies WHERE transaction_id = $1",
            ),
            "stock": (
                "inventory",
                "SELECT status, lines::text FROM deductions WHERE transaction_id = $1",
            ),
            "payment": (
                "payment",
                "SELECT status, amount_minor FROM payments WHERE transaction_id = $1",
            ),
            "ledger": (
                "payment",
                """
                SELECT account, postings.amount_minor, memo FROM postings JOIN payments USING (payment_id)
                 WHERE transaction_id = $1 ORDER BY posting_id
                """,
            ),
            "shipment": (
                "shipping",
                "SELECT status, zone, parcels FROM shipments WHERE transaction_id = $1",
            ),
        }
        records: dict[str, Any] = {
            name: self.rows(service, query, order_id) for name, (service, query) in queries.items()
        }
        payments = self.rows(
            "payment", "SELECT payment_id FROM payments WHERE transaction_id = $1", order_id
        )
        charges = "SELECT status, amount_minor, refunded_minor FROM charges WHERE reference = $1"
        records["charges"] = [self.rows("psp", charges, payment_id) for (payment_id,) in payments]
        return records

    def settled_records(self, order_id: str) -> dict[str, Any]:
        """Return the order's records once its checkout has settled and shipping has consumed any confirmation.

        After `SETTLE_TIMEOUT_SECONDS`, the latest records are returned even if they have not settled.
        """
        records: dict[str, Any] = {}

        def is_settled() -> bool:
            records.update(self.order_records(order_id))
            logs = [row[0] for row in (*records["saga"], *records["choreography"])]
            confirmed = "OrderConfirmed" in str(records["events"])
            waiting = any(row[0] in {"held", "booked"} for row in records["shipment"]) and confirmed
            return all(status in {"ended", "parked"} for status in logs) and not waiting

        wait_until(is_settled, SystemClock(), SETTLE_TIMEOUT_SECONDS)
        return records

    # Messages.

    def messages(self, order_id: str) -> list[dict[bytes, bytes]]:
        """Return the order's messages that are still in the broker, oldest first within each stream."""
        messages = []
        for topic in (topic for topic in list_topics() if topic.name in ORDER_TOPICS):
            for source in topic.publishers:
                entries: Any = self.redis.xrange(
                    STREAM_PREFIX.format(self.platform.redis_namespace)
                    + stream_for(topic.name, source, order_id)
                )
                own = [fields for _, fields in entries if fields[b"subject"] == order_id.encode()]
                messages += [fields | {b"topic": topic.name.encode()} for fields in own]
        return messages

    def publish(self, event: OutgoingEvent) -> None:
        """Publish an event through the outbox of its source service."""
        service = event.source.rpartition("/")[2]
        asyncio.run(_write_to_outbox(self.platform.database_urls[service], event))

    @contextmanager
    def keeping_events(self) -> Iterator[None]:
        """Keep consumed events in the broker during the block, as a subscriber that is down would."""
        self._restart_publishers(keeps_events=True)
        try:
            yield
        finally:
            self._restart_publishers(keeps_events=False)

    def _restart_publishers(self, *, keeps_events: bool) -> None:
        for service in MESSAGING_SERVICES:
            self.services[service].keeps_events = keeps_events
            self.restart(service)

    @contextmanager
    def second_replicas(self) -> Iterator[None]:
        """Run a second replica of each messaging service during the block. The broker delivers events to both."""
        with ExitStack() as stack:
            for service in MESSAGING_SERVICES:
                stack.callback(self.start_second_replica(service)[0].kill)
            yield

    def force_redelivery(self) -> None:
        """Restart every messaging service, and make the broker forget how far their consumers have read.

        Only the inbox then keeps a consumer from reading the retained events again. `wait_until_consumed` returns once
        the new processes have reached the end of each stream.
        """
        for service in MESSAGING_SERVICES:
            self.services[service].kill()
        for source in MESSAGING_SERVICES:
            for stream, groups in published_streams(source, list_topics()).items():
                for group in groups:
                    self.redis.delete(self._offset_key(group, stream))
        for service in MESSAGING_SERVICES:
            self.start(service)

    def _offset_key(self, group: str, stream: str) -> str:
        return f"{GROUP_PREFIX.format(self.platform.redis_namespace)}{group}:{stream}:{OFFSET_KEY}"

    def _committed_offset(self, group: str, stream: str) -> int:
        value: Any = self.redis.get(self._offset_key(group, stream))
        return int(value.partition(b":")[2]) if value else 0

    def wait_until_consumed(self, unavailable_service: str = "") -> None:
        """Wait until every consumer group has consumed all events, except the groups of `unavailable_service`."""
        lagging = [""]

        def is_caught_up() -> bool:
            lagging[:] = self._find_lagging(unavailable_service)
            return not lagging

        expect(
            wait_until(is_caught_up, SystemClock(), SETTLE_TIMEOUT_SECONDS),
            f"not consumed: {', '.join(lagging)}",
        )

    def _find_lagging(self, unavailable_service: str) -> list[str]:
        """Describe each unpublished or deferred message, and each stream on which a consumer group lags.

        Reads the offsets at the broker, which a consumer commits after its transaction. The offsets in its database
        would not show whether a restarted consumer has run.
        """
        offsets = {
            (group, stream): self._committed_offset(group, stream)
            for source in MESSAGING_SERVICES
            for stream, groups in published_streams(source, list_topics()).items()
            for group in groups
        }
        lagging = [
            f"{row[0]} pending in {service}"
            for service in MESSAGING_SERVICES
            for row in self.rows(service, PENDING_MESSAGES_QUERY)
        ]
        for source in MESSAGING_SERVICES:
            last_published = dict(
                self.rows(source, "SELECT stream, last_number FROM dockyard.outbox_streams")
            )
            for stream, groups in published_streams(source, list_topics()).items():
                last_number = last_published.get(stream, 0)
                late = [group for group in groups if offsets[group, stream] < last_number]
                lagging += [
                    f"{stream} by {item}"
                    for item in late
                    if not unavailable_service or not item.startswith(f"{unavailable_service}-")
                ]
        return lagging


def _concerns(violation: GuaranteeViolation, order_ids: Collection[str]) -> bool:
    orders = {item for item in violation.ids if item.startswith("ord_")}
    return not orders or bool(orders & set(order_ids))


async def _write_to_outbox(url: str, event: OutgoingEvent) -> None:
    connection = await asyncpg.connect(url)
    try:
        await insert_into_outbox(connection, event)
    finally:
        await connection.close()


@contextmanager
def open_harness(start_platform: PlatformFactory, **options: Any) -> Iterator[CoordinationHarness]:
    """Start all services, add a sold-out product, and yield a test harness that can kill the services."""
    with start_platform(PlatformOptions(provision_only=True, **options)) as platform:
        shop = PlatformClient(platform)
        harness = CoordinationHarness(platform, shop, SETTINGS)
        harness.open()
        harness.shop.post(
            "inventory", "/v1/products", {"products": [SOLD_OUT_PRODUCT]}
        ).raise_for_status()
        yield harness
        harness.close()
        shop.close()
