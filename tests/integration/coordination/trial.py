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
from dockyard.audit.run import audit_databases
from dockyard.local.platform import Platform
from dockyard.local.waiting import wait_until
from libs.messaging.event import OutgoingEvent
from libs.messaging.redis_streams import STREAM_PREFIX
from libs.messaging.streams import stream_of, streams_written
from libs.messaging.topics import TOPICS
from libs.runtime.clock import SystemClock
from libs.topology import NAMES, TALKING
from tests.e2e.shop import HARBOUR, Shop, fresh_key
from tests.forked import Forked
from tests.neighbours import write_down

HONEST = ("orchestrated", "choreographed", "tcc", "twophase")
NAIVE = "naive"
END_SECONDS = 60.0
SETTLE_SECONDS = 60.0
TOPICS_OF_ORDERS = ("orders", "checkouts")
# Events without a number yet, and messages that wait for their turn; behind a parked one no turn comes.
NOT_DONE = """
    SELECT event_id FROM outbox WHERE number IS NULL
     UNION ALL
    SELECT event_id FROM deferred_messages WHERE (consumer_group, subject) NOT IN (
        SELECT consumer_group, subject FROM deferred_messages WHERE parked)
"""


class Broken(AssertionError):
    """A promise of the contract was not kept."""


def expect(holds: bool, otherwise: str) -> None:
    """Raises Broken."""
    if not holds:
        raise Broken(otherwise)


@dataclass(frozen=True, slots=True)
class Wanted:
    """A request to place an order, which its customer repeats under its key until it is heard."""

    key: str
    body: Mapping[str, Any]

    @property
    def style(self) -> str:
        return str(self.body["coordination"])


class Databases:
    """One open connection to each service's database, for questions from any thread."""

    def __init__(self, urls: Mapping[str, str]) -> None:
        self._urls = urls
        self._loop = asyncio.new_event_loop()
        self._one_at_a_time = threading.Lock()
        self._opened: dict[str, asyncpg.Connection[asyncpg.Record]] = {}

    def rows(self, service: str, query: str, *arguments: Any) -> list[tuple[Any, ...]]:
        with self._one_at_a_time:
            return self._loop.run_until_complete(self._rows(service, query, arguments))

    def close(self) -> None:
        for connection in self._opened.values():
            self._loop.run_until_complete(connection.close())
        self._loop.close()

    async def _rows(self, service: str, query: str, arguments: Sequence[Any]) -> list[tuple[Any, ...]]:
        if service not in self._opened or self._opened[service].is_closed():
            self._opened[service] = await asyncpg.connect(self._urls[service])
        return [tuple(row) for row in await self._opened[service].fetch(query, *arguments)]


class Trial:
    """Places orders of any style, kills services, and judges what is left."""

    def __init__(
        self,
        platform: Platform,
        shop: Shop,
        settings: Mapping[str, Mapping[str, str]],
        end_seconds: float = END_SECONDS,
    ) -> None:
        self.platform = platform
        self.shop = shop
        self._settings = settings
        self.end_seconds = end_seconds
        self.services = {
            name: Forked(name, platform.environment(name), platform.urls[name], platform.home.log(f"{name}-forked"))
            for name in NAMES
        }
        self.redis = redis.Redis.from_url(platform.redis_url)
        self._databases = Databases(platform.database_urls)

    def open(self) -> None:
        """Starts the services, which the platform only provided for, and has something to sell."""
        for name in NAMES:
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

    def leave_out(self, part: str, services: Collection[str]) -> None:
        """These services run without the part from now on; "" gives it back to them."""
        for name in services:
            self.services[name].without = part
            self.restart(name)

    # Orders.

    def wanted(
        self,
        style: str,
        *,
        lines: Mapping[str, int] | None = None,
        card: str = "tok_ok",
        ship_to: Mapping[str, str] = HARBOUR,
    ) -> Wanted:
        body = self.shop.body(lines=lines, card=card, ship_to=ship_to, coordination=style)
        return Wanted(fresh_key(style), body)

    def send(self, wanted: Wanted, wait: int = 0) -> httpx.Response | None:
        """One request; None when it was not heard."""
        try:
            return self.shop.post("order", "/v1/orders", wanted.body, key=wanted.key, prefer=f"wait={wait}")
        except httpx.HTTPError:
            return None

    def place(self, wanted: Wanted) -> str:
        """The order's id as soon as the request was heard."""
        found = self._heard(wanted, lambda order: True, 0, END_SECONDS)
        expect(bool(found), f"the order service does not take {wanted.key}")
        return str(found["order_id"])

    def ending(self, wanted: Wanted) -> dict[str, Any]:
        """The order once it has ended. Raises Broken when it does not."""
        found = self._heard(wanted, lambda order: order["status"] != "pending", 2, self.end_seconds)
        expect(bool(found), f"the {wanted.style} order of {wanted.key} does not end")
        return found

    def _heard(
        self, wanted: Wanted, enough: Callable[[dict[str, Any]], bool], wait: int, seconds: float
    ) -> dict[str, Any]:
        found: dict[str, Any] = {}

        def heard() -> bool:
            response = self.send(wanted, wait)
            if response is None or response.status_code not in {200, 201, 202}:
                return False
            order = response.json()
            if enough(order):
                found.update(order)
            return bool(found)

        wait_until(heard, SystemClock(), seconds)
        return found

    def in_background(self, wanted: Wanted) -> threading.Thread:
        """Somebody sends the request once, while others watch what happens."""
        customer = threading.Thread(target=self.send, args=(wanted,))
        customer.start()
        return customer

    def cancel(self, order_id: str) -> None:
        """Asked until it is heard."""
        key = fresh_key("cancel")

        def heard() -> bool:
            try:
                response = self.shop.post("order", f"/v1/orders/{order_id}/cancel", {"reason": "rain"}, key=key)
            except httpx.HTTPError:
                return False
            return response.status_code in {200, 202}

        expect(wait_until(heard, SystemClock(), END_SECONDS), f"the cancellation of {order_id} is not heard")

    def order(self, order_id: str) -> dict[str, Any]:
        return dict(self.shop.get("order", f"/v1/orders/{order_id}").json())

    def reaches(self, order_id: str, *statuses: str) -> str:
        """The status once it is one of these. Raises Broken."""
        seen = [""]

        def reached() -> bool:
            seen[0] = str(self.order(order_id)["status"])
            return seen[0] in statuses

        found = wait_until(reached, SystemClock(), self.end_seconds)
        expect(found, f"{order_id} is {seen[0]}, not {' or '.join(statuses)}")
        return seen[0]

    def timeline(self, order_id: str) -> dict[str, Any]:
        return dict(self.shop.get("order", f"/v1/orders/{order_id}/timeline").json())

    def list_product(self, sku: str, on_hand: int) -> None:
        """Something new to sell, known to the order service when this returns."""
        price = {"minor_units": 1000, "currency": "EUR"}
        products = [{"sku": sku, "name": sku, "price": price, "on_hand": on_hand}]
        self.shop.post("inventory", "/v1/products", {"products": products}).raise_for_status()
        query = "SELECT sku FROM catalogue WHERE sku = $1"
        known = wait_until(lambda: bool(self.rows("order", query, sku)), SystemClock(), END_SECONDS)
        assert known, f"{sku} never reached the order service"

    # What is left.

    def rows(self, service: str, query: str, *arguments: Any) -> list[tuple[Any, ...]]:
        return self._databases.rows(service, query, *arguments)

    def until(self, service: str, query: str, *arguments: Any) -> None:
        """Returns when the query answers something. Raises Broken."""
        found = wait_until(lambda: bool(self.rows(service, query, *arguments)), SystemClock(), END_SECONDS)
        expect(found, f"in {service} this never holds: {query} {arguments}")

    def until_logged(self, service: str, *words: str) -> None:
        """Returns when the service has written a line with all these words. Raises Broken."""
        log = self.platform.home.log(f"{service}-forked")

        def written() -> bool:
            with log.open(errors="replace") as lines:
                return any(all(word in line for word in words) for line in lines)

        expect(wait_until(written, SystemClock(), END_SECONDS), f"{service} never logs: {' '.join(words)}")

    def violations(self, order_ids: Collection[str]) -> list[Violation]:
        """What the audit finds about these orders, and about nobody's in particular, at rest."""
        report = asyncio.run(
            audit_databases(self.platform.database_urls, SystemClock(), SETTLE_SECONDS, lambda _: None)
        )
        return [one for one in report.violations if _concerns(one, order_ids)]

    def check(self, style: str, *order_ids: str) -> None:
        """The audit is clean, and so are the style's own promises. Raises Broken."""
        self.audit(order_ids)
        for order_id in order_ids:
            self.keeps_its_style(style, order_id)

    def audit(self, order_ids: Collection[str]) -> None:
        """The audit finds nothing wrong with these orders, nor with nobody in particular. Raises Broken."""
        found = self.violations(order_ids)
        expect(not found, "\n".join(f"{one.guarantee} {one.rule} {one.ids}: {one.message}" for one in found))

    def keeps_its_style(self, style: str, order_id: str) -> None:
        """Nothing is kept from others, its log rests, and a refusal left what this style leaves. Raises Broken."""
        self._keeps_nothing_back(order_id)
        self._its_log_rests(style, order_id)
        if style in {"tcc", "twophase"} and self.order(order_id)["status"] == "rejected":
            self._statement_is_empty(order_id)

    def check_all(self, order_ids: Collection[str]) -> None:
        """The audit is clean, and nothing is kept from others for any of these orders. Raises Broken."""
        self.audit(order_ids)
        asked = " WHERE transaction_id = ANY($1::text[]) AND status = 'held'"
        for service, table in (("inventory", "deductions"), ("shipping", "shipments")):
            held = self.rows(service, f"SELECT transaction_id FROM {table}{asked}", list(order_ids))  # noqa: S608
            expect(not held, f"{service} still holds for {held}")

    def _keeps_nothing_back(self, order_id: str) -> None:
        """No hold is left, and nothing is prepared."""
        held = {
            "inventory": "SELECT status FROM deductions WHERE transaction_id = $1 AND status = 'held'",
            "payment": "SELECT status FROM payments WHERE transaction_id = $1"
            " AND status NOT IN ('charged', 'declined', 'refunded', 'voided')",
            "shipping": "SELECT status FROM shipments WHERE transaction_id = $1 AND status = 'held'",
        }
        for service, query in held.items():
            left = self.rows(service, query, order_id)
            expect(not left, f"{service} still keeps {left} of {order_id}")
        prepared = self.rows("order", "SELECT gid FROM pg_prepared_xacts WHERE gid LIKE '%/' || $1", order_id)
        expect(not prepared, f"still prepared: {prepared}")

    def _its_log_rests(self, style: str, order_id: str) -> None:
        table = "choreographies WHERE order_id" if style == "choreographed" else "sagas WHERE saga_id"
        if style != NAIVE:
            statuses = {row[0] for row in self.rows("order", f"SELECT status FROM {table} = $1", order_id)}  # noqa: S608
            expect(statuses <= {"ended", "parked"} and bool(statuses), f"the log of {order_id} is {statuses}")

    def _statement_is_empty(self, order_id: str) -> None:
        """A refused order of a style that holds leaves no charge: neither in the ledger nor at the processor."""
        postings = self.rows(
            "payment", "SELECT memo FROM postings JOIN payments USING (payment_id) WHERE transaction_id = $1", order_id
        )
        expect(not postings, f"the statement shows {postings} of {order_id}")
        for (payment_id,) in self.rows(
            "payment", "SELECT payment_id FROM payments WHERE transaction_id = $1", order_id
        ):
            taken = self.rows(
                "psp", "SELECT status FROM charges WHERE reference = $1 AND status = 'captured'", payment_id
            )
            expect(not taken, f"the processor took the money of {order_id}")

    def left_behind(self, order_id: str) -> dict[str, Any]:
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
        left: dict[str, Any] = {name: self.rows(service, query, order_id) for name, (service, query) in queries.items()}
        payments = self.rows("payment", "SELECT payment_id FROM payments WHERE transaction_id = $1", order_id)
        charges = "SELECT status, amount_minor, refunded_minor FROM charges WHERE reference = $1"
        left["charges"] = [self.rows("psp", charges, payment_id) for (payment_id,) in payments]
        return left

    def at_rest(self, order_id: str) -> dict[str, Any]:
        """What is left once nothing moves any more: the coordinator rests, and shipping has heard of it."""
        left: dict[str, Any] = {}

        def rests() -> bool:
            left.update(self.left_behind(order_id))
            logs = [row[0] for row in (*left["saga"], *left["choreography"])]
            confirmed = "OrderConfirmed" in str(left["events"])
            waiting = any(row[0] in {"held", "booked"} for row in left["shipment"]) and confirmed
            return all(status in {"ended", "parked"} for status in logs) and not waiting

        wait_until(rests, SystemClock(), SETTLE_SECONDS)
        return left

    # Messages.

    def messages(self, order_id: str) -> list[dict[bytes, bytes]]:
        """Every message about an order that the broker still has, oldest first within each service's."""
        found = []
        for topic in TOPICS_OF_ORDERS:
            for source in TOPICS[topic].sources:
                entries: Any = self.redis.xrange(
                    STREAM_PREFIX.format(self.platform.redis_namespace) + stream_of(topic, source, order_id)
                )
                found += [fields for _, fields in entries if fields[b"subject"] == order_id.encode()]
        return found

    def say(self, event: OutgoingEvent) -> None:
        """The service that says such things says this."""
        service = event.source.rpartition("/")[2]
        asyncio.run(_write_down(self.platform.database_urls[service], event))

    def repeat(self) -> None:
        """Every service dies, and the next process reads what it is not sure to have read."""
        for service in TALKING:
            self.restart(service)

    def read_by_all(self, away: str = "") -> None:
        """Returns when every group but those of who is away has read everything that was written down."""

        behind = [""]

        def read() -> bool:
            behind[:] = self._behind(away)
            return not behind

        expect(wait_until(read, SystemClock(), SETTLE_SECONDS), f"never read: {', '.join(behind)}")

    def _behind(self, away: str) -> list[str]:
        """What is not published, and which groups have not read, or not applied, everything of which stream."""
        read = {
            (group, stream): number
            for service in TALKING
            for group, stream, number in self.rows(service, "SELECT consumer_group, stream, number FROM inbox")
        }
        behind = [f"{service} keeps {row[0]}" for service in TALKING for row in self.rows(service, NOT_DONE)]
        for source in TALKING:
            written = dict(self.rows(source, "SELECT stream, last_number FROM outbox_streams"))
            for stream, groups in streams_written(source).items():
                upto = written.get(stream, 0)
                late = [group for group in groups if read.get((group, stream), 0) < upto]
                behind += [f"{stream} by {one}" for one in late if not away or not one.startswith(f"{away}-")]
        return behind


def _concerns(violation: Violation, order_ids: Collection[str]) -> bool:
    orders = {one for one in violation.ids if one.startswith("ord_")}
    return not orders or bool(orders & set(order_ids))


async def _write_down(url: str, event: OutgoingEvent) -> None:
    connection = await asyncpg.connect(url)
    try:
        await write_down(connection, event)
    finally:
        await connection.close()
