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

from dockyard.local.options import Options, allowing_naive
from dockyard.local.platform import Platform
from libs.topology import NAMES
from services.order.domain import CHOREOGRAPHED, COORDINATIONS, NAIVE
from tests.conftest import StartPlatform
from tests.e2e.collector import Collector, collecting
from tests.e2e.shop import ANTARCTICA, HARBOUR, Shop
from tests.integration.coordination.trial import Databases
from tests.waiting import HANGS_SECONDS

CARD, STREET, TOLD_STREET = (f"{what}{secrets.token_hex(8)}" for what in ("card", "street", "toldstreet"))
MARKS = (CARD, STREET, TOLD_STREET)
NAIVE_TRIES = 5
SEALED = re.compile(r"\d~[0-9a-f]{8}~")

# Where the token may be, and why.
CARDS = {
    "payment.payments": "a charge that payment itself was asked for, until the processor has answered",
}
# Where a street may be, and why; whatever the style.
STREETS = {
    "order.events": "what the customer ordered",
    "order.order_view": "what the customer is shown",
    "order.sagas": "the checkout has yet to tell shipping",
    "shipping.shipments": "where the parcel goes",
}
# A choreographed checkout is handed from service to service, and shipping is the last.
TOLD_STREETS = STREETS | {
    "order.outbox": "told to inventory",
    "inventory.outbox": "told to payment",
    "payment.deferred_events": "kept until the card is charged",
    "payment.outbox": "told to shipping",
    "redis": "carries what they tell each other",
    **{f"{service}.deferred_messages": "told, and not applied yet" for service in NAMES if service != "psp"},
}

# No index: writers would wait for each other.
LOOK = (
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
def overheard(redis_url: str) -> Iterator[list[str]]:
    """The commands with a mark in them, and the last: complete when the block has ended."""
    end, heard = secrets.token_hex(8), list[str]()

    def listen() -> None:
        with Redis.from_url(redis_url, socket_timeout=None) as listener, listener.monitor() as monitor:
            listening.set()
            for told in monitor.listen():
                command = str(told["command"])
                if end in command:
                    heard.append(end)
                    return
                heard.extend(mark for mark in MARKS if mark in command)

    listening = threading.Event()
    thread = threading.Thread(target=listen, daemon=True)
    thread.start()
    assert listening.wait(HANGS_SECONDS)
    try:
        yield heard
    finally:
        with Redis.from_url(redis_url) as client:
            client.echo(end)
        thread.join(HANGS_SECONDS)
    assert heard.pop() == end


@pytest.fixture(scope="module")
def spans() -> Iterator[Collector]:
    with collecting() as spans:
        yield spans


@pytest.fixture(scope="module")
def platform(start_platform: StartPlatform, spans: Collector) -> Iterator[Platform]:
    talkative = {name: {f"DOCKYARD_{name.upper()}_LOG_LEVEL": "DEBUG"} for name in NAMES}
    with start_platform(allowing_naive(Options(otlp_endpoint=spans.endpoint, environ=talkative))) as platform:
        yield platform


def place_orders(shop: Shop, style: str) -> Iterator[str]:
    """The ids of orders that end in every way."""
    street = {"street": TOLD_STREET if style == CHOREOGRAPHED else STREET}
    for card, ship_to, status in (
        (f"tok_ok:{CARD}", HARBOUR, "confirmed"),
        (f"tok_ok:{CARD}", ANTARCTICA, "rejected"),
        (f"tok_declined:{CARD}", HARBOUR, "rejected"),
        # The processor's answer repeats the token.
        (f"tok_unknown:{CARD}", HARBOUR, "rejected"),
    ):
        # Calls in a row are given up when one takes long, and nobody ends that order: the next one has to do.
        tries = NAIVE_TRIES if style == NAIVE else 1
        tried = (shop.place(card=card, ship_to=ship_to | street, coordination=style).json() for _ in range(tries))
        order = next((one for one in tried if one["status"] == status), None)
        assert order, f"none is {status}"
        yield order["order_id"]
        if status == "confirmed":
            cancelled = shop.post(
                "order", f"/v1/orders/{order['order_id']}/cancel", {"reason": "rain"}, prefer="wait=20"
            )
            assert cancelled.json()["status"] == "cancelled", cancelled.text


def test_a_token_stays_with_payment_and_a_street_where_it_is_needed(
    platform: Platform, spans: Collector, server_directory: Path
) -> None:
    databases = Databases(platform.database_urls)
    for service in platform.database_urls:
        for statement in LOOK:
            databases.rows(service, statement)
        databases.rows(service, "INSERT INTO marks VALUES ($1), ($2), ($3)", *MARKS)

    shop = Shop(platform)
    with overheard(platform.redis_url) as heard:
        shop.open()
        order_ids = [order_id for style in COORDINATIONS for order_id in place_orders(shop, style)]
        assert shop.place(card=f"{CARD}!").status_code == 422
        amount = {"minor_units": 100, "currency": "EUR"}
        body = {"account_id": "ada", "amount": amount, "card_token": f"tok_ok:{CARD}"}
        assert shop.post("payment", "/v1/payments", body).status_code == 201
        for order_id in order_ids:
            for path in ("orders/{}", "orders/{}/history", "orders/{}/timeline", "transactions/{}"):
                said = shop.get("order", f"/v1/{path.format(order_id)}").text
                assert CARD not in said and not SEALED.search(said), said
    shop.close()
    # Whoever ends tells the rest of its spans.
    for name in ("order", *(name for name in NAMES if name != "order")):
        platform.stop(name)

    places = {
        (f"{service}.{place}", mark)
        for service in NAMES
        for place, mark in databases.rows(service, "SELECT * FROM seen")
    }
    places |= {("redis", mark) for mark in heard}
    found = {mark: {place for place, seen in places if seen == mark} for mark in MARKS}
    assert found[CARD] == set(CARDS)
    assert found[STREET] == set(STREETS)
    assert "redis" in found[TOLD_STREET] and found[TOLD_STREET] <= set(TOLD_STREETS)
    kept = databases.rows("payment", "SELECT payment_id FROM payments WHERE card_token <> ''")
    kept += databases.rows("order", "SELECT saga_id FROM sagas WHERE input ? 'card'")
    databases.close()
    assert kept == [], "what has ended needs no card, not even a sealed one"

    logs = [*platform.home.logs.iterdir(), *server_directory.glob("*.log")]
    texts = {log.name: log.read_text(errors="replace") for log in logs} | {
        "spans": str([*spans.requests.mentioning(b"")])
    }
    assert all(f"{name}.log" in texts and f'string_value: "{name}"' in texts["spans"] for name in NAMES)
    assert [name for name, text in texts.items() if any(mark in text for mark in MARKS)] == []
