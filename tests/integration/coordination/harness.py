"""A whole platform whose services can be killed one by one, and the questions that the contract asks of it."""

import asyncio
import signal
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import asyncpg
import httpx
import redis

from dockyard.audit.rules import Violation
from dockyard.audit.runner import audit_databases
from dockyard.local.platform import LocalPlatform
from dockyard.local.polling import wait_until
from libs.messaging.event import OutgoingEvent
from libs.messaging.redis_streams import STREAM_PREFIX
from libs.messaging.streams import published_streams, stream_for
from libs.messaging.topics import TOPICS
from libs.runtime.clock import SystemClock
from libs.topology import MESSAGING_SERVICES, SERVICE_NAMES
from tests.e2e.shop import SERVED_ADDRESS, ShopClient, fresh_key
from tests.forked_service import ForkedService
from tests.peer_stubs import insert_into_outbox

SAFE_COORDINATIONS = ("orchestrated", "choreographed", "tcc", "twophase")
NAIVE = "naive"
OUTCOME_TIMEOUT_SECONDS = 60.0
SETTLE_TIMEOUT_SECONDS = 60.0
ORDER_TOPICS = ("orders", "checkouts")
# Events without a number yet, and messages that wait for their turn; behind a parked one no turn comes.
PENDING_MESSAGES_QUERY = """
    SELECT event_id FROM outbox WHERE number IS NULL
     UNION ALL
    SELECT event_id FROM deferred_messages WHERE (consumer_group, subject) NOT IN (
        SELECT consumer_group, subject FROM deferred_messages WHERE parked)
"""


class ContractViolationError(AssertionError):
    """A promise of the contract was not kept."""


def expect(condition: bool, message: str) -> None:
    """Raises Broken."""
    if not condition:
        raise ContractViolationError(message)


@dataclass(frozen=True, slots=True)
class OrderRequest:
    """A request to place an order, which its customer repeats under its key until it is heard."""

    key: str
    body: Mapping[str, Any]

    @property
    def coordination(self) -> str:
        return str(self.body["coordination"])


class SyncDatabaseClient:
    """One open connection to each service's database, for questions from any thread."""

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

    async def _rows(self, service: str, query: str, arguments: Sequence[Any]) -> list[tuple[Any, ...]]:
        if service not in self._connections or self._connections[service].is_closed():
            self._connections[service] = await asyncpg.connect(self._urls[service])
        return [tuple(row) for row in await self._connections[service].fetch(query, *arguments)]


class ContractHarness:
    """Places orders of any style, kills services, and judges what is left."""

    def __init__(
        self,
        platform: LocalPlatform,
        shop: ShopClient,
        settings: Mapping[str, Mapping[str, str]],
        outcome_timeout_seconds: float = OUTCOME_TIMEOUT_SECONDS,
    ) -> None:
        self.platform = platform
        self.shop = shop
        self._settings = settings
        self.outcome_timeout_seconds = outcome_timeout_seconds
        self.services = {
            name: ForkedService(
                name, platform.environment(name), platform.urls[name], platform.home.log(f"{name}-forked")
            )
            for name in SERVICE_NAMES
        }
        self.redis = redis.Redis.from_url(platform.redis_url)
        self._databases = SyncDatabaseClient(platform.database_urls)

    def open(self) -> None:
        """Starts the services, which the platform only provided for, and has something to sell."""
        for name in SERVICE_NAMES:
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
        """Ended as abruptly as everything here, and started again."""
        self.services[service].kill()
        self.start(service, failpoint, **settings)

    @contextmanager
    def paused(self, service: str) -> Iterator[None]:
        """Suspend a service's process for the duration of the block."""
        self.services[service].signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.services[service].signal(signal.SIGCONT)

    def disable_safeguard(self, safeguard: str, services: Collection[str]) -> None:
        """These services run without the part from now on; "" gives it back to them."""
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
    ) -> OrderRequest:
        body = self.shop.body(lines=lines, card=card, ship_to=ship_to, coordination=coordination)
        return OrderRequest(fresh_key(coordination), body)

    def send(self, request: OrderRequest, wait_seconds: int = 0) -> httpx.Response | None:
        """One request; None when it was not heard."""
        try:
            return self.shop.post("order", "/v1/orders", request.body, key=request.key, prefer=f"wait={wait_seconds}")
        except httpx.HTTPError:
            return None

    def place(self, request: OrderRequest) -> str:
        """The order's id as soon as the request was heard."""
        order = self._send_until(request, lambda order: True, 0, OUTCOME_TIMEOUT_SECONDS)
        expect(bool(order), f"the order service does not take {request.key}")
        return str(order["order_id"])

    def place_and_wait(self, request: OrderRequest) -> dict[str, Any]:
        """The order once it has ended. Raises Broken when it does not."""
        order = self._send_until(request, lambda order: order["status"] != "pending", 2, self.outcome_timeout_seconds)
        expect(bool(order), f"the {request.coordination} order of {request.key} does not end")
        return order

    def _send_until(
        self,
        request: OrderRequest,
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

    def send_in_background(self, request: OrderRequest) -> threading.Thread:
        """Somebody sends the request once, while others watch what happens."""
        customer = threading.Thread(target=self.send, args=(request,))
        customer.start()
        return customer

    def cancel(self, order_id: str) -> None:
        """Asked until it is heard."""
        key = fresh_key("cancel")

        def try_send() -> bool:
            try:
                response = self.shop.post("order", f"/v1/orders/{order_id}/cancel", {"reason": "rain"}, key=key)
            except httpx.HTTPError:
                return False
            return response.status_code in {200, 202}

        expect(
            wait_until(try_send, SystemClock(), OUTCOME_TIMEOUT_SECONDS), f"the cancellation of {order_id} is not heard"
        )

    def order(self, order_id: str) -> dict[str, Any]:
        return dict(self.shop.get("order", f"/v1/orders/{order_id}").json())

    def wait_for_status(self, order_id: str, *statuses: str) -> str:
        """The status once it is one of these. Raises Broken."""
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
        """Something new to sell, known to the order service when this returns."""
        price = {"minor_units": 1000, "currency": "EUR"}
        products = [{"sku": sku, "name": sku, "price": price, "on_hand": on_hand}]
        self.shop.post("inventory", "/v1/products", {"products": products}).raise_for_status()
        query = "SELECT sku FROM catalogue WHERE sku = $1"
        is_replicated = wait_until(lambda: bool(self.rows("order", query, sku)), SystemClock(), OUTCOME_TIMEOUT_SECONDS)
        assert is_replicated, f"{sku} never reached the order service"

    # What is left.

    def rows(self, service: str, query: str, *arguments: Any) -> list[tuple[Any, ...]]:
        return self._databases.rows(service, query, *arguments)

    def wait_for_rows(self, service: str, query: str, *arguments: Any) -> None:
        """Returns when the query answers something. Raises Broken."""
        has_rows = wait_until(
            lambda: bool(self.rows(service, query, *arguments)), SystemClock(), OUTCOME_TIMEOUT_SECONDS
        )
        expect(has_rows, f"in {service} this never holds: {query} {arguments}")

    def wait_for_log(self, service: str, *fragments: str) -> None:
        """Returns when the service has written a line with all these words. Raises Broken."""
        log = self.platform.home.log(f"{service}-forked")

        def is_logged() -> bool:
            with log.open(errors="replace") as lines:
                return any(all(word in line for word in fragments) for line in lines)

        expect(
            wait_until(is_logged, SystemClock(), OUTCOME_TIMEOUT_SECONDS),
            f"{service} never logs: {' '.join(fragments)}",
        )

    def violations(self, order_ids: Collection[str]) -> list[Violation]:
        """What the audit finds about these orders, and about nobody's in particular, at rest."""
        report = asyncio.run(
            audit_databases(self.platform.database_urls, SystemClock(), SETTLE_TIMEOUT_SECONDS, lambda _: None)
        )
        return [item for item in report.violations if _concerns(item, order_ids)]

    def check(self, coordination: str, *order_ids: str) -> None:
        """The audit is clean, and so are the style's own promises. Raises Broken."""
        self.audit(order_ids)
        for order_id in order_ids:
            self.check_mode_guarantees(coordination, order_id)

    def audit(self, order_ids: Collection[str]) -> None:
        """The audit finds nothing wrong with these orders, nor with nobody in particular. Raises Broken."""
        violations = self.violations(order_ids)
        expect(
            not violations, "\n".join(f"{item.guarantee} {item.rule} {item.ids}: {item.message}" for item in violations)
        )

    def check_mode_guarantees(self, coordination: str, order_id: str) -> None:
        """Nothing is kept from others, its log rests, and a refusal left what this style leaves. Raises Broken."""
        self._check_no_holds(order_id)
        self._check_log_settled(coordination, order_id)
        if coordination in {"tcc", "twophase"} and self.order(order_id)["status"] == "rejected":
            self._check_no_charge(order_id)

    def check_all(self, order_ids: Collection[str]) -> None:
        """The audit is clean, and nothing is kept from others for any of these orders. Raises Broken."""
        self.audit(order_ids)
        condition = " WHERE transaction_id = ANY($1::text[]) AND status = 'held'"
        for service, table in (("inventory", "deductions"), ("shipping", "shipments")):
            held = self.rows(service, f"SELECT transaction_id FROM {table}{condition}", list(order_ids))  # noqa: S608
            expect(not held, f"{service} still holds for {held}")

    def _check_no_holds(self, order_id: str) -> None:
        """No hold is left, and nothing is prepared."""
        held = {
            "inventory": "SELECT status FROM deductions WHERE transaction_id = $1 AND status = 'held'",
            "payment": "SELECT status FROM payments WHERE transaction_id = $1"
            " AND status NOT IN ('charged', 'declined', 'refunded', 'voided')",
            "shipping": "SELECT status FROM shipments WHERE transaction_id = $1 AND status = 'held'",
        }
        for service, query in held.items():
            records = self.rows(service, query, order_id)
            expect(not records, f"{service} still keeps {records} of {order_id}")
        prepared = self.rows("order", "SELECT gid FROM pg_prepared_xacts WHERE gid LIKE '%/' || $1", order_id)
        expect(not prepared, f"still prepared: {prepared}")

    def _check_log_settled(self, coordination: str, order_id: str) -> None:
        table = "choreographies WHERE order_id" if coordination == "choreographed" else "sagas WHERE saga_id"
        if coordination != NAIVE:
            statuses = {row[0] for row in self.rows("order", f"SELECT status FROM {table} = $1", order_id)}  # noqa: S608
            expect(statuses <= {"ended", "parked"} and bool(statuses), f"the log of {order_id} is {statuses}")

    def _check_no_charge(self, order_id: str) -> None:
        """A refused order of a style that holds leaves no charge: neither in the ledger nor at the processor."""
        postings = self.rows(
            "payment", "SELECT memo FROM postings JOIN payments USING (payment_id) WHERE transaction_id = $1", order_id
        )
        expect(not postings, f"the statement shows {postings} of {order_id}")
        for (payment_id,) in self.rows(
            "payment", "SELECT payment_id FROM payments WHERE transaction_id = $1", order_id
        ):
            captured = self.rows(
                "psp", "SELECT status FROM charges WHERE reference = $1 AND status = 'captured'", payment_id
            )
            expect(not captured, f"the processor took the money of {order_id}")

    def order_records(self, order_id: str) -> dict[str, Any]:
        """Everything the order left in the five databases, without what differs from run to run."""
        queries = {
            "events": ("order", "SELECT type FROM events WHERE stream_id = $1 ORDER BY version"),
            "saga": ("order", "SELECT status, outcome, parked_reason FROM sagas WHERE saga_id = $1"),
            "choreography": ("order", "SELECT status, parked_reason FROM choreographies WHERE order_id = $1"),
            "stock": ("inventory", "SELECT status, lines::text FROM deductions WHERE transaction_id = $1"),
            "payment": ("payment", "SELECT status, amount_minor FROM payments WHERE transaction_id = $1"),
            "ledger": (
                "payment",
                """
                SELECT account, postings.amount_minor, memo FROM postings JOIN payments USING (payment_id)
                 WHERE transaction_id = $1 ORDER BY posting_id
                """,
            ),
            "shipment": ("shipping", "SELECT status, zone, parcels FROM shipments WHERE transaction_id = $1"),
        }
        records: dict[str, Any] = {
            name: self.rows(service, query, order_id) for name, (service, query) in queries.items()
        }
        payments = self.rows("payment", "SELECT payment_id FROM payments WHERE transaction_id = $1", order_id)
        charges = "SELECT status, amount_minor, refunded_minor FROM charges WHERE reference = $1"
        records["charges"] = [self.rows("psp", charges, payment_id) for (payment_id,) in payments]
        return records

    def settled_records(self, order_id: str) -> dict[str, Any]:
        """What is left once nothing moves any more: the coordinator rests, and shipping has heard of it."""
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
        """Every message about an order that the broker still has, oldest first within each service's."""
        messages = []
        for topic in ORDER_TOPICS:
            for source in TOPICS[topic].sources:
                entries: Any = self.redis.xrange(
                    STREAM_PREFIX.format(self.platform.redis_namespace) + stream_for(topic, source, order_id)
                )
                messages += [fields for _, fields in entries if fields[b"subject"] == order_id.encode()]
        return messages

    def publish(self, event: OutgoingEvent) -> None:
        """The service that says such things says this."""
        service = event.source.rpartition("/")[2]
        asyncio.run(_write_to_outbox(self.platform.database_urls[service], event))

    def force_redelivery(self) -> None:
        """Every service dies, and the next process reads what it is not sure to have read."""
        for service in MESSAGING_SERVICES:
            self.restart(service)

    def wait_until_consumed(self, unavailable_service: str = "") -> None:
        """Returns when every group but those of who is away has read everything that was written down."""

        lagging = [""]

        def is_caught_up() -> bool:
            lagging[:] = self._find_lagging(unavailable_service)
            return not lagging

        expect(wait_until(is_caught_up, SystemClock(), SETTLE_TIMEOUT_SECONDS), f"never read: {', '.join(lagging)}")

    def _find_lagging(self, unavailable_service: str) -> list[str]:
        """What is not published, and which groups have not read, or not applied, everything of which stream."""
        offsets = {
            (group, stream): number
            for service in MESSAGING_SERVICES
            for group, stream, number in self.rows(service, "SELECT consumer_group, stream, number FROM inbox")
        }
        lagging = [
            f"{service} keeps {row[0]}"
            for service in MESSAGING_SERVICES
            for row in self.rows(service, PENDING_MESSAGES_QUERY)
        ]
        for source in MESSAGING_SERVICES:
            last_published = dict(self.rows(source, "SELECT stream, last_number FROM outbox_streams"))
            for stream, groups in published_streams(source).items():
                last_number = last_published.get(stream, 0)
                late = [group for group in groups if offsets.get((group, stream), 0) < last_number]
                lagging += [
                    f"{stream} by {item}"
                    for item in late
                    if not unavailable_service or not item.startswith(f"{unavailable_service}-")
                ]
        return lagging


def _concerns(violation: Violation, order_ids: Collection[str]) -> bool:
    orders = {item for item in violation.ids if item.startswith("ord_")}
    return not orders or bool(orders & set(order_ids))


async def _write_to_outbox(url: str, event: OutgoingEvent) -> None:
    connection = await asyncpg.connect(url)
    try:
        await insert_into_outbox(connection, event)
    finally:
        await connection.close()
