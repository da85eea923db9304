"""A test that card tokens and street addresses are written only where they are allowed, and credentials nowhere.

Orders carry unique marker strings. Triggers check every row of every table as it is written, so short-lived rows and
tables added later are covered too. Redis is watched with MONITOR. Logs and spans are searched after the services stop.
"""

import asyncio
import json
import re
import secrets
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from redis import Redis

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from order.domain import COORDINATIONS
from shop.service_names import PARTICIPANTS, SERVICE_NAMES
from tests.framework.guarantees.checkout.harness import SyncDatabaseClient
from tests.support.coordination_modes import ALL_MODES, CHOREOGRAPHED, NAIVE
from tests.support.platform_client import (
    SERVED_ADDRESS,
    UNSERVED_ADDRESS,
    PlatformClient,
    psp_headers,
)
from tests.support.platform_factory import PlatformFactory
from tests.support.temp_databases import change_schema
from tests.support.trace_collector import LocalTraceCollector, collecting
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

CARD, STREET, PUBLISHED_STREET = (
    f"{prefix}{secrets.token_hex(8)}" for prefix in ("card", "street", "eventstreet")
)
MARKERS = (CARD, STREET, PUBLISHED_STREET)
NAIVE_ATTEMPTS = 5
ENCRYPTED_TOKEN = re.compile(r"\d~[0-9a-f]{8}~")
ENCRYPTED_TOKEN_IN_HEX = "317e(3[0-9]|6[1-6]){8}7e"
ACCESS_TOKEN = re.compile(r"eyJ[\w-]+\.eyJ[\w-]+\.")

# The locations that may hold a street address in every coordination mode, and why.
ALLOWED_STREET_LOCATIONS = {
    "order.personal_data": "the record of the order",
    "order.order_view": "shown to the customer",
    "order.snapshots": "a cache of the order's events",
    "order.sagas": "input for the shipping step",
    "shipping.shipments": "the parcel's destination",
}
# In a choreographed checkout, events carry the address through every service, because shipping comes last.
ALLOWED_PUBLISHED_STREET_LOCATIONS = ALLOWED_STREET_LOCATIONS | {
    "order.outbox": "event for inventory",
    "inventory.outbox": "event for payment",
    "payment.deferred_events": "deferred until the card is charged",
    "payment.outbox": "event for shipping",
    "redis": "carries the events",
    **{
        f"{service}.jobs": "received but not yet applied"
        for service in SERVICE_NAMES
        if service != "psp"
    },
}

# The outbox is purged in the background, once every consumer has read an event.
SELECT_LASTING_TABLES = """
    SELECT schemaname || '.' || tablename FROM pg_tables
     WHERE schemaname IN ('public', 'dockyard') AND tablename NOT LIKE 'outbox%'
"""
SELECT_ENCRYPTED_TOKENS = (
    "SELECT '{table}' FROM {table} AS item WHERE item::text ~ $1 OR item::text ~ $2"
)

# The tables have no index, which would make concurrent writers wait for each other.
MARKER_TRIGGERS_DDL = (
    'CREATE TABLE marks (mark text COLLATE "C")',
    'CREATE TABLE seen (location text COLLATE "C", mark text COLLATE "C")',
    """
    CREATE FUNCTION record_marks() RETURNS trigger LANGUAGE plpgsql SET bytea_output = 'escape' AS $$
    BEGIN
        INSERT INTO seen SELECT TG_TABLE_NAME, mark FROM marks WHERE position(mark IN NEW::text) > 0;
        RETURN NULL;
    END
    $$
    """,
    """
    DO $$
    DECLARE
        relation regclass;
    BEGIN
        FOR relation IN
            SELECT oid FROM pg_class
             WHERE relkind IN ('r', 'p') AND relname NOT IN ('marks', 'seen')
               AND relnamespace NOT IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace)
        LOOP
            EXECUTE format('CREATE TRIGGER record_marks AFTER INSERT OR UPDATE ON %s
                               FOR EACH ROW EXECUTE FUNCTION record_marks()', relation);
        END LOOP;
    END
    $$
    """,
)


@contextmanager
def monitor_redis(redis_url: str) -> Iterator[list[str]]:
    """Watch Redis during a `with` block, and yield a list of the test's card and address markers seen in commands.

    The list is complete once the block exits.
    """
    sentinel, captured = secrets.token_hex(8), list[str]()

    def listen() -> None:
        with (
            Redis.from_url(redis_url, socket_timeout=None) as listener,
            listener.monitor() as monitor,
        ):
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
def spans() -> Iterator[LocalTraceCollector]:
    with collecting() as spans:
        yield spans


@pytest.fixture(scope="module")
def platform(
    start_platform: PlatformFactory, spans: LocalTraceCollector
) -> Iterator[LocalPlatform]:
    debug_logging = {
        name: {f"DOCKYARD_{name.upper()}_LOG_LEVEL": "DEBUG"} for name in SERVICE_NAMES
    }
    with start_platform(
        PlatformOptions(otlp_endpoint=spans.endpoint, environ=debug_logging).with_settings(
            "order", coordination_modes=ALL_MODES
        )
    ) as platform:
        yield platform


def place_orders(shop: PlatformClient, coordination: str) -> Iterator[str]:
    """Place orders with traceable card tokens and addresses, which end cancelled or rejected, and yield their ids."""
    street = {"street": PUBLISHED_STREET if coordination == CHOREOGRAPHED else STREET}
    for card, ship_to, status in (
        (f"tok_ok:{CARD}", SERVED_ADDRESS, "confirmed"),
        (f"tok_ok:{CARD}", UNSERVED_ADDRESS, "rejected"),
        (f"tok_declined:{CARD}", SERVED_ADDRESS, "rejected"),
        # The provider's error response echoes the token.
        (f"tok_unknown:{CARD}", SERVED_ADDRESS, "rejected"),
    ):
        # A naive checkout is abandoned if one call times out, so try again with a new order.
        attempts = NAIVE_ATTEMPTS if coordination == NAIVE else 1
        orders = (
            shop.place(card=card, ship_to=ship_to | street, coordination=coordination).json()
            for _ in range(attempts)
        )
        order = next((candidate for candidate in orders if candidate["status"] == status), None)
        assert order, f"no order became {status}"
        yield order["order_id"]
        if status == "confirmed":
            cancelled = shop.post(
                "order",
                f"/v1/orders/{order['order_id']}/cancel",
                {"reason": "rain"},
                prefer="wait=20",
            )
            assert cancelled.json()["status"] == "cancelled", cancelled.text


def find_encrypted_tokens(databases: SyncDatabaseClient, service: str) -> list[str]:
    """Return the tables of a service that hold an encrypted card token."""
    tables = databases.rows(service, SELECT_LASTING_TABLES)
    query = " UNION ".join(SELECT_ENCRYPTED_TOKENS.format(table=table) for (table,) in tables)
    return [
        table
        for (table,) in databases.rows(
            service, query, ENCRYPTED_TOKEN.pattern, ENCRYPTED_TOKEN_IN_HEX
        )
    ]


def order_from_a_cart(shop: PlatformClient) -> None:
    edits = {"edits": [{"device": "phone", "seen": {}, "sku": "lamp", "quantity": 1}]}
    shop.post("cart", "/v1/carts/home/edits", edits).raise_for_status()
    body = {
        "seen": {"phone": 1},
        "card_token": f"tok_ok:{CARD}",
        "ship_to": SERVED_ADDRESS | {"street": STREET},
    }
    shop.wait_for_status(
        shop.post("cart", "/v1/carts/home/checkout", body).json()["order_id"], "confirmed"
    )


def confirm_payment(shop: PlatformClient, coordination: str) -> str:
    """Place an order that waits for 3-D Secure, confirm it, and return the page's URL, which is a credential."""
    order = shop.place(card="tok_3ds", coordination=coordination).json()
    page = str(order["payment_confirmation"]["url"])
    shop.client.post(f"{page}/confirm", follow_redirects=True).raise_for_status()
    shop.wait_for_status(order["order_id"], "confirmed")
    return page


def order_in_the_storefront(shop: PlatformClient) -> None:
    """Send the checkout's form with a field that is refused, and then correctly."""
    user = shop.user("eve")
    cart_url = shop.url("cart", "/v1/current-cart/items/lamp")
    cart = shop.client.put(cart_url, json={"quantity": 1}, headers=user).json()

    storefront = shop.platform.services["storefront"]
    token = user["authorization"].removeprefix("Bearer ")
    headers = {
        "Cookie": f"storefront_customer_{storefront.http_port}={token}",
        "Origin": storefront.url,
    }
    form = SERVED_ADDRESS | {"version": json.dumps(cart["version"]), "street": STREET}

    url = f"{storefront.url}/checkout/{cart['cart_id']}"
    for card, status in ((f"{CARD}!", 422), (f"tok_ok:{CARD}", 303)):
        response = shop.client.post(url, data=form | {"card_token": card}, headers=headers)
        assert response.status_code == status

    shop.wait_for_status(response.headers["Location"].rpartition("/")[2], "confirmed")


def test_card_tokens_and_addresses_appear_only_where_allowed(
    platform: LocalPlatform, spans: LocalTraceCollector, server_directory: Path
) -> None:
    databases = SyncDatabaseClient(platform.database_urls)
    for service in platform.database_urls:
        asyncio.run(change_schema(platform, service, *MARKER_TRIGGERS_DDL))
        databases.rows(service, "INSERT INTO marks VALUES ($1), ($2), ($3)", *MARKERS)

    shop = PlatformClient(platform)
    with monitor_redis(platform.redis_url) as captured:
        shop.open()
        order_ids = [
            order_id
            for coordination in COORDINATIONS
            for order_id in place_orders(shop, coordination)
        ]
        assert shop.place(card=f"{CARD}!").status_code == 422
        assert shop.place(authorization=shop.user("ada")["authorization"][:-4]).status_code == 401
        amount = {"minor_units": 100, "currency": "EUR"}
        body = {"account_id": "ada", "amount": amount, "card_token": f"tok_ok:{CARD}"}
        assert shop.post("payment", "/v1/payments", body).status_code == 201
        order_from_a_cart(shop)
        order_in_the_storefront(shop)
        pages = [
            confirm_payment(shop, coordination) for coordination in ("orchestrated", CHOREOGRAPHED)
        ]
        for order_id in order_ids:
            for path in ("orders/{}", "orders/{}/history", "orders/{}/timeline", "transactions/{}"):
                text = shop.get("order", f"/v1/{path.format(order_id)}").text
                assert CARD not in text and not ENCRYPTED_TOKEN.search(text), text
    shop.close()
    # A service exports its remaining spans at shutdown.
    for name in ("order", *(name for name in SERVICE_NAMES if name != "order")):
        platform.stop(name)

    locations = {
        (f"{service}.{location}", marker)
        for service in SERVICE_NAMES
        for location, marker in databases.rows(service, "SELECT * FROM seen")
    }
    locations |= {("redis", marker) for marker in captured}
    found = {
        marker: {location for location, seen_marker in locations if seen_marker == marker}
        for marker in MARKERS
    }
    assert found[CARD] == set()
    assert found[STREET] == set(ALLOWED_STREET_LOCATIONS)
    assert "redis" in found[PUBLISHED_STREET] or CHOREOGRAPHED not in COORDINATIONS
    assert found[PUBLISHED_STREET] <= set(ALLOWED_PUBLISHED_STREET_LOCATIONS)
    leftover = databases.rows("payment", "SELECT transaction_id FROM dockyard.external_calls")
    leftover += databases.rows("order", "SELECT saga_id FROM dockyard.sagas WHERE input ? 'card'")
    leftover += [
        (service, table)
        for service in SERVICE_NAMES
        for table in find_encrypted_tokens(databases, service)
    ]
    databases.close()
    assert leftover == [], "a finished order must not retain a card token, even an encrypted one"

    logs = [*platform.home.logs.iterdir(), *server_directory.glob("*.log")]
    texts = {log.name: log.read_text(errors="replace") for log in logs} | {
        "spans": str([*spans.requests.search(b"")])
    }
    assert all(
        f"{name}.log" in texts and f'string_value: "{name}"' in texts["spans"]
        for name in SERVICE_NAMES
    )
    assert [name for name, text in texts.items() if any(marker in text for marker in MARKERS)] == []
    assert [name for name, text in texts.items() if ENCRYPTED_TOKEN.search(text)] == []
    credentials = [
        *psp_headers(platform).values(),
        *(page.rpartition("/")[2] for page in pages),
        *(
            value.removeprefix("Bearer ")
            for name in PARTICIPANTS
            for _, value in platform.peer_metadata("order", name)
        ),
    ]
    assert [
        name for name, text in texts.items() if any(secret in text for secret in credentials)
    ] == []
    assert [name for name, text in texts.items() if ACCESS_TOKEN.search(text)] == []
