"""Where a card's token and a customer's street get to: everything that is written is searched for both.

Triggers look at every row of every table, as it is written: also at rows that are soon deleted, and at tables that do
not exist yet. Redis tells every command that it is given. Logs and spans are read when the services have ended.
"""

import re
import secrets
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from redis import Redis

from dockyard.local.options import PlatformOptions, with_naive_allowed
from dockyard.local.platform import LocalPlatform
from libs.topology import SERVICE_NAMES
from services.order.domain import CHOREOGRAPHED, COORDINATIONS, NAIVE
from tests.conftest import StartPlatform
from tests.e2e.collector import Collector, collecting
from tests.e2e.shop import SERVED_ADDRESS, UNSERVED_ADDRESS, ShopClient
from tests.integration.coordination.harness import SyncDatabaseClient
from tests.waiting import WAIT_TIMEOUT_SECONDS

CARD, STREET, PUBLISHED_STREET = (f"{prefix}{secrets.token_hex(8)}" for prefix in ("card", "street", "toldstreet"))
MARKERS = (CARD, STREET, PUBLISHED_STREET)
NAIVE_ATTEMPTS = 5
ENCRYPTED_TOKEN = re.compile(r"\d~[0-9a-f]{8}~")

# Where the token may be, and why.
ALLOWED_CARD_LOCATIONS = {
    "payment.payments": "a charge that payment itself was asked for, until the processor has answered",
}
# Where a street may be, and why; whatever the style.
ALLOWED_STREET_LOCATIONS = {
    "order.events": "what the customer ordered",
    "order.order_view": "what the customer is shown",
    "order.sagas": "the checkout has yet to tell shipping",
    "shipping.shipments": "where the parcel goes",
}
# A choreographed checkout is handed from service to service, and shipping is the last.
ALLOWED_PUBLISHED_STREET_LOCATIONS = ALLOWED_STREET_LOCATIONS | {
    "order.outbox": "told to inventory",
    "inventory.outbox": "told to payment",
    "payment.deferred_events": "kept until the card is charged",
    "payment.outbox": "told to shipping",
    "redis": "carries what they tell each other",
    **{f"{service}.deferred_messages": "told, and not applied yet" for service in SERVICE_NAMES if service != "psp"},
}

# No index: writers would wait for each other.
MARKER_TRIGGERS_DDL = (
    'CREATE TABLE marks (mark text COLLATE "C")',
    'CREATE TABLE seen (place text COLLATE "C", mark text COLLATE "C")',
    """
    CREATE FUNCTION look_for_marks() RETURNS trigger LANGUAGE plpgsql SET bytea_output = 'escape' AS $$
    BEGIN
        INSERT INTO seen SELECT TG_TABLE_NAME, mark FROM marks WHERE position(mark IN NEW::text) > 0;
        RETURN NULL;
    END
    $$
    """,
    """
    DO $$
    DECLARE
        place regclass;
    BEGIN
        FOR place IN
            SELECT oid FROM pg_class
             WHERE relkind IN ('r', 'p') AND relname NOT IN ('marks', 'seen')
               AND relnamespace NOT IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace)
        LOOP
            EXECUTE format('CREATE TRIGGER look AFTER INSERT OR UPDATE ON %s
                               FOR EACH ROW EXECUTE FUNCTION look_for_marks()', place);
        END LOOP;
    END
    $$
    """,
)


@contextmanager
def monitor_redis(redis_url: str) -> Iterator[list[str]]:
    """The commands with a mark in them, and the last: complete when the block has ended."""
    sentinel, captured = secrets.token_hex(8), list[str]()

    def listen() -> None:
        with Redis.from_url(redis_url, socket_timeout=None) as listener, listener.monitor() as monitor:
            listening.set()
            for entry in monitor.listen():
                command = str(entry["command"])
                if sentinel in command:
                    captured.append(sentinel)
                    return
                captured.extend(marker for marker in MARKERS if marker in command)

    listening = threading.Event()
    thread = threading.Thread(target=listen, daemon=True)
    thread.start()
    assert listening.wait(WAIT_TIMEOUT_SECONDS)
    try:
        yield captured
    finally:
        with Redis.from_url(redis_url) as client:
            client.echo(sentinel)
        thread.join(WAIT_TIMEOUT_SECONDS)
    assert captured.pop() == sentinel


@pytest.fixture(scope="module")
def spans() -> Iterator[Collector]:
    with collecting() as spans:
        yield spans


@pytest.fixture(scope="module")
def platform(start_platform: StartPlatform, spans: Collector) -> Iterator[LocalPlatform]:
    debug_logging = {name: {f"DOCKYARD_{name.upper()}_LOG_LEVEL": "DEBUG"} for name in SERVICE_NAMES}
    with start_platform(
        with_naive_allowed(PlatformOptions(otlp_endpoint=spans.endpoint, environ=debug_logging))
    ) as platform:
        yield platform


def place_orders(shop: ShopClient, coordination: str) -> Iterator[str]:
    """The ids of orders that end in every way."""
    street = {"street": PUBLISHED_STREET if coordination == CHOREOGRAPHED else STREET}
    for card, ship_to, status in (
        (f"tok_ok:{CARD}", SERVED_ADDRESS, "confirmed"),
        (f"tok_ok:{CARD}", UNSERVED_ADDRESS, "rejected"),
        (f"tok_declined:{CARD}", SERVED_ADDRESS, "rejected"),
        # The processor's answer repeats the token.
        (f"tok_unknown:{CARD}", SERVED_ADDRESS, "rejected"),
    ):
        # Calls in a row are given up when one takes long, and nobody ends that order: the next one has to do.
        attempts = NAIVE_ATTEMPTS if coordination == NAIVE else 1
        orders = (
            shop.place(card=card, ship_to=ship_to | street, coordination=coordination).json() for _ in range(attempts)
        )
        order = next((candidate for candidate in orders if candidate["status"] == status), None)
        assert order, f"none is {status}"
        yield order["order_id"]
        if status == "confirmed":
            cancelled = shop.post(
                "order", f"/v1/orders/{order['order_id']}/cancel", {"reason": "rain"}, prefer="wait=20"
            )
            assert cancelled.json()["status"] == "cancelled", cancelled.text


def test_card_tokens_and_addresses_appear_only_where_allowed(
    platform: LocalPlatform, spans: Collector, server_directory: Path
) -> None:
    databases = SyncDatabaseClient(platform.database_urls)
    for service in platform.database_urls:
        for statement in MARKER_TRIGGERS_DDL:
            databases.rows(service, statement)
        databases.rows(service, "INSERT INTO marks VALUES ($1), ($2), ($3)", *MARKERS)

    shop = ShopClient(platform)
    with monitor_redis(platform.redis_url) as captured:
        shop.open()
        order_ids = [order_id for coordination in COORDINATIONS for order_id in place_orders(shop, coordination)]
        assert shop.place(card=f"{CARD}!").status_code == 422
        amount = {"minor_units": 100, "currency": "EUR"}
        body = {"account_id": "ada", "amount": amount, "card_token": f"tok_ok:{CARD}"}
        assert shop.post("payment", "/v1/payments", body).status_code == 201
        for order_id in order_ids:
            for path in ("orders/{}", "orders/{}/history", "orders/{}/timeline", "transactions/{}"):
                text = shop.get("order", f"/v1/{path.format(order_id)}").text
                assert CARD not in text and not ENCRYPTED_TOKEN.search(text), text
    shop.close()
    # Whoever ends tells the rest of its spans.
    for name in ("order", *(name for name in SERVICE_NAMES if name != "order")):
        platform.stop(name)

    locations = {
        (f"{service}.{location}", marker)
        for service in SERVICE_NAMES
        for location, marker in databases.rows(service, "SELECT * FROM seen")
    }
    locations |= {("redis", marker) for marker in captured}
    found = {marker: {location for location, seen_marker in locations if seen_marker == marker} for marker in MARKERS}
    assert found[CARD] == set(ALLOWED_CARD_LOCATIONS)
    assert found[STREET] == set(ALLOWED_STREET_LOCATIONS)
    assert "redis" in found[PUBLISHED_STREET] and found[PUBLISHED_STREET] <= set(ALLOWED_PUBLISHED_STREET_LOCATIONS)
    leftover = databases.rows("payment", "SELECT payment_id FROM payments WHERE card_token <> ''")
    leftover += databases.rows("order", "SELECT saga_id FROM sagas WHERE input ? 'card'")
    databases.close()
    assert leftover == [], "what has ended needs no card, not even a sealed one"

    logs = [*platform.home.logs.iterdir(), *server_directory.glob("*.log")]
    texts = {log.name: log.read_text(errors="replace") for log in logs} | {"spans": str([*spans.requests.search(b"")])}
    assert all(f"{name}.log" in texts and f'string_value: "{name}"' in texts["spans"] for name in SERVICE_NAMES)
    assert [name for name, text in texts.items() if any(marker in text for marker in MARKERS)] == []
